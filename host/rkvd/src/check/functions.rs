//! Reports the functions of a service that have thrown, trapped or never succeeded during a check.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde_json::Value;

use super::answer::{Answer, AnswerKind};
use super::history::Entry;
use super::report::INDENT;
use super::run::Verdict;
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
        if let Some(tally) = name_of(entry).and_then(|it| tallies.get_mut(&it)) {
            tally.add(answer);
        }
    }
    tallies
}

/// Prints the functions that need attention, and nothing if each one has succeeded and none has failed.
pub(super) fn report(
    tallies: &BTreeMap<String, Tally>,
    allow_exceptions: bool,
    out: &mut impl Write,
) -> io::Result<Verdict> {
    let (mut verdict, mut untried) = (Verdict::Good, Vec::new());
    for (name, tally) in tallies {
        let Some(first) = &tally.first_failure else {
            if tally.accepted == 0 {
                untried.push(name.as_str());
            }
            continue;
        };
        let label = if tally.is_broken() && !allow_exceptions {
            verdict = Verdict::Bad;
            "FAILED "
        } else {
            "WARNING"
        };
        let (failures, calls) = (tally.failures, tally.calls);
        writeln!(
            out,
            "{label} {name} threw or trapped in {failures} of {calls} calls\n{INDENT}{first}"
        )?;
    }
    if !untried.is_empty() {
        let names = untried.join(", ");
        writeln!(
            out,
            "UNTRIED no call of {names} was accepted\n{INDENT}give calls that succeed with --entries"
        )?;
    }
    Ok(verdict)
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;
    use rkv_state::Failed;
    use rkv_types::Failure;
    use serde_json::json;

    use super::super::history::history;
    use super::*;

    /// The report for calls of `bid` that were refused with these codes and messages.
    fn reported(refusals: &[(u32, &str)], allow_exceptions: bool) -> (Verdict, String) {
        let commands = vec![br#"{"bid":{}}"#.to_vec(); refusals.len()];
        let entries = history(commands, &mut Rng::with_seed(1));
        let answers = refusals.iter().map(|&(code, message)| {
            let message = message.to_owned();
            Answer::of_query(Err(Failed::Refused(Failure { code, message })))
        });
        let answers: Vec<Answer> = answers.collect();
        let tallies = tally(&json!({ "commands": { "bid": {} } }), &entries, &answers);
        let mut out = Vec::new();
        let verdict = report(&tallies, allow_exceptions, &mut out).unwrap();
        (verdict, String::from_utf8(out).unwrap())
    }

    #[test]
    fn only_a_reference_error_without_any_success_fails_the_check() {
        let undefined = (2, "a.ts:1:1: ReferenceError: x is not defined");
        let (verdict, text) = reported(&[undefined, (1, "malformed"), (10, "no")], false);
        assert_eq!(verdict, Verdict::Bad);
        assert!(text.starts_with("FAILED  bid threw or trapped in 1 of 2 calls"));
        for (refusals, allowed, start) in [
            (vec![undefined], true, "WARNING bid"),
            (vec![(2, "SyntaxError: no JSON")], false, "WARNING bid"),
            (vec![(10, "no")], false, "UNTRIED no call of bid"),
            (vec![], false, "UNTRIED no call of bid"),
        ] {
            let (verdict, text) = reported(&refusals, allowed);
            assert!(
                verdict == Verdict::Good && text.starts_with(start),
                "{text}"
            );
        }
    }
}
