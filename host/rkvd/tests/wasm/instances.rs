//! Instances of modules that keep to the rules.

use rkv_types::{Description, Failure, Limits};
use rkv_wasm::{Event, Fault, Instance, Outcome};

use crate::kit::{LIMITS, MUCH_FUEL, NOW, entries, guest, load, on_guest_stack, with_instance};

/// The outcomes of a batch, when `apply` has this body.
fn outcomes_of(body: &str, commands: &[&[u8]]) -> Vec<Outcome> {
    let apply = |instance: &mut Instance| instance.apply(&entries(commands));
    with_instance(&[("apply", body)], &LIMITS, apply).expect("applies")
}

#[test]
fn an_instance_can_move_to_another_thread() {
    let module = load(&guest(&[]));
    let mut instance = on_guest_stack(|| module.instantiate(&LIMITS).expect("an instance"));
    let results = on_guest_stack(|| instance.apply(&entries(&[b""])));
    assert_eq!(results.map(|results| results.len()), Ok(1));
}

#[test]
fn apply_returns_one_result_per_entry_in_order() {
    // Refuses the second entry with code 9 and the message "probe".
    let body = "(local.set $area (call $list (local.get $n) (i32.const 24)))
        (i32.store8 offset=24 (i32.load (local.get $area)) (i32.const 1))
        (i32.store offset=28 (i32.load (local.get $area)) (i32.const 9))
        (i32.store offset=32 (i32.load (local.get $area)) (i32.const 64))
        (i32.store offset=36 (i32.load (local.get $area)) (i32.const 5))
        (return (local.get $area))";
    let results = outcomes_of(body, &[b"a", b"b", b"c"]);
    let outcome = |response| Outcome {
        response,
        events: Vec::new(),
    };
    let refused = Err(Failure {
        code: 9,
        message: "probe".to_owned(),
    });
    let outcomes = [Ok(Vec::new()), refused, Ok(Vec::new())].map(outcome);
    assert_eq!(results, outcomes);
}

#[test]
fn a_command_receives_its_index_term_time_and_seed() {
    // Answers with the six numbers of the context.
    let body = "(local.set $area (call $list (i32.const 1) (i32.const 24)))
        (i32.store offset=4 (i32.load (local.get $area)) (local.get $batch))
        (i32.store offset=8 (i32.load (local.get $area)) (i32.const 48))
        (return (local.get $area))";
    let response = outcomes_of(body, &[b"a"]).remove(0).response;
    let time = NOW.time;
    let numbers = [
        NOW.index,
        NOW.term,
        time.wall_ms,
        time.steady_ms,
        NOW.state_since,
        NOW.seed,
    ];
    let expected = numbers.map(u64::to_le_bytes).concat();
    assert_eq!(response, Ok(expected));
}

#[test]
fn events_have_the_key_and_data_that_the_module_gives_them() {
    let body = "(local.set $area (call $list (i32.const 1) (i32.const 24)))
        (i32.store offset=16 (i32.load (local.get $area)) (i32.const 1024))
        (i32.store offset=20 (i32.load (local.get $area)) (i32.const 1))
        (i32.store (i32.const 1024) (i32.const 192))
        (i32.store (i32.const 1028) (i32.const 2))
        (i32.store (i32.const 1032) (i32.const 64))
        (i32.store (i32.const 1036) (i32.const 5))
        (return (local.get $area))";
    let outcomes = outcomes_of(body, &[b"a"]);
    let event = Event {
        key: b"\xff\xfe".to_vec(),
        data: b"probe".to_vec(),
    };
    assert_eq!(outcomes[0].events, [event]);
}

#[test]
fn the_wake_up_time_of_a_module_is_reported_after_apply_and_restore() {
    let body = "(local.set $area (call $list (local.get $n) (i32.const 24)))
        (i32.store8 offset=8 (local.get $area) (i32.const 1))
        (i64.store offset=16 (local.get $area) (i64.const 1234567890123))
        (return (local.get $area))";
    with_instance(&[("apply", body)], &LIMITS, |instance| {
        assert_eq!(instance.wake_ms(), None);
        instance.apply(&entries(&[b"a"])).expect("applies");
        assert_eq!(instance.wake_ms(), Some(1_234_567_890_123));
    });
    with_instance(&[("apply", body)], &LIMITS, |instance| {
        let saved = instance.describe().expect("describes itself");
        let restore = instance.begin_restore(&saved).expect("begins");
        assert_eq!(instance.finish_restore(restore), Ok(Ok(())));
        assert_eq!(
            instance.wake_ms(),
            Some(1_234_567_890_123),
            "of the restored state"
        );
    });
}

#[test]
fn an_empty_batch_has_no_results() {
    with_instance(&[], &LIMITS, |instance| {
        assert_eq!(instance.apply(&[]), Ok(Vec::new()));
        assert_eq!(instance.query(NOW, &[]), Ok(Vec::new()));
    });
}

#[test]
fn zero_divided_by_zero_gives_the_canonical_nan() {
    // Answers with the bits of 0/0, which x86 makes a negative NaN by itself.
    let body = "(local.set $area (call $list (i32.const 1) (i32.const 16)))
        (f32.store (i32.const 1024) (f32.div (f32.const 0) (f32.const 0)))
        (i32.store offset=4 (i32.load (local.get $area)) (i32.const 1024))
        (i32.store offset=8 (i32.load (local.get $area)) (i32.const 4))
        (return (local.get $area))";
    let answers = with_instance(&[("query", body)], &LIMITS, |instance| {
        instance.query(NOW, &[b""])
    });
    let positive_nan = 0x7fc0_0000_u32.to_le_bytes().to_vec();
    assert_eq!(answers, Ok(vec![Ok(positive_nan)]));
}

#[test]
fn excessive_or_invalid_log_messages_do_not_fail_a_command() {
    let body = "(local.set $area (i32.const 100000))
        (loop $again
          (call $log (i32.const 5) (i32.const 64) (i32.const 5))
          (call $log (i32.const 5) (i32.const 192) (i32.const 2))
          (call $log (i32.const 5) (i32.const 0) (i32.const 100000))
          (local.set $area (i32.sub (local.get $area) (i32.const 1)))
          (br_if $again (local.get $area)))";
    with_instance(&[("apply", body)], &MUCH_FUEL, |instance| {
        assert!(instance.apply(&entries(&[b""])).is_ok());
    });
}

#[test]
fn fuel_and_memory_are_counted() {
    let grow = [("apply", "(drop (memory.grow (i32.const 16)))")];
    with_instance(&grow, &LIMITS, |instance| {
        assert_eq!(instance.fuel_burnt(), 0);
        assert_eq!(instance.memory_bytes(), 1 << 20);
        instance.apply(&entries(&[b""])).expect("applies");
        assert!(instance.fuel_burnt() > 0);
        assert_eq!(instance.memory_bytes(), 2 << 20);
    });
}

#[test]
fn a_low_fuel_limit_per_entry_does_not_apply_to_snapshots() {
    let spin = "(local $i i32) (local.set $i (i32.const 100000))
        (loop $l (br_if $l (local.tee $i (i32.sub (local.get $i) (i32.const 1)))))";
    let limits = Limits {
        fuel_per_entry: 1_000,
        ..LIMITS
    };
    with_instance(&[("read", spin)], &limits, |instance| {
        let snapshot = instance.open_snapshot().expect("opens");
        assert_eq!(instance.read_snapshot(&snapshot, 100), Ok(Vec::new()));
    });
}

#[test]
fn a_snapshot_handle_of_another_instance_is_rejected() {
    let module = load(&guest(&[]));
    on_guest_stack(|| {
        let mut earlier = module.instantiate(&LIMITS).expect("an instance");
        let mut later = module.instantiate(&LIMITS).expect("an instance");
        let snapshot = earlier.open_snapshot().expect("opens");
        let own = later.open_snapshot().expect("opens");
        assert_eq!(later.read_snapshot(&snapshot, 10), Err(Fault::Poisoned));
        assert_eq!(
            later.read_snapshot(&own, 10),
            Ok(Vec::new()),
            "the later one is unharmed"
        );
        later.close_snapshot(own).expect("closes");
    });
}

#[test]
fn a_restore_refused_by_the_module_returns_its_error_code() {
    let refuse = "(i32.store8 (local.get $area) (i32.const 1))
        (i32.store offset=4 (local.get $area) (i32.const 3))";
    let saved = Description {
        stored: false,
        name: "another".to_owned(),
        version: "1".to_owned(),
        schema: 1,
        reads_schemas: vec![1],
        protocols: vec!["rkv:kv@2".to_owned()],
    };
    with_instance(&[("finish", refuse)], &LIMITS, |instance| {
        let restore = instance.begin_restore(&saved).expect("begins");
        assert_eq!(instance.restore_chunk(&restore, b"chunk"), Ok(Ok(())));
        let refused = Failure {
            code: 3,
            message: String::new(),
        };
        assert_eq!(instance.finish_restore(restore), Ok(Err(refused)));
        let restore = instance.begin_restore(&saved).expect("begins again");
        assert_eq!(instance.abort_restore(restore), Ok(()));
    });
}

#[test]
fn failure_messages_are_truncated_to_1024_bytes() {
    let refuse = "(i32.store8 (local.get $area) (i32.const 1))
        (i32.store offset=8 (local.get $area) (i32.const 1024))
        (i32.store offset=12 (local.get $area) (i32.const 2000))";
    with_instance(&[("write", refuse)], &LIMITS, |instance| {
        let saved = instance.describe().expect("describes itself");
        let restore = instance.begin_restore(&saved).expect("begins");
        let refused = instance.restore_chunk(&restore, b"x").expect("no fault");
        assert_eq!(refused.expect_err("refused").message.len(), 1024);
    });
}

#[test]
fn the_memory_of_a_dropped_instance_is_free_at_once() {
    // Touches 96 MiB.
    let body = "(drop (memory.grow (i32.const 1536)))
        (memory.fill (i32.const 1048576) (i32.const 1) (i32.const 100000000))";
    let module = load(&guest(&[("apply", body)]));
    on_guest_stack(|| {
        let mut instance = module.instantiate(&MUCH_FUEL).expect("an instance");
        instance.apply(&entries(&[b""])).expect("applies");
        let full = resident_bytes();
        drop(instance);
        let freed = full.saturating_sub(resident_bytes());
        assert!(freed > 80 << 20, "{freed} bytes were freed");
    });
}

/// Resident memory of this process, in bytes. Other tests run in it, with far less memory each.
fn resident_bytes() -> u64 {
    let process = procfs::process::Process::myself().expect("/proc is mounted");
    process.statm().expect("statm").resident * procfs::page_size()
}
