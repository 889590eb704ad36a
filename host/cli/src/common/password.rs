//! Passwords from the environment, a terminal or a pipe.

use std::io::{self, BufRead, IsTerminal, Read, Write};

use anyhow::{Context, bail};
use rustix::process::{Signal, kill_current_process_group};
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

use crate::common::context::variable;
use crate::common::input::decoded;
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
    let line = match io::stdin().is_terminal() {
        true => typed(&what)?,
        false => piped()?,
    };
    if line.is_empty() {
        bail!("there is no {what}");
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

/// Reads a line from the terminal with echo turned off.
fn typed(what: &str) -> anyhow::Result<String> {
    /// The value that disables a special character (`_POSIX_VDISABLE`).
    const DISABLED: u8 = 0;
    let mut stdin = io::stdin().lock();
    let before = tcgetattr(&stdin)?;
    let interrupt = before.special_codes[SpecialCodeIndex::VINTR];
    let mut silent = before.clone();
    silent.local_modes -= LocalModes::ECHO;
    silent.local_modes |= LocalModes::ICANON;
    // Make Ctrl-C end the line instead of the process, so that the echo can be restored before exiting.
    silent.special_codes[SpecialCodeIndex::VINTR] = DISABLED;
    silent.special_codes[SpecialCodeIndex::VEOL] = interrupt;
    tcsetattr(&stdin, OptionalActions::Now, &silent)?;
    // One read of a terminal is one line.
    let line = write!(io::stderr(), "{what}: ").and_then(|()| Ok(stdin.fill_buf()?.to_vec()));
    tcsetattr(&stdin, OptionalActions::Now, &before)?;
    eprintln!();
    let line = line?;
    stdin.consume(line.len());
    if line.last() == Some(&interrupt) {
        kill_current_process_group(Signal::INT)?;
        bail!("interrupted");
    }
    let line = String::from_utf8(line).context("a password is UTF-8")?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}
