//! Where the results of two modules differ.

use rkv_api::switch::{Comparison, Difference, Differing, FunctionReport};
use rkv_machine::{Handled, reply_of};
use rkv_schema::Kind;
use rkv_state::Outcome;
use rkv_types::LogIndex;
use rkv_wasm::Event;
use rkv_wire::Reply;
use sha2::{Digest, Sha256};

use crate::excerpt::{is_long, push, truncate};

/// The maximum number of differences that are described. Further differences are only counted.
const MAX_DESCRIBED: usize = 10;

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

pub(super) fn count_command(comparison: &mut Comparison, index: LogIndex) {
    if comparison.commands == 0 {
        comparison.from = index;
    }
    comparison.to = index;
    comparison.commands += 1;
}

/// Adds the results of one command.
pub(super) fn add_results(comparison: &mut Comparison, old: &Record, new: Record) {
    if !old.is_tick {
        count_command(comparison, old.index);
    }
    if let Some(difference) = old.difference(new) {
        add_difference(comparison, difference);
    }
}

pub(super) fn add_difference(comparison: &mut Comparison, difference: Difference) {
    comparison.differences += 1;
    comparison.failures += u64::from(difference.is_failure);
    if comparison.first.len() < MAX_DESCRIBED {
        comparison.first.push(difference);
    }
}

/// A report without calls. A timer has no kind.
pub(super) fn untried(kind: Option<Kind>, name: &str) -> FunctionReport {
    let kind = match kind {
        Some(Kind::Command) => "command",
        Some(Kind::Query) => "query",
        None => "timer",
    };
    FunctionReport {
        name: name.to_owned(),
        kind: kind.to_owned(),
        ..FunctionReport::default()
    }
}

/// The report of a function, which is added if necessary.
pub(super) fn report_of<'a>(
    comparison: &'a mut Comparison,
    kind: Option<Kind>,
    name: &str,
) -> &'a mut FunctionReport {
    let reports = &mut comparison.functions;
    let known = reports.iter().position(|report| report.name == name);
    let at = known.unwrap_or_else(|| {
        reports.push(untried(kind, name));
        reports.len() - 1
    });
    &mut reports[at]
}

pub(super) fn add_to_function(report: &mut FunctionReport, difference: &Difference) {
    if report.differences == 0 || report.failures == 0 && difference.is_failure {
        report.example = Some(difference.clone());
    }
    report.differences += 1;
    report.failures += u64::from(difference.is_failure);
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
            old: old.text.clone(),
            new: new.text,
            ..Difference::default()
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
    fn a_difference_reports_its_index_its_kind_and_the_old_and_new_results() {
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
            add_results(&mut comparison, &old, old.clone());
            add_results(&mut comparison, &old, record(index, new, &[("k", "v")]));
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
    fn a_dry_run_reports_missing_events_and_events_with_a_shifted_key_data_boundary() {
        let mut comparison = Comparison::default();
        let old = record(1, response(b""), &[("a", "bc")]);
        add_results(
            &mut comparison,
            &old,
            record(1, response(b""), &[("ab", "c")]),
        );
        add_results(&mut comparison, &old, record(1, response(b""), &[]));
        let texts = comparison
            .first
            .iter()
            .map(|found| (found.what, found.new.as_str()));
        let expected = [(Differing::Events, "ab: c"), (Differing::Events, "none")];
        assert_eq!(texts.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn long_answers_are_compared_in_full_but_truncated_in_the_report() {
        let (old, new) = ("é".repeat(100_000) + "1", "é".repeat(100_000) + "2");
        let mut comparison = Comparison::default();
        for index in 0..20 {
            let old = record(index, response(old.as_bytes()), &[]);
            add_results(
                &mut comparison,
                &old,
                record(index, response(new.as_bytes()), &[]),
            );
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
