//! Ranges, leases and revisions that are too large for one call.

use rkv_fsm::stored::StoredMachine;
use rkv_fsm::testing::context;
use rkv_kv::StoredStore;
use rkv_kv_api::command::Kind;
use rkv_kv_api::etcd::{
    CompactionRequest, DeleteRangeRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
};
use rkv_kv_api::{
    Command, DeletePart, EndLease, KeepAlive, Message, PutAll, Refusal, answer, query, reply,
};

use crate::client::{Client, always, delete, put_request};

/// So many keys of `KEY_BYTES` are a little more than one revision may delete.
const KEYS: usize = 260;
const KEY_BYTES: usize = 64 << 10;

fn key(number: usize) -> String {
    format!("k{number:03}") + &"x".repeat(KEY_BYTES - 4)
}

fn fill(client: &mut Client, lease: i64) {
    let put = |number| put_request(key(number), "", lease);
    let puts = (0..KEYS).map(put).collect();
    client.run(Kind::PutAll(PutAll { puts })).unwrap();
}

fn keys(client: &Client) -> usize {
    client.store.with_prefix(b"k").count()
}

fn delete_all(prev_kv: bool) -> Kind {
    Kind::DeleteRange(DeleteRangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        prev_kv,
    })
}

fn ttl(client: &Client, id: i64) -> i64 {
    let request = LeaseTimeToLiveRequest { id, keys: false };
    match client.ask(query::Kind::TimeToLive(request)) {
        Ok(answer::Kind::TimeToLive(lease)) => lease.ttl,
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_oversized_range_delete_is_refused_and_deleting_in_parts_keeps_newer_keys() {
    let mut client = Client::default();
    fill(&mut client, 0);
    assert_eq!(client.run(delete_all(false)), Err(Refusal::TooManyDeletes));
    let halves = always(vec![delete("k", "k1"), delete("k1", "l")]);
    assert_eq!(client.txn(halves), Err(Refusal::TooManyDeletes));
    assert_eq!(keys(&client), KEYS);

    let mut part = DeletePart {
        key: "k".into(),
        range_end: "l".into(),
        max_revision: client.revision(),
        max_keys: 10_000,
    };
    client.put(&key(200), "newer");
    let mut deleted = Vec::new();
    while !part.key.is_empty() {
        let reply = client.run(Kind::DeletePart(part.clone())).unwrap();
        let Some(reply::Kind::DeletePart(done)) = reply.kind else {
            panic!("another reply");
        };
        deleted.push(done.deleted);
        part.key = done.next_key;
    }
    assert_eq!(deleted, [32, 32, 32, 32, 32, 32, 31, 32, 4]);
    assert_eq!(client.value(&key(200)).as_deref(), Some("newer"));
}

#[test]
fn a_large_lease_expires_in_steps_without_blocking_the_expiry_of_other_leases() {
    let mut client = Client::default();
    client.grant(1, 1).unwrap();
    client.grant(2, 2).unwrap();
    fill(&mut client, 1);
    client.put_with_lease("lock", "", 2).unwrap();
    let from = client.revision() + 1;
    client.now_ms = 3_000;
    client.tick();
    assert_eq!(keys(&client), KEYS - 4);
    client.now_ms += 4;
    client.tick();
    assert_eq!(client.get("lock"), None);
    assert_eq!(client.keep_alive(&[1]), [0]);
    assert_eq!(
        client.put_with_lease("late", "", 1),
        Err(Refusal::LeaseNotFound)
    );
    assert!(keys(&client) > 0 && ttl(&client, 1) == -1);

    client = client.restored(1 << 20);
    for _ in 0..KEYS / 4 {
        client.now_ms += 4;
        client.tick();
    }
    assert_eq!((keys(&client), client.store.next_expiry()), (0, None));
    let revisions = client.changes(from).unwrap().revisions;
    let events: usize = revisions.iter().map(|revision| revision.events.len()).sum();
    assert!(events > KEYS / 2, "the first page has {events}");
}

#[test]
fn revoking_a_large_lease_is_refused_and_end_lease_deletes_its_keys_in_steps() {
    let mut client = Client::default();
    client.grant(1, 1_000).unwrap();
    fill(&mut client, 1);
    let revoke = Kind::Revoke(LeaseRevokeRequest { id: 1 });
    assert_eq!(client.run(revoke), Err(Refusal::TooManyDeletes));
    let end = |is_poll| Kind::EndLease(EndLease { id: 1, is_poll });
    assert_eq!(client.run(end(true)), Err(Refusal::LeaseNotFound));
    client.run(end(false)).unwrap();
    let polls = (0..100).take_while(|_| {
        client.now_ms += 250;
        client.run(end(true)).is_ok()
    });
    assert_eq!(polls.count(), KEYS / 4 - 1);
    assert_eq!(keys(&client), 0);
}

#[test]
fn a_delete_or_watch_whose_previous_values_exceed_the_response_limit_is_refused() {
    let mut client = Client::default();
    let value = "v".repeat(1 << 20);
    for number in 0..61 {
        client.put(&format!("k{number}"), &value);
    }
    assert_eq!(client.run(delete_all(true)), Err(Refusal::AnswerTooLarge));
    let before = client.put("other", "");
    client.run(delete_all(false)).unwrap();
    assert_eq!(client.changes(before).unwrap().next_revision, before + 1);
    assert_eq!(client.changes(before + 1), Err(Refusal::RevisionTooLarge));
}

#[test]
fn no_lease_expires_early_when_a_paused_clock_resumes() {
    let mut client = Client::default();
    client.grant(1, 15).unwrap();
    client.put_with_lease("lock", "", 1).unwrap();
    let mut is_locked_at = |now_ms, activates| {
        client.now_ms = now_ms;
        if activates {
            client.stored = client
                .stored
                .activate::<StoredStore>(&client.now())
                .unwrap();
        }
        let now = client.now();
        client.stored.tick(now);
        client.stored.map().get(b"klock").is_some()
    };
    // The module has seen no time after 0, so that is when all renewals have happened.
    assert!(is_locked_at(60_000, true));
    // Another activation, without a pause, prolongs nothing.
    assert!(is_locked_at(74_999, true));
    assert!(!is_locked_at(75_000, false));
}

/// Whether the key `lock` exists at `now_ms`, after an activation at 10 s.
fn is_locked_after_activation(client: &Client, now_ms: u64) -> bool {
    let resumed = client.stored.activate::<StoredStore>(&context(10_000));
    let mut resumed = resumed.unwrap();
    for now_ms in (now_ms - 400..=now_ms).step_by(4) {
        resumed.tick(context(now_ms));
    }
    resumed.map().get(b"klock").is_some()
}

/// As while the clock is paused.
fn run_without_wake(client: &mut Client, index: u64, kind: Kind) {
    let command = Command::from(kind).encode_to_vec();
    let apply =
        |map: &mut _, events: &mut _| StoredStore::apply(map, &context(index), command, events);
    client.stored.run(apply).0.unwrap();
}

#[test]
fn module_activation_extends_leases_after_a_clock_pause_even_if_an_overdue_one_is_revoked() {
    let mut client = Client::default();
    client.grant(1, 1).unwrap();
    client.grant(2, 15).unwrap();
    client.put_with_lease("lock", "", 2).unwrap();
    let revoke = Kind::Revoke(LeaseRevokeRequest { id: 1 });
    run_without_wake(&mut client, 1_000, revoke);

    assert!(is_locked_after_activation(&client, 24_999));
    assert!(!is_locked_after_activation(&client, 25_000));
}

#[test]
fn an_activation_during_background_deletion_extends_leases_only_after_a_clock_pause() {
    let end = Kind::EndLease(EndLease {
        id: 2,
        is_poll: false,
    });
    let compact = Kind::Compact(CompactionRequest {
        revision: 4,
        physical: false,
    });
    for work in [delete_all(false), compact, end] {
        let mut client = Client::default();
        client.grant(1, 15).unwrap();
        client.grant(2, 99).unwrap();
        let puts = (0..3_000).map(|number| put_request(format!("k{number}"), "", 2));
        let puts = puts.collect();
        client.run(Kind::PutAll(PutAll { puts })).unwrap();
        client.put_with_lease("lock", "", 1).unwrap();
        client.put("last", "");
        client.now_ms = 1;
        client.run(work).unwrap();
        client.now_ms = 2;
        client.put("writer", "");
        assert_eq!(client.stored.wake_ms(), Some(2));

        assert!(!is_locked_after_activation(&client, 15_000));
        run_without_wake(&mut client, 3, Kind::KeepAlive(KeepAlive { ids: vec![1] }));
        assert!(is_locked_after_activation(&client, 24_999));
    }
}
