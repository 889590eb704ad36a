//! Reports the functions of a service that have thrown, trapped or never succeeded during a check.

use std::collections::BTreeMap;

use serde_json::Value;

use super::answer::{Answer, AnswerKind};
use super::history::Entry;
use super::report::Report;
use super::samples;

/// The calls of one function whose arguments were valid.
#[derive(Debug, Default)]
pub(super) struct Tally {
    calls: u64,
    accepted: u64,
    /// Exceptions and traps.
    failures: u64,
    reference_errors: u64,
    first_failure: Option<String>,
}

impl Tally {
    fn add(&mut self, answer: &Answer) {
        if matches!(answer.refusal, Some((rkv_schema::MALFORMED, _))) {
            return;
        }
        self.calls += 1;
        let failure = match (answer.kind, answer.exception()) {
            (AnswerKind::Accepted, _) => {
                self.accepted += 1;
                return;
            }
            (AnswerKind::Refused, None) => return,
            (AnswerKind::Refused, Some(message)) => message.replace(char::is_control, " "),
            (AnswerKind::Trapped(kind), _) => format!("trapped: {kind}"),
        };
        self.failures += 1;
        self.reference_errors += u64::from(failure.contains("ReferenceError: "));
        self.first_failure.get_or_insert(failure);
    }

    /// A correct function can throw on all made-up arguments, for example if it parses a string. No argument explains
    /// an undefined name, but a function that also succeeds may be in use with that fault.
    fn is_broken(&self) -> bool {
        self.reference_errors > 0 && self.accepted == 0
    }
}

/// The function that an entry calls.
pub(super) fn name_of(entry: &Entry) -> Option<String> {
    let call: BTreeMap<String, Value> = serde_json::from_slice(&entry.command).ok()?;
    call.into_keys().next()
}

/// Groups the answers by the functions in `schema`.
pub(super) fn tally(
    schema: &Value,
    entries: &[Entry],
    answers: &[Answer],
) -> BTreeMap<String, Tally> {
    // The functions of an outbox need receipts, which cannot be made up.
    let is_own = |name: &str| {
        let (outbox, verb) = name.rsplit_once('_').unwrap_or_default();
        schema["outboxes"].get(outbox).is_none() || !rkv_schema::OUTBOX_VERBS.contains(&verb)
    };
    let mut tallies: BTreeMap<String, Tally> = samples::functions(schema)
        .filter(|(name, _)| is_own(name))
        .map(|(name, _)| (name.clone(), Tally::default()))
        .collect();
    for (entry, answer) in entries.iter().zip(answers) {
        if let Some(tally) = name_of(entry).and_then(|name| tallies.get_mut(&name)) {
            tally.add(answer);
        }
    }
    tallies
}

/// Reports the functions that need attention, and nothing if each one has succeeded and none has failed.
pub(super) fn report(tallies: &BTreeMap<String, Tally>, report: &mut Report<'_>) {
    let mut untried = Vec::new();
    for (name, tally) in tallies {
        let Some(first) = &tally.first_failure else {
            if tally.accepted == 0 {
                untried.push(name.as_str());
            }
            continue;
        };
        if tally.accepted == 0 {
            (report.checked.throwing).insert(format!("`{name}`"), first.clone());
        }
        let text = format!(
            "{name} threw or trapped in {} of {} calls",
            tally.failures, tally.calls
        );
        if tally.is_broken() && !report.style.allows_exceptions {
            report.line("FAILED", &text);
            report.checked.failures.push(text);
        } else {
            report.line("WARNING", text);
        }
        report.detail(first);
    }
    if !untried.is_empty() {
        report.line(
            "UNTRIED",
            format!("no call of {} was accepted", untried.join(", ")),
        );
        report.detail("give calls that succeed with --entries");
    }
}
