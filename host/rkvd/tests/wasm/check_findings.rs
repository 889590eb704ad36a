//! Modules that break one rule each: the check names it.

use rkv_trial::check::{Entry, Finding, Scenario};
use rkv_types::{Limits, TrapKind};
use rkv_wasm::Fault;

use crate::check::{LIMITS, commands, text, with_baseline};
use crate::kit::{counter, faulty, load};

/// The finding of the baseline run.
fn found_at_once(wasm: &[u8], limits: &Limits, entries: &[Entry]) -> Finding {
    with_baseline(&load(wasm), limits, entries, |baseline| {
        baseline.unwrap_err()
    })
}

/// The first finding, with its scenario. `None` stands for the baseline run.
fn find(wasm: &[u8], entries: &[Entry]) -> (Option<Scenario>, Finding) {
    with_baseline(&load(wasm), &LIMITS, entries, |baseline| {
        let baseline = match baseline {
            Ok(baseline) => baseline,
            Err(finding) => return (None, finding),
        };
        let compare = |scenario| Some((Some(scenario), baseline.compare(scenario, 1).err()?));
        Scenario::ALL
            .into_iter()
            .find_map(compare)
            .expect("something is found")
    })
}

/// The finding in a counter with `body` at `place`. `expected` must be the first scenario that has one.
#[track_caller]
fn found_by(expected: Scenario, place: &str, body: &str) -> Finding {
    let (scenario, finding) = find(&counter(&[(place, body)]), &commands(300));
    assert_eq!(scenario, Some(expected), "{finding}");
    finding
}

fn snapshot_of(finding: &Finding) -> &'static str {
    match finding {
        Finding::Snapshot { what, .. } => what,
        other => panic!("{other}"),
    }
}

/// Every later command would fail on it, and the author would look for the mistake there.
#[test]
fn a_timer_that_traps_is_found() {
    // An empty command is a tick.
    let mut commands = vec![""; 20];
    commands.insert(0, "panic-in 1");
    let finding = found_at_once(&faulty(), &LIMITS, &text(&commands));
    let Finding::Timer { kind, .. } = finding else {
        panic!("{finding}")
    };
    assert_eq!(kind, TrapKind::Unreachable);
}

#[test]
fn a_batch_dependent_outcome_is_reported_with_its_log_entry() {
    let body = "(local.set $value (i64.extend_i32_u (local.get $n)))";
    let finding = found_by(Scenario::Batches, "each", body);
    let Finding::Outcome {
        entry,
        command,
        baseline,
        here,
    } = &finding
    else {
        panic!("{finding}")
    };
    assert!((1..=8).contains(entry), "{entry}");
    assert!(!command.is_empty());
    assert_eq!(baseline, "accepted, response hex:0100000000000000");
    assert_ne!(baseline, here);
    assert_eq!(finding.details().len(), 3);
}

#[test]
fn a_command_that_traps_only_in_a_batch_of_one_is_reported() {
    let body = "(if (i32.and
        (i32.eq (local.get $n) (i32.const 1))
        (i64.eqz (i64.rem_u (i64.load (local.get $entry)) (i64.const 20))))
      (then unreachable))";
    let finding = found_by(Scenario::Batches, "each", body);
    let details = finding.details().join("\n");
    assert!(
        details.contains("trapped: the module panicked"),
        "{details}"
    );
}

#[test]
fn a_snapshot_that_depends_on_the_batching_is_reported() {
    let body = "(i64.store offset=8 (local.get $self)
      (i64.or (global.get $count) (i64.shl (global.get $calls) (i64.const 32))))";
    let finding = found_by(Scenario::Batches, "freeze", body);
    assert_eq!(snapshot_of(&finding), "the snapshot at the end");
    assert!(
        matches!(finding, Finding::Snapshot { offset: 4, .. }),
        "{finding}"
    );
}

#[test]
fn state_that_is_not_in_the_snapshot_is_found() {
    let body = "(local.set $value (global.get $unsaved))";
    let finding = found_by(Scenario::Restarts, "each", body);
    assert!(matches!(finding, Finding::Outcome { .. }), "{finding}");
}

#[test]
fn a_restore_that_loses_state_is_reported() {
    let body = "(global.set $count (i64.const 0))";
    let finding = found_by(Scenario::Restarts, "finish", body);
    assert_eq!(snapshot_of(&finding), "the snapshot of a restored state");
}

#[test]
fn a_module_that_refuses_its_own_snapshot_is_found_with_its_reason() {
    let body = "(call $fail (local.get $area) (i32.const 5))";
    let finding = found_by(Scenario::Restarts, "finish", body);
    let Finding::Restore { size: 8, failure } = finding else {
        panic!("{finding}")
    };
    assert_eq!(failure.code, 5);
}

#[test]
fn an_open_snapshot_that_is_changed_by_later_commands_is_reported() {
    let body = "(i64.store offset=8 (local.get $self) (global.get $count))";
    let finding = found_by(Scenario::OpenSnapshots, "read", body);
    let what = snapshot_of(&finding);
    assert_eq!(what, "a snapshot that was read while entries were applied");
}

#[test]
fn a_refused_command_that_changes_the_state_is_reported() {
    let body = "(global.set $count (i64.add (global.get $count) (i64.const 1)))";
    let finding = found_by(Scenario::WithoutRefused, "refuse", body);
    assert!(matches!(finding, Finding::Outcome { .. }), "{finding}");
}

#[test]
fn a_restore_that_depends_on_the_chunk_size_is_reported() {
    let body = "(if (i32.eq (local.get $size) (i32.const 7)) (then unreachable))";
    let finding = found_by(Scenario::Chunks, "write", body);
    let Finding::Fault { doing, fault, .. } = finding else {
        panic!("{finding}")
    };
    assert_eq!(doing, "restoring a snapshot");
    assert_eq!(fault, Fault::Trap(TrapKind::Unreachable));
}

#[test]
fn a_query_that_changes_the_state_is_found() {
    let body = "(global.set $count (i64.add (global.get $count) (i64.const 1)))";
    let finding = found_by(Scenario::Queries, "query", body);
    assert_eq!(snapshot_of(&finding), "the snapshot after queries");
}

#[test]
fn a_query_result_that_differs_after_a_restore_is_reported() {
    let body = "(local.set $value (global.get $unsaved))";
    let finding = found_by(Scenario::Queries, "query", body);
    let Finding::Query { baseline, here, .. } = finding else {
        panic!("{finding}")
    };
    assert_eq!(here, "accepted, response hex:0000000000000000");
    assert_ne!(baseline, here);
}

#[test]
fn a_module_description_that_changes_after_commands_is_reported() {
    let body = "(i32.store offset=16 (local.get $area) (i32.wrap_i64 (global.get $calls)))";
    let finding = found_by(Scenario::Description, "describe", body);
    let when = "after it has applied entries";
    assert_eq!(finding, Finding::Description { when });
}

#[test]
fn an_endless_snapshot_is_reported_as_too_large() {
    // All of the memory again and again.
    let body = "(i32.store (i32.const 0) (i32.const 0))
    (i32.store (i32.const 4) (local.get $max))
    (return (i32.const 0))";
    let finding = found_at_once(&counter(&[("read", body)]), &LIMITS, &commands(300));
    assert!(
        matches!(finding, Finding::SnapshotTooLarge { .. }),
        "{finding}"
    );
}

#[test]
fn a_snapshot_that_returns_data_after_its_final_chunk_is_reported() {
    // Behind the empty chunk comes the first byte again.
    let body = "(if (i32.eqz (local.get $size))
      (then
        (i32.store (local.get $self) (i32.const 7))
        (return (call $list (i32.const 0) (i32.const 1)))))";
    let finding = found_at_once(&counter(&[("read", body)]), &LIMITS, &commands(300));
    assert_eq!(finding, Finding::SnapshotGoesOn);
}

#[test]
fn a_snapshot_that_uses_too_much_fuel_is_reported_as_too_slow() {
    let spin = "(local.set $from (i32.const 1000000))
        (loop $l (br_if $l (local.tee $from (i32.sub (local.get $from) (i32.const 1)))))";
    let limits = Limits {
        fuel_per_entry: 10_000,
        ..LIMITS
    };
    let finding = found_at_once(&counter(&[("read", spin)]), &limits, &commands(3));
    assert_eq!(finding, Finding::TooSlow { limit: 2_000_000 });
}

#[test]
fn a_snapshot_that_traps_is_found() {
    let finding = found_at_once(&faulty(), &LIMITS, &text(&["add", "break-snapshot"]));
    let Finding::Fault { doing, applied, .. } = finding else {
        panic!("{finding}")
    };
    assert_eq!((doing, applied), ("reading a snapshot", 2));
}

#[test]
fn a_response_that_depends_on_heap_addresses_is_reported() {
    let mut commands = vec!["add"; 40];
    commands.extend(["keep 3", "address", "address"]);
    let (_, finding) = find(&faulty(), &text(&commands));
    assert!(matches!(finding, Finding::Outcome { .. }), "{finding}");
}
