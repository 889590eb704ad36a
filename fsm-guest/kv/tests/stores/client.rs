//! A client of both stores in the same process. Each of its calls checks that they agree.

use prost::Message;
use rkv_fsm::stored::testing::Host;
use rkv_fsm::{Context, StateMachine, testing};
use rkv_kv::{Store, StoredStore};
use rkv_kv_api::etcd::{
    CompactionRequest, DeleteRangeRequest, KeyValue, LeaseGrantRequest, Operation, PutRequest,
    RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse,
};
use rkv_kv_api::{
    Answer, Changes, ChangesAnswer, Command, HistoryLimits, KeepAlive, Query, Refusal, Reply,
    answer, command, query, reply,
};

#[derive(Default)]
pub(crate) struct Client {
    pub(crate) store: Store,
    pub(crate) stored: Host<StoredStore>,
    pub(crate) now_ms: u64,
    pub(crate) state_since: u64,
}

pub(crate) fn operation(request: Operation) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

pub(crate) fn put_request(key: impl Into<Vec<u8>>, value: &str, lease: i64) -> PutRequest {
    PutRequest {
        key: key.into(),
        value: value.into(),
        lease,
        ..PutRequest::default()
    }
}

pub(crate) fn range_request(key: &str, range_end: &str) -> RangeRequest {
    RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        ..RangeRequest::default()
    }
}

pub(crate) fn delete_request(key: &str, range_end: &str) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        prev_kv: false,
    }
}

pub(crate) fn put(key: &str, value: &str) -> RequestOp {
    operation(Operation::Put(put_request(key, value, 0)))
}

pub(crate) fn get(key: &str) -> RequestOp {
    operation(Operation::Range(range_request(key, "")))
}

pub(crate) fn delete(key: &str, range_end: &str) -> RequestOp {
    operation(Operation::DeleteRange(delete_request(key, range_end)))
}

pub(crate) fn txn(request: TxnRequest) -> RequestOp {
    operation(Operation::Txn(request))
}

/// A transaction without comparisons.
pub(crate) fn always(success: Vec<RequestOp>) -> TxnRequest {
    TxnRequest {
        success,
        ..TxnRequest::default()
    }
}

pub(crate) fn key_value(
    key: &str,
    value: &str,
    create: i64,
    modified: i64,
    version: i64,
) -> KeyValue {
    KeyValue {
        key: key.into(),
        create_revision: create,
        mod_revision: modified,
        version,
        value: value.into(),
        lease: 0,
    }
}

impl Client {
    pub(crate) fn now(&self) -> Context {
        Context {
            steady_ms: self.now_ms,
            state_since: self.state_since,
            ..testing::context(self.now_ms)
        }
    }

    fn apply(&mut self, command: Vec<u8>) -> Result<Vec<u8>, rkv_fsm::Failure> {
        let now = self.now();
        let outcome = testing::apply(&mut self.store, now.clone(), command.clone());
        let stored = self.stored.apply(now, command.clone());
        assert_eq!(stored, outcome, "{:?}", Command::decode(&command[..]));
        // It is earlier while there is garbage.
        let wake_ms = self.stored.wake_ms();
        assert!(wake_ms == self.store.next_expiry() || wake_ms == Some(self.now_ms));
        outcome.response
    }

    pub(crate) fn tick(&mut self) {
        self.apply(Vec::new()).expect("a tick is never refused");
    }

    pub(crate) fn run(&mut self, kind: command::Kind) -> Result<Reply, Refusal> {
        let command = Command { kind: Some(kind) }.encode_to_vec();
        match self.apply(command) {
            Ok(reply) => Ok(Reply::decode(&reply[..]).expect("a reply")),
            Err(failure) => Err(Refusal::from_code(failure.code).expect("a refusal")),
        }
    }

    pub(crate) fn ask(&self, kind: query::Kind) -> Result<answer::Kind, Refusal> {
        self.ask_at_most(kind, 0)
    }

    pub(crate) fn ask_at_most(
        &self,
        kind: query::Kind,
        max_bytes: u64,
    ) -> Result<answer::Kind, Refusal> {
        let query = Query {
            kind: Some(kind),
            max_bytes,
        };
        let answer = self.store.answer(&self.now(), &query.encode_to_vec());
        let stored = self.stored.query(&self.now(), query.encode_to_vec());
        assert_eq!(stored, answer, "{query:?}");
        match answer {
            Ok(answer) => {
                let answer = Answer::decode(&answer[..]).expect("an answer");
                Ok(answer.kind.expect("a kind"))
            }
            Err(failure) => Err(Refusal::from_code(failure.code).expect("a refusal")),
        }
    }

    pub(crate) fn put(&mut self, key: &str, value: &str) -> i64 {
        self.put_with_lease(key, value, 0).expect("it is valid")
    }

    pub(crate) fn put_with_lease(
        &mut self,
        key: &str,
        value: &str,
        lease: i64,
    ) -> Result<i64, Refusal> {
        let request = put_request(key, value, lease);
        Ok(self.run(command::Kind::Put(request))?.revision)
    }

    pub(crate) fn delete(&mut self, key: &str) -> i64 {
        self.delete_range(key, "")
    }

    pub(crate) fn delete_range(&mut self, key: &str, range_end: &str) -> i64 {
        let reply = self.run(command::Kind::DeleteRange(delete_request(key, range_end)));
        reply.expect("it is valid").revision
    }

    pub(crate) fn txn(&mut self, request: TxnRequest) -> Result<TxnResponse, Refusal> {
        match self.run(command::Kind::Txn(request))?.kind {
            Some(reply::Kind::Txn(response)) => Ok(response),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn compact(&mut self, revision: i64) -> Result<(), Refusal> {
        let request = CompactionRequest {
            revision,
            physical: false,
        };
        self.run(command::Kind::Compact(request)).map(|_| ())
    }

    pub(crate) fn limit_history(&mut self, changes: u64, bytes: u64) {
        let limits = command::Kind::LimitHistory(HistoryLimits { changes, bytes });
        self.run(limits).expect("it is valid");
    }

    pub(crate) fn grant(&mut self, id: i64, ttl: i64) -> Result<(), Refusal> {
        let request = LeaseGrantRequest { ttl, id };
        self.run(command::Kind::Grant(request)).map(|_| ())
    }

    pub(crate) fn keep_alive(&mut self, ids: &[i64]) -> Vec<i64> {
        let request = KeepAlive { ids: ids.to_vec() };
        match self.run(command::Kind::KeepAlive(request)).unwrap().kind {
            Some(reply::Kind::KeepAlive(kept)) => kept.ttls,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn range(&self, request: RangeRequest) -> Result<RangeResponse, Refusal> {
        match self.ask(query::Kind::Range(request))? {
            answer::Kind::Range(response) => Ok(response),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn changes(&self, from_revision: i64) -> Result<ChangesAnswer, Refusal> {
        let request = Changes {
            key: vec![0],
            range_end: vec![0],
            from_revision,
            prev_kv: true,
            ..Changes::default()
        };
        match self.ask(query::Kind::Changes(request))? {
            answer::Kind::Changes(changes) => Ok(changes),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn get(&self, key: &str) -> Option<KeyValue> {
        self.range(range_request(key, "")).unwrap().kvs.pop()
    }

    pub(crate) fn value(&self, key: &str) -> Option<String> {
        let kv = self.get(key)?;
        Some(String::from_utf8(kv.value).expect("a text"))
    }

    pub(crate) fn revision(&self) -> i64 {
        self.store.revision() as i64
    }

    pub(crate) fn snapshot(&self) -> Vec<u8> {
        let snapshot = testing::snapshot(&self.store, 4_096);
        assert!(
            self.stored.snapshot(100) == snapshot,
            "the snapshots differ"
        );
        snapshot
    }

    /// Both stores, restored from their common snapshot.
    pub(crate) fn restored(&self, chunk: usize) -> Self {
        let snapshot = self.snapshot();
        // As on a node, no lease is overdue at the activation.
        let stored = Host::restore(&testing::context(0), Store::describe(), &snapshot, chunk);
        Self {
            store: testing::restore(&snapshot, chunk).expect("a snapshot"),
            stored: stored.expect("a snapshot"),
            ..*self
        }
    }
}
