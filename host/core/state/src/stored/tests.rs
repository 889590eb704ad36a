use rkv_guest_tools::{guest, link_compiled};
use rkv_types::Limits;
use rkv_types::clock::Time;
use rkv_wasm::{Engine, MAX_MODULE_BYTES, with_guest_stack};

use super::*;
use crate::{Opening, Refusal, open};

/// `rkv-rows-stored` and `rkv-rows`.
struct Modules {
    stored: Setup,
    memory: Setup,
}

fn with_rows(test: impl FnOnce(&Modules, Stored) + Send) {
    let cache = tempfile::tempdir().unwrap();
    link_compiled(cache.path());
    let engine = Engine::new(Some(cache.path().into())).unwrap();
    let setup = |package| Setup {
        module: engine.load(&guest(package), MAX_MODULE_BYTES).unwrap(),
        limits: Limits {
            memory_bytes: 16 << 20,
            quota_bytes: 1 << 20,
            fuel_per_entry: 100_000_000,
            ..Limits::DEFAULT
        },
        maps: None,
        scratch: None,
        machine: None,
    };
    let modules = Modules {
        stored: setup("rkv-rows-stored"),
        memory: setup("rkv-rows"),
    };
    let empty = || Stored::open(modules.stored.clone(), None, activation(0)).unwrap();
    with_guest_stack(|| test(&modules, empty())).unwrap();
}

fn at(steady_ms: u64) -> Context {
    Context {
        index: steady_ms,
        time: Time {
            wall_ms: 0,
            steady_ms,
        },
        ..Context::default()
    }
}

fn activation(steady_ms: u64) -> Opening {
    Opening::Activation(Rules::NEWEST, at(steady_ms))
}

fn command(steady_ms: u64, text: &str) -> Command {
    Command {
        context: at(steady_ms),
        caller: None,
        bytes: text.to_owned().into(),
        pressure: DiskPressure::None,
        timer_seed: None,
    }
}

fn apply(state: &mut dyn State, steady_ms: u64, text: &str) -> Outcome {
    let outcomes = state.apply(&[command(steady_ms, text)], Rules::NEWEST);
    outcomes.unwrap().remove(0)
}

fn ask(state: &mut dyn State, query: &str) -> Response {
    state
        .query(at(0), None, &[query.as_bytes()])
        .unwrap()
        .remove(0)
}

fn summary(state: &mut dyn State) -> String {
    String::from_utf8(ask(state, r#""summary""#).unwrap()).unwrap()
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
            assert_eq!(
                (summary(&mut state), state.map().stats().clone()),
                before,
                "{text}"
            );
        }
    });
}

#[test]
fn the_rules_of_each_command_decide_whether_it_is_stopped_before_its_end() {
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
    with_rows(|modules, mut state| {
        apply(&mut state, 1, r#"{"add":{"rows":10,"bytes":50000}}"#);
        let mut small = modules.stored.clone();
        small.limits.quota_bytes = 1_000;
        state
            .switch(small, (Rules::NEWEST, at(2)), Switch::default())
            .unwrap();
        let added = apply(&mut state, 3, r#"{"add":{"rows":1}}"#).response;
        assert_eq!(trap_of(added), Some(TrapKind::OverQuota));
        assert!(
            apply(&mut state, 4, r#"{"remove":{"rows":1}}"#)
                .response
                .is_ok()
        );
    });
}

#[test]
fn a_query_cannot_write_and_its_trap_does_not_touch_the_instance_for_commands() {
    with_rows(|modules, mut state| {
        let mut unasked = Stored::open(modules.stored.clone(), None, activation(0)).unwrap();
        for number in 1..4 {
            assert_eq!(
                trap_of(ask(&mut state, r#""write""#)),
                Some(TrapKind::ReadOnly)
            );
            assert_eq!(
                trap_of(ask(&mut state, r#""panic""#)),
                Some(TrapKind::Unreachable)
            );
            let hidden = |state: &mut Stored| apply(state, number, r#""hidden""#);
            assert_eq!(hidden(&mut state), hidden(&mut unasked));
        }
    });
}

#[test]
fn hidden_state_and_fuel_are_the_same_in_any_batches_and_after_a_start_at_a_flush_point() {
    with_rows(|modules, mut state| {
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
            expected.extend(
                state
                    .apply(&commands[expected.len()..], Rules::NEWEST)
                    .unwrap(),
            );
        }
        let mut other = Stored::open(modules.stored.clone(), None, activation(0)).unwrap();
        let (mut starts, mut fuel) = (0, 0);
        for (command, expected) in commands.iter().zip(&expected) {
            let outcomes = other.apply(std::slice::from_ref(command), Rules::NEWEST);
            assert_eq!(outcomes.unwrap()[0], *expected);
            if other.is_flush_point_due() {
                (starts, fuel) = (starts + 1, fuel + other.usage().fuel_burnt);
                other = Stored::resume(
                    modules.stored.clone(),
                    other.map().view().into(),
                    Recording::default(),
                );
            }
        }
        assert_eq!(
            (starts, fuel + other.usage().fuel_burnt),
            (16, state.usage().fuel_burnt)
        );
    });
}

#[test]
fn new_rules_make_a_flush_point_due_only_after_a_command_and_also_after_a_start() {
    with_rows(|modules, mut state| {
        let panic = [command(1, r#""panic""#)];
        for _ in 0..19 {
            state.apply(&panic, Rules::of(9)).unwrap();
            assert!(!state.is_flush_point_due());
        }
        apply(&mut state, 2, r#""note""#);
        assert!(state.is_flush_point_due());
        state.add_flush_point(None).unwrap();
        let started = Stored::resume(
            modules.stored.clone(),
            state.map().view().into(),
            Recording::default(),
        );
        for mut state in [state, started] {
            for number in 1..=3 {
                state.apply(&panic, Rules::NEWEST).unwrap();
                assert_eq!(state.is_flush_point_due(), number == 3);
            }
        }
    });
}

#[test]
fn a_timer_gets_three_attempts_and_then_the_clock_stands_still_until_an_activation() {
    with_rows(|modules, mut state| {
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
        state
            .switch(
                modules.stored.clone(),
                (Rules::NEWEST, at(41)),
                Switch::default(),
            )
            .unwrap();
        assert_eq!(state.map().stats().paused_ms, None);
        assert!(state.usage().wake_ms.is_some_and(|wake_ms| wake_ms <= 41));
    });
}

#[test]
fn a_refused_adoption_changes_nothing_and_a_rollback_returns_to_the_earlier_pairs() {
    with_rows(|modules, mut state| {
        let switch = |state: &mut Stored, index, back_to| {
            let how = Switch {
                back_to,
                keeps: Some(rkv_map::RollbackState::new(
                    index,
                    false,
                    rkv_map::MAX_ROLLBACK_BYTES,
                )),
                ..Switch::default()
            };
            state.switch(modules.stored.clone(), (Rules::NEWEST, at(index)), how)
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
fn a_state_moves_to_memory_and_back() {
    with_rows(|modules, mut state| {
        apply(&mut state, 1, r#"{"add":{"rows":2000}}"#);
        apply(&mut state, 2, r#"{"timer":{"in_ms":100}}"#);
        let take_over = |setup: &Setup, state: &mut dyn State| {
            open(
                setup.clone(),
                Some(state.save(Rules::NEWEST).unwrap()),
                activation(3),
            )
        };
        let mut memory = take_over(&modules.memory, &mut state).unwrap();
        assert_eq!(summary(&mut *memory), summary(&mut state));
        let back = take_over(&modules.stored, &mut *memory).unwrap();
        assert_eq!(back.map().unwrap().stats(), state.map().stats());

        let mut small = modules.stored.clone();
        small.limits.quota_bytes = 10_000;
        let reason = |error: StateError| error.to_string();
        let too_large = take_over(&small, &mut *memory).map_err(reason).unwrap_err();
        assert!(too_large.contains("beyond its quota"), "{too_large}");
        apply(&mut state, 4, r#"{"break_writing":true}"#);
        let broken = take_over(&modules.memory, &mut state)
            .map_err(reason)
            .unwrap_err();
        assert!(broken.contains("asked for its state"), "{broken}");
    });
}

#[test]
fn on_a_short_disk_a_map_may_shrink_and_gives_up_its_rollback_state() {
    with_rows(|_, mut state| {
        apply(&mut state, 1, r#"{"add":{"rows":9,"bytes":900}}"#);
        state
            .access()
            .map
            .keep_rollback_state(rkv_map::RollbackState::new(
                2,
                false,
                rkv_map::MAX_ROLLBACK_BYTES,
            ));
        let mut press = |pressure, text: &str| {
            let command = Command {
                pressure,
                ..command(3, text)
            };
            let outcome = state.apply(&[command], Rules::NEWEST).unwrap().remove(0);
            let has_rollback_state = !state.map().stats().rollbacks.is_empty();
            (trap_of(outcome.response), has_rollback_state)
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
        assert!(
            apply(&mut state, 4, r#"{"add":{"rows":1}}"#)
                .response
                .is_ok()
        );
    });
}

#[test]
fn a_command_is_undone_if_a_full_disk_cannot_take_the_old_values_of_a_protected_state() {
    with_rows(|_, mut state| {
        apply(&mut state, 1, r#"{"add":{"rows":100,"bytes":900}}"#);
        let protected = rkv_map::RollbackState::new(2, true, 0);
        state.access().map.keep_rollback_state(protected);
        let mut remove = |pressure, rows: u32| {
            let command = Command {
                pressure,
                ..command(3, &format!(r#"{{"remove":{{"rows":{rows}}}}}"#))
            };
            trap_of(
                state
                    .apply(&[command], Rules::NEWEST)
                    .unwrap()
                    .remove(0)
                    .response,
            )
        };
        assert_eq!(remove(DiskPressure::Room(0), 90), Some(TrapKind::OverQuota));
        assert_eq!(remove(DiskPressure::Room(0), 5), None);
        assert_eq!(remove(DiskPressure::None, 90), None);
        assert!(state.map().stats().rollback_bytes(true) > 95 * 900);
    });
}
