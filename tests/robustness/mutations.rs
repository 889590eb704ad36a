//! Tests the checks: runs daemons with deliberate bugs, which must be found.

use std::time::Duration;

use crate::key_value;
use crate::nemesis::Fault;
use crate::scenario::{Options, run_scenario};

/// A deliberate bug, and the failpoints that enable it.
struct Mutation {
    bug: &'static str,
    failpoints: &'static str,
    /// The faults that reveal the bug, if they are too rare in a random order. Empty means all
    /// faults.
    faults: &'static [Fault],
}

const MUTATIONS: [Mutation; 9] = [
    Mutation {
        bug: "a leader reads without asking whether it still leads",
        failpoints: "read-not-confirmed=return",
        faults: &[Fault::IsolateLeader],
    },
    Mutation {
        bug: "entries are acknowledged before they are on disk (a slow one)",
        // The disk must be slower than a request on a busy machine. Otherwise each entry is written before its response arrives.
        failpoints: "append-not-awaited=return;log-before-commit=sleep(200)",
        faults: &[Fault::KillAll],
    },
    Mutation {
        bug: "a leader acknowledges before a quorum has the entry",
        failpoints: "quorum-not-awaited=return",
        faults: &[],
    },
    Mutation {
        bug: "votes are not saved",
        failpoints: "vote-not-saved=return",
        faults: &[Fault::KillLeader],
    },
    Mutation {
        bug: "a node applies one command in two hundred wrongly",
        failpoints: "command-garbled=0.5%return",
        faults: &[],
    },
    Mutation {
        bug: "the leader's steady clock runs twice as fast",
        failpoints: "lease-ends-early=return",
        faults: &[],
    },
    Mutation {
        bug: "a watch that continues loses a revision",
        failpoints: "watch-skips=10%return",
        faults: &[],
    },
    Mutation {
        bug: "a transaction is applied as two commands",
        failpoints: "txn-torn=return",
        faults: &[],
    },
    Mutation {
        bug: "an idempotency key answers another command, too",
        failpoints: "replays-for-another-body=return",
        faults: &[],
    },
];

/// How long to look for each bug.
const SEARCH_TIME: Duration = Duration::from_secs(120);

/// Looks for each bug. Returns whether all were found.
pub(crate) async fn find_all(seed: u64, clients: u32, without: &[Fault]) -> bool {
    let mut all_found = true;
    for mutation in MUTATIONS {
        let options = Options {
            seed,
            duration: SEARCH_TIME,
            clients,
            failpoints: Some(mutation.failpoints.to_owned()),
            only: mutation.faults.to_vec(),
            without: without.to_vec(),
        };
        let report = run_scenario(key_value::run(options, 0)).await;
        match report.violations.first() {
            Some(violation) => println!(
                "found within {:.0?}: {}",
                Duration::from_nanos(violation.at),
                mutation.bug
            ),
            None => {
                println!("NOT FOUND within {SEARCH_TIME:?}: {}", mutation.bug);
                all_found = false;
            }
        }
    }
    all_found
}
