//! Modules that keep to the rules: the check finds nothing.

use fastrand::Rng;
use rkv_trial::check::{AnswerKind, Baseline, Cut, Entry, Finding, Scenario, history};
use rkv_types::{Limits, TrapKind};
use rkv_wasm::Module;

use crate::histories::{self, Subject};
use crate::kit::{self, counter, load, on_guest_stack};

/// Fuel for loops that end soon, and for the memory of what is restored.
pub(crate) const LIMITS: Limits = Limits {
    fuel_per_entry: 50_000_000,
    ..kit::LIMITS
};

fn count_answers(baseline: &Baseline<'_>, kind: AnswerKind) -> usize {
    let answers = baseline.answers.iter();
    answers.filter(|answer| answer.kind == kind).count()
}

/// Calls `test` with the result of the baseline run of a history.
pub(crate) fn with_baseline<R: Send>(
    module: &Module,
    limits: &Limits,
    entries: &[Entry],
    test: impl FnOnce(Result<Baseline<'_>, Finding>) -> R + Send,
) -> R {
    let subject = rkv_trial::check::Subject::new(module, limits);
    on_guest_stack(|| test(Baseline::run(&subject, entries)))
}

#[track_caller]
fn assert_no_finding(baseline: &Baseline<'_>, seed: u64) {
    for scenario in Scenario::ALL {
        assert_eq!(baseline.compare(scenario, seed), Ok(()), "{scenario}");
    }
}

fn holds_in_every_way(subject: &Subject) {
    eprintln!("checking {}", subject.name);
    let module = load(&subject.wasm);
    let entries = subject.history(module.description(), 1);
    with_baseline(&module, &LIMITS, &entries, |baseline| {
        let baseline = baseline.expect("runs");
        for kind in [AnswerKind::Accepted, AnswerKind::Refused] {
            let count = count_answers(&baseline, kind);
            assert!(count > 20, "{count} {kind:?}");
        }
        assert_no_finding(&baseline, 1);
    });
}

#[test]
#[ignore = "needs much time"]
fn the_bundled_store_and_the_examples_pass_the_check() {
    for subject in histories::examples() {
        holds_in_every_way(&subject);
    }
}

#[test]
fn a_module_with_deterministic_traps_passes_the_check() {
    holds_in_every_way(&histories::faulty());
}

/// A history of accepted and refused commands.
pub(crate) fn commands(count: usize) -> Vec<Entry> {
    let mut rng = Rng::with_seed(1);
    let commands = (0..count).map(|_| vec![rng.u8(..)]).collect();
    history(commands, &mut Rng::with_seed(1))
}

/// A history of these commands.
pub(crate) fn text(commands: &[&str]) -> Vec<Entry> {
    let commands = commands.iter().map(|command| command.as_bytes().to_vec());
    history(commands.collect(), &mut Rng::with_seed(1))
}

/// Verifies the baseline of a history of 300 commands, and compares it in all ways.
fn check(bodies: &[(&str, &str)], verify: impl FnOnce(&Baseline<'_>) + Send) {
    let module = load(&counter(bodies));
    with_baseline(&module, &LIMITS, &commands(300), |baseline| {
        let baseline = baseline.expect("runs");
        verify(&baseline);
        assert_no_finding(&baseline, 7);
    });
}

#[test]
fn a_deterministic_module_passes_the_check() {
    check(&[], |baseline| {
        assert_eq!((baseline.answers.len(), baseline.cut), (300, None));
        assert_eq!(baseline.snapshot.len(), 8);
    });
}

#[test]
fn commands_that_trap_only_in_a_batch_succeed_when_retried_alone() {
    let body = "(if (i32.gt_u (local.get $n) (i32.const 2)) (then unreachable))";
    check(&[("each", body)], |baseline| {
        assert!(baseline.first_trap().is_none())
    });
}

#[test]
fn the_check_stops_applying_commands_after_32_traps() {
    check(&[("refuse", "unreachable")], |baseline| {
        assert_eq!(baseline.cut, Some(Cut::Traps));
        let count = count_answers(baseline, AnswerKind::Trapped(TrapKind::Unreachable));
        assert_eq!(count, 32);
        let (entry, kind) = baseline.first_trap().expect("a trap");
        assert_eq!(entry.command[0] & 1, 1);
        assert_eq!(kind, TrapKind::Unreachable);
    });
}

#[test]
fn the_check_stops_applying_commands_that_use_too_much_fuel() {
    check(&[("refuse", "(loop $l (br $l))")], |baseline| {
        assert_eq!(baseline.cut, Some(Cut::Fuel));
        let (_, kind) = baseline.first_trap().expect("a trap");
        assert_eq!(kind, TrapKind::OutOfFuel);
        assert!(baseline.answers.len() < 20, "{}", baseline.answers.len());
    });
}

fn check_faulty(commands: &[&str], verify: impl FnOnce(&Baseline<'_>) + Send) {
    // Each byte of memory costs fuel, each time that it is filled.
    let limits = Limits {
        fuel_per_entry: 2_000_000_000,
        ..LIMITS
    };
    let module = load(&kit::faulty());
    with_baseline(&module, &limits, &text(commands), |baseline| {
        let baseline = baseline.expect("runs");
        verify(&baseline);
        assert_no_finding(&baseline, 1);
    });
}

#[test]
#[ignore = "needs much time"]
fn a_command_that_runs_out_of_memory_does_not_fail_other_commands() {
    check_faulty(&["add", "eat", "add"], |baseline| {
        let kinds = [
            AnswerKind::Accepted,
            AnswerKind::Trapped(TrapKind::OutOfMemory),
            AnswerKind::Accepted,
        ];
        assert!(baseline.answers.iter().map(|answer| answer.kind).eq(kinds));
    });
}

#[test]
#[ignore = "needs much time"]
fn leaked_memory_that_a_restart_frees_does_not_fail_any_command() {
    let mut commands = vec!["keep 50"; 6];
    commands.extend(["add"; 20]);
    check_faulty(&commands, |baseline| {
        assert!(baseline.first_trap().is_none());
        assert_eq!(baseline.cut, None);
    });
}

#[test]
fn an_empty_command_history_passes_the_check() {
    with_baseline(&load(&counter(&[])), &LIMITS, &[], |baseline| {
        assert_no_finding(&baseline.expect("runs"), 1);
    });
}
