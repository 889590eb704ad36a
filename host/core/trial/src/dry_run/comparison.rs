//! Where the results of two modules differ.

use std::collections::BTreeSet;

use rkv_machine::{Handled, reply_of};
use rkv_schema::Kind;
use rkv_state::Outcome;
use rkv_types::LogIndex;
use rkv_wasm::Event;
use rkv_wire::Reply;
use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::excerpt::{is_long, push, truncate};

/// The maximum number of differences that are described. Further differences are only counted.
const MAX_DESCRIBED: usize = 10;

/// The results of the newest commands in the active module and in a new one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Comparison {
    /// Log index of the first command.
    pub from: LogIndex,
    /// Log index of the last command.
    pub to: LogIndex,
    /// Earlier commands that both modules got. Includes the timers of a service, but no ticks.
    pub commands: u64,
    /// Calls with different results.
    pub differences: u64,
    /// The differences in which a call has succeeded, and throws or traps in the new module.
    pub failures: u64,
    /// For a service: each of its functions, including those that were not tried.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub functions: Vec<FunctionReport>,
    /// Suspicious writes of the new module, and data that was not compared.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub warnings: BTreeSet<String>,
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

/// The results for one function of a service, or for one kind of call of a plain module.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct FunctionReport {
    /// For a timer, `table.field`.
    pub name: String,
    /// `command`, `query` or `timer`.
    pub kind: &'static str,
    /// The calls that both modules got.
    pub calls: u64,
    /// As [`Comparison::differences`].
    pub differences: u64,
    /// As [`Comparison::failures`].
    pub failures: u64,
    /// The first failure, or else the first difference.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub example: Option<Difference>,
}

/// A command with different results.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// The log index of the command.
    pub index: LogIndex,
    /// The part of the result that differs.
    pub what: Differing,
    /// Whether the call has succeeded, and throws or traps in the new module.
    #[serde(rename = "failure")]
    pub is_failure: bool,
    /// The function of a service with its arguments, or a query.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub call: String,
    /// For a service: the table, key and field, or the path within the answer.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub place: String,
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
    /// The new version of a service has thrown an exception.
    Exception,
    /// The rows that a service has written.
    Rows,
    /// The messages that a service has sent.
    Messages,
    /// The state after the timers of a plain module.
    State,
}

/// The result of a command, reduced to hashes and short excerpts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    index: LogIndex,
    is_tick: bool,
    has_succeeded: bool,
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
    pub(super) fn count_command(&mut self, index: LogIndex) {
        if self.commands == 0 {
            self.from = index;
        }
        self.to = index;
        self.commands += 1;
    }

    /// Adds the results of one command.
    pub(super) fn add(&mut self, old: &Record, new: Record) {
        if !old.is_tick {
            self.count_command(old.index);
        }
        if let Some(difference) = old.difference(new) {
            self.add_difference(difference);
        }
    }

    /// Whether there is nothing to report.
    pub(super) fn is_empty(&self) -> bool {
        self.commands + self.differences == 0 && self.reason.is_none()
    }

    fn add_difference(&mut self, difference: Difference) {
        self.differences += 1;
        self.failures += u64::from(difference.is_failure);
        if self.first.len() < MAX_DESCRIBED {
            self.first.push(difference);
        }
    }

    /// The report of a function, which is added if necessary. A timer has no kind.
    pub(super) fn function(&mut self, kind: Option<Kind>, name: &str) -> &mut FunctionReport {
        let known = self.functions.iter().position(|report| report.name == name);
        let at = known.unwrap_or_else(|| {
            let kind = match kind {
                Some(Kind::Command) => "command",
                Some(Kind::Query) => "query",
                None => "timer",
            };
            self.functions.push(FunctionReport::new(name, kind));
            self.functions.len() - 1
        });
        &mut self.functions[at]
    }

    pub(super) fn add_of_function(
        &mut self,
        kind: Option<Kind>,
        name: &str,
        difference: Difference,
    ) {
        self.function(kind, name).add(&difference);
        self.add_difference(difference);
    }
}

impl FunctionReport {
    pub(super) fn new(name: &str, kind: &'static str) -> Self {
        Self {
            name: name.to_owned(),
            kind,
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, difference: &Difference) {
        if self.differences == 0 || self.failures == 0 && difference.is_failure {
            self.example = Some(difference.clone());
        }
        self.differences += 1;
        self.failures += u64::from(difference.is_failure);
    }
}

impl Record {
    fn new(index: LogIndex, is_tick: bool, reply: &Reply, events: &[Event]) -> Self {
        Self {
            index,
            is_tick,
            has_succeeded: matches!(reply, Reply::Response(_)),
            has_trapped: matches!(reply, Reply::Trapped(_)),
            answer: Digested::answer(reply),
            events: Digested::events(events),
        }
    }

    /// The result of a call that is not in the log.
    pub(super) fn of(index: LogIndex, outcome: Outcome) -> Self {
        Self::new(index, false, &reply_of(outcome.response), &outcome.events)
    }

    /// How the new module's result differs from this one.
    pub(super) fn difference(&self, new: Self) -> Option<Difference> {
        let is_failure = self.has_succeeded && new.has_trapped;
        let (what, old, new) = if self.answer != new.answer {
            let what = if self.has_trapped || new.has_trapped {
                Differing::Trap
            } else {
                Differing::Answer
            };
            (what, &self.answer, new.answer)
        } else if self.events != new.events {
            (Differing::Events, &self.events, new.events)
        } else {
            return None;
        };
        Some(Difference {
            index: self.index,
            what,
            is_failure,
            call: String::new(),
            place: String::new(),
            old: old.text.clone(),
            new: new.text,
        })
    }
}

impl From<Handled> for Record {
    fn from(handled: Handled) -> Self {
        Self::new(
            handled.context.index,
            handled.is_tick,
            &handled.reply,
            &handled.events,
        )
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

#[cfg(test)]
mod tests {
    use rkv_types::{Failure, TrapKind};

    use super::*;
    use crate::excerpt::MAX_CHARS;

    fn record(index: LogIndex, reply: Reply, events: &[(&str, &str)]) -> Record {
        let event = |(key, data): &(&str, &str)| Event {
            key: key.as_bytes().to_vec(),
            data: data.as_bytes().to_vec(),
        };
        let events: Vec<Event> = events.iter().map(event).collect();
        Record::new(index, false, &reply, &events)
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
        assert_eq!((counts, comparison.failures), ((7, 10, 8, 4), 1));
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
