//! Builds the bundled state machine (`fsm-guest/kv-stored`) as a component, and writes it to
//! `OUT_DIR/kv.wasm`.
//!
//! `RKV_BUNDLED_FSM` is the path of another component to bundle, relative to the workspace.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use rkv_guest_build::{SHARED_FOLDER, cannot};

const OVERRIDE: &str = "RKV_BUNDLED_FSM";

/// The first bytes of a component. A core module has another version after the same magic number.
const COMPONENT_MAGIC: &[u8] = b"\0asm\x0d\0\x01\0";

/// A call in a module also saves and loads the fuel, so more inlining pays than LLVM assumes. Higher values make the module
/// a fifth larger.
const INLINING: &str = "-Cllvm-args=-inline-threshold=400";

/// The sources of the component, without tests.
const SOURCES: [&str; 9] = [
    "Cargo.lock",
    "wit",
    "fsm-guest/kv/Cargo.toml",
    "fsm-guest/kv/src",
    "fsm-guest/kv-stored",
    "fsm-guest/kv-api/Cargo.toml",
    "fsm-guest/kv-api/src",
    "fsm-guest/sdk/Cargo.toml",
    "fsm-guest/sdk/src",
];

fn main() {
    println!("cargo::rerun-if-env-changed={OVERRIDE}");
    if let Err(message) = bundle() {
        // Fails the build with this message only. An exit code would also print the output of this
        // script.
        for line in message.lines() {
            println!("cargo::error={line}");
        }
    }
}

fn bundle() -> Result<(), String> {
    let out_dir = path_from_cargo("OUT_DIR")?;
    let package = path_from_cargo("CARGO_MANIFEST_DIR")?;
    let workspace = package
        .ancestors()
        .nth(3)
        .ok_or("the package is not inside of the workspace")?;

    let component = match env::var_os(OVERRIDE).filter(|path| !path.is_empty()) {
        Some(path) => read_component(&workspace.join(path))?,
        None => {
            for source in SOURCES {
                println!(
                    "cargo::rerun-if-changed={}",
                    workspace.join(source).display()
                );
            }
            // OUT_DIR is {target}/{profile}/build/{package}/out, and differs for each profile and
            // for clippy. Build below {target}, so that they all share the component.
            let target = out_dir.ancestors().nth(4).unwrap_or(&out_dir);
            let target = target.join(SHARED_FOLDER);
            rkv_guest_build::build_with(workspace, "rkv-kv-stored", &target, &[], &[INLINING])
                .map_err(|error| {
                    format!("{error}\n{OVERRIDE} names a component to bundle instead")
                })?
        }
    };
    let target = out_dir.join("kv.wasm");
    fs::write(&target, component).map_err(|error| cannot("write", &target, error))
}

fn read_component(path: &Path) -> Result<Vec<u8>, String> {
    println!("cargo::rerun-if-changed={}", path.display());
    let bytes = fs::read(path).map_err(|error| cannot("read", path, error))?;
    if bytes.starts_with(COMPONENT_MAGIC) {
        Ok(bytes)
    } else {
        Err(format!(
            "{OVERRIDE}: {} is not a WebAssembly component",
            path.display()
        ))
    }
}

fn path_from_cargo(variable: &str) -> Result<PathBuf, String> {
    let path = env::var_os(variable).map(PathBuf::from);
    path.ok_or_else(|| format!("{variable} is not set: this is a build script, run by cargo"))
}
