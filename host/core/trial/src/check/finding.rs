//! Problems that a check can find.

use super::answer::Answer;
use super::text::Shown;
use rkv_state::StateError;
use rkv_types::{Failure, TrapKind};
use rkv_wasm::Fault;

/// Number of bytes that are shown of each of two different snapshots.
const SHOWN_BYTES: usize = 16;

/// Why nodes with this module could have different states, or could not run it at all.
/// [`Finding::details`] has more lines than the error text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Finding {
    /// An entry had another result than in the baseline run.
    #[error("the result of entry {entry} comes out differently in two runs")]
    Outcome {
        /// Number of the entry, from 1.
        entry: u64,
        /// The command as text.
        command: String,
        /// The result in the baseline run.
        baseline: String,
        /// The result in this scenario.
        here: String,
    },
    /// Two snapshots of the same state differ.
    #[error("{what} differs from another snapshot of the same state, from byte {offset} on")]
    Snapshot {
        /// Which snapshot.
        what: &'static str,
        /// The first byte that differs.
        offset: usize,
        /// The expected bytes from there on, as text.
        expected: String,
        /// The bytes that were found.
        found: String,
    },
    /// The module trapped on a timer, in an entry without a command.
    #[error(
        "the module fails on a timer that is due at entry {entry}, which has no command: {kind}"
    )]
    Timer {
        /// Number of the entry, from 1.
        entry: u64,
        /// How it failed.
        kind: TrapKind,
    },
    /// The module cannot restore its own snapshot.
    #[error("the module refuses its own snapshot of {size} bytes: {} (code {})", .failure.message, .failure.code)]
    Restore {
        /// Size of the snapshot in bytes.
        size: usize,
        /// The module's reason.
        failure: Failure,
    },
    /// A query had different answers before and after a restore.
    #[error("a query is answered differently by a restored state than by the original state")]
    Query {
        /// The query as text.
        query: String,
        /// The answer of the instance that applied all entries.
        baseline: String,
        /// The answer of the restored instance.
        here: String,
    },
    /// The description of the module changes.
    #[error("the module describes itself differently {when}")]
    Description {
        /// When it was different.
        when: &'static str,
    },
    /// A snapshot is too large for a check, or has no end.
    #[error(
        "a snapshot has more than {limit} bytes, which is the limit of a check, or the snapshot never ends"
    )]
    SnapshotTooLarge {
        /// The limit in bytes.
        limit: usize,
    },
    /// A snapshot has bytes after its end.
    #[error(
        "a snapshot has returned more bytes after an empty chunk: return an empty chunk only at the end"
    )]
    SnapshotGoesOn,
    /// A call failed that must always succeed.
    #[error("{doing} failed after {applied} entries: {fault}")]
    Fault {
        /// What the call was for.
        doing: &'static str,
        /// Entries applied so far.
        applied: usize,
        /// How it failed.
        fault: Fault,
    },
    /// A call of a stored machine failed that must succeed.
    #[error("{doing} failed: {reason}")]
    Call {
        /// What the call was for.
        doing: &'static str,
        /// How it failed.
        reason: String,
    },
    /// A stored machine failed on a timer in every attempt.
    #[error("`wake` fails three times at entry {entry}, so the machine's clock would stand still")]
    Wake {
        /// Number of the entry, from 1.
        entry: u64,
    },
    /// The map of a stored machine depends on when its instance is replaced.
    #[error("the answers are the same, but the final stored state differs between two runs")]
    Map,
    /// The check would take too long.
    #[error("the module used more than {limit} units of fuel, the limit of a check")]
    TooSlow {
        /// The limit of one run.
        limit: u64,
    },
}

impl Finding {
    /// Converts the error of a call that must succeed.
    pub(super) fn of_call(doing: &'static str) -> impl Fn(StateError) -> Self {
        move |error| Self::Call {
            doing,
            reason: match error {
                StateError::Unreadable(refusal) => refusal.failure().message,
                error => error.to_string(),
            },
        }
    }

    pub(super) fn outcome(entry: u64, command: &[u8], baseline: &Answer, here: &Answer) -> Self {
        Self::Outcome {
            entry,
            command: Shown(command).to_string(),
            baseline: baseline.beside(here),
            here: here.beside(baseline),
        }
    }

    pub(super) fn query(query: &[u8], baseline: &Answer, here: &Answer) -> Self {
        Self::Query {
            query: Shown(query).to_string(),
            baseline: baseline.beside(here),
            here: here.beside(baseline),
        }
    }

    /// Whether two runs have had different results.
    pub(super) fn is_difference(&self) -> bool {
        matches!(
            self,
            Self::Outcome { .. } | Self::Snapshot { .. } | Self::Query { .. } | Self::Map
        )
    }

    /// Additional lines for the author of the module.
    pub fn details(&self) -> Vec<String> {
        match self {
            Self::Outcome {
                command,
                baseline,
                here,
                ..
            } => vec![
                format!("command        {command}"),
                format!("one at a time  {baseline}"),
                format!("here           {here}"),
            ],
            Self::Query {
                query,
                baseline,
                here,
            } => vec![
                format!("query     {query}"),
                format!("before    {baseline}"),
                format!("restored  {here}"),
            ],
            Self::Snapshot {
                expected, found, ..
            } => vec![
                format!("expected  {expected}"),
                format!("found     {found}"),
            ],
            _ => Vec::new(),
        }
    }
}

/// Compares two snapshots.
pub(super) fn same_bytes(what: &'static str, expected: &[u8], found: &[u8]) -> Result<(), Finding> {
    if expected == found {
        return Ok(());
    }
    let offset = expected
        .iter()
        .zip(found)
        .take_while(|(a, b)| a == b)
        .count();
    let from_there = |bytes: &[u8]| {
        let rest = &bytes[offset..];
        let shown = &rest[..rest.len().min(SHOWN_BYTES)];
        let digits = hex::encode(shown);
        let dots = if shown.len() < rest.len() { "..." } else { "" };
        match shown {
            [] => format!("nothing ({} bytes in all)", bytes.len()),
            _ => format!("hex:{digits}{dots} ({} bytes in all)", bytes.len()),
        }
    };
    Err(Finding::Snapshot {
        what,
        offset,
        expected: from_there(expected),
        found: from_there(found),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_mismatch_is_shown_from_the_first_differing_byte() {
        assert_eq!(same_bytes("it", b"abc", b"abc"), Ok(()));
        let finding = same_bytes("it", b"abc", b"abd").unwrap_err();
        assert_eq!(
            finding.to_string(),
            "it differs from another snapshot of the same state, from byte 2 on"
        );
        let lines = [
            "expected  hex:63 (3 bytes in all)",
            "found     hex:64 (3 bytes in all)",
        ];
        assert_eq!(finding.details(), lines);
        let finding = same_bytes("it", b"ab", &[b'a'; 40]).unwrap_err();
        assert!(finding.details()[1].ends_with("... (40 bytes in all)"));
        let finding = same_bytes("it", b"ab", b"a").unwrap_err();
        assert_eq!(finding.details()[1], "found     nothing (1 bytes in all)");
    }
}
