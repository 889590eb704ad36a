//! A seeded simulation of applying the log. It has one random log, several replicas of the real code that each suffer
//! their own faults, and a simple model that applies each entry once. `tests/README.md` says how to run it.
//!
//! ```text
//! golden                        a fixed log, whose results are recorded for each log version
//! world                         the log, the model and the replicas; picks the steps
//! clients  operator  fates      the steps: commands, administration, what happens to one replica
//! maps  scenes                  with stored machines: flushes, lost files, repairs; scripted scenarios
//! disks                         with faulty disks: the snapshot policy, full disks, flipped bits, copies, no memory
//! replica  checks               drives one node, and compares it with the model
//! model  keys  rows             the expected behaviour of machines, idempotency keys and the guest
//! twins  rules  edits           a node with faults and one without: rules on keys, edits of raw pairs
//! node                          the only file that knows the code under test
//! store  modules  history       the disk and log of a node, the guest's versions, the history of a run
//! ```

mod checks;
mod clients;
mod disks;
mod edits;
mod fates;
mod golden;
mod history;
mod kept;
mod keys;
mod maps;
mod model;
mod modules;
mod node;
mod operator;
mod replica;
mod rows;
mod rules;
mod scenes;
mod store;
mod twins;
mod uploads;
mod world;

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::env;
use std::ops::Range;
use std::time::{Duration, Instant};

use history::{History, KINDS, KINDS_WITH_DISKS, KINDS_WITH_MAPS};
use modules::Modules;
use world::{FIRST_WITH_DISKS, FIRST_WITH_MAPS, Walk, simulate};

type Checked<T = ()> = anyhow::Result<T>;

/// The seeds of `hack/test.sh --all`: with memory machines only, with both kinds of machine, and with faulty disks too.
const GATE: Range<u64> = 0..16;
const GATE_WITH_MAPS: Range<u64> = FIRST_WITH_MAPS..FIRST_WITH_MAPS + 8;
const GATE_WITH_DISKS: Range<u64> = FIRST_WITH_DISKS..FIRST_WITH_DISKS + 6;

/// The seeds that follow, as far as needed, until the rare faults have occurred too. Which seed has such a fault depends on
/// the bytes of the modules, and these differ between checkouts.
const FOR_RARE_FAULTS: Range<u64> = FIRST_WITH_DISKS + 101..FIRST_WITH_DISKS + 160;

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{variable}={text} is not a number")))
}

fn passing(seed: u64, modules: &Modules) -> History {
    passing_by(|world| world.walk(), seed, modules)
}

fn passing_by(walk: Walk, seed: u64, modules: &Modules) -> History {
    simulate(seed, modules, walk).unwrap_or_else(|report| panic!("{report}"))
}

/// Runs a scripted scenario with stored machines.
fn scene(walk: Walk) -> History {
    passing_by(walk, FIRST_WITH_MAPS, &Modules::new())
}

/// Runs all seeds even after a failure, since several failures tell more than one. Returns the kinds of events that
/// occurred.
fn run(seeds: impl IntoIterator<Item = u64>) -> BTreeSet<&'static str> {
    let modules = Modules::new();
    let (mut kinds, mut failed) = (BTreeSet::new(), Vec::new());
    for seed in seeds {
        match simulate(seed, &modules, |world| world.walk()) {
            Ok(history) => kinds.extend(history.kinds()),
            Err(report) => {
                eprintln!("{report}");
                failed.push(seed);
            }
        }
    }
    assert!(failed.is_empty(), "these seeds have failed: {failed:?}");
    kinds
}

/// Runs all `seeds`, and then `spare` seeds until every kind of event has occurred.
fn reach(seeds: Range<u64>, mut spare: Range<u64>, kinds: &[&str]) {
    // In two halves, since this is one of the longest tests.
    let middle = seeds.start.midpoint(seeds.end);
    let later = std::thread::spawn(move || run(middle..seeds.end));
    let mut seen = run(seeds.start..middle);
    seen.extend(later.join().expect("the later seeds pass"));
    let modules = LazyCell::new(Modules::new);
    let mut missing: Vec<_> = kinds.iter().filter(|kind| !seen.contains(*kind)).collect();
    while !missing.is_empty() {
        let seed = spare
            .next()
            .unwrap_or_else(|| panic!("never happened: {missing:?}"));
        let history = passing(seed, &modules);
        missing.retain(|kind| history.kinds().all(|seen| seen != **kind));
    }
}

#[test]
#[ignore = "needs much time"]
fn the_fixed_seeds_cover_every_kind_of_step_and_reply() {
    reach(GATE, Range::default(), KINDS);
}

#[test]
#[ignore = "needs much time"]
fn the_seeds_with_maps_cover_every_kind_of_map_event() {
    reach(GATE_WITH_MAPS, Range::default(), KINDS_WITH_MAPS);
}

#[test]
#[ignore = "needs much time"]
fn the_seeds_with_faulty_disks_cover_every_kind_of_disk_fault() {
    reach(GATE_WITH_DISKS, FOR_RARE_FAULTS, KINDS_WITH_DISKS);
}

/// A node installs the leader's snapshot, and `from=snapshot` follows while the node still has an older snapshot of its
/// own.
#[test]
#[ignore = "needs much time"]
fn a_replay_does_not_start_from_a_snapshot_before_a_gap_in_the_log() {
    run(331..332);
}

#[test]
fn flush_points_do_not_depend_on_batch_boundaries() {
    scene(|world| world.walk_with_flush_point_before_refusal());
}

#[test]
fn a_map_is_never_ahead_of_the_log_after_a_power_failure() {
    scene(|world| world.walk_with_power_failures_after_flushes());
}

#[test]
fn a_snapshot_being_sent_to_a_peer_stays_usable_after_newer_snapshots() {
    scene(|world| world.walk_with_slow_transfer());
}

#[test]
fn a_node_starts_from_files_copied_at_different_times_if_they_are_consistent() {
    let history = scene(|world| world.walk_with_harmless_mixed_copy());
    assert!(history.kinds().any(|kind| kind == "mixed copy"));
}

#[test]
#[ignore = "needs much time"]
fn the_same_seed_produces_the_same_history() {
    let modules = Modules::new();
    for seed in [GATE.end, GATE_WITH_MAPS.end] {
        let (first, second) = (passing(seed, &modules), passing(seed, &modules));
        for (first, second) in first.lines().iter().zip(second.lines()) {
            assert_eq!(first, second, "seed {seed}");
        }
        assert_eq!(first.lines().len(), second.lines().len(), "seed {seed}");
    }
}

/// Runs the seeds that the environment selects, or else one further seed of each kind.
#[test]
fn chosen_seeds() {
    let first = number("RKV_SEED");
    match (first, number("RKV_SIMULATE_MINUTES")) {
        (_, Some(minutes)) => {
            let end = Instant::now() + Duration::from_secs(60 * minutes);
            let seeds =
                (first.unwrap_or(GATE_WITH_DISKS.end)..).take_while(|_| Instant::now() < end);
            run(seeds.inspect(|seed| println!("seed {seed}")));
        }
        (Some(seed), None) => println!("{}", passing(seed, &Modules::new()).lines().join("\n")),
        (None, None) => drop(run([GATE.end, GATE_WITH_MAPS.end + 1, GATE_WITH_DISKS.end])),
    }
}

#[test]
#[ignore = "needs much time"]
fn a_state_of_600_000_rows_is_restored_and_activated() {
    passing_by(|world| world.walk_with_many_rows(), 0, &Modules::new());
}

/// Reintroduces fixed bugs through failpoints, to show that the fixed seeds would find them again.
#[cfg(feature = "failpoints")]
mod deliberate_bugs {
    use std::process::Command;

    use super::*;

    /// Set in the process that arms the failpoint.
    const CHILD: &str = "RKV_SIMULATE_BUG";

    fn is_found(failpoint: &str, first: u64) {
        is_found_by(|world| world.walk(), failpoint, first);
    }

    /// Failpoints are global, so the test that is named after the failpoint runs once more in a process of its own. The
    /// search begins at the seed `first`, to save time.
    fn is_found_by(walk: Walk, failpoint: &str, first: u64) {
        if env::var_os(CHILD).is_some() {
            return find(walk, failpoint, first);
        }
        let test = format!("deliberate_bugs::{}", failpoint.replace('-', "_"));
        let child = Command::new(env::current_exe().unwrap())
            .args(["--exact", &test, "--nocapture", "--include-ignored"])
            .env(CHILD, failpoint)
            .output()
            .unwrap();
        let output = String::from_utf8_lossy(&[child.stdout, child.stderr].concat()).into_owned();
        let is_found = output.contains(&format!("{failpoint} was found"));
        assert!(child.status.success() && is_found, "{output}");
    }

    fn find(walk: Walk, failpoint: &str, first: u64) {
        let modules = Modules::new();
        fail::cfg(failpoint, "return").unwrap();
        let gate = if GATE.contains(&first) {
            GATE
        } else {
            GATE_WITH_MAPS
        };
        let mut seeds = (first..gate.end).chain(gate.start..first);
        let seed = seeds.find(|seed| simulate(*seed, &modules, walk).is_err());
        let seed = seed.unwrap_or_else(|| panic!("no seed of the gate finds {failpoint}"));
        // The seed must pass without the failpoint, or an unrelated bug could be mistaken for this one.
        fail::remove(failpoint);
        passing_by(walk, seed, &modules);
        println!("{failpoint} was found by seed {seed}");
    }

    #[test]
    #[ignore = "needs much time"]
    fn refused_commands_replayed() {
        is_found("refused-commands-replayed", 0);
    }

    #[test]
    fn activation_overtakes_upload() {
        is_found("activation-overtakes-upload", 0);
    }

    #[test]
    #[ignore = "needs much time"]
    fn snapshots_not_held() {
        is_found("snapshots-not-held", 0);
    }

    #[test]
    #[ignore = "needs much time"]
    fn replay_begins_before_machine() {
        is_found("replay-begins-before-machine", 14);
    }

    #[test]
    fn flush_overtakes_log() {
        is_found_by(
            |world| world.walk_with_power_failures_after_flushes(),
            "flush-overtakes-log",
            FIRST_WITH_MAPS,
        );
    }

    #[test]
    #[ignore = "needs much time"]
    fn flushed_steps_applied_again() {
        is_found("flushed-steps-applied-again", 1_000);
    }
}
