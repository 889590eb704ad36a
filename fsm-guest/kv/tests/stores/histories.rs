//! Random histories: older revisions, changes and snapshots agree with what was seen on the way.

use std::collections::BTreeMap;

use rkv_fsm::testing::Random;
use rkv_kv_api::Refusal;
use rkv_kv_api::etcd::{KeyValue, RangeRequest};

use crate::client::{Client, always, delete, put, range_request};

type State = BTreeMap<Vec<u8>, KeyValue>;

fn key(random: &mut Random) -> String {
    format!("{:x}", random.below(40))
}

fn state_at(client: &Client, revision: i64) -> Result<State, Refusal> {
    let request = RangeRequest {
        revision,
        ..range_request("\0", "\0")
    };
    let kvs = client.range(request)?.kvs;
    Ok(kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect())
}

fn step(client: &mut Client, random: &mut Random) {
    client.now_ms += random.below(300);
    let value = random.below(1_000).to_string();
    match random.below(12) {
        0..5 => {
            client.put(&key(random), &value);
        }
        5..7 => {
            client.delete(&key(random));
        }
        7 => {
            let _ = client.grant(random.below(5) as i64 + 1, 1);
        }
        8 => {
            let lease = random.below(5) as i64 + 1;
            let _ = client.put_with_lease(&key(random), &value, lease);
        }
        9 => {
            client.keep_alive(&[random.below(5) as i64 + 1]);
        }
        10 => {
            let (from, to) = (key(random), key(random));
            let request = always(vec![delete(&from, &to), put(&key(random), &value)]);
            let _ = client.txn(request);
        }
        _ => {
            let oldest = client.revision() - random.below(60) as i64;
            let _ = client.compact(oldest.max(1));
        }
    }
}

#[test]
fn every_revision_reads_as_it_was_until_it_is_compacted() {
    for seed in 0..20 {
        let (mut client, mut random) = (Client::default(), Random::new(seed));
        let mut seen = BTreeMap::new();
        for _ in 0..300 {
            step(&mut client, &mut random);
            let revision = client.revision();
            seen.insert(revision, state_at(&client, 0).unwrap());
        }
        let mut readable = 0;
        for (&revision, state) in &seen {
            match state_at(&client, revision) {
                Ok(found) => {
                    readable += 1;
                    assert_eq!(found, *state, "seed {seed}, revision {revision}");
                }
                Err(refusal) => assert_eq!(refusal, Refusal::Compacted),
            }
        }
        assert!(readable > 0);
    }
}

#[test]
fn replaying_the_change_events_reproduces_the_current_state() {
    for seed in 0..20 {
        let (mut client, mut random) = (Client::default(), Random::new(seed));
        let mut state = State::new();
        let mut next = 1;
        for _ in 0..300 {
            step(&mut client, &mut random);
            let Ok(changes) = client.changes(next) else {
                // Compacted before they were read: start again from the present state.
                state = state_at(&client, 0).unwrap();
                next = client.revision() + 1;
                continue;
            };
            for event in changes
                .revisions
                .into_iter()
                .flat_map(|revision| revision.events)
            {
                let kv = event.kv.unwrap();
                let before = match kv.version {
                    0 => state.remove(&kv.key),
                    _ => state.insert(kv.key.clone(), kv),
                };
                assert_eq!(event.prev_kv, before, "seed {seed}");
            }
            next = changes.next_revision;
            assert_eq!(state, state_at(&client, 0).unwrap(), "seed {seed}");
        }
    }
}

#[test]
fn a_restored_store_has_the_same_snapshot_and_next_expiry_as_the_original() {
    for seed in 0..20 {
        let (mut client, mut random) = (Client::default(), Random::new(seed));
        for round in 0..6 {
            for _ in 0..50 {
                step(&mut client, &mut random);
            }
            let snapshot = client.snapshot();
            let chunk = random.below(200) as usize + 1;
            let restored = client.restored(chunk);
            assert_eq!(restored.snapshot(), snapshot, "seed {seed}, round {round}");
            assert_eq!(restored.store.next_expiry(), client.store.next_expiry());
            // From here on the restored one is used, so that a difference would show later.
            client = restored;
        }
    }
}

#[test]
fn a_damaged_snapshot_is_refused() {
    use rkv_fsm::stored::testing::Host;
    use rkv_fsm::{Restore, StateMachine, failure};
    use rkv_kv::{Store, StoreRestore, StoredStore};
    let (mut client, mut random) = (Client::default(), Random::new(1));
    for _ in 0..100 {
        step(&mut client, &mut random);
    }
    let snapshot = client.snapshot();
    for length in 0..snapshot.len() {
        let mut restore = StoreRestore::default();
        let written = restore.write(&snapshot[..length]);
        assert!(
            written.is_err() || restore.finish().is_err(),
            "{length} bytes"
        );
        let stored = Host::<StoredStore>::restore(
            &client.now(),
            Store::describe(),
            &snapshot[..length],
            512,
        );
        assert_eq!(stored.unwrap_err().code, failure::BAD_SNAPSHOT);
    }
}
