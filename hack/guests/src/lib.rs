//! The state machines that `rkv-prepare` has built and compiled for the tests, so that tests need not compile them beside
//! the nodes of others.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{env, fmt, fs};

/// The language of an example that is not written in Rust.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Language {
    /// `fsm-guest/examples/counter-c`.
    C,
    /// `fsm-guest/examples/counter-python`.
    Python,
}

impl fmt::Display for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::C => "c",
            Self::Python => "python",
        })
    }
}

/// The folder of the profile, such as `target/debug`, in which cargo has put this program.
pub fn profile_folder(program: &Path) -> Option<&Path> {
    let folder = program.parent()?;
    // Tests are in {target}/{profile}/deps, binaries in {target}/{profile}.
    if folder.ends_with("deps") {
        folder.parent()
    } else {
        Some(folder)
    }
}

/// The folder with a file `{name}.wasm` for each component, in the profile's folder.
///
/// # Panics
///
/// If the running program has no path.
pub fn components() -> PathBuf {
    let program = env::current_exe().expect("a running test has a path");
    let profile = profile_folder(&program).expect("tests run in a target folder");
    profile.join("prepared")
}

/// The target folder of cargo.
pub fn target_folder() -> PathBuf {
    let mut folder = components();
    folder.pop();
    folder.pop();
    folder
}

/// The folder with their native code, in the format of a node's `cache/`.
pub fn compiled() -> PathBuf {
    components().join("compiled")
}

/// The component of a package, such as `rkv-example-ledger`.
///
/// # Panics
///
/// If it was not built.
pub fn guest(package: &str) -> Vec<u8> {
    read(package, "hack/test.sh [--all] --build")
}

/// The counter in this language, as a component.
///
/// # Panics
///
/// If it was not built.
pub fn counter(language: Language) -> Vec<u8> {
    read(&format!("counter-{language}"), "hack/test.sh --all --build")
}

/// `fsm-guest/examples/tally-c`, a stored machine in C, as a component.
///
/// # Panics
///
/// If it was not built.
pub fn tally() -> Vec<u8> {
    read("tally-c", "hack/test.sh --all --build")
}

fn read(name: &str, command: &str) -> Vec<u8> {
    let path = components().join(format!("{name}.wasm"));
    fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}: run `{command}`", path.display()))
}

/// Fills an engine's empty cache with links to the compiled modules. The links are symbolic, because the cache may be on
/// another file system. An engine replaces and removes entries, and never writes into one.
///
/// # Panics
///
/// If `cache` cannot be written.
pub fn link_compiled(cache: &Path) {
    // Without them, the engine compiles.
    for entry in fs::read_dir(compiled()).into_iter().flatten().flatten() {
        let link = cache.join(entry.file_name());
        if link.symlink_metadata().is_err() {
            symlink(entry.path(), link).expect("a link in the cache");
        }
    }
}
