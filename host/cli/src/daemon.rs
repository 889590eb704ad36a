//! `rkvd`, where a state machine has to run on this machine.

use std::env;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, bail};

/// The program beside this one, or where shells find it, without the settings of other nodes.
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

/// Runs `rkvd fsm check` on a component, and returns its exit code.
pub(crate) fn check(component: &Path, options: &[String]) -> anyhow::Result<u8> {
    let mut check = daemon();
    check.args(["fsm", "check"]).args(options).arg(component);
    let status = check.status().context("cannot run rkvd")?;
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.unwrap_or(1))
}

/// Checks a component before it is shipped. A module that cannot be checked is for the cluster to refuse.
pub(crate) fn check_before_shipping(component: &Path, options: &[String]) -> anyhow::Result<()> {
    let mut check = daemon();
    check.args(["fsm", "check"]).args(options).arg(component);
    // The result of `ship` is on standard output.
    match check.stdout(io::stderr()).status() {
        Ok(status) if status.code() == Some(1) => {
            bail!("the module has not passed the check: --unchecked ships it all the same")
        }
        // A mistake in the options must not pass for a check.
        Ok(status) if !status.success() && !options.is_empty() => {
            bail!("the module could not be checked with these options")
        }
        Ok(_) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            eprintln!("not checked: there is no rkvd on this machine");
            Ok(())
        }
        Err(error) => Err(error).context("cannot run rkvd"),
    }
}
