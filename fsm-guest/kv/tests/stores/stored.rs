//! What only the store in the map has: calls of the host, garbage, and a layout.

use std::collections::BTreeMap;

use rkv_fsm::stored::testing::Host;
use rkv_fsm::stored::{Map, Span, StoredMachine};
use rkv_fsm::testing::Random;
use rkv_fsm::{Context, Description, Events, Failure, failure, testing};
use rkv_kv::StoredStore;
use rkv_kv_api::etcd::{LeaseRevokeRequest, RangeRequest};
use rkv_kv_api::{Answer, Message, PutAll, Query, answer, command, query};

use crate::client::{Client, put_request, range_request};

const MANY: u64 = 10_000;

fn calls(client: &mut Client, run: impl FnOnce(&mut Client)) -> u64 {
    let before = client.stored.calls();
    run(client);
    client.stored.calls() - before
}

fn fill(client: &mut Client, value_bytes: usize, lease: i64) {
    let value = "v".repeat(value_bytes);
    let put = |number| put_request(format!("k{number:05}"), &value, lease);
    let puts = (0..MANY).map(put).collect();
    client.run(command::Kind::PutAll(PutAll { puts })).unwrap();
}

fn delete_all(client: &mut Client) {
    client.delete_range("k", "l");
}

fn pairs(client: &Client) -> u64 {
    client.stored.map().count(&Span::all(), u64::MAX)
}

#[test]
fn a_put_and_a_get_take_few_storage_calls() {
    let mut client = Client::default();
    let put = |client: &mut Client| assert!(client.put("a", "1") > 0);
    assert_eq!(calls(&mut client, put), 6);
    assert_eq!(calls(&mut client, |client| drop(client.get("a"))), 2);

    client.limit_history(1, 1_000);
    let in_full_history = calls(&mut client, |client| (0..640).for_each(|_| put(client)));
    assert_eq!(in_full_history, 640 * 8 + 10);
    assert_eq!(pairs(&client), 3);
}

#[test]
fn a_range_query_counts_keys_past_its_scan_limit_only_if_all_fit_its_count_limit() {
    let mut client = Client::default();
    fill(&mut client, 1, 0);
    let piece = |max_counted: u64| {
        let query = Query::from(query::Kind::Range(RangeRequest {
            limit: 5,
            max_visited: 10,
            max_counted: max_counted as i64,
            ..range_request("k", "l")
        }));
        // The store in the heap cannot count without visiting, so its answer differs.
        let encoded = client.stored.query(&client.now(), query.encode_to_vec());
        let answer = Answer::decode(&encoded.unwrap()[..]).unwrap();
        let Some(answer::Kind::Range(piece)) = answer.kind else {
            panic!("not the answer to a range");
        };
        assert_eq!((piece.kvs.len(), piece.more), (5, true));
        (piece.count as u64, piece.next_key)
    };
    assert_eq!(piece(MANY), (MANY, Vec::new()));
    assert_eq!(piece(MANY - 1), (10, "k00010".into()));
}

#[test]
fn keys_are_listed_and_counted_without_their_values() {
    let mut client = Client::default();
    fill(&mut client, 300, 0);
    let request = RangeRequest {
        limit: 500,
        keys_only: true,
        ..range_request("k", "l")
    };
    let list = |client: &mut Client| assert_eq!(client.range(request).unwrap().count, MANY as i64);
    assert_eq!(calls(&mut client, list), 3);
}

#[test]
fn a_bulk_delete_takes_few_storage_calls_per_key() {
    let mut client = Client::default();
    fill(&mut client, 8, 0);
    assert!(calls(&mut client, delete_all) < MANY + MANY / 20);

    client.grant(7, 10).unwrap();
    fill(&mut client, 8, 7);
    let revoke = command::Kind::Revoke(LeaseRevokeRequest { id: 7 });
    assert!(calls(&mut client, |client| drop(client.run(revoke))) < 3 * MANY + MANY / 20);
    assert_eq!(client.get("k09999"), None);
    client.restored(1_000).snapshot();
}

#[test]
fn garbage_is_collected_in_steps_without_changing_the_visible_state() {
    let mut client = Client::default();
    fill(&mut client, 300, 0);
    delete_all(&mut client);
    let revision = client.put("last", "");
    client.compact(revision).unwrap();
    assert!(pairs(&client) > MANY);
    // Only a command or the end of a lease may take note of this.
    client.state_since = 1_000;
    let mut steps = 0;
    while client.stored.wake_ms().is_some() {
        client.now_ms += 4;
        client.tick();
        if steps % 16 == 0 {
            client.snapshot();
        }
        steps += 1;
    }
    assert_eq!((steps, pairs(&client)), (92, 4));
    assert!(client.stored.map().get(b"f").unwrap().len() < 600);
}

#[test]
fn large_values_reuse_the_ids_of_discarded_values() {
    let mut client = Client::default();
    client.limit_history(10, 1 << 20);
    let (mut rng, mut values) = (Random::new(1), BTreeMap::new());
    for round in 0..2_000 {
        let (key, length) = (format!("k{}", rng.below(20)), *rng.pick(&[8, 300, 300]));
        let value = format!("{round:length$}");
        client.put(&key, &value);
        values.insert(key, value);
        if round % 50 == 0 {
            for (key, value) in &values {
                let found = StoredStore::value(client.stored.map(), key.as_bytes());
                assert_eq!(found.as_deref(), Some(value.as_bytes()));
            }
        }
    }
    // 20 keys, 10 changes, and garbage of fewer than 64 changes.
    let beyond = Span::between([&b"v"[..], &100_u64.to_be_bytes()].concat(), b"w");
    assert_eq!(client.stored.map().count(&beyond, 1), 0);
    assert_eq!(client.stored.map().count(&Span::prefix(b"v"), 1), 1);
}

/// A later version of the store, with another layout.
struct Later;

impl StoredMachine for Later {
    fn describe() -> Description {
        StoredStore::describe()
    }

    fn adopt(map: &mut Map, _: &Context, _: Option<&Description>) -> Result<(), Failure> {
        map.set(b"H", &[3]);
        Ok(())
    }

    fn apply(_: &mut Map, _: &Context, _: Vec<u8>, _: &mut Events) -> Result<Vec<u8>, Failure> {
        Ok(Vec::new())
    }

    fn query(_: &Map, _: &Context, _: Vec<u8>) -> Result<Vec<u8>, Failure> {
        Ok(Vec::new())
    }
}

#[test]
fn activation_on_a_newer_storage_layout_is_refused() {
    let adopted = Host::<Later>::new().activate::<StoredStore>(&testing::context(1));
    assert_eq!(adopted.unwrap_err().code, failure::FOREIGN_SNAPSHOT);
}
