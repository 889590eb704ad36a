//! The check of a stored machine. The host keeps its state and undoes its failed calls, so less can
//! go wrong than with a memory machine. The module may still keep state in its memory, fail on a
//! timer, or lose data when its state is moved to a memory machine and back.

use fastrand::Rng;
use rkv_state::{Opening, Rules, Saved, State, StateError, Stored, Switch};
use rkv_wasm::Context;

use super::answer::{Answer, AnswerKind};
use super::finding::{Finding, same_bytes};
use super::history::{Entry, queries_for};
use super::report::Report;
use super::{MAX_BYTES, Subject, functions};
use crate::sandbox::Sandbox;
use crate::stop::expect_waiter;

/// The history ends after it has used this many times the fuel that the subject plans with.
const FUEL_OF_ENTRIES: u64 = 4;

const QUERIES: usize = 200;

/// A new instance of a script or of a large module takes as long as a hundred calls, so after the first calls only some get one. State in the
/// module's memory still shows, because the first call of a new instance lacks that state.
const FIRST_CALLS: usize = 48;
const CALLS_PER_INSTANCE: usize = 24;

/// A module of this size brings a runtime along, as those of Python and JavaScript do.
const LARGE_MODULE_BYTES: usize = 2 << 20;

/// A map with the module's answers so far.
struct Run {
    state: Stored,
    answers: Vec<Answer>,
}

struct Check<'a> {
    subject: &'a Subject,
    entries: &'a [Entry],
    seed: u64,
}

impl Check<'_> {
    fn last(&self) -> Context {
        self.entries
            .last()
            .map(|entry| entry.context)
            .unwrap_or_default()
    }

    fn needs_new_instance(&self, call: usize) -> bool {
        let module = &self.subject.setup.module;
        let starts_slowly = module.description().has_script() || module.size() > LARGE_MODULE_BYTES;
        !starts_slowly || call < FIRST_CALLS || call.is_multiple_of(CALLS_PER_INSTANCE)
    }

    /// Applies the history to an empty map. With a `baseline`, the entries run on new instances,
    /// and each answer is compared with the baseline's.
    fn run(&self, baseline: Option<&[Answer]>) -> Result<Run, Finding> {
        let state = open(self.subject, None, Context::default());
        let (mut state, mut answers) = (
            state.map_err(Finding::of_call("adopting an empty map"))?,
            Vec::new(),
        );
        let failed = Finding::of_call("applying entries");
        for (position, entry) in self.entries.iter().enumerate() {
            expect_waiter().map_err(&failed)?;
            if baseline.is_some() {
                if self.needs_new_instance(position) {
                    state.add_flush_point(None).map_err(&failed)?;
                }
            } else if state.usage().fuel_burnt > FUEL_OF_ENTRIES * self.subject.fuel {
                break;
            }
            let outcomes = state.apply(&[entry.to_apply()], Rules::NEWEST);
            answers.extend(outcomes.map_err(&failed)?.iter().map(Answer::of));
            let (number, found) = (entry.context.index, &answers[position]);
            if state.map().stats().paused_ms.is_some() {
                return Err(Finding::Wake { entry: number });
            }
            if let Some(expected) = baseline
                .map(|all| &all[position])
                .filter(|expected| *expected != found)
            {
                return Err(Finding::outcome(number, &entry.command, expected, found));
            }
        }
        Ok(Run { state, answers })
    }

    /// The answers of the baseline. The history has sent the calls of queries as commands, so the first of these calls are
    /// repeated as queries.
    fn with_queries(&self, schema: &serde_json::Value, baseline: &mut Run) -> Vec<Answer> {
        let (mut answers, state) = (baseline.answers.clone(), &mut baseline.state);
        let most = state.usage().fuel_burnt + FUEL_OF_ENTRIES * self.subject.fuel;
        let calls = self.entries.iter().zip(&mut answers);
        let is_query = |entry: &Entry| {
            functions::name_of(entry).is_some_and(|name| schema["queries"].get(name).is_some())
        };
        for (entry, answer) in calls.filter(|(entry, _)| is_query(entry)).take(2 * QUERIES) {
            match state.query(self.last(), None, &[&entry.command]) {
                Ok(mut found) => *answer = Answer::of_query(found.remove(0)),
                // The next step reports the error.
                Err(_) => break,
            }
            if state.usage().fuel_burnt > most || expect_waiter().is_err() {
                break;
            }
        }
        answers
    }

    fn hides_nothing(&self, baseline: &mut Run) -> Result<(), Finding> {
        let mut again = self.run(Some(&baseline.answers))?;
        if again.state.map().stats() != baseline.state.map().stats() {
            return Err(Finding::Map);
        }
        self.answers_alike(&mut baseline.state, &mut again.state)
    }

    /// Compares the answers to queries. `left` keeps its instance, and `right` gets new instances.
    fn answers_alike(&self, left: &mut Stored, right: &mut Stored) -> Result<(), Finding> {
        let entries: Vec<&Entry> = self.entries.iter().collect();
        let (description, rng) = (
            self.subject.setup.module.description(),
            &mut Rng::with_seed(self.seed),
        );
        let failed = Finding::of_call("answering queries");
        let most = left.usage().fuel_burnt + FUEL_OF_ENTRIES * self.subject.fuel;
        let queries = queries_for(description, &entries, QUERIES, rng);
        for (position, query) in queries.into_iter().enumerate() {
            if self.needs_new_instance(position) {
                right.add_flush_point(None).map_err(&failed)?;
            }
            expect_waiter().map_err(&failed)?;
            let ask = |state: &mut Stored| {
                let answers = state.query(self.last(), None, &[&query]);
                Ok(Answer::of_query(answers.map_err(&failed)?.remove(0)))
            };
            let (before, after) = (ask(left)?, ask(right)?);
            if before != after {
                return Err(Finding::query(&query, &before, &after));
            }
            if left.usage().fuel_burnt > most {
                break;
            }
        }
        Ok(())
    }

    /// Checks that the state survives being written to a snapshot and restored. `None` if the
    /// module has no `transfer`.
    fn moves(&self, state: &mut Stored) -> Option<Result<(), Finding>> {
        let snapshot = |state: &Stored| {
            state
                .portable_state(2 * MAX_BYTES)
                .map_err(Finding::of_call("writing its snapshot"))
        };
        let bytes = |saved: Option<Saved>| -> Vec<u8> {
            let chunks = saved.iter().flat_map(Saved::chunks);
            chunks.flatten().flatten().collect()
        };
        let saved = snapshot(state).transpose()?;
        Some(saved.and_then(|saved| {
            let restored = open(self.subject, Some(saved.clone()), self.last());
            let mut restored = restored.map_err(Finding::of_call("restoring its snapshot"))?;
            let (before, after) = (bytes(Some(saved)), bytes(snapshot(&restored)?));
            same_bytes("the snapshot of a restored state", &before, &after)?;
            self.answers_alike(state, &mut restored)
        }))
    }
}

fn open(subject: &Subject, saved: Option<Saved>, now: Context) -> Result<Stored, StateError> {
    Stored::open(
        subject.setup.clone(),
        saved,
        Opening::Activation(Rules::NEWEST, now),
    )
}

/// The schema that a service writes into an empty map. `None` for other modules, and if it fails to, which the check will report.
pub(super) fn schema_of(subject: &Subject) -> Option<serde_json::Value> {
    if !(subject.setup.module.description()).speaks(rkv_schema::PROTOCOL) {
        return None;
    }
    let view = open(subject, None, Context::default()).ok()?.map().view();
    serde_json::from_slice(&rkv_schema::get(&view, rkv_schema::SCHEMA_KEY).ok()??).ok()
}

/// Checks a stored machine. Returns its state after the history.
pub(super) fn check(
    subject: &Subject,
    entries: &[Entry],
    schema: Option<&serde_json::Value>,
    seed: u64,
    report: &mut Report<'_>,
) -> Option<Sandbox> {
    let mut check = Check {
        subject,
        entries,
        seed,
    };
    let mut baseline = report.first_run(check.run(None))?;
    let live = baseline.state.map().stats().live;
    let size = format!("{} pairs of {} bytes", live.pairs, live.used_bytes());
    report.outcomes(entries, &baseline.answers, &size);
    let has_trapped = |answer: &Answer| matches!(answer.kind, AnswerKind::Trapped(_));
    let why = if baseline.answers.iter().any(has_trapped) {
        "the others trapped too often or used too much fuel"
    } else {
        "the others used too much fuel"
    };
    report.left_out(entries.len() - baseline.answers.len(), why);
    check.entries = &entries[..baseline.answers.len()];

    if let Some(schema) = schema {
        let answers = check.with_queries(schema, &mut baseline);
        functions::report(&functions::tally(schema, entries, &answers), report);
    }
    let step = "keeps nothing in its memory from one call to the next";
    match check.hides_nothing(&mut baseline) {
        Err(finding) if finding.is_difference() => report.hidden_state(step, &finding),
        compared => report.step(step, compared),
    }
    if let Some(moved) = check.moves(&mut baseline.state) {
        report.step("moves its state to a snapshot and back", moved);
    }
    let (setup, switch) = (subject.setup.clone(), Switch::default());
    let adopted = (baseline.state).switch(setup, Rules::NEWEST, check.last(), switch);
    report.step(
        "adopts the map that it has written",
        adopted.map_err(Finding::of_call("`adopt`")),
    );
    Some(Sandbox::new(
        Box::new(baseline.state),
        Rules::NEWEST,
        check.last(),
    ))
}
