//! Every way in which a guest can fail, and whose fault it is held to be.

use rkv_types::Limits;
use rkv_types::TrapKind::{self, *};
use rkv_wasm::{Fault, Instance};

use crate::kit::{LIMITS, MUCH_FUEL, NOW, entries, trap, with_instance};

/// The fault of one entry, when `place` of the guest has this body.
fn fault_of(place: &str, body: &str, limits: &Limits) -> Fault {
    let apply = |instance: &mut Instance| instance.apply(&entries(&[b"command"]));
    with_instance(&[(place, body)], limits, apply).expect_err("apply fails")
}

#[track_caller]
fn assert_traps(kind: TrapKind, body: &str) {
    assert_eq!(fault_of("apply", body, &LIMITS), trap(kind), "{body}");
}

#[test]
fn a_panic_an_out_of_bounds_access_and_a_bad_indirect_call_trap() {
    assert_traps(Unreachable, "unreachable");
    assert_traps(MemoryOutOfBounds, "(drop (i32.load (i32.const -8)))");
    for slot in ["0", "99"] {
        let body = format!("(call_indirect $table (type $nothing) (i32.const {slot}))");
        assert_traps(Table, &body);
    }
}

#[test]
fn division_by_zero_division_overflow_and_nan_truncation_trap() {
    for body in [
        "(drop (i32.div_u (i32.const 1) (i32.const 0)))",
        "(drop (i32.div_s (i32.const 0x80000000) (i32.const -1)))",
        "(drop (i32.trunc_f32_s (f32.const nan)))",
    ] {
        assert_traps(Arithmetic, body);
    }
}

#[test]
fn an_endless_loop_runs_out_of_fuel_and_bulk_operations_cost_fuel_by_the_byte() {
    assert_traps(OutOfFuel, "(loop $l (br $l))");
    let bulk = "(loop $l (memory.fill (i32.const 0) (i32.const 0) (i32.const 65536)) (br $l))";
    assert_traps(OutOfFuel, bulk);
}

#[test]
fn endless_recursion_on_the_shadow_stack_traps_as_out_of_bounds() {
    let body = "(drop (call $recurse_on_shadow_stack (i32.const 0)))";
    assert_traps(MemoryOutOfBounds, body);
}

#[test]
fn queries_snapshots_and_restores_report_traps_like_commands() {
    let faulty = [
        ("query", "(loop $l (br $l))"),
        ("read", "unreachable"),
        ("write", "unreachable"),
    ];
    with_instance(&faulty, &LIMITS, |instance| {
        assert_eq!(instance.query(NOW, &[b"q"]), Err(trap(OutOfFuel)));
    });
    with_instance(&faulty, &LIMITS, |instance| {
        let snapshot = instance.open_snapshot().expect("opens");
        assert_eq!(
            instance.read_snapshot(&snapshot, 100),
            Err(trap(Unreachable))
        );
    });
    with_instance(&faulty, &LIMITS, |instance| {
        let saved = instance.describe().expect("describes itself");
        let restore = instance.begin_restore(&saved).expect("begins");
        assert_eq!(
            instance.restore_chunk(&restore, b"x"),
            Err(trap(Unreachable))
        );
    });
}

/// As when a long linked list is dropped.
#[test]
fn recursion_without_a_shadow_stack_is_a_trap() {
    let body = "(drop (call $recurse (i32.const 0)))";
    let fault = fault_of("apply", body, &MUCH_FUEL);
    assert_eq!(fault, trap(MemoryOutOfBounds));
}

#[test]
fn a_result_count_that_differs_from_the_batch_size_traps() {
    for n in [0, 1, 3] {
        let body = format!("(return (call $list (i32.const {n}) (i32.const 24)))");
        let fault = with_instance(&[("apply", &body)], &LIMITS, |instance| {
            instance.apply(&entries(&[b"a", b"b"]))
        });
        assert_eq!(fault, Err(trap(ResultCount)), "{n} results");
    }
    let body = "(return (call $list (i32.const 2) (i32.const 16)))";
    let fault = with_instance(&[("query", body)], &LIMITS, |instance| {
        instance.query(NOW, &[b""])
    });
    assert_eq!(fault, Err(trap(ResultCount)));
}

#[test]
fn a_snapshot_chunk_longer_than_requested_is_an_interface_trap() {
    let body = "(return (call $list (i32.const 101) (i32.const 1)))";
    with_instance(&[("read", body)], &LIMITS, |instance| {
        let snapshot = instance.open_snapshot().expect("opens");
        assert_eq!(instance.read_snapshot(&snapshot, 100), Err(trap(Interface)));
    });
}

/// Each of these is an error text of wasmtime, not a trap: a text that an upgrade of wasmtime
/// changes would turn a module's fault into one that stops every node.
#[test]
fn values_that_violate_the_canonical_abi_are_an_interface_trap() {
    // One result at address 1024: the bodies store what is wrong with it.
    let result = |stores: &str| {
        format!(
            "(local.set $area (call $alloc (i32.const 24)))
             (i32.store (local.get $area) (i32.const 1024))
             (i32.store offset=4 (local.get $area) (i32.const 1))
             {stores}
             (return (local.get $area))"
        )
    };
    let message_of_length = |length: i32| {
        result(&format!(
            "(i32.store8 (i32.const 1024) (i32.const 1))
             (i32.store offset=8 (i32.const 1024) (i32.const 192))
             (i32.store offset=12 (i32.const 1024) (i32.const {length}))"
        ))
    };
    let bodies = [
        // The return area is out of bounds, or not aligned.
        "(return (i32.const -8))".to_owned(),
        "(return (i32.const 1023))".to_owned(),
        // The list is out of bounds, or not aligned.
        result("(i32.store offset=4 (local.get $area) (i32.const 1000000))"),
        result("(i32.store (local.get $area) (i32.const 1025))"),
        // The result is neither ok nor an error.
        result("(i32.store8 (i32.const 1024) (i32.const 2))"),
        // The response is out of bounds, or the events are.
        result("(i32.store offset=8 (i32.const 1024) (i32.const -1))"),
        result("(i32.store offset=20 (i32.const 1024) (i32.const -1))"),
        // There is neither a time to wake nor none.
        result("(i32.store8 offset=8 (local.get $area) (i32.const 2))"),
        // The message is not UTF-8, or is out of bounds.
        message_of_length(2),
        message_of_length(-200),
        // The handle is unknown.
        "(call $restore_drop (i32.const 77))".to_owned(),
    ];
    for body in bodies {
        assert_traps(Interface, &body);
    }
}

#[test]
fn an_allocator_that_violates_the_canonical_abi_is_an_interface_trap() {
    for body in [
        // Not where the batch, which holds 64-bit numbers, can lie.
        "(if (i32.eq (local.get 2) (i32.const 8)) (then (return (i32.const 1025))))",
        "(if (i32.eq (local.get 2) (i32.const 8)) (then (return (i32.const -8))))",
        // Calls out of the allocator are forbidden.
        "(call $log (i32.const 0) (i32.const 64) (i32.const 5))",
    ] {
        let fault = fault_of("realloc", body, &LIMITS);
        assert_eq!(fault, trap(Interface), "{body}");
    }
}

#[test]
fn a_response_over_the_size_limit_traps() {
    // An answer of 65 MiB, in a memory that was grown to hold it.
    let body = "(drop (memory.grow (i32.const 1050)))
        (local.set $area (call $list (i32.const 1) (i32.const 16)))
        (i32.store offset=8 (i32.load (local.get $area)) (i32.const 68157440))
        (return (local.get $area))";
    let fault = with_instance(&[("query", body)], &LIMITS, |instance| {
        instance.query(NOW, &[b""])
    });
    assert_eq!(fault, Err(trap(AnswerTooLarge)));
}

const GROW_TOO_FAR: &str = "(drop (memory.grow (i32.const 10000)))";

#[test]
fn a_trap_after_a_refused_allocation_is_reported_as_a_memory_fault() {
    let body = format!("{GROW_TOO_FAR} unreachable");
    with_instance(&[("apply", &body)], &LIMITS, |instance| {
        assert_eq!(instance.apply(&entries(&[b""])), Err(Fault::Memory));
        assert!(instance.memory_refused());
        assert_eq!(
            instance.memory_bytes(),
            16 << 16,
            "known after the fault, too"
        );
    });
}

#[test]
fn a_refused_allocation_is_recorded_even_if_the_guest_does_not_trap() {
    with_instance(&[("apply", GROW_TOO_FAR)], &LIMITS, |instance| {
        assert!(!instance.memory_refused());
        assert!(instance.apply(&entries(&[b""])).is_ok());
        assert!(instance.memory_refused());
    });
}

#[test]
fn leaking_handles_is_reported_as_a_memory_fault() {
    let body = "(loop $l (drop (call $snapshot_new (i32.const 1))) (br $l))";
    assert_eq!(fault_of("apply", body, &MUCH_FUEL), Fault::Memory);
}

#[test]
fn an_instance_is_poisoned_after_a_trap_and_fails_all_calls() {
    with_instance(&[("apply", "unreachable")], &LIMITS, |instance| {
        let snapshot = instance.open_snapshot().expect("opens");
        let saved = instance.describe().expect("describes itself");
        let restore = instance.begin_restore(&saved).expect("begins");
        assert_eq!(instance.apply(&entries(&[b""])), Err(trap(Unreachable)));
        assert_eq!(instance.apply(&entries(&[b""])), Err(Fault::Poisoned));
        assert_eq!(instance.query(NOW, &[b""]), Err(Fault::Poisoned));
        assert_eq!(instance.describe(), Err(Fault::Poisoned));
        assert_eq!(instance.read_snapshot(&snapshot, 1), Err(Fault::Poisoned));
        assert_eq!(instance.close_snapshot(snapshot), Err(Fault::Poisoned));
        assert_eq!(instance.restore_chunk(&restore, b""), Err(Fault::Poisoned));
        assert_eq!(instance.finish_restore(restore), Err(Fault::Poisoned));
    });
}
