//! Messages of each kind, and log entries.

use openraft::entry::RaftEntry;
use rkv_kv_api::etcd::{
    Compare, DeleteRangeResponse, Event, KeyValue, Operand, Operation, PutRequest, RangeRequest,
    RangeResponse, RequestOp, TxnRequest,
};
use rkv_kv_api::{
    Answer, ChangesAnswer, Command, KeepAlive, Message, PutAll, Query, Reply, RevisionEvents,
    answer, command, prefix_end, query, reply,
};

use rkv_types::{Limits, ModuleId};
use rkv_wire::Wire;
use rkv_wire::{Activation, Entry, LogId, Proposal, StateSource};

type Seed = (&'static str, Vec<u8>);

pub(crate) fn seeds() -> Vec<Seed> {
    let mut seeds = commands();
    seeds.extend(results());
    seeds.extend(queries());
    seeds.extend(entries());
    seeds
}

fn commands() -> Vec<Seed> {
    let put = PutRequest {
        key: b"a".to_vec(),
        value: b"1".to_vec(),
        lease: -1,
        ..PutRequest::default()
    };
    let puts = vec![put.clone(), put.clone()];
    let ids = vec![7, -1];
    let encode = |kind| Command::from(kind).encode_to_vec();
    vec![
        ("put", Command::put("a", [0; 200]).encode_to_vec()),
        (
            "put-of-4-gib",
            b"\x0a\xff\xff\xff\xff\x0f\x0a\x01a".to_vec(),
        ),
        ("put-all", encode(command::Kind::PutAll(PutAll { puts }))),
        ("delete", Command::delete("ключ").encode_to_vec()),
        ("txn", encode(command::Kind::Txn(nested(put)))),
        (
            "keep-alive",
            encode(command::Kind::KeepAlive(KeepAlive { ids })),
        ),
    ]
}

/// A transaction with another one in it.
fn nested(put: PutRequest) -> TxnRequest {
    let operation = |request| RequestOp {
        request: Some(request),
    };
    let inner = TxnRequest {
        success: vec![operation(Operation::Put(put))],
        ..TxnRequest::default()
    };
    TxnRequest {
        compare: vec![Compare {
            key: b"a".to_vec(),
            target_union: Some(Operand::ModRevision(300)),
            ..Compare::default()
        }],
        success: vec![operation(Operation::Txn(inner))],
        ..TxnRequest::default()
    }
}

fn queries() -> Vec<Seed> {
    let range = RangeRequest {
        key: b"a/".to_vec(),
        range_end: prefix_end(b"a/"),
        limit: 300,
        ..RangeRequest::default()
    };
    let range = Query::from(query::Kind::Range(range));
    vec![
        ("get", Query::get("a").encode_to_vec()),
        ("range", range.encode_to_vec()),
    ]
}

/// Replies to commands, and answers to queries.
fn results() -> Vec<Seed> {
    let kv = KeyValue {
        key: b"a".to_vec(),
        mod_revision: 300,
        value: b"\0\xff".to_vec(),
        ..KeyValue::default()
    };
    let deleted = reply::Kind::DeleteRange(DeleteRangeResponse {
        deleted: 1,
        prev_kvs: vec![kv.clone()],
        ..DeleteRangeResponse::default()
    });
    let range = answer::Kind::Range(RangeResponse {
        kvs: vec![kv.clone(), kv.clone()],
        more: true,
        ..RangeResponse::default()
    });
    let event = Event {
        kv: Some(kv),
        ..Event::default()
    };
    let changes = answer::Kind::Changes(ChangesAnswer {
        revisions: vec![RevisionEvents {
            revision: 300,
            events: vec![event],
        }],
        next_revision: 301,
        next_change: 0,
    });
    let revision = 300;
    let reply = |kind| Reply { revision, kind }.encode_to_vec();
    let answer = |kind| Answer { revision, kind }.encode_to_vec();
    vec![
        ("deleted", reply(Some(deleted))),
        ("key-values", answer(Some(range))),
        ("changes", answer(Some(changes))),
    ]
}

fn entries() -> Vec<Seed> {
    let activation = Proposal::Activate(Activation {
        module: ModuleId([1; 32]),
        time_ms: 1 << 40,
        limits: Limits::DEFAULT,
        fingerprint: [2; 32],
        expect: Some(ModuleId([3; 32])),
        state: StateSource::Snapshot(7),
        keep_previous: true,
        skip: vec![8, 300],
        only_first: true,
        extras: Box::default(),
        is_rollback: false,
        spares_last_copy: false,
        keeping: rkv_wire::Keeping {
            ends_ms: Some(7),
            origins: vec!["https://example.com".to_owned()],
            ..Default::default()
        },
        user: Some("root".to_owned()),
    });
    let command = Proposal::Command(rkv_wire::Command {
        wall_ms: 1 << 40,
        steady_ms: 300,
        bytes: Command::put("a", "xyz").encode_to_vec().into(),
        request_id: Some("r-1".to_owned()),
        idempotency_key: Some("k-1".to_owned()),
        caller: Some("alice".to_owned()),
        auth_revision: 2,
        ..rkv_wire::Command::default()
    });
    let rule = rkv_wire::Rule {
        name: "acme".to_owned(),
        prefix: "acme/".to_owned(),
        current: Some(rkv_wire::RuleVersion {
            module: vec![1; 32].into(),
            settings: [("keys".to_owned(), "10".to_owned())].into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let entry = |proposal: Proposal| {
        Entry::new_normal(LogId::new_term_index(3, 300), proposal.into()).to_wire()
    };
    vec![
        ("entry-command", entry(command)),
        ("entry-activate", entry(activation)),
        ("entry-rule", entry(Proposal::SetRule(Box::new(rule)))),
    ]
}
