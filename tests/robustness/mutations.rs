//! Tests the checks: runs daemons with deliberate bugs, which must be found.

use std::time::{Duration, Instant};

use crate::key_value;
use crate::nemesis::Fault;
use crate::scenario::{Options, run_scenario};

/// A deliberate bug, and the failpoints that enable it.
struct Mutation {
    bug: &'static str,
    failpoints: &'static str,
    /// The fault that reveals the bug, or a mild one if the bug needs none.
    fault: Fault,
    /// The violation that the bug should cause contains one of these texts.
    violations: &'static [&'static [&'static str]],
}

/// Porcupine has found no order for the operations on a register, or on a key of a bucket.
const PORCUPINE: &[&str] = &["Porcupine rejects register", "Porcupine rejects key"];

/// A client has missed an acknowledged write: of a counter or a lease, or by its revision.
const MISSED_WRITE: &[&str] = &[
    "Porcupine rejects counter",
    "was answered after",
    "the library has counted",
    ": Gone {",
];

const MUTATIONS: [Mutation; 9] = [
    Mutation {
        bug: "a stale read: a leader reads without asking whether it still leads",
        failpoints: "read-not-confirmed=return",
        fault: Fault::IsolateLeader,
        violations: &[PORCUPINE],
    },
    Mutation {
        bug: "a lost write: entries are acknowledged before they are on disk (a slow one)",
        // The disk must be slower than a request on a busy machine. Otherwise each entry is written before its response arrives.
        failpoints: "append-not-awaited=return;log-before-commit=sleep(200)",
        fault: Fault::KillAll,
        violations: &[PORCUPINE],
    },
    Mutation {
        bug: "a leader acknowledges before a quorum has the entry",
        failpoints: "quorum-not-awaited=return",
        fault: Fault::IsolateLeader,
        // The isolated leader applies entries that the others never get, so the digests may differ before a client notices.
        violations: &[PORCUPINE, MISSED_WRITE, &["has the digest"]],
    },
    Mutation {
        bug: "votes are not saved",
        failpoints: "vote-not-saved=return",
        fault: Fault::KillLeader,
        // The node or openraft may notice the loss first, and the node then exits.
        violations: &[&[
            "the term of node",
            "or votes that the node had confirmed",
            "must be greater than the leader id",
        ]],
    },
    Mutation {
        bug: "a node applies one command in two hundred wrongly",
        failpoints: "command-garbled=0.5%return",
        fault: Fault::Reset,
        violations: &[&["has the digest", "without a cause"]],
    },
    Mutation {
        bug: "the leader's steady clock runs twice as fast",
        failpoints: "lease-ends-early=return",
        fault: Fault::Reset,
        violations: &[&[": Gone {"]],
    },
    Mutation {
        bug: "a watch that continues loses a revision",
        failpoints: "watch-skips=10%return",
        fault: Fault::Reset,
        violations: &[&["except revision"]],
    },
    Mutation {
        bug: "a transaction is applied as two commands",
        failpoints: "txn-torn=return",
        fault: Fault::Reset,
        violations: &[&["the total of all accounts", "in one batch"]],
    },
    Mutation {
        bug: "an idempotency key answers another command, too",
        failpoints: "replays-for-another-body=return",
        fault: Fault::Reset,
        violations: &[&["Porcupine rejects counter"]],
    },
];

/// How long to look for each bug.
const SEARCH_TIME: Duration = Duration::from_secs(120);

impl Mutation {
    /// Returns how long it took until the bug caused an expected violation.
    ///
    /// Any violation ends a run, and a bug has many effects, whose order depends on timing. So a run that ends with only
    /// other violations is repeated with a new cluster.
    async fn find(&self, seed: u64, clients: u32) -> Option<Duration> {
        let expected = self.violations.concat();
        let started = Instant::now();
        while let Some(duration) = SEARCH_TIME.checked_sub(started.elapsed()) {
            let options = Options {
                seed,
                duration,
                clients,
                failpoints: Some(self.failpoints.to_owned()),
                only: vec![self.fault],
                without: Vec::new(),
            };
            let report = run_scenario(key_value::run(options, 0)).await;
            let mut violations = report.violations.iter();
            if violations.any(|found| expected.iter().any(|text| found.what.contains(text))) {
                return Some(started.elapsed());
            }
        }
        None
    }
}

/// Looks for each bug whose description contains `chosen`. Returns whether each was found, by a violation that it
/// should cause.
pub(crate) async fn find_all(chosen: &str, seed: u64, clients: u32) -> bool {
    let is_chosen = |mutation: &&Mutation| mutation.bug.contains(chosen);
    let mutations: Vec<_> = MUTATIONS.iter().filter(is_chosen).collect();
    if mutations.is_empty() {
        let bugs = MUTATIONS.map(|mutation| mutation.bug);
        println!("no bug has '{chosen}' in its description: {bugs:#?}");
        return false;
    }
    let mut all_found = true;
    for mutation in mutations {
        match mutation.find(seed, clients).await {
            Some(time) => println!("found within {time:.0?}: {}", mutation.bug),
            None => {
                println!(
                    "NOT FOUND: {}. No violation has one of {:?}",
                    mutation.bug, mutation.violations
                );
                all_found = false;
            }
        }
    }
    all_found
}
