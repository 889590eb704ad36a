//! The modules that this workspace builds.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use bytes::Bytes;
use rkv_guest_build::{PROFILE, SHARED_FOLDER};
use rkv_guest_tools::target_folder;

/// The component of a package, such as `rkv-example-ledger`, as `rkv-prepare` has built it.
pub fn guest(package: &str) -> Bytes {
    rkv_guest_tools::guest(package).into()
}

/// Creates the target folder for a module outside of this workspace, sharing the procedural macros
/// of its modules, which take a minute to compile. The WebAssembly artifacts are not shared:
/// their flags contain the workspace's path, so the workspaces would overwrite each other's.
///
/// # Panics
///
/// If `target` cannot be written.
pub fn share_macros(target: &Path) {
    fs::create_dir_all(target).expect("a folder");
    let link = target.join("release");
    // Remove an old link, which dangles if the target folder was moved. A real folder stays.
    let _ = fs::remove_file(&link);
    if !link.exists() {
        symlink(target_folder().join(SHARED_FOLDER).join("release"), link).expect("a link");
    }
}

/// Lets `cargo test` use the macros of [`share_macros`]. That needs the profile with which modules are built, except for
/// the settings that do not apply to macros.
pub fn use_shared_macros(cargo_test: &mut Command) {
    cargo_test
        .arg("--release")
        .envs(PROFILE)
        .env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0")
        .env("CARGO_PROFILE_RELEASE_DEBUG_ASSERTIONS", "true")
        .env(
            "CARGO_PROFILE_RELEASE_BUILD_OVERRIDE_DEBUG_ASSERTIONS",
            "false",
        );
}
