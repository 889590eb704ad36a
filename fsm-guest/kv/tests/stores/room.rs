//! The store and its quota: the history is discarded first, and a compaction frees what was deleted.

use prost::Message;
use rkv_fsm::stored::StoredMachine;
use rkv_fsm::stored::testing::Host;
use rkv_fsm::testing;
use rkv_kv::StoredStore;
use rkv_kv_api::command::Kind;
use rkv_kv_api::etcd::{CompactionRequest, RangeRequest};
use rkv_kv_api::{Answer, Command, Query, Reply, StatusQuery, answer, query};

use crate::client::{delete_request, range_request};

const QUOTA: u64 = 1 << 20;
/// Above this a node refuses puts.
const FULL: u64 = QUOTA / 100 * 90;

struct Node {
    host: Host<StoredStore>,
    index: u64,
}

impl Node {
    fn new(quota: u64) -> Self {
        let mut host = Host::new();
        host.set_quota(quota);
        Self { host, index: 1 }
    }

    /// A node whose quota was lowered after this many large puts of one key.
    fn full_of_history(puts: usize) -> Self {
        let mut node = Self::new(1_000 * QUOTA);
        for _ in 0..puts {
            node.run(Command::put("key", vec![b'v'; 100_000]));
        }
        node.host.set_quota(QUOTA);
        node
    }

    fn run(&mut self, command: impl Into<Command>) -> i64 {
        self.index += 1;
        let command = command.into().encode_to_vec();
        let outcome = self.host.apply(testing::context(self.index), command);
        let reply = outcome.response.expect("it is valid");
        Reply::decode(&reply[..]).expect("a reply").revision
    }

    fn delete_all(&mut self) -> i64 {
        self.run(Kind::DeleteRange(delete_request("\0", "\0")))
    }

    fn settle(&mut self) {
        for _ in 0..100 {
            self.index += 4;
            self.host.tick(testing::context(self.index));
        }
        assert_eq!(self.host.wake_ms(), None);
    }

    fn used(&self) -> u64 {
        self.host.map().usage().used_bytes
    }

    /// The number of changes in the history.
    fn changes(&self) -> u64 {
        let query = Query::from(query::Kind::Status(StatusQuery {})).encode_to_vec();
        let answer = self.host.query(&testing::context(self.index), query);
        match Answer::decode(&answer.expect("it is valid")[..])
            .expect("an answer")
            .kind
        {
            Some(answer::Kind::Status(status)) => status.changes,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn overwriting_a_key_never_fills_the_store() {
    for (bytes, puts) in [(10, 12_000), (200, 4_000), (17_000, 300), (150_000, 30)] {
        let mut node = Node::new(QUOTA);
        for _ in 0..puts {
            node.run(Command::put("key", vec![b'v'; bytes]));
            assert!(node.used() <= QUOTA / 4 * 3, "values of {bytes} bytes");
        }
        assert!(
            node.used() > QUOTA / 2,
            "too much has gone, with {bytes} bytes"
        );
    }
}

#[test]
#[ignore = "needs much time"]
fn a_full_store_holds_almost_no_history_and_deleting_keys_frees_space() {
    for bytes in [0, 200, 17_000] {
        for is_one_by_one in [false, true] {
            let (mut node, mut keys) = (Node::new(QUOTA), 0);
            while node.used() <= FULL {
                node.run(Command::put(format!("{keys:05}"), vec![b'v'; bytes]));
                keys += 1;
            }
            assert_eq!(node.changes(), 1, "with {bytes} bytes");
            for key in (0..keys).filter(|_| is_one_by_one) {
                node.run(Command::delete(format!("{key:05}")));
                assert!(node.used() <= FULL || key < 10, "with {bytes} bytes");
            }
            node.delete_all();
            // Higher revisions take more bytes.
            for key in 0..keys / 10 * 9 {
                assert!(node.used() <= FULL, "key {key} with {bytes} bytes");
                node.run(Command::put(format!("{key:05}"), vec![b'v'; bytes]));
            }
        }
    }
}

#[test]
fn a_nearly_full_store_keeps_a_minimum_history_for_watches() {
    let mut node = Node::new(QUOTA);
    for key in 0..850 {
        node.run(Command::put(format!("{key:05}"), vec![b'v'; 950]));
    }
    assert!((QUOTA / 4 * 3..FULL).contains(&node.used()));
    assert_eq!(node.changes(), QUOTA / 16_384 + 1);
}

#[test]
fn a_compaction_frees_values_deleted_by_the_newest_revision_even_far_below_the_quota() {
    let mut node = Node::new(1_000 * QUOTA);
    for key in 0..100 {
        node.run(Command::put(key.to_string(), vec![b'v'; 17_000]));
    }
    let revision = node.delete_all();
    let physical = false;
    node.run(Kind::Compact(CompactionRequest { revision, physical }));
    node.settle();
    // Beside the header, only the list of free numbers stays, with one byte for each deleted value.
    let map = node.host.map();
    assert_eq!(map.get(b"f").unwrap().len(), 100);
    assert_eq!(map.count(&rkv_fsm::stored::Span::all(), u64::MAX), 2);
    assert!(node.used() < 200 + 100, "{}", node.used());

    let is_readable = |revision| {
        let range = RangeRequest {
            revision,
            ..range_request("1", "")
        };
        let query = Query::from(query::Kind::Range(range)).encode_to_vec();
        node.host
            .query(&testing::context(node.index), query)
            .is_ok()
    };
    assert_eq!([revision - 1, revision].map(is_readable), [false, true]);
}

#[test]
fn activating_a_module_frees_space_in_a_store_that_is_full_of_history() {
    let mut node = Node::full_of_history(400);
    let now = testing::context(node.index);
    node.host = node.host.activate::<StoredStore>(&now).unwrap();
    node.settle();
    assert!(node.used() <= QUOTA / 4 * 3, "{}", node.used());
}

#[test]
fn background_cleanup_deletes_less_per_step_after_each_trap() {
    let deleted_after = |traps| {
        let mut node = Node::full_of_history(200);
        let (before, now) = (node.used(), testing::context(node.index + 1));
        let wake = |map: &mut _, events: &mut _| {
            StoredStore::wake(map, &now, traps, events);
            Ok(())
        };
        node.host.run(wake).0.unwrap();
        before - node.used()
    };
    let [first, second, third] = [0, 1, 2].map(deleted_after);
    assert!(
        first > 4 * second && second > 4 * third && third > 0,
        "{first} {second} {third}"
    );
}

#[test]
fn with_a_quota_of_zero_a_delete_keeps_no_history() {
    let mut node = Node::new(1_000 * QUOTA);
    for key in 0..2_000 {
        node.run(Command::put(key.to_string(), vec![b'v'; 200]));
    }
    node.host.set_quota(0);
    node.delete_all();
    assert!(node.used() < 200, "{}", node.used());
}
