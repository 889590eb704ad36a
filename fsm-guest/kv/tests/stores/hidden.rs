//! A large delete hides its keys at once, and their pairs are removed in steps. [`Client`] compares every answer with that of
//! the store in the heap, which removes them at once.

use rkv_fsm::stored::Span;
use rkv_fsm::testing::Random;
use rkv_kv::StoredStore;
use rkv_kv_api::command::Kind;
use rkv_kv_api::etcd::{LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest};
use rkv_kv_api::{Command, KeepAlive, KeptAlive, Message, PutAll, Reply, query, reply};

use crate::client::{Client, always, delete, delete_request, get, put_request, range_request};

const KEYS: u64 = 5_120;
const ROUNDS: i64 = 120;

fn key(number: u64) -> String {
    format!("k{number:05}")
}

fn fill(client: &mut Client, numbers: impl Iterator<Item = u64>, lease: i64) {
    let puts = numbers.map(|number| put_request(key(number), "1", lease));
    let puts = puts.collect();
    client.run(Kind::PutAll(PutAll { puts })).unwrap();
}

fn count(client: &Client, table: &str) -> u64 {
    client.stored.map().count(&Span::prefix(table), u64::MAX)
}

fn layout(client: &Client) -> u8 {
    client.stored.map().get(b"H").unwrap()[0]
}

fn finish_steps(client: &mut Client) {
    for _ in 0..100 {
        client.now_ms += 4;
        client.stored.tick(client.now());
    }
    assert_eq!((count(client, "G"), count(client, "r")), (0, 0));
    assert_eq!(layout(client), 1);
}

#[test]
fn a_large_delete_is_one_revision_and_takes_few_storage_calls() {
    let revoke = Kind::Revoke(LeaseRevokeRequest { id: 7 });
    for kind in [revoke, Kind::DeleteRange(delete_request("k", "l"))] {
        let mut client = Client::default();
        client.grant(7, 100).unwrap();
        fill(&mut client, 0..2 * KEYS, 7);
        let (revision, calls) = (client.revision(), client.stored.calls());
        assert_eq!(client.run(kind).unwrap().revision, revision + 1);
        assert!(client.stored.calls() - calls < 1_500);
        assert_eq!(client.range(range_request("k", "l")).unwrap().count, 0);
        assert_eq!(StoredStore::keys(client.stored.map(), b"k").count(), 0);
        assert_eq!(StoredStore::value(client.stored.map(), b"k09000"), None);
        assert!(count(&client, "k") > KEYS && layout(&client) == 2);

        client.stored = client
            .stored
            .activate::<StoredStore>(&client.now())
            .unwrap();
        finish_steps(&mut client);
        assert_eq!((count(&client, "k"), count(&client, "m")), (0, 0));
        client.restored(1 << 20).snapshot();
    }
}

#[test]
fn lease_expiry_skips_keys_that_are_already_lazily_deleted() {
    let mut client = Client::default();
    client.grant(7, 1).unwrap();
    fill(&mut client, 0..KEYS, 7);
    client.delete_range("k", "l");
    fill(&mut client, [3_000, 4_000, KEYS].into_iter(), 7);
    fill(&mut client, [3_500].into_iter(), 0);
    let calls = client.stored.calls();
    client.now_ms = 1_000;
    client.tick();
    // One step removes 128 hidden keys, with four calls each.
    assert!(client.stored.calls() - calls < 1_000);
    assert_eq!(client.range(range_request("k", "l")).unwrap().count, 1);
}

#[test]
fn the_leases_of_lazily_deleted_keys_cannot_be_renewed_and_are_removed_with_the_keys() {
    let mut client = Client::default();
    let put = |number| PutRequest {
        ttl: 10,
        ..put_request(key(number), "", 0)
    };
    // The ids of one command are found by counting upwards from its seed, so few keys share a command.
    for first in (0..1_024).step_by(64) {
        client.now_ms += 1;
        let puts = (first..first + 64).map(put).collect();
        client.run(Kind::PutAll(PutAll { puts })).unwrap();
    }
    let hidden_lease = client.get(&key(1_023)).unwrap().lease;
    let revived = Command::put(key(1_000), "");
    for command in [Kind::DeleteRange(delete_request("k", "l")).into(), revived] {
        let outcome = client.stored.apply(client.now(), command.encode_to_vec());
        outcome.response.unwrap();
    }
    assert!(count(&client, "l") > 0);
    let renewal = Command::from(Kind::KeepAlive(KeepAlive {
        ids: vec![hidden_lease],
    }));
    let outcome = client.stored.apply(client.now(), renewal.encode_to_vec());
    let reply = Reply::decode(&outcome.response.unwrap()[..]).unwrap();
    assert_eq!(
        reply.kind,
        Some(reply::Kind::KeepAlive(KeptAlive { ttls: vec![0] }))
    );
    finish_steps(&mut client);
    assert_eq!(
        ["k", "l", "m", "d"].map(|table| count(&client, table)),
        [1, 0, 0, 0]
    );
    assert_eq!(client.stored.wake_ms(), None);
}

#[test]
fn a_range_delete_does_not_increase_storage_use_near_the_quota() {
    let mut client = Client::default();
    fill(&mut client, 0..KEYS, 0);
    let used = client.stored.map().usage().used_bytes;
    client.stored.set_quota(used / 3 * 4);
    client.delete_range("k", "l");
    assert!(client.stored.map().usage().used_bytes <= used);
}

fn random_command(client: &mut Client, random: &mut Random) {
    let (first, lease) = (random.below(KEYS), random.below(3) as i64);
    let length = *random.pick(&[1, 9, 1_100, 2_500]);
    let (start, end) = (key(first), key(first + length));
    for id in [1, 2] {
        let _ = client.grant(id, 1);
    }
    match random.below(10) {
        0..3 => fill(client, first..first + length, lease),
        3 => fill(client, (first..first + length).step_by(50), lease),
        4 | 5 => drop(client.delete_range(&start, &end)),
        6 => drop(client.txn(always(vec![delete(&start, &end), get(&start)]))),
        7 => drop(client.run(Kind::Revoke(LeaseRevokeRequest { id: lease }))),
        8 => drop(client.delete(&start)),
        _ => {
            client.now_ms += *random.pick(&[4, 4, 1_000]);
            client.tick();
        }
    }
}

#[test]
fn lazily_deleted_keys_do_not_affect_query_results() {
    let (mut client, mut random) = (Client::default(), Random::new(1));
    let mut rounds_with_revived = 0;
    client.limit_history(1, 1);
    for round in 0..ROUNDS {
        random_command(&mut client, &mut random);
        rounds_with_revived += u32::from(count(&client, "r") > 0);
        let request = RangeRequest {
            limit: 9,
            ..range_request(&key(random.below(KEYS)), "l")
        };
        client.range(request).unwrap();
        let (id, keys) = (1 + round % 2, true);
        client
            .ask(query::Kind::TimeToLive(LeaseTimeToLiveRequest { id, keys }))
            .unwrap();
        if round % 20 == 19 {
            client.compact(client.revision()).ok();
            client.snapshot();
        }
    }
    assert!(rounds_with_revived > 0);
    client.now_ms += 1_000;
    client.delete_range("k", "l");
    finish_steps(&mut client);
    assert_eq!((count(&client, "k"), count(&client, "m")), (0, 0));
}
