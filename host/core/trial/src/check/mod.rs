//! Checks whether a module gives the same results in all the ways in which nodes may run it.
//!
//! ```text
//! commands --> history --Baseline::run--> answers, snapshot --Baseline::compare(Scenario)--> Finding
//! ```
//!
//! A baseline run applies a history of commands one at a time. Then the same history runs in scenarios that occur on nodes,
//! such as batches and restarts, and the results are compared. Differences that the history does not cause are not found.

mod answer;
mod baseline;
mod compare;
mod finding;
mod functions;
mod history;
mod last_calls;
mod replica;
mod report;
mod samples;
mod store;
mod stored;
mod text;

use std::collections::BTreeMap;

use fastrand::Rng;
use rkv_state::{Rules, Setup};
use rkv_types::{Limits, Secret};
use rkv_wasm::Module;
use sha2::{Digest, Sha256};

use crate::sandbox::Sandbox;
pub use answer::{Answer, AnswerKind};
pub use baseline::{Baseline, Cut};
pub use compare::Scenario;
pub use finding::Finding;
use history::speaks_kv;
pub use history::{Entry, commands_for, history, random_bytes};
use report::Report;
pub use text::{BadLine, parse_lines};

/// The memory and the quota of a check. Its states are small, and commands that fill them are repeated.
pub const MAX_BYTES: u64 = 256 << 20;

/// The commands of a check.
#[derive(Debug, Clone)]
pub struct Check {
    /// Valid commands and queries, as [`parse_lines`] reads them. The caller bounds their size.
    pub examples: Vec<Vec<u8>>,
    /// The number of commands to generate in addition.
    pub count: u32,
    /// The seed of all random choices.
    pub seed: u64,
}

impl Default for Check {
    /// Few enough commands for every activation.
    fn default() -> Self {
        Self {
            examples: Vec::new(),
            count: 200,
            seed: 1,
        }
    }
}

impl Check {
    pub(crate) fn digest(&self) -> [u8; 32] {
        let mut digest = Sha256::new_with_prefix(self.count.to_le_bytes());
        digest.update(self.seed.to_le_bytes());
        for example in &self.examples {
            digest.update(example.len().to_le_bytes());
            digest.update(example);
        }
        digest.finalize().into()
    }
}

/// The module that is checked.
#[derive(Debug, Clone)]
pub struct Subject {
    pub(crate) setup: Setup,
    /// A history ends after a few times this much fuel.
    fuel: u64,
}

impl Subject {
    /// A module with these limits, whose state stays in memory.
    pub fn new(module: &Module, limits: &Limits) -> Self {
        let mut limits = limits.clone();
        if module.description().stored && !(1..MAX_BYTES).contains(&limits.quota_bytes) {
            limits.quota_bytes = MAX_BYTES;
        }
        Self {
            fuel: limits.fuel_per_entry,
            setup: Setup {
                module: module.clone().with_secret(Secret::default()),
                limits,
                maps: None,
                scratch: None,
                machine: None,
            },
        }
    }

    /// Makes the length of a history depend on `fuel`, and not on the limit of one entry.
    pub(crate) fn planning_with(self, fuel: u64) -> Self {
        Self { fuel, ..self }
    }
}

/// What differs between `rkvd fsm check` and the check in a node.
#[derive(Debug, Clone, Copy)]
pub struct Style<'a> {
    /// What the report calls the source of the examples.
    pub source: Option<&'a str>,
    /// Whether a function that throws never fails the check.
    pub allows_exceptions: bool,
    /// Whether a store also gets the trial that a dry run gives it.
    pub tries_store: bool,
}

/// The result of a check.
#[derive(Debug, Clone, Default)]
pub struct Checked {
    /// All lines of the report.
    pub(crate) text: String,
    /// Each step that has failed, with its finding.
    pub failures: Vec<String>,
    /// The functions that have thrown or trapped and never succeeded, each with its first failure.
    pub(crate) throwing: BTreeMap<String, String>,
    /// Whether all commands were random bytes.
    pub(crate) is_blind: bool,
}

/// Checks a module, and passes each line of the report to `print`. Needs a thread with a guest stack.
pub fn run(
    subject: &Subject,
    check: &Check,
    style: Style<'_>,
    print: &mut dyn FnMut(&str),
) -> Checked {
    let (module, mut rng) = (&subject.setup.module, Rng::with_seed(check.seed));
    let (description, mut report) = (module.description(), Report::new(subject, style, print));
    // Only valid calls reach the functions of a service.
    let schema = stored::schema_of(subject);
    let mut commands = check.examples.clone();
    if let Some(schema) = &schema {
        commands.extend(samples::calls(schema, &mut rng));
    }
    report.sources(check, commands.len() - check.examples.len());
    commands.extend(commands_for(
        description,
        &commands,
        check.count as usize,
        &mut rng,
    ));
    let entries = history(commands, &mut rng);
    let last = if description.stored {
        stored::check(subject, &entries, schema.as_ref(), check.seed, &mut report)
    } else {
        check_memory(subject, &entries, check.seed, &mut report)
    };
    if !speaks_kv(description) {
        if let Some(sandbox) = last.filter(|_| schema.is_none()) {
            last_calls::check(sandbox, &entries, &mut report);
        }
    } else if style.tries_store {
        let now = entries.first().map(|entry| entry.context);
        store::check(&subject.setup, now.unwrap_or_default(), &mut report);
    }
    report.end()
}

/// Returns the state after the history, if it can be restored.
fn check_memory(
    subject: &Subject,
    entries: &[Entry],
    seed: u64,
    report: &mut Report<'_>,
) -> Option<Sandbox> {
    let baseline = report.first_run(Baseline::run(subject, entries))?;
    let size = format!("snapshot of {} bytes", baseline.snapshot.len());
    report.outcomes(entries, &baseline.answers, &size);
    let why = match baseline.cut {
        Some(Cut::Traps) => "too many commands trapped",
        Some(Cut::Fuel) | None => "the others used too much fuel",
    };
    report.left_out(entries.len() - baseline.answers.len(), why);
    for scenario in Scenario::ALL {
        match (scenario, baseline.compare(scenario, seed)) {
            (Scenario::Restarts | Scenario::Queries, Err(finding)) if finding.is_difference() => {
                report.hidden_state(scenario, &finding);
            }
            (_, compared) => report.step(scenario, compared),
        }
    }
    // A failed scenario has already reported a snapshot that cannot be restored.
    let state = Box::new(baseline.restored().ok()?.into_state());
    let now = baseline.entries.last().map(|entry| entry.context);
    Some(Sandbox::new(state, Rules::NEWEST, now.unwrap_or_default()))
}
