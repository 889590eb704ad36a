//! Starts `rkvd` for commands that run a module locally.

use std::env;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, ExitStatus, Output, Stdio};

use anyhow::{Context, bail};

use crate::progress::Step;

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

/// Checks a component before `ship`, and fails if the check finds a problem.
pub(crate) fn require_check(component: &Path, options: &[String]) -> anyhow::Result<()> {
    let status = report_of_check(component, options).map(|report| {
        print_report(&report);
        report.status
    });
    if has_found_problem(status, options)? {
        bail!("the module has not passed the check: --unchecked ships it all the same");
    }
    Ok(())
}

/// Checks a component before `add`. Prints the report and a warning if the check finds a problem, and otherwise only its doubts.
pub(crate) fn warn_of_check(component: &Path, options: &[String]) -> anyhow::Result<()> {
    let status = report_of_check(component, options).map(|report| {
        match report.status.success() {
            true => eprint!("{}", doubts(&String::from_utf8_lossy(&report.stdout))),
            false => print_report(&report),
        }
        report.status
    });
    if has_found_problem(status, options)? {
        eprintln!(
            "warning: the module has not passed the check, so `rkv machine ship` would refuse it"
        );
    }
    Ok(())
}

/// The warnings of a report and the parts that were not tried, each with its indented details.
fn doubts(report: &str) -> String {
    let mut is_doubt = false;
    let lines = report.split_inclusive('\n').filter(|line| {
        let begins = ["WARNING", "UNTRIED"].iter().any(|it| line.starts_with(it));
        is_doubt = begins || is_doubt && line.starts_with(' ');
        is_doubt
    });
    lines.collect()
}

fn report_of_check(component: &Path, options: &[String]) -> io::Result<Output> {
    let _step = Step::begin("checking");
    check_command(component, options).output()
}

/// Standard output is reserved for the result of the command.
fn print_report(report: &Output) {
    let _ = io::stderr().write_all(&[&report.stdout[..], &report.stderr[..]].concat());
}

/// Interprets how the check ended. A module that cannot be checked counts as passed: the cluster validates the upload.
fn has_found_problem(status: io::Result<ExitStatus>, options: &[String]) -> anyhow::Result<bool> {
    match status {
        Ok(status) if status.code() == Some(1) => Ok(true),
        // A typo in the options must not look like a passed check.
        Ok(status) if !status.success() && !options.is_empty() => {
            bail!("the module could not be checked with these options")
        }
        Ok(status) => {
            if !status.success() {
                eprintln!("not checked: the check has ended early ({status})");
            }
            Ok(false)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            eprintln!("not checked: there is no rkvd on this machine");
            Ok(false)
        }
        Err(error) => Err(error).context("cannot run rkvd"),
    }
}
