//! Starts `rkvd` for commands that run a module or read a backup locally.

use std::env;
use std::fs::Permissions;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, bail};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::ChildStdin;
use tokio::signal::unix::{SignalKind, signal};

use crate::common::progress::Step;

/// The option of `rkvd fsm check` that `--yes` implies.
const ALLOW_EXCEPTIONS: &str = "--allow-exceptions";

/// The `rkvd` next to this program, or else the one in PATH. Removes the `RKV_*` variables, which are meant for other nodes.
pub(crate) fn daemon() -> Command {
    let beside = env::current_exe().map(|path| path.with_file_name("rkvd"));
    let program = beside.ok().filter(|path| path.exists());
    let mut daemon = Command::new(program.unwrap_or_else(|| "rkvd".into()));
    for (name, _) in env::vars_os() {
        if name.to_string_lossy().starts_with("RKV_") {
            daemon.env_remove(name);
        }
    }
    daemon.stdin(Stdio::null());
    daemon
}

/// Runs a tool of `rkvd`, and calls `take` with each line that it prints. The tool reports its own errors.
pub(crate) async fn lines_of(
    tool: Command,
    take: impl FnMut(&str) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    lines_of_fed(tool, async |_| Ok(()), take).await
}

/// Like [`lines_of`], while `feed` writes the tool's standard input.
pub(crate) async fn lines_of_fed(
    tool: Command,
    feed: impl AsyncFnOnce(ChildStdin) -> anyhow::Result<()>,
    mut take: impl FnMut(&str) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut tool = tokio::process::Command::from(tool);
    let child = tool
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn();
    let mut child =
        child.context("cannot run rkvd, which reads backups: install it beside rkv, or in PATH")?;
    let (input, output) = child
        .stdin
        .take()
        .zip(child.stdout.take())
        .context("rkvd has no pipes")?;
    let read = async {
        let mut lines = BufReader::with_capacity(1 << 16, output).lines();
        while let Some(line) = lines.next_line().await? {
            take(&line)?;
        }
        Ok(())
    };
    let write = async {
        match feed(input).await {
            // The tool has ended, and its status tells why.
            Err(error)
                if error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::BrokenPipe) =>
            {
                Ok(())
            }
            written => written,
        }
    };
    tokio::try_join!(write, read)?;
    match child.wait().await? {
        status if status.success() => Ok(()),
        status if status.code().is_some() => {
            bail!(
                "the rkvd process that this command started has failed, so the result is missing or incomplete"
            )
        }
        status => bail!(
            "rkvd has ended early ({status}): give it more memory, or choose an earlier moment"
        ),
    }
}

/// Waits for SIGINT or SIGTERM, which no longer end the process afterwards.
pub(crate) async fn stop_signal() -> io::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}

/// Runs `work` in a private temporary folder for a whole state. Deletes the folder afterwards, also after Ctrl-C, because it is
/// large and has the cluster's keys.
pub(crate) async fn in_workspace<T>(
    work: impl AsyncFnOnce(&Path) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let folder = tempfile::Builder::new()
        .prefix("rkv-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir()
        .context("cannot create a temporary folder: set TMPDIR")?;
    tokio::select! {
        biased;
        stopped = stop_signal() => stopped.map_err(Into::into).and_then(|()| bail!("interrupted")),
        done = work(folder.path()) => done,
    }
}

fn check_command(component: &Path, options: &[String]) -> Command {
    let mut check = daemon();
    check.args(["fsm", "check"]).args(options).arg(component);
    check
}

/// Runs `rkvd fsm check` on a component, and returns its exit code.
pub(crate) fn check(component: &Path, options: &[String]) -> anyhow::Result<u8> {
    let status = check_command(component, options)
        .status()
        .context("cannot run rkvd")?;
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.unwrap_or(1))
}

/// Checks a component with the user's options before a switch, and fails unless it passes.
pub(crate) fn require_check(component: &Path, options: &[String], yes: bool) -> anyhow::Result<()> {
    let mut check = check_command(component, options);
    if yes && !options.iter().any(|option| option == ALLOW_EXCEPTIONS) {
        check.arg(ALLOW_EXCEPTIONS);
    }
    let step = Step::begin("checking");
    let report = check.output().context(
        "cannot run rkvd for the options after `--`: install it beside rkv, or leave them out so that the leader checks the module",
    )?;
    drop(step);
    // Standard output is reserved for the result of the command.
    let _ = io::stderr().write_all(&[report.stdout, report.stderr].concat());
    match report.status.code() {
        Some(0) => Ok(()),
        Some(1) => bail!(
            "the module has not passed the check: correct the module, or skip the check by passing --unchecked without the options after `--`"
        ),
        _ => bail!(
            "the module could not be checked with these options ({}): see `rkvd fsm check --help`",
            report.status
        ),
    }
}
