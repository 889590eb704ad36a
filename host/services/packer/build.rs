//! Builds the interpreter (`fsm-guest/script`) as a component, and writes it to `OUT_DIR/interpreter.wasm`. Without a C compiler
//! for WebAssembly, the file is empty.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use rkv_guest_build::{INCREMENTAL, SHARED_FOLDER, cannot};

/// The sources of the component, without tests.
const SOURCES: [&str; 8] = [
    "Cargo.lock",
    "wit",
    "fsm-guest/script/Cargo.toml",
    "fsm-guest/script/src",
    "fsm-guest/sdk/src",
    "fsm-guest/tables/Cargo.toml",
    "fsm-guest/tables/src",
    "fsm-guest/tuple/src",
];

/// QuickJS limits recursion by the stack in linear memory, which is the same on all nodes. Some of its functions hardly use
/// that stack, and would first exhaust the native one, at a depth that depends on the processor. This definition gives each
/// function that checks the stack a frame of at least 128 bytes.
const C_FLAGS: &str = "-D__builtin_frame_address(level)=__builtin_alloca(128)";

/// The linker of Rust can read the bitcode of this version. Any other `clang` may be too new.
const KNOWN_CLANG: &str = "clang-19";

fn main() {
    if let Err(message) = embed() {
        message
            .lines()
            .for_each(|line| println!("cargo::error={line}"));
    }
}

fn embed() -> Result<(), String> {
    let out_dir = PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    let package =
        PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").ok_or("CARGO_MANIFEST_DIR is not set")?);
    let workspace = package
        .ancestors()
        .nth(3)
        .ok_or("the package is not inside of the workspace")?;
    for source in SOURCES {
        println!(
            "cargo::rerun-if-changed={}",
            workspace.join(source).display()
        );
    }
    let component = if let Some(clang) = clang() {
        // As in host/core/bundled.
        let target = out_dir.ancestors().nth(4).unwrap_or(&out_dir);
        build(workspace, &target.join(SHARED_FOLDER), clang)?
    } else {
        println!(
            "cargo::warning=clang is missing, so this rkv cannot build services in TypeScript: run hack/setup.sh"
        );
        // A missing file counts as changed, so the next build looks for clang again.
        println!(
            "cargo::rerun-if-changed={}",
            out_dir.join("clang").display()
        );
        Vec::new()
    };
    let file = out_dir.join("interpreter.wasm");
    fs::write(&file, component).map_err(|error| cannot("write", &file, error))
}

fn build(workspace: &Path, target: &Path, clang: &str) -> Result<Vec<u8>, String> {
    let (mut c_flags, mut flags) = (C_FLAGS.to_owned(), Vec::new());
    let mut variables = vec![("CC_wasm32_unknown_unknown", clang)];
    if env::var_os("PROFILE").is_some_and(|profile| profile == "debug") {
        variables.extend(INCREMENTAL);
    } else if clang == KNOWN_CLANG {
        // The linker then inlines the small functions of QuickJS into Rust, which saves a tenth of a command.
        c_flags += " -flto";
        flags.push("-Clinker-plugin-lto");
        // The default, `llvm-ar`, may be too old to read the objects.
        variables.push(("AR_wasm32_unknown_unknown", "ar"));
    }
    variables.push(("CFLAGS_wasm32_unknown_unknown", &c_flags));
    rkv_guest_build::build_with(workspace, "rkv-script", target, &variables, &flags)
}

/// A C compiler for WebAssembly.
fn clang() -> Option<&'static str> {
    [KNOWN_CLANG, "clang"].into_iter().find(|name| {
        let targets = Command::new(name).arg("--print-targets").output();
        targets.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("wasm32"))
    })
}
