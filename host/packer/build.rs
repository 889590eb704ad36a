//! Builds the interpreter (`fsm-guest/script`) as a component, and writes it to `OUT_DIR/interpreter.wasm`. Without a C compiler
//! for WebAssembly, the file is empty.

use std::path::PathBuf;
use std::{env, fs};

use rkv_guest_build::{SHARED_FOLDER, cannot};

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
        .nth(2)
        .ok_or("the package is not inside of the workspace")?;
    for source in SOURCES {
        println!(
            "cargo::rerun-if-changed={}",
            workspace.join(source).display()
        );
    }
    let component = if rkv_guest_build::clang().is_some() {
        // As in host/bundled.
        let target = out_dir.ancestors().nth(4).unwrap_or(&out_dir);
        rkv_guest_build::build(workspace, "rkv-script", &target.join(SHARED_FOLDER))?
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
