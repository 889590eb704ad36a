//! The two kinds of `rows` agree, and the faults are those that tests of the host count on.

use rkv_fsm::stored::testing::{Host, TRAPPED};
use rkv_fsm::testing::{self, Random};
use rkv_fsm::{Context, Failure, StateMachine, failure};
use rkv_rows::{REFUSED, Rows};
use rkv_rows_stored::StoredRows;

fn at(steady_ms: u64) -> Context {
    Context {
        steady_ms,
        ..testing::context(steady_ms)
    }
}

fn restore(snapshot: &[u8]) -> Result<Host<StoredRows>, Failure> {
    Host::restore(&at(0), Rows::describe(), snapshot, 7)
}

#[test]
fn the_in_memory_and_stored_variants_produce_identical_responses_and_snapshots() {
    let (mut memory, mut stored) = (Rows::default(), Host::<StoredRows>::new());
    let mut random = Random::new(1);
    for index in 1..400 {
        let number = random.below(20);
        let command = match random.below(7) {
            0 => format!(r#"{{"add":{{"rows":{number}}}}}"#),
            1 => format!(r#"{{"add":{{"rows":2,"bytes":{}}}}}"#, number * 10),
            2 => format!(r#"{{"remove":{{"rows":{number}}}}}"#),
            3 => format!(r#"{{"timer":{{"in_ms":{number}}}}}"#),
            4 => format!(r#"{{"answer":{{"bytes":{number}}}}}"#),
            5 => r#""refuse""#.to_owned(),
            _ => r#""note""#.to_owned(),
        };
        let outcome = stored.apply(at(index), command.clone());
        assert_eq!(outcome, testing::apply(&mut memory, at(index), command));
        if index % 10 == 0 {
            let snapshot = stored.snapshot(50);
            assert_eq!(snapshot, testing::snapshot(&memory, 50));
            stored = restore(&snapshot).unwrap();
        }
        assert_eq!(stored.wake_ms(), memory.next_wake());
    }
}

#[test]
fn a_timer_that_traps_twice_still_fires_but_one_that_traps_three_times_does_not() {
    let mut host = Host::<StoredRows>::new();
    host.apply(at(1), r#"{"bad_timer":{"in_ms":1,"traps":2}}"#);
    assert_eq!(host.tick(at(2)).len(), 1);
    host.apply(at(3), r#"{"bad_timer":{"in_ms":1,"traps":3}}"#);
    assert_eq!(host.tick(at(4)), []);
    assert!(host.is_clock_held());
}

#[test]
fn fault_injection_commands_make_activation_restore_and_snapshot_fail() {
    let mut host = Host::<StoredRows>::new();
    host.apply(at(1), r#"{"refuse_adopt":true}"#);
    assert_eq!(
        host.activate::<StoredRows>(&at(2)).unwrap_err().code,
        REFUSED
    );
    host.apply(at(2), r#"{"break_reading":true}"#);
    assert_eq!(
        restore(&host.snapshot(9)).unwrap_err().code,
        failure::BAD_SNAPSHOT
    );
    host.apply(at(3), r#"{"break_writing":true}"#);
    assert_eq!(
        host.apply(at(4), r#""panic""#).response.unwrap_err().code,
        TRAPPED
    );
    let snapshot = std::panic::AssertUnwindSafe(|| host.snapshot(9));
    assert!(std::panic::catch_unwind(snapshot).is_err());
}

#[test]
fn the_command_that_uses_unstored_state_replies_differently_on_two_fresh_hosts() {
    let reply = || {
        Host::<StoredRows>::new()
            .apply(at(1), r#""hidden""#)
            .response
            .unwrap()
    };
    assert_ne!(reply(), reply());
}
