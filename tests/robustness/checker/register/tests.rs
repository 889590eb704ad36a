//! Valid and invalid histories.

use super::Call::{Delete, Get, Put};
use super::*;

fn event(invoked: Timestamp, returned: Timestamp, call: Call) -> Event {
    Event {
        invoked,
        returned: Some(returned),
        call,
    }
}

fn unknown(invoked: Timestamp, call: Call) -> Event {
    Event {
        invoked,
        returned: None,
        call,
    }
}

fn accepts(history: &[Event]) {
    assert_eq!(check("the key", history), Ok(()));
}

fn rejects(history: &[Event]) -> String {
    let report = check("the key", history).expect_err("a violation");
    assert!(report.starts_with("Porcupine rejects the key"), "{report}");
    report
}

fn swap(expected: Option<Value>, value: Value) -> Call {
    Call::Swap { expected, value }
}

#[test]
fn sequential_operations_are_accepted() {
    accepts(&[]);
    accepts(&[
        event(0, 1, Get(None)),
        event(2, 3, Put(1)),
        event(4, 5, Get(Some(1))),
        event(6, 7, Delete),
        event(8, 9, Get(None)),
    ]);
}

#[test]
fn a_stale_read_is_rejected_and_the_report_shows_it() {
    let report = rejects(&[
        event(0, 1, Put(1)),
        event(2, 3, Put(2)),
        event(4, 5, Get(Some(1))),
    ]);
    let (valid, rest) = report.split_once("No order").expect("two parts");
    assert!(valid.contains("Put(1)"), "{report}");
    assert!(rest.ends_with("Get(Some(1))"), "{report}");
}

#[test]
fn a_lost_write_is_rejected() {
    rejects(&[event(0, 1, Put(1)), event(2, 3, Get(None))]);
}

#[test]
fn a_value_that_was_never_written_is_rejected() {
    rejects(&[event(0, 1, Put(1)), event(2, 3, Get(Some(9)))]);
}

#[test]
fn a_read_from_the_future_is_rejected() {
    rejects(&[event(0, 1, Get(Some(1))), event(2, 3, Put(1))]);
}

#[test]
fn concurrent_operations_may_take_effect_in_either_order() {
    for seen in [1, 2] {
        accepts(&[
            event(0, 10, Put(1)),
            event(0, 10, Put(2)),
            event(11, 12, Get(Some(seen))),
        ]);
    }
    for seen in [None, Some(1)] {
        accepts(&[event(0, 10, Put(1)), event(5, 6, Get(seen))]);
    }
}

#[test]
fn a_read_does_not_return_to_the_value_before_a_concurrent_write() {
    rejects(&[
        event(0, 10, Put(1)),
        event(1, 2, Get(Some(1))),
        event(3, 4, Get(None)),
    ]);
}

#[test]
fn a_write_of_unknown_outcome_may_have_happened_late_or_never() {
    accepts(&[unknown(0, Put(1)), event(1, 2, Get(None))]);
    accepts(&[
        unknown(0, Put(1)),
        event(1, 2, Get(None)),
        event(50, 60, Put(2)),
        event(70, 80, Get(Some(1))),
    ]);
    // It takes effect only once, and not before it was sent.
    rejects(&[
        unknown(0, Put(1)),
        event(1, 2, Get(Some(1))),
        event(3, 4, Put(2)),
        event(5, 6, Get(Some(1))),
    ]);
    rejects(&[event(0, 1, Get(Some(1))), unknown(2, Put(1))]);
}

#[test]
fn a_delete_of_unknown_outcome_explains_one_missing_value() {
    let history = [
        event(0, 1, Put(1)),
        unknown(2, Delete),
        event(3, 4, Get(Some(1))),
        event(5, 6, Get(None)),
        event(7, 8, Put(2)),
        event(9, 10, Get(None)),
    ];
    accepts(&history[..5]);
    rejects(&history);
    // A second delete explains the second missing value.
    accepts(&[&history[..], &[unknown(6, Delete)]].concat());
    // It cannot take effect before it was sent, and does not bring a value back.
    rejects(&[&history[..], &[unknown(11, Delete)]].concat());
    rejects(&[&history[..4], &[event(7, 8, Get(Some(1)))]].concat());
}

#[test]
fn only_one_of_two_swaps_of_the_same_value_succeeds() {
    let history = [
        event(0, 1, swap(None, 1)),
        event(2, 9, swap(Some(1), 2)),
        event(2, 9, swap(Some(2), 3)),
        event(10, 11, Get(Some(3))),
    ];
    accepts(&history);
    rejects(&[&history[..2], &[event(2, 9, swap(Some(1), 3))]].concat());
    rejects(&[event(0, 1, Put(1)), event(2, 3, swap(None, 2))]);
}

#[test]
fn a_swap_of_unknown_outcome_has_happened_if_its_value_was_seen() {
    let history = [
        event(0, 1, Put(1)),
        unknown(1, swap(Some(1), 2)),
        event(2, 3, Get(Some(2))),
        event(4, 5, Get(None)),
    ];
    accepts(&history[..3]);
    rejects(&history);
    rejects(&[event(0, 1, Put(9)), history[1], history[2]]);
}

#[test]
fn an_operation_that_starts_exactly_when_another_ends_is_concurrent() {
    accepts(&[event(0, 5, Put(1)), event(5, 6, Get(None))]);
}

#[test]
fn a_history_that_exceeds_the_bound_fails_as_undecided() {
    // Valid, but only if the write that Porcupine tries first is the last one.
    let mut history: Vec<_> = (0..40).map(|value| event(value, 50, Put(value))).collect();
    history.push(event(60, 61, Get(Some(0))));
    let report = check("the key", &history).expect_err("no verdict");
    assert!(report.starts_with("Porcupine cannot decide"), "{report}");
}

/// The history of `clients` on a correct register, with some lost answers.
fn recorded(clients: usize, operations: usize, seed: u64) -> Vec<Event> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut free_at = vec![0; clients];
    let mut state = None;
    let mut history = Vec::new();
    for number in 0..operations as u64 {
        // Operations take effect every 100 time units. Each starts before that, after the last one
        // of its client, and returns later.
        let effect = (number + 1) * 100;
        let client = random.usize(..clients);
        if effect <= free_at[client] {
            continue;
        }
        let invoked = effect - random.u64(0..(effect - free_at[client]).min(400));
        let returned = effect + random.u64(0..200);
        free_at[client] = returned;
        let is_lost = random.u8(0..20) == 0;
        let call = match random.u8(0..10) {
            0..3 => Put(number),
            3 if !is_lost => swap(state, number),
            4 => Delete,
            _ => Get(state),
        };
        match call {
            Get(_) if is_lost => continue,
            Get(_) => {}
            _ if is_lost && random.bool() => {}
            Put(value) | Call::Swap { value, .. } => state = Some(value),
            Delete => state = None,
        }
        history.push(Event {
            invoked,
            returned: (!is_lost).then_some(returned),
            call,
        });
    }
    history
}

#[test]
fn one_stale_read_or_lost_write_in_a_long_history_is_found() {
    for seed in 0..2 {
        let history = recorded(12, 5_000, seed);
        assert!(history.len() > 3_000, "{}", history.len());
        accepts(&history);

        let old = history.iter().find_map(|event| match event.call {
            Get(seen) => seen,
            _ => None,
        });
        let mut stale = history.clone();
        let last_read = stale.iter_mut().rfind(|event| matches!(event.call, Get(_)));
        last_read.expect("a read").call = Get(Some(old.expect("a value")));
        rejects(&stale);

        let end = 1_000_000;
        let lost = [
            event(end, end + 1, Put(end)),
            event(end + 2, end + 3, Put(end + 2)),
            event(end + 4, end + 5, Get(Some(end))),
        ];
        rejects(&[&history[..], &lost].concat());
    }
}
