//! Large work is spread over the log, and watches get its changes.

use rkv_fsm::stored::Span;
use rkv_kv_api::command::Kind;
use rkv_kv_api::etcd::PutRequest;
use rkv_kv_api::{Changes, PutAll, Refusal, StatusQuery, answer, query};

use crate::client::{Client, put_request};

/// The keys with a TTL that one step deletes.
const STEP_KEYS: usize = 128;

fn fill(client: &mut Client, keys: usize, template: &PutRequest) {
    let put = |number| PutRequest {
        key: format!("k{number:05}").into(),
        ..template.clone()
    };
    let puts = (0..keys).map(put).collect();
    client.run(Kind::PutAll(PutAll { puts })).unwrap();
}

fn keys(client: &Client) -> usize {
    client.store.with_prefix(b"k").count()
}

fn with_ttl(ttl: i64) -> PutRequest {
    PutRequest {
        ttl,
        ..PutRequest::default()
    }
}

/// A store whose keys all have a TTL that has just ended.
fn overdue(keys: usize) -> Client {
    let mut client = Client::default();
    let put = |number| PutRequest {
        key: format!("k{number:05}").into(),
        ..with_ttl(1)
    };
    // The leases of one millisecond find their ids by counting upwards from one seed, which is slow for many.
    for first in (0..keys).step_by(50) {
        client.now_ms += 1;
        let puts = (first..first + 50).map(put).collect();
        client.run(Kind::PutAll(PutAll { puts })).unwrap();
    }
    client.now_ms += 1_000;
    client
}

/// Follows a range as a watch does. Returns the number of changes of each answer.
fn watch(client: &Client, prefix: &str, from_revision: i64) -> Result<Vec<usize>, Refusal> {
    let mut request = Changes {
        key: prefix.into(),
        range_end: rkv_kv_api::prefix_end(prefix.as_bytes()),
        from_revision,
        prev_kv: true,
        max_visited: 1_000,
        from_change: 0,
    };
    let mut counts = Vec::new();
    while request.from_revision <= client.revision() {
        let answer::Kind::Changes(piece) = client.ask(query::Kind::Changes(request.clone()))?
        else {
            panic!("another answer");
        };
        counts.push(piece.revisions.iter().map(|one| one.events.len()).sum());
        (request.from_revision, request.from_change) = (piece.next_revision, piece.next_change);
    }
    Ok(counts)
}

fn history(client: &Client) -> u64 {
    match client.ask(query::Kind::Status(StatusQuery {})) {
        Ok(answer::Kind::Status(status)) => status.changes,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_burst_of_writes_expires_one_full_batch_of_keys_and_leaves_the_rest_to_ticks() {
    let mut client = overdue(4_000);
    for _ in 0..200 {
        client.now_ms += 1;
        client.put("writer", "");
    }
    assert_eq!(keys(&client), 4_000 - STEP_KEYS - 199);
    client.tick();
    client = client.restored(1 << 20);
    while keys(&client) > 0 {
        let before = keys(&client);
        client.now_ms += 4;
        client.tick();
        assert_eq!(keys(&client), before.saturating_sub(STEP_KEYS));
    }
    assert_eq!(client.store.next_expiry(), None);
}

#[test]
fn repeated_refused_commands_expire_only_small_batches_of_keys() {
    let mut client = overdue(2_000);
    for _ in 0..20 {
        assert_eq!(
            client.put_with_lease("a", "", 1),
            Err(Refusal::LeaseNotFound)
        );
    }
    assert_eq!(keys(&client), 2_000 - STEP_KEYS - 19 * STEP_KEYS / 16);
}

#[test]
fn without_ticks_writes_expire_at_least_as_many_keys_as_they_add() {
    let mut client = overdue(3_000);
    let mut leases = Vec::new();
    for round in 0..20 {
        client.now_ms += 1;
        let put = |number| PutRequest {
            key: format!("k/{round}/{number}").into(),
            ..with_ttl(9)
        };
        let puts = (0..100).map(put).collect();
        client.run(Kind::PutAll(PutAll { puts })).unwrap();
        leases.push(keys(&client));
    }
    assert!(leases.is_sorted_by(|earlier, later| earlier >= later));
}

#[test]
fn watches_miss_no_change_when_a_lease_expiry_exceeds_the_history_limit() {
    let mut client = Client::default();
    client.limit_history(100, 10_000);
    client.grant(1, 1).unwrap();
    fill(&mut client, 2_500, &put_request("", "value", 1));
    let from = client.put("other", "before");
    client.now_ms = 1_000;
    assert_eq!(client.put("other", "after"), from + 2);
    client.now_ms += 29_000;
    client = client.restored(1 << 20);
    client.put("other", "later");
    assert_eq!(watch(&client, "k", from), Ok(vec![0, 1_000, 1_000, 500]));
    assert_eq!(watch(&client, "other", from), Ok(vec![1, 0, 0, 2]));

    client.now_ms += 1_000;
    client.put("other", "last");
    assert_eq!(history(&client), 3);
}

#[test]
fn a_lowered_history_limit_applies_at_once_even_after_a_large_delete() {
    let mut client = Client::default();
    fill(&mut client, 200, &PutRequest::default());
    client.delete_range("k", "l");
    for _ in 0..5_000 {
        client.put("a", "");
    }
    client.limit_history(1_234, u64::MAX);
    assert_eq!(history(&client), 1_234);
    client.snapshot();
}

#[test]
fn a_burst_of_writes_does_a_bounded_amount_of_garbage_collection() {
    let mut client = Client::default();
    fill(&mut client, 3_000, &put_request("", &"v".repeat(300), 0));
    client.delete_range("k", "l");
    let revision = client.put("last", "");
    client.now_ms = 1_000;
    client.compact(revision).unwrap();
    let values = |client: &Client| client.stored.map().count(&Span::prefix(b"v"), u64::MAX);
    // The first steps delete the changes that have created the keys.
    while values(&client) == 3_000 {
        client.now_ms += 4;
        client.tick();
    }
    client.put("writer", "");
    let before = values(&client);
    for _ in 0..200 {
        client.now_ms += 1;
        client.put("writer", "");
    }
    assert!((256..700).contains(&(before - values(&client))));
}
