//! Where the results of two modules differ.

use std::fmt::Write;

use rkv_types::LogIndex;
use rkv_wasm::Event;
use rkv_wire::Reply;
use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::meta::Handled;

/// The maximum number of differences that are described. Further differences are only counted.
const MAX_DESCRIBED: usize = 10;

/// The maximum length of a description, in characters.
const MAX_CHARS: usize = 200;

/// The results of the newest commands in the active module and in a new one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Comparison {
    /// Log index of the first command.
    pub from: LogIndex,
    /// Log index of the last command.
    pub to: LogIndex,
    /// Commands that both modules got.
    pub commands: u64,
    /// Commands with different results.
    pub differences: u64,
    /// The first few differences.
    pub first: Vec<Difference>,
    /// Whether the two modules end with different snapshots, although they have the same schema.
    pub state_differs: bool,
    /// Whether a command that the new module refuses still changes the module's state.
    pub refusals_change_state: bool,
    /// How long the active module took, in ms.
    pub old_ms: u64,
    /// How long the new module took, in ms.
    pub new_ms: u64,
    /// Why the replay ended early or did not begin. `None` if the log merely had too few commands.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A command with different results.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// The log index of the command.
    pub index: LogIndex,
    /// The part of the result that differs.
    pub what: Differing,
    /// The active module's result, in human-readable form.
    pub old: String,
    /// The new module's result, in human-readable form.
    pub new: String,
}

/// The part of a result that differs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Differing {
    /// The response or the refusal.
    Answer,
    /// The events.
    Events,
    /// Whether or how the module trapped.
    Trap,
}

/// The result of a command, reduced to hashes and short excerpts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    index: LogIndex,
    has_trapped: bool,
    answer: Digested,
    events: Digested,
}

/// The hash of some bytes, and their beginning as text.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Digested {
    sha256: [u8; 32],
    text: String,
}

impl Comparison {
    /// Adds the results of one command.
    pub(super) fn add(&mut self, old: &Record, new: Record) {
        if self.commands == 0 {
            self.from = old.index;
        }
        self.to = old.index;
        self.commands += 1;
        let (what, old, new) = if old.answer != new.answer {
            let what = match old.has_trapped || new.has_trapped {
                true => Differing::Trap,
                false => Differing::Answer,
            };
            (what, &old.answer, new.answer)
        } else if old.events != new.events {
            (Differing::Events, &old.events, new.events)
        } else {
            return;
        };
        self.differences += 1;
        if self.first.len() < MAX_DESCRIBED {
            self.first.push(Difference {
                index: self.to,
                what,
                old: old.text.clone(),
                new: new.text,
            });
        }
    }
}

impl From<Handled> for Record {
    fn from(outcome: Handled) -> Self {
        Self {
            index: outcome.context.index,
            has_trapped: matches!(outcome.reply, Reply::Trapped(_)),
            answer: Digested::answer(&outcome.reply),
            events: Digested::events(&outcome.events),
        }
    }
}

impl Digested {
    fn answer(reply: &Reply) -> Self {
        let mut text = String::new();
        let sha256 = match reply {
            Reply::Response(response) => {
                push(&mut text, response);
                Sha256::new_with_prefix([0]).chain_update(response)
            }
            other => {
                let described = match other {
                    Reply::Refused(failure) => {
                        format!("refused: {} (code {})", failure.message, failure.code)
                    }
                    Reply::Trapped(kind) => kind.to_string(),
                    Reply::AlreadyApplied { index } => format!("applied before, at {index}"),
                    other => format!("{other:?}"),
                };
                push(&mut text, described.as_bytes());
                Sha256::new_with_prefix([1]).chain_update(described)
            }
        };
        Self {
            sha256: sha256.finalize().into(),
            text: truncate(text),
        }
    }

    fn events(events: &[Event]) -> Self {
        let (mut text, mut sha256) = (String::new(), Sha256::new());
        for event in events {
            for part in [&event.key, &event.data] {
                sha256.update((part.len() as u64).to_le_bytes());
                sha256.update(part);
            }
            if is_long(&text) {
                continue;
            }
            if !text.is_empty() {
                text.push_str(", ");
            }
            push(&mut text, &event.key);
            text.push_str(": ");
            push(&mut text, &event.data);
        }
        if events.is_empty() {
            text.push_str("none");
        }
        Self {
            sha256: sha256.finalize().into(),
            text: truncate(text),
        }
    }
}

/// Whether `text` has certainly more characters than are shown.
fn is_long(text: &str) -> bool {
    text.len() > MAX_CHARS * char::MAX.len_utf8()
}

/// Appends `bytes` to `text` until `is_long` is true. Escapes control characters and invalid UTF-8.
fn push(text: &mut String, bytes: &[u8]) {
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            if is_long(text) {
                return;
            }
            match u8::try_from(letter) {
                Ok(byte) if byte.is_ascii_control() => {
                    text.extend(byte.escape_ascii().map(char::from));
                }
                _ if letter.is_control() => text.extend(letter.escape_default()),
                _ => text.push(letter),
            }
        }
        // Writing to a string cannot fail.
        let _ = write!(text, "{}", chunk.invalid().escape_ascii());
        if is_long(text) {
            return;
        }
    }
}

fn truncate(mut text: String) -> String {
    if text.chars().nth(MAX_CHARS).is_some() {
        let end = text.char_indices().nth(MAX_CHARS - 1);
        text.truncate(end.map_or(0, |(end, _)| end));
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use rkv_types::clock::Time;
    use rkv_types::{Failure, TrapKind};
    use rkv_wire::LogId;

    use super::*;
    use crate::meta::MachineMeta;

    fn record(index: LogIndex, reply: Reply, events: &[(&str, &str)]) -> Record {
        let event = |(key, data): &(&str, &str)| Event {
            key: key.as_bytes().to_vec(),
            data: data.as_bytes().to_vec(),
        };
        let events = events.iter().map(event).collect();
        Handled {
            context: MachineMeta::default().context(
                LogId::new_term_index(1, index),
                Time::default(),
                0,
            ),
            reply,
            events,
            was_executed: true,
        }
        .into()
    }

    fn response(bytes: &[u8]) -> Reply {
        Reply::Response(bytes.to_vec().into())
    }

    fn refused(message: &str) -> Reply {
        Reply::Refused(Failure {
            code: 3,
            message: message.to_owned(),
        })
    }

    #[test]
    fn a_difference_says_what_differs() {
        let trap = || Reply::Trapped(TrapKind::OutOfFuel);
        let cases = [
            (response(b"1"), response(b"2"), Differing::Answer, "1", "2"),
            (
                response(b""),
                refused("no"),
                Differing::Answer,
                "",
                "refused: no (code 3)",
            ),
            (
                response(b"1"),
                trap(),
                Differing::Trap,
                "1",
                "the module ran out of fuel",
            ),
            (
                trap(),
                response(b"\xff\x08\n"),
                Differing::Trap,
                "the module ran out of fuel",
                "\\xff\\x08\\n",
            ),
        ];
        let mut comparison = Comparison::default();
        for ((old, new, what, old_text, new_text), index) in cases.into_iter().zip(7..) {
            let old = record(index, old, &[]);
            comparison.add(&old, old.clone());
            comparison.add(&old, record(index, new, &[("k", "v")]));
            let found = comparison.first.last().expect("a difference");
            let texts = (found.old.as_str(), found.new.as_str());
            assert_eq!(
                (found.index, found.what, texts),
                (index, what, (old_text, new_text))
            );
        }
        let counts = (
            comparison.from,
            comparison.to,
            comparison.commands,
            comparison.differences,
        );
        assert_eq!(counts, (7, 10, 8, 4));
    }

    #[test]
    fn events_are_compared_with_their_limits() {
        let mut comparison = Comparison::default();
        let old = record(1, response(b""), &[("a", "bc")]);
        comparison.add(&old, record(1, response(b""), &[("ab", "c")]));
        comparison.add(&old, record(1, response(b""), &[]));
        let texts = comparison
            .first
            .iter()
            .map(|found| (found.what, found.new.as_str()));
        let expected = [(Differing::Events, "ab: c"), (Differing::Events, "none")];
        assert_eq!(texts.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn long_answers_are_cut_and_still_compared_to_the_end() {
        let (old, new) = ("é".repeat(100_000) + "1", "é".repeat(100_000) + "2");
        let mut comparison = Comparison::default();
        for index in 0..20 {
            let old = record(index, response(old.as_bytes()), &[]);
            comparison.add(&old, record(index, response(new.as_bytes()), &[]));
        }
        assert_eq!(
            (comparison.differences, comparison.first.len()),
            (20, MAX_DESCRIBED)
        );
        for found in &comparison.first {
            assert_eq!(found.new.chars().count(), MAX_CHARS);
            assert!(found.new.ends_with("é…"), "{}", found.new);
        }
        let exact = "x".repeat(MAX_CHARS);
        assert_eq!(truncate(exact.clone()), exact);
    }
}
