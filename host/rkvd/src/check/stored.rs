//! The check of a stored machine. The host keeps its state and undoes its failed calls, so less can
//! go wrong than with a memory machine. The module may still keep state in its memory, fail on a
//! timer, or lose data when its state is moved to a memory machine and back.

use std::io::{self, Write};

use fastrand::Rng;
use rkv_state::{Opening, Rules, Sandbox, Saved, Setup, State, StateError, Stored, Switch};
use rkv_types::Limits;
use rkv_wasm::{Context, Module};

use super::answer::{Answer, AnswerKind};
use super::finding::{Finding, same_bytes};
use super::history::{Entry, queries_for, speaks_kv};
use super::run::{LIMITS, Options, Verdict};
use super::{functions, last_calls, report};

/// The quota during a check, whose maps are in memory.
const QUOTA_BYTES: u64 = 256 << 20;

/// The history ends after it has used this many times the fuel limit of one entry.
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
    setup: Setup,
    entries: &'a [Entry],
    seed: u64,
}

fn failed(doing: &'static str) -> impl Fn(StateError) -> Finding {
    move |error| Finding::Call {
        doing,
        reason: match error {
            StateError::Unreadable(refusal) => refusal.failure().message,
            error => error.to_string(),
        },
    }
}

pub(super) fn setup_of(module: &Module) -> Setup {
    let quota_bytes = if module.description().stored {
        QUOTA_BYTES
    } else {
        0
    };
    Setup {
        module: module.clone(),
        limits: Limits {
            quota_bytes,
            ..LIMITS
        },
        maps: None,
        scratch: None,
        machine: None,
    }
}

impl<'a> Check<'a> {
    fn new(module: &Module, entries: &'a [Entry], seed: u64) -> Self {
        Self {
            setup: setup_of(module),
            entries,
            seed,
        }
    }

    fn open(&self, saved: Option<Saved>, now: Context) -> Result<Stored, StateError> {
        Stored::open(
            self.setup.clone(),
            saved,
            Opening::Activation(Rules::NEWEST, now),
        )
    }

    fn last(&self) -> Context {
        self.entries.last().map(|it| it.context).unwrap_or_default()
    }

    fn needs_new_instance(&self, call: usize) -> bool {
        let module = &self.setup.module;
        let starts_slowly = module.description().has_script() || module.size() > LARGE_MODULE_BYTES;
        !starts_slowly || call < FIRST_CALLS || call.is_multiple_of(CALLS_PER_INSTANCE)
    }

    /// Applies the history to an empty map. With a `baseline`, the entries run on new instances,
    /// and each answer is compared with the baseline's.
    fn run(&self, baseline: Option<&[Answer]>) -> Result<Run, Finding> {
        let state = self.open(None, Context::default());
        let (mut state, mut answers) =
            (state.map_err(failed("adopting an empty map"))?, Vec::new());
        let failed = failed("applying entries");
        for (position, entry) in self.entries.iter().enumerate() {
            if baseline.is_some() {
                if self.needs_new_instance(position) {
                    state.add_flush_point(None).map_err(&failed)?;
                }
            } else if state.usage().fuel_burnt > FUEL_OF_ENTRIES * LIMITS.fuel_per_entry {
                break;
            }
            let outcomes = state.apply(&[entry.to_apply()], Rules::NEWEST);
            answers.extend(outcomes.map_err(&failed)?.iter().map(Answer::of));
            let (number, found) = (entry.context.index, &answers[position]);
            if state.map().stats().paused_ms.is_some() {
                return Err(Finding::Wake { entry: number });
            }
            if let Some(expected) = baseline.map(|it| &it[position]).filter(|it| *it != found) {
                return Err(Finding::outcome(number, &entry.command, expected, found));
            }
        }
        Ok(Run { state, answers })
    }

    /// The answers of the baseline. The history has sent the calls of queries as commands, so the first of these calls are
    /// repeated as queries.
    fn with_queries(&self, schema: &serde_json::Value, baseline: &mut Run) -> Vec<Answer> {
        let (mut answers, state) = (baseline.answers.clone(), &mut baseline.state);
        let most = state.usage().fuel_burnt + FUEL_OF_ENTRIES * LIMITS.fuel_per_entry;
        let calls = self.entries.iter().zip(&mut answers);
        let is_query = |entry: &Entry| {
            functions::name_of(entry).is_some_and(|it| schema["queries"].get(it).is_some())
        };
        for (entry, answer) in calls.filter(|it| is_query(it.0)).take(2 * QUERIES) {
            match state.query(self.last(), None, &[&entry.command]) {
                Ok(mut found) => *answer = Answer::of_query(found.remove(0)),
                // The next step reports the error.
                Err(_) => break,
            }
            if state.usage().fuel_burnt > most {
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
            self.setup.module.description(),
            &mut Rng::with_seed(self.seed),
        );
        let failed = failed("answering queries");
        let most = left.usage().fuel_burnt + FUEL_OF_ENTRIES * LIMITS.fuel_per_entry;
        let queries = queries_for(description, &entries, QUERIES, rng);
        for (position, query) in queries.into_iter().enumerate() {
            if self.needs_new_instance(position) {
                right.add_flush_point(None).map_err(&failed)?;
            }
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
                .portable_state(2 * QUOTA_BYTES)
                .map_err(failed("writing its snapshot"))
        };
        let bytes = |saved: Option<Saved>| -> Vec<u8> {
            let chunks = saved.iter().flat_map(Saved::chunks);
            chunks.flatten().flatten().collect()
        };
        let saved = snapshot(state).transpose()?;
        Some(saved.and_then(|saved| {
            let restored = self.open(Some(saved.clone()), self.last());
            let mut restored = restored.map_err(failed("restoring its snapshot"))?;
            let (before, after) = (bytes(Some(saved)), bytes(snapshot(&restored)?));
            same_bytes("the snapshot of a restored state", &before, &after)?;
            self.answers_alike(state, &mut restored)
        }))
    }
}

/// The schema that a service writes into an empty map. `None` if it fails to, which the check will report.
pub(super) fn schema_of(module: &Module) -> Option<serde_json::Value> {
    let state = Check::new(module, &[], 0)
        .open(None, Context::default())
        .ok()?;
    serde_json::from_slice(&rkv_schema::get(&state.map().view(), rkv_schema::SCHEMA_KEY).ok()??)
        .ok()
}

/// Checks a stored machine and prints the results.
pub(super) fn check(
    module: &Module,
    entries: &[Entry],
    schema: Option<&serde_json::Value>,
    options: &Options,
    out: &mut impl Write,
) -> io::Result<Verdict> {
    let mut check = Check::new(module, entries, options.seed);
    let mut baseline = match check.run(None) {
        Ok(baseline) => baseline,
        Err(finding) => {
            report::step("applied one at a time", &Err(finding), out)?;
            return Ok(Verdict::Bad);
        }
    };
    let live = baseline.state.map().stats().live;
    let size = format!("{} pairs of {} bytes", live.pairs, live.used_bytes());
    report::outcomes(entries, &baseline.answers, schema.is_some(), &size, out)?;
    let mut answered = entries.iter().zip(&baseline.answers);
    let mut why = "the others used too much fuel";
    if let Some((entry, kind)) = answered.find_map(|(entry, answer)| match answer.kind {
        AnswerKind::Trapped(kind) => Some((entry, kind)),
        AnswerKind::Accepted | AnswerKind::Refused => None,
    }) {
        report::trap(entry, kind, out)?;
        why = "the others trapped too often or used too much fuel";
    }
    report::left_out(entries.len() - baseline.answers.len(), why, out)?;
    check.entries = &entries[..baseline.answers.len()];

    let mut verdict = Verdict::Good;
    if let Some(schema) = schema {
        let tallies = functions::tally(schema, entries, &check.with_queries(schema, &mut baseline));
        verdict = functions::report(&tallies, options.allow_exceptions, out)?;
    }
    let hides_nothing = check.hides_nothing(&mut baseline);
    let step = "keeps nothing in its memory from one call to the next";
    report::step(step, &hides_nothing, out)?;
    if hides_nothing.is_err() {
        report::advise_on_generators(module, out)?;
        verdict = Verdict::Bad;
    }
    let moves = check.moves(&mut baseline.state);
    let adopts = baseline.state.switch(
        check.setup.clone(),
        (Rules::NEWEST, check.last()),
        Switch::default(),
    );
    let steps = [
        ("moves its state to a snapshot and back", moves),
        (
            "adopts the map that it has written",
            Some(adopts.map_err(failed("`adopt`"))),
        ),
    ];
    for (step, result) in steps {
        let Some(result) = result else { continue };
        report::step(step, &result, out)?;
        if result.is_err() {
            verdict = Verdict::Bad;
        }
    }
    if schema.is_none() && !speaks_kv(module.description()) {
        let sandbox = Sandbox::new(Box::new(baseline.state), Rules::NEWEST, check.last());
        verdict = verdict.max(last_calls::check(sandbox, entries, out)?);
    }
    Ok(verdict)
}
