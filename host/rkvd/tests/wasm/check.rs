//! Modules that keep to the rules: the check finds nothing.

use fastrand::Rng;
use rkv_trial::check::{AnswerKind, Baseline, Cut, Finding, Scenario, history};
use rkv_types::{Limits, TrapKind};

use crate::guests;
use crate::histories::{self, Subject};
use crate::kit::{counter, load, on_guest_stack};

/// Fuel for loops that end soon, and for the memory of what is restored.
pub(crate) const LIMITS: Limits = Limits {
    quota_bytes: 0,
    fuel_per_entry: 50_000_000,
    memory_bytes: 128 << 20,
    table_elements: 100,
};

fn count_answers(baseline: &Baseline<'_>, kind: AnswerKind) -> usize {
    let answers = baseline.answers.iter();
    answers.filter(|answer| answer.kind == kind).count()
}

fn holds_in_every_way(subject: &Subject) {
    let module = load(&subject.wasm);
    let entries = subject.history(module.description(), 1);
    on_guest_stack(|| {
        let checked = rkv_trial::check::Subject::new(&module, &LIMITS);
        let baseline = Baseline::run(&checked, &entries).expect("runs");
        for kind in [AnswerKind::Accepted, AnswerKind::Refused] {
            let count = count_answers(&baseline, kind);
            assert!(count > 20, "{}: {count} {kind:?}", subject.name);
        }
        for scenario in Scenario::ALL {
            let compared = baseline.compare(scenario, 1);
            assert_eq!(compared, Ok(()), "{}: {scenario}", subject.name);
        }
    });
}

#[test]
#[ignore = "needs much time"]
fn nothing_is_found_in_the_bundled_store_and_the_examples() {
    for subject in histories::examples() {
        holds_in_every_way(&subject);
    }
}

#[test]
fn commands_that_trap_are_no_finding_as_long_as_they_trap_alike() {
    holds_in_every_way(&histories::faulty());
}

/// Accepted and refused commands.
pub(crate) fn commands(count: usize) -> Vec<Vec<u8>> {
    let mut rng = Rng::with_seed(1);
    (0..count).map(|_| vec![rng.u8(..)]).collect()
}

pub(crate) fn text(commands: &[&str]) -> Vec<Vec<u8>> {
    commands
        .iter()
        .map(|command| command.as_bytes().to_vec())
        .collect()
}

/// Verifies the baseline of a history of `commands`, and compares it in all ways.
fn check_history(
    wasm: &[u8],
    limits: &Limits,
    commands: Vec<Vec<u8>>,
    seed: u64,
    verify: impl FnOnce(&Baseline<'_>) + Send,
) {
    let module = load(wasm);
    let entries = history(commands, &mut Rng::with_seed(1));
    on_guest_stack(|| {
        let checked = rkv_trial::check::Subject::new(&module, limits);
        let baseline = Baseline::run(&checked, &entries).expect("runs");
        verify(&baseline);
        for scenario in Scenario::ALL {
            assert_eq!(baseline.compare(scenario, seed), Ok(()), "{scenario}");
        }
    });
}

/// Compares in all ways what is left of a history of 300 commands.
fn check(bodies: &[(&str, &str)], verify: impl FnOnce(&Baseline<'_>) + Send) {
    check_history(&counter(bodies), &LIMITS, commands(300), 7, verify);
}

#[test]
fn nothing_is_found_in_a_module_that_keeps_to_the_rules() {
    check(&[], |baseline| {
        assert_eq!((baseline.answers.len(), baseline.cut), (300, None));
        assert_eq!(baseline.snapshot.len(), 8);
    });
}

#[test]
fn a_command_that_traps_only_in_company_is_applied_alone() {
    check(
        &[(
            "each",
            "(if (i32.gt_u (local.get $n) (i32.const 2)) (then unreachable))",
        )],
        |baseline| assert!(baseline.first_trap().is_none()),
    );
}

#[test]
fn the_history_ends_when_too_many_commands_trap() {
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
fn the_history_ends_when_commands_burn_too_much() {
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
    check_history(&guests::faulty(), &limits, text(commands), 1, verify);
}

#[test]
#[ignore = "needs much time"]
fn a_command_that_needs_more_memory_than_there_is_fails_alone() {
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
fn memory_that_a_restart_gives_back_fails_no_command() {
    let mut commands = vec!["keep 50"; 6];
    commands.extend(["add"; 20]);
    check_faulty(&commands, |baseline| {
        assert!(baseline.first_trap().is_none());
        assert_eq!(baseline.cut, None);
    });
}

#[test]
fn a_history_of_nothing_is_compared_too() {
    let module = load(&counter(&[]));
    on_guest_stack(|| {
        let checked = rkv_trial::check::Subject::new(&module, &LIMITS);
        let baseline = Baseline::run(&checked, &[]).expect("runs");
        let compared: Result<(), Finding> = Scenario::ALL
            .into_iter()
            .try_for_each(|scenario| baseline.compare(scenario, 1));
        assert_eq!(compared, Ok(()));
    });
}
