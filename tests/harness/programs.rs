//! Third-party programs that tests use.

use std::env;
use std::path::PathBuf;
use std::process::{Command, Output};

use crate::process::{Exit, Process};
use crate::wait::TIMEOUT;

/// The path of a program.
///
/// # Panics
///
/// If it is not installed. The message says how to `install` it.
#[track_caller]
pub fn require_program(name: &str, install: &str) -> PathBuf {
    let path = env::var_os("PATH").unwrap_or_default();
    let mut programs = env::split_paths(&path).map(|folder| folder.join(name));
    match programs.find(|program| program.is_file()) {
        Some(program) => program,
        None => panic!("{name} is not installed: {install}"),
    }
}

/// Runs a program without blocking the other tests of this thread, and returns what it printed. Panics if the
/// program fails.
pub async fn run_program(command: Command) -> String {
    let shown = format!("{command:?}");
    let output = output_of(command).await;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
    assert!(output.status.success(), "{shown}\n{stdout}\n{stderr}");
    stdout
}

/// [`Command::output`] that does not block the other tasks of this thread.
pub async fn output_of(mut command: Command) -> Output {
    let output = tokio::task::spawn_blocking(move || command.output());
    output.await.expect("a thread").expect("it starts")
}

/// Runs a program until it exits, at most for [`TIMEOUT`].
pub async fn run_to_exit(command: Command) -> Exit {
    let log = tempfile::NamedTempFile::new().expect("a file");
    let mut process = Process::spawn(command, log.path()).expect("it starts");
    process.exit(TIMEOUT).await
}
