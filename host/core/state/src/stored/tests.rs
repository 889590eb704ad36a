use rkv_map::RollbackState;
use rkv_types::Limits;
use rkv_wasm::with_guest_stack;

use super::*;
use crate::testing::{activation, ask, at, command, setup, summary};
use crate::{Refusal, open};

const LIMITS: Limits = Limits {
    memory_bytes: 16 << 20,
    quota_bytes: 1 << 20,
    fuel_per_entry: 100_000_000,
    ..Limits::DEFAULT
};

/// Runs `test` with an empty state of `rkv-rows-stored`.
fn with_rows(test: impl FnOnce(&Setup, Stored) + Send) {
    let setup = setup("rkv-rows-stored", LIMITS);
    with_guest_stack(|| test(&setup, empty(&setup))).unwrap();
}

fn empty(setup: &Setup) -> Stored {
    Stored::open(setup.clone(), None, activation(0)).unwrap()
}

/// A new process with the map of `state`.
fn restarted(state: &Stored) -> Stored {
    let map = state.map().view().into();
    Stored::resume(state.setup.clone(), map, Recording::default())
}

fn switch_to(state: &mut Stored, setup: Setup, steady_ms: u64) {
    let switched = state.switch(setup, Rules::NEWEST, at(steady_ms), Switch::default());
    switched.unwrap();
}

fn apply(state: &mut dyn State, steady_ms: u64, text: &str) -> Outcome {
    let outcomes = state.apply(&[command(steady_ms, text)], Rules::NEWEST);
    outcomes.unwrap().remove(0)
}

/// Applies a command while the disks are short of space, and returns its trap.
fn trap_under(pressure: DiskPressure, state: &mut Stored, text: &str) -> Option<TrapKind> {
    let command = Command {
        pressure,
        ..command(3, text)
    };
    let outcomes = state.apply(&[command], Rules::NEWEST);
    trap_of(outcomes.unwrap().remove(0).response)
}

fn trap_of(response: Response) -> Option<TrapKind> {
    match response {
        Err(Failed::Trapped(kind)) => Some(kind),
        _ => None,
    }
}

#[test]
fn a_command_that_fails_in_any_way_is_undone() {
    with_rows(|_, mut state| {
        apply(&mut state, 1, r#"{"add":{"rows":3}}"#);
        let before = (summary(&mut state), state.map().stats().clone());
        for (text, trap) in [
            (r#""refuse""#, None),
            (r#""panic""#, Some(TrapKind::Unreachable)),
            (r#""eat""#, Some(TrapKind::OutOfMemory)),
            (r#"{"add":{"rows":1000000}}"#, Some(TrapKind::OutOfFuel)),
            (
                r#"{"add":{"rows":20,"bytes":60000}}"#,
                Some(TrapKind::OverQuota),
            ),
        ] {
            let response = apply(&mut state, 2, text).response;
            assert!(response.is_err(), "{text}");
            assert_eq!(trap_of(response), trap, "{text}");
            let after = (summary(&mut state), state.map().stats().clone());
            assert_eq!(after, before, "{text}");
        }
    });
}

#[test]
fn a_command_over_its_quota_is_stopped_early_only_in_newer_log_versions() {
    with_rows(|_, mut state| {
        // The command writes until it runs out of fuel, which happens after 100 MB.
        let fill = [command(1, r#"{"add":{"rows":1000,"bytes":1000000}}"#)];
        let mut trap = |rules| trap_of(state.apply(&fill, rules).unwrap().remove(0).response);
        assert_eq!(trap(Rules::of(9)), Some(TrapKind::OutOfFuel));
        assert_eq!(trap(Rules::NEWEST), Some(TrapKind::OverQuota));
        assert_eq!(state.map().stats().live.pairs, 0);
    });
}

#[test]
fn a_map_above_its_quota_can_shrink() {
    with_rows(|setup, mut state| {
        apply(&mut state, 1, r#"{"add":{"rows":10,"bytes":50000}}"#);
        let mut small = setup.clone();
        small.limits.quota_bytes = 1_000;
        switch_to(&mut state, small, 2);
        let added = apply(&mut state, 3, r#"{"add":{"rows":1}}"#).response;
        assert_eq!(trap_of(added), Some(TrapKind::OverQuota));
        let outcome = apply(&mut state, 4, r#"{"remove":{"rows":1}}"#);
        assert!(outcome.response.is_ok());
    });
}

#[test]
fn a_query_cannot_write_and_its_trap_does_not_touch_the_instance_for_commands() {
    with_rows(|setup, mut state| {
        let mut unasked = empty(setup);
        for number in 1..4 {
            let traps = [r#""write""#, r#""panic""#].map(|query| trap_of(ask(&mut state, query)));
            assert_eq!(traps, [TrapKind::ReadOnly, TrapKind::Unreachable].map(Some));
            let hidden = |state: &mut Stored| apply(state, number, r#""hidden""#);
            assert_eq!(hidden(&mut state), hidden(&mut unasked));
        }
    });
}

#[test]
fn results_and_fuel_do_not_depend_on_batching_or_on_restarts_at_flush_points() {
    with_rows(|setup, mut state| {
        // Each trap is charged the full fuel limit, so a flush point is due after three traps.
        let text = |number| {
            if number % 3 == 0 {
                r#""panic""#
            } else {
                r#""hidden""#
            }
        };
        let commands: Vec<_> = (1..150)
            .map(|number| command(number, text(number)))
            .collect();
        let mut expected = Vec::new();
        while expected.len() < commands.len() {
            let rest = &commands[expected.len()..];
            expected.extend(state.apply(rest, Rules::NEWEST).unwrap());
        }
        let mut other = empty(setup);
        let (mut starts, mut fuel) = (0, 0);
        for (command, expected) in commands.iter().zip(&expected) {
            let outcomes = other.apply(std::slice::from_ref(command), Rules::NEWEST);
            assert_eq!(outcomes.unwrap()[0], *expected);
            if other.is_flush_point_due() {
                (starts, fuel) = (starts + 1, fuel + other.usage().fuel_burnt);
                other = restarted(&other);
            }
        }
        assert_eq!(
            (starts, fuel + other.usage().fuel_burnt),
            (16, state.usage().fuel_burnt)
        );
    });
}

#[test]
fn the_flush_point_threshold_of_a_new_log_version_applies_from_its_first_command() {
    with_rows(|_, mut state| {
        let panic = [command(1, r#""panic""#)];
        for _ in 0..19 {
            state.apply(&panic, Rules::of(9)).unwrap();
            assert!(!state.is_flush_point_due());
        }
        apply(&mut state, 2, r#""note""#);
        assert!(state.is_flush_point_due());
        state.add_flush_point(None).unwrap();
        let started = restarted(&state);
        for mut state in [state, started] {
            for number in 1..=3 {
                state.apply(&panic, Rules::NEWEST).unwrap();
                assert_eq!(state.is_flush_point_due(), number == 3);
            }
        }
    });
}

#[test]
fn a_timer_that_traps_three_times_pauses_the_clock_until_the_next_activation() {
    with_rows(|setup, mut state| {
        apply(&mut state, 1, r#"{"bad_timer":{"in_ms":10,"traps":2}}"#);
        apply(&mut state, 2, r#"{"bad_timer":{"in_ms":20,"traps":3}}"#);
        // The timer keeps its effects, although the command after it traps.
        let outcome = apply(&mut state, 15, r#""panic""#);
        assert_eq!((outcome.events.len(), outcome.response.is_err()), (1, true));
        assert!(summary(&mut state).contains(r#""rows":0,"fired":1"#));
        for steady_ms in [30, 40] {
            let outcome = apply(&mut state, steady_ms, r#""note""#);
            assert_eq!((outcome.events.len(), outcome.response.is_ok()), (0, true));
            assert_eq!(state.map().stats().paused_ms, Some(30));
        }
        switch_to(&mut state, setup.clone(), 41);
        assert_eq!(state.map().stats().paused_ms, None);
        assert!(state.usage().wake_ms.is_some_and(|wake_ms| wake_ms <= 41));
    });
}

#[test]
fn a_refused_module_switch_changes_nothing_and_a_rollback_restores_the_earlier_pairs() {
    with_rows(|setup, mut state| {
        let switch = |state: &mut Stored, index, back_to| {
            let how = Switch {
                back_to,
                keeps: Some(RollbackState::new(index, false, MAX_ROLLBACK_BYTES)),
                ..Switch::default()
            };
            state.switch(setup.clone(), Rules::NEWEST, at(index), how)
        };
        apply(&mut state, 1, r#"{"add":{"rows":5}}"#);
        let first = state.map().stats().live;
        switch(&mut state, 2, None).unwrap();
        for text in [
            r#"{"remove":{"rows":2}}"#,
            r#"{"add":{"rows":4}}"#,
            r#"{"refuse_adopt":true}"#,
        ] {
            apply(&mut state, 3, text);
        }
        let second = state.map().stats().clone();
        let refused = switch(&mut state, 4, None);
        assert!(matches!(
            refused,
            Err(StateError::Unreadable(Refusal::Failure(_)))
        ));
        assert_eq!(state.map().stats().clone(), second);
        switch(&mut state, 5, Some(2)).unwrap();
        assert_eq!(state.map().stats().live, first);
        apply(&mut state, 6, r#""note""#);
        assert!(state.usage().map.unwrap().rollback_bytes.is_some());
        apply(&mut state, 6 + ROLLBACK_MS, r#""note""#);
        assert_eq!(state.usage().map.unwrap().rollback_bytes, None);
    });
}

#[test]
fn state_migrates_from_a_stored_machine_to_an_in_memory_machine_and_back() {
    let in_memory = setup("rkv-rows", LIMITS);
    with_rows(|setup, mut state| {
        apply(&mut state, 1, r#"{"add":{"rows":2000}}"#);
        apply(&mut state, 2, r#"{"timer":{"in_ms":100}}"#);
        let take_over = |setup: &Setup, state: &mut dyn State| {
            let saved = state.save(Rules::NEWEST).unwrap();
            open(setup.clone(), Some(saved), activation(3))
        };
        let mut memory = take_over(&in_memory, &mut state).unwrap();
        assert_eq!(summary(&mut *memory), summary(&mut state));
        let back = take_over(setup, &mut *memory).unwrap();
        assert_eq!(back.map().unwrap().stats(), state.map().stats());

        let mut small = setup.clone();
        small.limits.quota_bytes = 10_000;
        let reason = |error: StateError| error.to_string();
        let too_large = take_over(&small, &mut *memory).map_err(reason).unwrap_err();
        assert!(too_large.contains("beyond its quota"), "{too_large}");
        apply(&mut state, 4, r#"{"break_writing":true}"#);
        let broken = take_over(&in_memory, &mut state)
            .map_err(reason)
            .unwrap_err();
        assert!(broken.contains("asked for its state"), "{broken}");
    });
}

#[test]
fn low_disk_space_limits_map_growth_allows_deletes_and_drops_the_rollback_state() {
    with_rows(|_, mut state| {
        apply(&mut state, 1, r#"{"add":{"rows":9,"bytes":900}}"#);
        let ordinary = RollbackState::new(2, false, MAX_ROLLBACK_BYTES);
        state.access().map.keep_rollback_state(ordinary);
        let mut press = |pressure, text: &str| {
            let trap = trap_under(pressure, &mut state, text);
            let has_rollback_state = !state.map().stats().rollbacks.is_empty();
            (trap, has_rollback_state)
        };
        let refused = press(DiskPressure::LimitedGrowth(0), r#"{"add":{"rows":1}}"#);
        assert_eq!(refused, (Some(TrapKind::OverQuota), true));
        assert_eq!(press(DiskPressure::LimitedGrowth(0), ""), (None, true));
        let room = DiskPressure::LimitedGrowth(2_000);
        let add = |bytes| format!(r#"{{"add":{{"rows":1,"bytes":{bytes}}}}}"#);
        let (large, small) = (add(2_000), add(1_000));
        assert_eq!(press(room, &large), (Some(TrapKind::OverQuota), true));
        assert_eq!(press(room, &small), (None, true));
        assert_eq!(press(room, r#"{"remove":{"rows":1}}"#), (None, true));
        assert_eq!(press(room, r#"{"remove":{"rows":5}}"#), (None, false));
        assert_eq!(
            press(DiskPressure::LimitedGrowth(0), r#"{"remove":{"rows":1}}"#),
            (None, false)
        );
        let outcome = apply(&mut state, 4, r#"{"add":{"rows":1}}"#);
        assert!(outcome.response.is_ok());
    });
}

#[test]
fn a_command_is_undone_if_the_old_values_that_a_rollback_needs_do_not_fit_on_the_disk() {
    with_rows(|_, mut state| {
        apply(&mut state, 1, r#"{"add":{"rows":100,"bytes":900}}"#);
        let protected = RollbackState::new(2, true, 0);
        state.access().map.keep_rollback_state(protected);
        let mut remove = |pressure, rows: u32| {
            let text = format!(r#"{{"remove":{{"rows":{rows}}}}}"#);
            trap_under(pressure, &mut state, &text)
        };
        assert_eq!(remove(DiskPressure::Room(0), 90), Some(TrapKind::OverQuota));
        assert_eq!(remove(DiskPressure::Room(0), 5), None);
        assert_eq!(remove(DiskPressure::None, 90), None);
        assert!(state.map().stats().rollback_bytes(true) > 95 * 900);
    });
}
