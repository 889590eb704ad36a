//! Passwords from the environment, a terminal or a pipe.

use std::io::{self, BufRead, IsTerminal, Read};

use anyhow::{Context, bail};

use crate::common::input::{decoded, variable};
use crate::common::output::shown;

const NEW: &str = "RKV_NEW_PASSWORD";

/// Far more than a node accepts.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// Reads a user's current password.
pub(crate) fn present(user: &str) -> anyhow::Result<String> {
    read("RKV_PASSWORD", "password", user)
}

/// Reads a new password for a user.
pub(crate) fn new(user: &str) -> anyhow::Result<String> {
    read(NEW, "new password", user)
}

/// Whether a script supplies a new password.
pub(crate) fn is_new_supplied() -> io::Result<bool> {
    let stdin = io::stdin();
    Ok(variable(NEW).is_some() || (!stdin.is_terminal() && !piped()?.is_empty()))
}

fn read(name: &str, what: &str, user: &str) -> anyhow::Result<String> {
    if let Some(password) = variable(name) {
        return Ok(password);
    }
    let what = format!("{what} of {}", shown(user.as_bytes()));
    let line = if io::stdin().is_terminal() {
        rpassword::prompt_password(format!("{what}: "))
            .with_context(|| format!("cannot ask for the {what}"))?
    } else {
        piped()?
    };
    if line.is_empty() {
        bail!("no {what} was given: type it, pipe it in, or set {name}");
    }
    Ok(line)
}

fn piped() -> io::Result<String> {
    let mut line = Vec::new();
    let length = io::stdin()
        .lock()
        .take(MAX_LINE_BYTES)
        .read_until(b'\n', &mut line)?;
    if length as u64 == MAX_LINE_BYTES {
        return Err(io::Error::other(
            "the first line of standard input is too long: a password has at most 1 KiB",
        ));
    }
    // In UTF-16, the line ends with half of a line feed.
    let ends = ['\r', '\n', char::REPLACEMENT_CHARACTER];
    Ok(io::read_to_string(decoded(&line[..]))?
        .trim_end_matches(ends)
        .to_owned())
}
