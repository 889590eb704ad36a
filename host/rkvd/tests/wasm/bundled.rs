//! The key-value store that keeps its state in memory, as a component.

use rkv_kv_api::command::Kind;
use rkv_kv_api::etcd::PutRequest;
use rkv_kv_api::{Answer, Command, Message, PROTOCOL, PutAll, Query, Refusal};
use rkv_wasm::{ApplyEntry, Instance, Module, Outcome};

use crate::kit::{self, NOW, load, on_guest_stack, restore, snapshot, start};

/// The code of all guests in Rust for a snapshot that is damaged.
const BAD_SNAPSHOT: u32 = 4;

/// A module and an instance of it, for `test` on a thread with enough stack.
fn with_kv(test: impl FnOnce(&Module, &mut Instance) + Send) {
    let module = load(&rkv_guest_tools::guest("rkv-kv"));
    on_guest_stack(|| test(&module, &mut start(&module)));
}

fn set(key: &str, value: &[u8]) -> Vec<u8> {
    Command::put(key, value).encode_to_vec()
}

fn set_all(pairs: &[(&str, &[u8])]) -> Vec<u8> {
    let put = |(key, value): &(&str, &[u8])| PutRequest {
        key: key.as_bytes().to_vec(),
        value: value.to_vec(),
        ..PutRequest::default()
    };
    let puts = pairs.iter().map(put).collect();
    Command::from(Kind::PutAll(PutAll { puts })).encode_to_vec()
}

/// Some hundred commands over few keys, a part of which are refused. Always the same ones.
fn commands() -> Vec<Vec<u8>> {
    let mut rng = fastrand::Rng::with_seed(1);
    let command = |_| {
        let key = format!("key-{}", rng.u8(..40));
        let value = vec![b'v'; rng.usize(..300)];
        match rng.u8(..8) {
            0 => Command::delete(key).encode_to_vec(),
            1 => set_all(&[(&key, &value), ("other", b"value")]),
            2 => value,
            _ => set(&key, &value),
        }
    };
    (0..500).map(command).collect()
}

/// Entries with consecutive indexes.
fn entries(commands: &[Vec<u8>]) -> Vec<ApplyEntry<'_>> {
    let mut entries = kit::entries(commands);
    for (entry, index) in entries.iter_mut().zip(NOW.index..) {
        entry.context.index = index;
    }
    entries
}

fn get(instance: &mut Instance, key: &str) -> Option<Vec<u8>> {
    let query = Query::get(key).encode_to_vec();
    let answers = instance.query(NOW, &[&query]).expect("no fault");
    let answer = answers[0].as_deref().expect("an answer");
    let kv = Answer::decode(answer).expect("decodes").into_kv();
    kv.map(|kv| kv.value)
}

#[test]
fn the_bundled_module_is_named_kv_and_declares_the_key_value_protocol() {
    let module = load(&rkv_guest_tools::guest("rkv-kv"));
    assert_eq!(module.description().name, "kv");
    assert_eq!(module.description().protocols, [PROTOCOL]);
}

#[test]
fn a_value_is_found_until_it_is_deleted() {
    with_kv(|_, kv| {
        let commands = [set("a", b"1"), set("b", b"\0\xff"), set("a", b"2")];
        kv.apply(&entries(&commands)).expect("applies");
        assert_eq!(get(kv, "a"), Some(b"2".to_vec()));
        assert_eq!(get(kv, "b"), Some(b"\0\xff".to_vec()));
        kv.apply(&entries(&[Command::delete("a").encode_to_vec()]))
            .expect("applies");
        assert_eq!(get(kv, "a"), None);
    });
}

#[test]
fn malformed_commands_and_queries_are_refused_and_never_trap() {
    with_kv(|_, kv| {
        // 10 begins a command that sets a key. Its length follows.
        let mut junk = Vec::new();
        for byte in 0..=u8::MAX {
            junk.extend([
                vec![byte],
                vec![10, byte],
                vec![10, byte, 255, 255, 255, 255, 255],
            ]);
        }
        let outcomes = kv.apply(&entries(&junk)).expect("no fault");
        for (junk, outcome) in junk.iter().zip(outcomes) {
            let refused = outcome.response.expect_err(&format!("{junk:?} is refused"));
            assert!(
                Refusal::from_code(refused.code).is_some(),
                "{junk:?}: {refused:?}"
            );
        }
        let answers = kv.query(NOW, &[b"", b"\xff"]).expect("no fault");
        assert!(answers.iter().all(Result::is_err));
    });
}

#[test]
fn an_empty_timer_command_is_accepted_and_changes_nothing() {
    with_kv(|_, kv| {
        kv.apply(&entries(&commands())).expect("applies");
        let before = snapshot(kv, 1 << 20);
        let nothing = Outcome {
            response: Ok(Vec::new()),
            events: Vec::new(),
        };
        assert_eq!(kv.apply(&entries(&[Vec::new()])), Ok(vec![nothing]));
        assert_eq!(snapshot(kv, 1 << 20), before);
    });
}

#[test]
fn outcomes_and_state_do_not_depend_on_batch_boundaries() {
    let commands = commands();
    let entries = entries(&commands);
    with_kv(|module, kv| {
        let outcomes = kv.apply(&entries).expect("applies");
        let responses = || outcomes.iter().map(|outcome| &outcome.response);
        assert!(responses().any(Result::is_ok) && responses().any(Result::is_err));
        let state = snapshot(kv, 1 << 20);
        for size in [1, 7, 64] {
            let mut other = start(module);
            let cut: Vec<_> = entries
                .chunks(size)
                .flat_map(|batch| other.apply(batch).expect("applies"))
                .collect();
            assert_eq!(cut, outcomes, "batches of {size}");
            assert_eq!(snapshot(&mut other, 1 << 20), state, "batches of {size}");
        }
    });
}

#[test]
fn a_snapshot_is_not_affected_by_commands_applied_while_it_is_being_read() {
    with_kv(|_, kv| {
        kv.apply(&entries(&commands())).expect("applies");
        let before = snapshot(kv, 1 << 20);
        let open = kv.open_snapshot().expect("opens");
        let mut bytes = Vec::new();
        for round in 0.. {
            let chunk = kv.read_snapshot(&open, 100).expect("reads");
            if chunk.is_empty() {
                break;
            }
            bytes.extend(chunk);
            kv.apply(&entries(&[set(&format!("key-{}", round % 50), b"new")]))
                .expect("applies");
        }
        assert_eq!(bytes, before);
        assert_ne!(snapshot(kv, 1 << 20), before);
    });
}

#[test]
fn a_restored_snapshot_is_byte_identical_for_any_chunk_size() {
    with_kv(|module, kv| {
        kv.apply(&entries(&commands())).expect("applies");
        let state = snapshot(kv, 1 << 20);
        for chunk_bytes in [1, 7, 4096] {
            assert_eq!(snapshot(kv, chunk_bytes), state, "read by {chunk_bytes}");
            let mut other = start(module);
            let restored = restore(
                &mut other,
                module.description(),
                &state,
                chunk_bytes as usize,
            );
            assert_eq!(restored, Ok(()));
            assert_eq!(
                snapshot(&mut other, 1 << 20),
                state,
                "written by {chunk_bytes}"
            );
        }
    });
}

#[test]
fn a_truncated_snapshot_is_refused_and_leaves_the_state_unchanged() {
    with_kv(|module, kv| {
        kv.apply(&entries(&commands())).expect("applies");
        let state = snapshot(kv, 1 << 20);
        let restore = kv.begin_restore(module.description()).expect("begins");
        let torn = &state[..state.len() - 1];
        assert_eq!(kv.restore_chunk(&restore, torn), Ok(Ok(())));
        let refused = kv.finish_restore(restore).expect("no fault");
        assert_eq!(refused.expect_err("refused").code, BAD_SNAPSHOT);
        assert_eq!(snapshot(kv, 1 << 20), state);
    });
}
