//! Builds a state machine of this workspace as a component: the bundled store for `host/core/bundled`,
//! others for tests and benchmarks.

mod wrap;

use std::env;
use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

pub use wrap::{is_core_module, wrap};

const TARGET: &str = "wasm32-unknown-unknown";

/// The folder in a workspace's target folder for all its state machines. They share their dependencies there, which take a
/// minute to compile.
pub const SHARED_FOLDER: &str = "guest";

/// The compiler of Debian's package rustc-web.
const DEBIAN_RUSTC: &str = "/usr/bin/rustc";

/// The source of the standard library in Debian's package rust-web-src.
const DEBIAN_LIBRARY: &str = "/usr/lib/rustlib/src/rust/library/Cargo.lock";

/// The linker of Debian's package rust-web-llvm.
const DEBIAN_LINKER: &str = "/usr/bin/rust-lld";

/// Prefixes of environment variables that belong to the host's build and must not affect the guest:
/// flags for another target, clippy as the compiler, profiles.
const OUTER_VARIABLES: [&str; 7] = [
    "CARGO_BUILD_",
    "CARGO_ENCODED_RUSTFLAGS",
    "CARGO_PROFILE_",
    "CARGO_TARGET_",
    "CARGO_UNSTABLE_",
    "RUSTC",
    "RUSTFLAGS",
];

/// Optimised, without unwinding, and with function names for backtraces of traps. An arithmetic overflow panics, as it does
/// in a test. These are environment variables of cargo.
pub const PROFILE: [(&str, &str); 7] = [
    ("CARGO_PROFILE_RELEASE_OVERFLOW_CHECKS", "true"),
    ("CARGO_PROFILE_RELEASE_OPT_LEVEL", "3"),
    ("CARGO_PROFILE_RELEASE_LTO", "true"),
    ("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "1"),
    ("CARGO_PROFILE_RELEASE_PANIC", "abort"),
    ("CARGO_PROFILE_RELEASE_DEBUG", "false"),
    ("CARGO_PROFILE_RELEASE_STRIP", "debuginfo"),
];

/// Variables that replace link-time optimisation by incremental compilation, for modules that debug builds and tests rebuild
/// after each edit.
pub const INCREMENTAL: [(&str, &str); 3] = [
    ("CARGO_PROFILE_RELEASE_LTO", "false"),
    ("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "16"),
    ("CARGO_PROFILE_RELEASE_INCREMENTAL", "true"),
];

/// Compiles the library of `package` and wraps it into a component. Uses its own target folder,
/// because the outer cargo holds the lock of the main one.
pub fn build(workspace: &Path, package: &str, target_dir: &Path) -> Result<Vec<u8>, String> {
    build_with(workspace, package, target_dir, &[], &[])
}

/// Like [`build`], with further environment variables, and with flags of rustc for `package` alone.
pub fn build_with(
    workspace: &Path,
    package: &str,
    target_dir: &Path,
    variables: &[(&str, &str)],
    flags: &[&str],
) -> Result<Vec<u8>, String> {
    // `rustc` instead of `build`: for link-time optimisation the cdylib must be built alone.
    let arguments = [
        "rustc",
        "--package",
        package,
        "--lib",
        "--crate-type",
        "cdylib",
    ];
    let output = cargo(workspace, &arguments, target_dir)?
        .envs(variables.iter().copied())
        .arg("--")
        .args(flags)
        .output()
        .map_err(|error| format!("cannot run cargo: {error}"))?;
    if !output.status.success() {
        let reason = String::from_utf8_lossy(&output.stderr);
        return Err(format!(
            "the state machine {package} did not compile for {TARGET}:\n{reason}"
        ));
    }
    component(package, target_dir)
}

/// A command of cargo that compiles for WebAssembly. `arguments` begins with the subcommand.
pub fn cargo(workspace: &Path, arguments: &[&str], target_dir: &Path) -> Result<Command, String> {
    let toolchain = Toolchain::find()?;
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if OUTER_VARIABLES
            .iter()
            .any(|prefix| text.starts_with(prefix))
        {
            cargo.env_remove(&name);
        }
    }
    cargo
        .current_dir(workspace)
        .args(arguments)
        .args(["--release", "--target", TARGET, "--target-dir"])
        .arg(target_dir)
        .envs(PROFILE)
        // Empty values also disable wrappers from a configuration file.
        .envs([("RUSTC_WRAPPER", ""), ("RUSTC_WORKSPACE_WRAPPER", "")]);
    toolchain.configure(&mut cargo, workspace);
    Ok(cargo)
}

/// Wraps the module that [`cargo`] has built of `package` into a component.
pub fn component(package: &str, target_dir: &Path) -> Result<Vec<u8>, String> {
    let file = format!("release/{}.wasm", package.replace('-', "_"));
    let module = target_dir.join(TARGET).join(file);
    let module = fs::read(&module).map_err(|error| cannot("read", &module, error))?;
    wrap(&module).map_err(|error| format!("the state machine {package} is no component: {error}"))
}

/// A compiler for WebAssembly.
struct Toolchain {
    rustc: OsString,
    /// The linker, if the standard library has to be built: Debian only packages its source.
    build_std_with_linker: Option<PathBuf>,
}

impl Toolchain {
    fn find() -> Result<Self, String> {
        let rustc = env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
        let libraries = PathBuf::from(print(&rustc, "sysroot")?).join("lib/rustlib");
        if libraries.join(TARGET).join("lib").is_dir() {
            return Ok(Self {
                rustc,
                build_std_with_linker: None,
            });
        }
        let host = print(&rustc, "host-tuple")?;
        let linkers = [
            libraries.join(host).join("bin/rust-lld"),
            DEBIAN_LINKER.into(),
        ];
        let linker = linkers.into_iter().find(|path| path.is_file());
        let debian = [DEBIAN_RUSTC, DEBIAN_LIBRARY]
            .iter()
            .all(|path| Path::new(path).is_file());
        match linker {
            Some(linker) if debian => Ok(Self {
                rustc: DEBIAN_RUSTC.into(),
                build_std_with_linker: Some(linker),
            }),
            _ => Err(format!(
                "state machines need the Rust target {TARGET}, which is not installed: run \
                 hack/setup.sh, or `rustup target add {TARGET}`"
            )),
        }
    }

    fn configure(&self, cargo: &mut Command, workspace: &Path) {
        // Removes local paths from panic messages, so that the same source gives the same module id
        // everywhere.
        let mut flags = vec![remap(workspace, "rkv")];
        if let Some(home) = cargo_home() {
            flags.push(remap(&home, "cargo"));
        }
        // Otherwise the crate `getrandom` would call JavaScript.
        flags.push("--cfg=getrandom_backend=\"custom\"".into());
        if let Some(linker) = &self.build_std_with_linker {
            let mut flag = OsString::from("-Clinker=");
            flag.push(linker);
            flags.push(flag);
            cargo
                .arg("-Zbuild-std=std,panic_abort")
                .env("RUSTC_BOOTSTRAP", "1");
        }
        cargo.env("RUSTC", &self.rustc);
        cargo.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f".as_ref()));
    }
}

/// The output of `rustc --print`.
fn print(rustc: &OsStr, what: &str) -> Result<String, String> {
    let cannot =
        |reason: &dyn Display| format!("cannot ask {} for its {what}: {reason}", rustc.display());
    let output = Command::new(rustc).args(["--print", what]).output();
    let output = output.map_err(|error| cannot(&error))?;
    if !output.status.success() {
        return Err(cannot(&String::from_utf8_lossy(&output.stderr)));
    }
    let text = String::from_utf8(output.stdout).map_err(|error| cannot(&error))?;
    Ok(text.trim_end().to_owned())
}

fn cargo_home() -> Option<PathBuf> {
    let named = env::var_os("CARGO_HOME").map(PathBuf::from);
    named.or_else(|| Some(env::home_dir()?.join(".cargo")))
}

fn remap(from: &Path, to: &str) -> OsString {
    let mut flag = OsString::from("--remap-path-prefix=");
    flag.push(from);
    flag.push("=/");
    flag.push(to);
    flag
}

/// An error message with the path.
pub fn cannot(action: &str, path: &Path, error: std::io::Error) -> String {
    format!("cannot {action} {}: {error}", path.display())
}
