//! The faulty state machine (`tests/guests/faulty`), as the Rust compiler makes it: `faults.rs` has
//! the same and more in hand-written code.

use std::sync::OnceLock;

use rkv_types::{Limits, TrapKind};
use rkv_wasm::{Fault, Instance, Module};

use crate::kit::{self, NOW, entries, load, on_guest_stack, snapshot, trap, try_snapshot};

/// Fuel enough to fill the memory: each byte costs one.
const LIMITS: Limits = Limits {
    fuel_per_entry: 500_000_000,
    ..kit::LIMITS
};

fn module() -> &'static Module {
    static MODULE: OnceLock<Module> = OnceLock::new();
    MODULE.get_or_init(|| load(&kit::faulty()))
}

fn with_faulty<R: Send>(test: impl FnOnce(&mut Instance) -> R + Send) -> R {
    let module = module();
    on_guest_stack(|| test(&mut module.instantiate(&LIMITS).expect("an instance")))
}

fn apply(instance: &mut Instance, command: &str) -> Result<Vec<u8>, Fault> {
    let mut outcomes = instance.apply(&entries(&[command]))?;
    let response = outcomes.remove(0).response;
    Ok(response.expect("the command is accepted"))
}

#[test]
fn panics_endless_loops_and_stack_overflows_in_rust_give_the_expected_trap() {
    for (command, kind) in [
        ("panic", TrapKind::Unreachable),
        ("spin", TrapKind::OutOfFuel),
        ("recurse", TrapKind::MemoryOutOfBounds),
        ("free 200000", TrapKind::MemoryOutOfBounds),
    ] {
        let applied = with_faulty(|instance| apply(instance, command));
        assert_eq!(applied, Err(trap(kind)), "{command}");
        let query = command.split(' ').next().unwrap_or_default();
        let answer = with_faulty(|instance| instance.query(NOW, &[query.as_bytes()]));
        assert_eq!(answer, Err(trap(kind)), "the query {command}");
    }
}

#[test]
fn a_rust_guest_that_exhausts_its_memory_gets_a_memory_fault_not_a_trap() {
    with_faulty(|instance| {
        assert_eq!(apply(instance, "eat"), Err(Fault::Memory));
        assert!(instance.memory_bytes() > LIMITS.memory_bytes / 2);
    });
}

#[test]
fn memory_that_a_rust_guest_keeps_is_counted() {
    with_faulty(|instance| {
        apply(instance, "keep 20").expect("applies");
        assert!(instance.memory_bytes() > 20 << 20);
        assert!(!instance.memory_refused());
    });
}

#[test]
fn a_panic_while_reading_a_snapshot_is_reported_as_a_trap() {
    with_faulty(|instance| {
        apply(instance, "break-snapshot").expect("applies");
        assert_eq!(try_snapshot(instance, 4), Err(trap(TrapKind::Unreachable)));
    });
}

#[test]
fn a_refused_restore_keeps_the_state_and_a_panicking_restore_traps() {
    for (command, refused) in [("break-restore", true), ("trap-restore", false)] {
        with_faulty(|instance| {
            apply(instance, "add").expect("applies");
            apply(instance, command).expect("applies");
            let bytes = snapshot(instance, 100);
            let restore = instance
                .begin_restore(module().description())
                .expect("begins");
            assert_eq!(instance.restore_chunk(&restore, &bytes), Ok(Ok(())));
            let finished = instance.finish_restore(restore);
            if refused {
                assert!(matches!(finished, Ok(Err(_))), "{finished:?}");
                assert_eq!(
                    apply(instance, "add"),
                    Ok(b"2".to_vec()),
                    "the state is as it was"
                );
            } else {
                assert_eq!(finished, Err(trap(TrapKind::Unreachable)));
            }
        });
    }
}
