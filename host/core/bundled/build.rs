//! Builds the bundled state machine (`fsm-guest/kv-stored`) and the ready rules (`fsm-guest/rules`) as components, and writes
//! them to `OUT_DIR`.

use std::env;
use std::fs;
use std::path::PathBuf;

use rkv_guest_build::{SHARED_FOLDER, cannot};

/// A call in a module also saves and loads the fuel, so more inlining pays than LLVM assumes. Higher values make the module
/// a fifth larger.
const INLINING: &str = "-Cllvm-args=-inline-threshold=400";

/// The ready rules, each with the variables of its build. The validator is optimised for size, because every backup has the
/// module, and every node compiles it.
const RULES: [(&str, &[(&str, &str)]); 3] = [
    ("quota", &[]),
    ("write-once", &[]),
    ("json-schema", &[("CARGO_PROFILE_RELEASE_OPT_LEVEL", "s")]),
];

/// The sources of the components, without tests.
const SOURCES: [&str; 10] = [
    "fsm-guest/rules",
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

    for source in SOURCES {
        println!(
            "cargo::rerun-if-changed={}",
            workspace.join(source).display()
        );
    }
    // OUT_DIR is {target}/{profile}/build/{package}/out, and differs for each profile and
    // for clippy. Build below {target}, so that they all share the components.
    let target = out_dir
        .ancestors()
        .nth(4)
        .unwrap_or(&out_dir)
        .join(SHARED_FOLDER);
    let write = |name: &str, component: Vec<u8>| {
        let file = out_dir.join(format!("{name}.wasm"));
        fs::write(&file, component).map_err(|error| cannot("write", &file, error))
    };
    write(
        "kv",
        rkv_guest_build::build_with(workspace, "rkv-kv-stored", &target, &[], &[INLINING])?,
    )?;
    for (name, variables) in RULES {
        let package = format!("rkv-rule-{name}");
        write(
            name,
            rkv_guest_build::build_with(workspace, &package, &target, variables, &[])?,
        )?;
    }
    Ok(())
}

fn path_from_cargo(variable: &str) -> Result<PathBuf, String> {
    let path = env::var_os(variable).map(PathBuf::from);
    path.ok_or_else(|| format!("{variable} is not set: this is a build script, run by cargo"))
}
