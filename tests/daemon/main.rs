//! Running `rkvd`: settings from flags, environment variables and a file, the systemd unit, and the Debian package.

mod config;
mod package;
mod settings;
mod systemd;

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use rkv_tests::{Exit, NodeSpec, run_to_exit};
use tempfile::TempDir;

/// Runs `rkvd` with additional environment variables until it exits.
async fn rkvd<A: AsRef<OsStr>>(arguments: &[A], environment: &[(&str, &OsStr)]) -> Exit {
    let folder = TempDir::new().expect("a folder");
    let mut command = NodeSpec::bare_command();
    command
        .args(arguments)
        .envs(environment.iter().copied())
        .current_dir(folder.path());
    run_to_exit(command).await
}

/// Returns what `rkvd config` prints for a valid file.
async fn described(file: &Path) -> String {
    let exit = rkvd(&["config".as_ref(), "--config".as_ref(), file], &[]).await;
    assert!(exit.status.success(), "{}", exit.log);
    exit.log
}

fn hack(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../hack")
        .join(file)
}
