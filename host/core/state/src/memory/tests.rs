use rkv_guest_tools::{guest, link_compiled};
use rkv_types::Limits;
use rkv_types::clock::Time;
use rkv_wasm::{Engine, MAX_MODULE_BYTES, with_guest_stack};

use super::*;
use crate::Piece;

const NOW: Context = Context {
    index: 1,
    term: 1,
    time: Time {
        wall_ms: 0,
        steady_ms: 0,
    },
    state_since: 0,
    seed: 0,
};

/// Runs `test` with an empty state of `rkv-rows`, which has 16 MiB.
fn with_rows(test: impl FnOnce(&Setup, Memory) + Send) {
    let cache = tempfile::tempdir().unwrap();
    link_compiled(cache.path());
    let engine = Engine::new(Some(cache.path().into())).unwrap();
    let setup = Setup {
        module: engine.load(&guest("rkv-rows"), MAX_MODULE_BYTES).unwrap(),
        limits: Limits {
            memory_bytes: 16 << 20,
            ..Limits::DEFAULT
        },
        maps: None,
        scratch: None,
        machine: None,
    };
    let empty = || {
        Memory::open(
            setup.clone(),
            None,
            Opening::Activation(Rules::NEWEST, Default::default()),
        )
        .unwrap()
    };
    with_guest_stack(|| test(&setup, empty())).unwrap();
}

fn apply(state: &mut Memory, commands: &[&'static str]) -> Vec<Response> {
    let command = |text: &&'static str| Command {
        context: NOW,
        caller: None,
        bytes: (*text).into(),
        pressure: crate::DiskPressure::None,
        timer_seed: None,
    };
    let run: Vec<Command> = commands.iter().map(command).collect();
    let outcomes = state.apply(&run, Rules::NEWEST).unwrap();
    outcomes
        .into_iter()
        .map(|outcome| outcome.response)
        .collect()
}

fn summary(state: &mut Memory) -> String {
    let mut answers = state.query(NOW, None, &[br#""summary""#]).unwrap();
    String::from_utf8(answers.remove(0).unwrap()).unwrap()
}

const NINE_MEGABYTES: &str = r#"{"add":{"rows":900,"bytes":10000}}"#;

#[test]
fn a_run_ends_at_a_trap_which_is_undone() {
    with_rows(|_, mut state| {
        let responses = apply(&mut state, &[r#""note""#, r#""panic""#, r#""note""#]);
        assert!(responses[0].is_ok());
        assert_eq!(
            responses[1..],
            [Err(Failed::Trapped(TrapKind::Unreachable))]
        );
        assert_eq!(
            apply(&mut state, &[r#""eat""#]),
            [Err(Failed::Trapped(TrapKind::OutOfMemory))]
        );
        assert!(summary(&mut state).contains(r#""count":1,"#));
    });
}

#[test]
fn a_full_state_is_saved_without_growing_beyond_its_limit() {
    with_rows(|setup, mut state| {
        assert!(apply(&mut state, &[NINE_MEGABYTES])[0].is_ok());
        assert_eq!(
            state.save(Rules::of(5)).unwrap().trap(),
            Some(TrapKind::OutOfMemory)
        );
        let saved = state.save(Rules::NEWEST).unwrap();
        assert!(saved.trap().is_none() && saved.bytes() > 9_000_000);
        assert!(state.usage().memory_bytes <= setup.limits.memory_bytes);
        let mut resumed = Memory::open(setup.clone(), Some(saved), Opening::Resumption).unwrap();
        assert_eq!(summary(&mut resumed), summary(&mut state));
    });
}

#[test]
fn a_frozen_state_outlasts_a_trap() {
    with_rows(|setup, mut state| {
        apply(&mut state, &[r#"{"add":{"rows":200,"bytes":10000}}"#]);
        let (before, mut frozen) = (summary(&mut state), state.freeze().unwrap());
        assert!(matches!(frozen.read(), Ok(Piece::Chunk(_))));
        apply(&mut state, &[r#""note""#, r#""panic""#]);
        let saved = Saved::of(&mut *frozen, setup.module.description().clone(), None).unwrap();
        let mut resumed = Memory::open(setup.clone(), Some(saved), Opening::Resumption).unwrap();
        assert_eq!(summary(&mut resumed), before);
    });
}
