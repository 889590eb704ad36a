//! Prints results and errors, and asks for confirmation.

use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;

use anyhow::bail;
use serde::Serialize;
use serde_json::json;
use tokio::io::Interest;
use tokio::net::unix::pipe;

/// How results are printed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Output {
    pub(crate) json: bool,
}

impl Output {
    /// Prints a result as JSON, or as the line that `text` returns.
    pub(crate) fn print<T: Serialize>(
        self,
        value: &T,
        text: impl FnOnce(&T) -> String,
    ) -> io::Result<()> {
        let line = if self.json {
            serde_json::to_string(value)?
        } else {
            text(value)
        };
        writeln!(io::stdout(), "{line}")
    }

    /// Unwraps the response to a write. If the write took effect but its response is lost, reports that and returns
    /// `None`.
    pub(crate) fn response<T>(
        self,
        result: Result<T, rkv_client::Error>,
    ) -> anyhow::Result<Option<T>> {
        match result {
            Err(error) if error.is_applied() => {
                if self.json {
                    self.print(&json!({ "applied": true }), ToString::to_string)?;
                } else {
                    eprintln!("rkv: {error}");
                }
                Ok(None)
            }
            result => Ok(Some(result?)),
        }
    }

    /// Prints why a command failed.
    pub(crate) fn error(self, error: &anyhow::Error) {
        let text = format!("{error:#}");
        let error = error.downcast_ref::<rkv_client::Error>();
        let mut json = json!({ "error": text, "code": error.and_then(rkv_client::Error::code) });
        if let Some(data) = error.and_then(rkv_client::Error::data) {
            json["data"] = data;
        }
        if self.json {
            eprintln!("{json}");
        } else {
            say(&text);
        }
    }
}

/// Prints a message on standard error, escaped by [`shown`].
pub(crate) fn say(text: &str) {
    eprintln!("rkv: {}", shown(text.as_bytes()));
}

/// Like [`say`], for a warning.
pub(crate) fn warn(text: &str) {
    eprintln!("warning: {}", shown(text.as_bytes()));
}

/// Whether a command has failed because its output pipe was closed.
pub(crate) fn is_unread(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref::<io::Error>();
    error.is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

/// Runs `work` until it finishes or the output pipe is closed, so that `rkv watch | head -1` does not wait for another
/// change.
pub(crate) async fn while_read<T>(
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let unread = async {
        let stdout = io::stdout().as_fd().try_clone_to_owned()?;
        // The checked constructor would make the pipe non-blocking for other programs, too. This call fails for a
        // regular file, and then only `work` is awaited.
        let stdout = pipe::Sender::from_owned_fd_unchecked(stdout)?;
        stdout.ready(Interest::ERROR).await
    };
    tokio::select! {
        biased;
        done = work => done,
        Ok(_) = unread => Err(io::Error::from(io::ErrorKind::BrokenPipe).into()),
    }
}

/// Makes bytes safe to print on a terminal, by escaping control characters and invalid UTF-8.
pub(crate) fn shown(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => text.push_str("\\\\"),
                character if character.is_control() => text.extend(character.escape_default()),
                character => text.push(character),
            }
        }
        for byte in chunk.invalid() {
            text += &format!("\\x{byte:02x}");
        }
    }
    text
}

/// Like [`shown`], for a text that the node has escaped already.
pub(crate) fn escaped(text: &str) -> String {
    shown(text.as_bytes()).replace("\\\\", "\\")
}

/// A setting as `NAME=VALUE`, safe to print. A value of more than `max_chars` is cut.
pub(crate) fn setting(name: &str, value: &str, max_chars: usize) -> String {
    let end = value.char_indices().nth(max_chars).map(|(end, _)| end);
    let value = end.map_or_else(|| value.to_owned(), |end| format!("{}...", &value[..end]));
    shown(format!("{name}={value}").as_bytes())
}

/// Asks for confirmation. Returns `false` if standard input is not a terminal.
pub(crate) fn confirm(question: &str) -> io::Result<bool> {
    if !io::stdin().is_terminal() {
        return Ok(false);
    }
    write!(io::stderr(), "{question} [y/N] ")?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

/// Whether a person can see a question and answer it.
pub(crate) fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks for confirmation, and fails if the user declines. Succeeds without asking if `yes` is set, or if standard input
/// or standard error is not a terminal.
pub(crate) fn ask_on_terminal(question: &str, yes: bool) -> anyhow::Result<()> {
    if can_ask() && !yes && !confirm(question)? {
        bail!("nothing was changed");
    }
    Ok(())
}

/// For a write whose response is optional: returns `None` if the write took effect but its response is lost.
pub(crate) fn applied<T>(
    result: Result<T, rkv_client::Error>,
) -> Result<Option<T>, rkv_client::Error> {
    match result {
        Err(error) if error.is_applied() => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::shown;

    #[test]
    fn control_characters_and_invalid_utf8_are_escaped_for_a_terminal() {
        assert_eq!(shown("a/ü b".as_bytes()), "a/ü b");
        assert_eq!(shown(b"a\n\x1b[2J\\"), "a\\n\\u{1b}[2J\\\\");
        assert_eq!(shown(b"\xff\0"), "\\xff\\u{0}");
    }
}
