//! Modules that break one rule each: the check names it.

use fastrand::Rng;
use rkv_trial::check::{Baseline, Finding, Scenario, history};
use rkv_types::{Limits, TrapKind};
use rkv_wasm::Fault;

use crate::check::{LIMITS, commands, text};
use crate::guests;
use crate::kit::{counter, load, on_guest_stack};

/// What is found in `wasm`, by the baseline run or in the first scenario in which it is.
fn find(wasm: &[u8], commands: Vec<Vec<u8>>) -> (Option<Scenario>, Finding) {
    let module = load(wasm);
    let entries = history(commands, &mut Rng::with_seed(1));
    on_guest_stack(|| {
        let checked = rkv_trial::check::Subject::new(&module, &LIMITS);
        let baseline = match Baseline::run(&checked, &entries) {
            Ok(baseline) => baseline,
            Err(finding) => return (None, finding),
        };
        let found = Scenario::ALL.into_iter().find_map(|scenario| {
            baseline
                .compare(scenario, 1)
                .err()
                .map(|finding| (Some(scenario), finding))
        });
        found.expect("something is found")
    })
}

fn find_in_counter(place: &str, body: &str) -> (Option<Scenario>, Finding) {
    find(&counter(&[(place, body)]), commands(300))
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
    let mut commands = vec![Vec::new(); 20];
    commands.insert(0, b"panic-in 1".to_vec());
    let (scenario, finding) = find(&guests::faulty(), commands);
    assert_eq!(scenario, None);
    let kind = TrapKind::Unreachable;
    assert!(
        matches!(finding, Finding::Timer { kind: found, .. } if found == kind),
        "{finding}"
    );
}

#[test]
fn an_outcome_that_depends_on_the_batch_is_found_with_its_entry() {
    let (scenario, finding) = find_in_counter(
        "each",
        "(local.set $value (i64.extend_i32_u (local.get $n)))",
    );
    assert_eq!(scenario, Some(Scenario::Batches));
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
fn a_command_that_traps_only_alone_is_found() {
    let (scenario, finding) = find_in_counter(
        "each",
        "(if (i32.and
            (i32.eq (local.get $n) (i32.const 1))
            (i64.eqz (i64.rem_u (i64.load (local.get $entry)) (i64.const 20))))
          (then unreachable))",
    );
    assert_eq!(scenario, Some(Scenario::Batches));
    let details = finding.details().join("\n");
    assert!(
        details.contains("trapped: the module panicked"),
        "{details}"
    );
}

#[test]
fn a_snapshot_of_more_than_the_state_is_found() {
    let (scenario, finding) = find_in_counter(
        "freeze",
        "(i64.store offset=8 (local.get $self)
          (i64.or (global.get $count) (i64.shl (global.get $calls) (i64.const 32))))",
    );
    assert_eq!(scenario, Some(Scenario::Batches));
    assert_eq!(snapshot_of(&finding), "the snapshot at the end");
    assert!(
        matches!(finding, Finding::Snapshot { offset: 4, .. }),
        "{finding}"
    );
}

#[test]
fn state_that_is_not_in_the_snapshot_is_found() {
    let (scenario, finding) = find_in_counter("each", "(local.set $value (global.get $unsaved))");
    assert_eq!(scenario, Some(Scenario::Restarts));
    assert!(matches!(finding, Finding::Outcome { .. }), "{finding}");
}

#[test]
fn a_restore_that_loses_something_is_found() {
    let (scenario, finding) = find_in_counter("finish", "(global.set $count (i64.const 0))");
    assert_eq!(scenario, Some(Scenario::Restarts));
    assert_eq!(snapshot_of(&finding), "the snapshot of a restored state");
}

#[test]
fn a_module_that_refuses_its_own_snapshot_is_found_with_its_reason() {
    let (scenario, finding) =
        find_in_counter("finish", "(call $fail (local.get $area) (i32.const 5))");
    assert_eq!(scenario, Some(Scenario::Restarts));
    let Finding::Restore { size: 8, failure } = finding else {
        panic!("{finding}")
    };
    assert_eq!(failure.code, 5);
}

#[test]
fn a_snapshot_that_later_commands_change_is_found() {
    let (scenario, finding) = find_in_counter(
        "read",
        "(i64.store offset=8 (local.get $self) (global.get $count))",
    );
    assert_eq!(scenario, Some(Scenario::OpenSnapshots));
    let what = snapshot_of(&finding);
    assert_eq!(what, "a snapshot that was read while entries were applied");
}

#[test]
fn a_refusal_that_has_an_effect_is_found() {
    let (scenario, finding) = find_in_counter(
        "refuse",
        "(global.set $count (i64.add (global.get $count) (i64.const 1)))",
    );
    assert_eq!(scenario, Some(Scenario::WithoutRefused));
    assert!(matches!(finding, Finding::Outcome { .. }), "{finding}");
}

#[test]
fn a_restore_that_depends_on_its_chunks_is_found() {
    let (scenario, finding) = find_in_counter(
        "write",
        "(if (i32.eq (local.get $size) (i32.const 7)) (then unreachable))",
    );
    assert_eq!(scenario, Some(Scenario::Chunks));
    let Finding::Fault { doing, fault, .. } = finding else {
        panic!("{finding}")
    };
    assert_eq!(doing, "restoring a snapshot");
    assert_eq!(fault, Fault::Trap(TrapKind::Unreachable));
}

#[test]
fn a_query_that_changes_the_state_is_found() {
    let (scenario, finding) = find_in_counter(
        "query",
        "(global.set $count (i64.add (global.get $count) (i64.const 1)))",
    );
    assert_eq!(scenario, Some(Scenario::Queries));
    assert_eq!(snapshot_of(&finding), "the snapshot after queries");
}

#[test]
fn a_query_about_what_a_restored_state_has_lost_is_found() {
    let (scenario, finding) = find_in_counter("query", "(local.set $value (global.get $unsaved))");
    assert_eq!(scenario, Some(Scenario::Queries));
    let Finding::Query { baseline, here, .. } = finding else {
        panic!("{finding}")
    };
    assert_eq!(here, "accepted, response hex:0000000000000000");
    assert_ne!(baseline, here);
}

#[test]
fn a_description_that_changes_is_found() {
    let (scenario, finding) = find_in_counter(
        "describe",
        "(i32.store offset=16 (local.get $area) (i32.wrap_i64 (global.get $calls)))",
    );
    assert_eq!(scenario, Some(Scenario::Description));
    let when = "after it has applied entries";
    assert_eq!(finding, Finding::Description { when });
}

#[test]
fn a_snapshot_without_an_end_is_given_up() {
    // All of the memory again and again.
    let (scenario, finding) = find_in_counter(
        "read",
        "(i32.store (i32.const 0) (i32.const 0))
        (i32.store (i32.const 4) (local.get $max))
        (return (i32.const 0))",
    );
    assert_eq!(scenario, None);
    assert!(
        matches!(finding, Finding::SnapshotTooLarge { .. }),
        "{finding}"
    );
}

#[test]
fn a_snapshot_that_goes_on_after_its_end_is_found() {
    // Behind the empty chunk comes the first byte again.
    let (scenario, finding) = find_in_counter(
        "read",
        "(if (i32.eqz (local.get $size))
          (then
            (i32.store (local.get $self) (i32.const 7))
            (return (call $list (i32.const 0) (i32.const 1)))))",
    );
    assert_eq!(scenario, None);
    assert_eq!(finding, Finding::SnapshotGoesOn);
}

#[test]
fn a_check_gives_up_what_takes_too_long() {
    let spin = "(local.set $from (i32.const 1000000))
        (loop $l (br_if $l (local.tee $from (i32.sub (local.get $from) (i32.const 1)))))";
    let module = load(&counter(&[("read", spin)]));
    let limits = Limits {
        fuel_per_entry: 10_000,
        ..LIMITS
    };
    let entries = history(commands(3), &mut Rng::with_seed(1));
    let checked = rkv_trial::check::Subject::new(&module, &limits);
    let finding = on_guest_stack(|| Baseline::run(&checked, &entries).unwrap_err());
    assert_eq!(finding, Finding::TooSlow { limit: 2_000_000 });
}

#[test]
fn a_snapshot_that_traps_is_found() {
    let (scenario, finding) = find(&guests::faulty(), text(&["add", "break-snapshot"]));
    assert_eq!(scenario, None);
    let Finding::Fault {
        doing, applied: 2, ..
    } = finding
    else {
        panic!("{finding}")
    };
    assert_eq!(doing, "reading a snapshot");
}

#[test]
fn an_answer_that_depends_on_the_heap_is_found() {
    let mut commands = vec!["add"; 40];
    commands.extend(["keep 3", "address", "address"]);
    let (_, finding) = find(&guests::faulty(), text(&commands));
    assert!(matches!(finding, Finding::Outcome { .. }), "{finding}");
}
