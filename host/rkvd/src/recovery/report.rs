//! Output of the tools: one line per item, and below it what to do about it.

use std::fmt::Display;
use std::io::{self, Write};

use indicatif::ProgressBar;

use super::Outcome;
use rkv_storage::StorageError;

/// Aligns a second line with the text of the first.
const INDENT: &str = "        ";

/// Prints a label and a text.
pub(super) fn line(out: &mut impl Write, label: &str, text: impl Display) -> io::Result<()> {
    writeln!(out, "{label:<7} {text}")
}

/// Prints and counts the results of checks.
#[derive(Debug)]
pub(super) struct Findings<'o, W> {
    out: &'o mut W,
    progress: ProgressBar,
    /// Number of damaged items.
    damaged: usize,
    /// Number of items that could not be checked.
    unread: usize,
}

impl<'o, W: Write> Findings<'o, W> {
    pub(super) fn new(out: &'o mut W, progress: ProgressBar) -> Self {
        Self {
            out,
            progress,
            damaged: 0,
            unread: 0,
        }
    }

    /// The result of all checks so far.
    pub(super) fn outcome(&self) -> Outcome {
        match (self.damaged, self.unread) {
            (0, 0) => Outcome::Good,
            (0, _) => Outcome::Open,
            _ => Outcome::Damaged,
        }
    }

    /// Adds bytes to the progress bar.
    pub(super) fn advance(&self, bytes: u64) {
        self.progress.inc(bytes);
    }

    /// Prints the result of one check, and `remedy` if the item is damaged.
    pub(super) fn add(
        &mut self,
        name: &str,
        result: Result<String, Fault>,
        remedy: &str,
    ) -> io::Result<()> {
        let (verdict, text) = match result {
            Ok(text) => ("ok", text),
            Err(Fault::Damaged(text)) => {
                self.damaged += 1;
                ("DAMAGED", format!("{text}\n{INDENT}{remedy}"))
            }
            Err(Fault::Unread(text)) => {
                self.unread += 1;
                ("UNREAD", text)
            }
        };
        self.print(verdict, format_args!("{name}: {text}"))
    }

    /// Prints a note that does not count as damage.
    pub(super) fn note(&mut self, text: impl Display) -> io::Result<()> {
        self.print("note", text)
    }

    fn print(&mut self, label: &str, text: impl Display) -> io::Result<()> {
        let out = &mut *self.out;
        self.progress.suspend(|| line(out, label, text))
    }
}

/// Why an item did not pass its check.
#[derive(Debug)]
pub(super) enum Fault {
    /// The contents are wrong.
    Damaged(String),
    /// The item could not be checked: it cannot be read, or a newer version of rkvd wrote it.
    Unread(String),
}

impl From<StorageError> for Fault {
    fn from(error: StorageError) -> Self {
        let text = error.to_string();
        match error {
            StorageError::Damaged { .. }
            | StorageError::Unfinished { .. }
            | StorageError::Database { .. } => Self::Damaged(text),
            _ => Self::Unread(text),
        }
    }
}
