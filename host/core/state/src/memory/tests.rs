use rkv_types::Limits;
use rkv_wasm::with_guest_stack;

use super::*;
use crate::Piece;
use crate::testing::{activation, command, setup, summary};

/// Runs `test` with an empty state of `rkv-rows`, which has 16 MiB.
fn with_rows(test: impl FnOnce(&Setup, Memory) + Send) {
    let limits = Limits {
        memory_bytes: 16 << 20,
        ..Limits::DEFAULT
    };
    let setup = setup("rkv-rows", limits);
    let empty = || Memory::open(setup.clone(), None, activation(0)).unwrap();
    with_guest_stack(|| test(&setup, empty())).unwrap();
}

fn apply(state: &mut Memory, commands: &[&str]) -> Vec<Response> {
    let run: Vec<Command> = commands.iter().map(|text| command(1, text)).collect();
    let outcomes = state.apply(&run, Rules::NEWEST).unwrap().into_iter();
    outcomes.map(|outcome| outcome.response).collect()
}

const NINE_MEGABYTES: &str = r#"{"add":{"rows":900,"bytes":10000}}"#;

#[test]
fn a_trap_ends_the_batch_and_the_trapping_command_is_undone() {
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
fn a_state_near_its_memory_limit_is_saved_without_exceeding_the_limit() {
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
fn a_snapshot_in_progress_is_unaffected_by_later_commands_and_a_trap() {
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
