//! The script of the trial: every command and query of `rkv:kv@2`, with the answers that the host relies on.
//!
//! Each scene has keys of its own, and ends at its first miss.

use rkv_kv_api::command::Kind;
use rkv_kv_api::etcd::{
    CompactionRequest, Compare, CompareTarget, LeaseGrantRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, Operand, Operation, RequestOp, SortOrder, TxnRequest,
};
use rkv_kv_api::{
    Add, DeletePart, EndLease, HistoryLimits, KeepAlive, LeasesQuery, PutAll, Query, Refusal,
    StatusAnswer, StatusQuery, answer, prefix_end, query,
};

use super::requests::refused;
use super::session::{Miss, Session, Tried, ensure};

type Scene = fn(&mut Session) -> Tried;

/// The last two scenes discard history, which can keep the store busy.
pub(super) const SCENES: [(&str, Scene); 19] = [
    ("put and get", put_and_get),
    ("overwrite", overwrite),
    ("unusual keys and values", unusual),
    ("put of many keys", put_many),
    ("range", range),
    ("delete", delete),
    ("delete in parts", delete_in_parts),
    ("add", add),
    ("transaction", transaction),
    ("watch", watch),
    ("lease", lease),
    ("expiry of leases", expiry),
    ("renewal of a lease", renewal),
    ("end of a large lease", end_of_large_lease),
    ("TTL of a key", key_ttl),
    ("errors", errors),
    ("status", status),
    ("compaction", compaction),
    ("limits of the history", history_limits),
];

fn put_and_get(store: &mut Session) -> Tried {
    store.get("a", "[]")?;
    let revision = store.put("a", "1")?;
    let answer = store.ask(Query::get(store.key("a")), "[a=1]")?;
    let of_store = answer.revision;
    let of_key = answer.into_kv().map_or(0, |pair| pair.mod_revision);
    ensure(
        0 < of_key && of_key <= revision && revision == of_store,
        || format!("a put has revision {revision}, its key {of_key}, and the next get {of_store}"),
    )
}

fn overwrite(store: &mut Session) -> Tried {
    store.put("a", "1")?;
    let mut put = store.put_request("a", "2");
    put.prev_kv = true;
    store.send(Kind::Put(put), "put was a=1 with events [a]")?;
    store.get("a", "[a=2 v2]")?;
    // More than a counter of one byte holds.
    for value in 3..=300 {
        store.put("a", &value.to_string())?;
    }
    store.get("a", "[a=300 v300]")
}

/// A rule may refuse any of these.
fn unusual(store: &mut Session) -> Tried {
    let bytes: Vec<u8> = (0..=u8::MAX).collect();
    let pairs = [
        (store.key("empty"), Vec::new()),
        (store.key("text"), "Ünï \"code\"\n".into()),
        (store.key("binary"), bytes.clone()),
        (store.key("large"), vec![b'7'; 1 << 20]),
        ([&store.prefix[..], &bytes].concat(), b"1".to_vec()),
        (store.key(&"long".repeat(900)), b"1".to_vec()),
        (b"k".to_vec(), b"1".to_vec()),
    ];
    // No key has this prefix, so the expected texts have no events.
    store.prefix = store.key("none");
    for (key, value) in pairs {
        let mut put = store.put_request("", "");
        (put.key, put.value) = (key.clone(), value.clone());
        match store.send(Kind::Put(put), "put") {
            Err(Miss::Refuses(_)) => continue,
            sent => sent?,
        };
        let found = store.pair(&key)?;
        ensure(
            found.is_some_and(|pair| pair.key == key && pair.value == value),
            || {
                let (key, value) = (key.len(), value.len());
                format!(
                    "a get does not return what was put, for a key of {key} bytes and a value of {value} bytes"
                )
            },
        )?;
    }
    Ok(())
}

fn put_many(store: &mut Session) -> Tried {
    let puts = |names: std::ops::Range<u32>, store: &Session| {
        let puts = names.map(|name| store.put_request(&name.to_string(), "1"));
        Kind::PutAll(PutAll {
            puts: puts.collect(),
        })
    };
    store.send(puts(0..2, store), "done with events [0, 1]")?;
    store.range(|_| (), "[0=1, 1=1]")?;
    // A rule may limit the size of a request.
    match store.send(puts(2..300, store), "done with 298 events") {
        Err(Miss::Refuses(_)) => return Ok(()),
        sent => sent?,
    };
    let all = store.look(query::Kind::Range(store.range_request()))?;
    let is_whole = matches!(all, Some(answer::Kind::Range(found)) if found.kvs.len() == 300);
    ensure(is_whole, || "a range of 300 keys is incomplete".to_owned())
}

fn range(store: &mut Session) -> Tried {
    store.range(|_| (), "[]")?;
    store.put_three()?;
    store.range(|_| (), "[a=1, b=2, c=3]")?;
    store.range(|range| range.limit = 2, "[a=1, b=2] count 3 more")?;
    store.range(
        |range| (range.limit, range.no_count) = (1, true),
        "[a=1] count 0 more",
    )?;
    store.range(|range| range.keys_only = true, "[a=, b=, c=]")?;
    store.range(|range| range.count_only = true, "[] count 3")?;
    store.range(|range| range.max_visited = 2, "[a=1, b=2] next c")?;
    let descending = SortOrder::Descend as i32;
    store.range(|range| range.sort_order = descending, "[c=3, b=2, a=1]")?;
    let page = Query {
        kind: Some(query::Kind::Range(store.range_request())),
        max_bytes: 1,
    };
    store.ask(page, "[a=1] count 3 more").map(drop)
}

fn delete(store: &mut Session) -> Tried {
    store.put_three()?;
    let one = Kind::DeleteRange(store.delete_request("a"));
    store.send(one.clone(), "deleted 1 with events [a]")?;
    store.send(one, "deleted 0")?;
    let mut all = store.delete_request("");
    (all.range_end, all.prev_kv) = (prefix_end(&store.prefix), true);
    let expected = "deleted 2 was b=2 was c=3 with events [b, c]";
    store.send(Kind::DeleteRange(all), expected)?;
    store.range(|_| (), "[]")?;
    store.put("a", "4")?;
    store.get("a", "[a=4]")
}

fn delete_in_parts(store: &mut Session) -> Tried {
    let part = DeletePart {
        max_revision: store.put_three()?,
        key: store.prefix.clone(),
        range_end: prefix_end(&store.prefix),
        max_keys: 2,
    };
    let expected = "deleted 2 next c with events [a, b]";
    store.send(Kind::DeletePart(part), expected)?;
    store.range(|_| (), "[c=3]")
}

fn add(store: &mut Session) -> Tried {
    for (delta, sum) in [(5, 5), (-7, -2)] {
        let key = store.key("a");
        let expected = format!("sum {sum} with events [a]");
        store.send(Kind::Add(Add { key, delta }), &expected)?;
    }
    store.get("a", "[a=-2 v2]")
}

fn operations(all: impl IntoIterator<Item = Operation>) -> Vec<RequestOp> {
    let all = all.into_iter();
    all.map(|operation| RequestOp {
        request: Some(operation),
    })
    .collect()
}

fn transaction(store: &mut Session) -> Tried {
    let read = Operation::Range(store.range_request());
    let swap = |store: &Session, revision, success| TxnRequest {
        compare: vec![Compare {
            key: store.key("a"),
            target: CompareTarget::Mod as i32,
            target_union: Some(Operand::ModRevision(revision)),
            ..Compare::default()
        }],
        success: operations(success),
        failure: operations([read.clone()]),
    };
    let put = |store: &Session, name| Operation::Put(store.put_request(name, "1"));
    let create = swap(store, 0, vec![put(store, "a"), put(store, "b")]);
    let expected = "then [put, put] with events [a, b]";
    store.send(Kind::Txn(create.clone()), expected)?;
    store.send(Kind::Txn(create), "else [[a=1, b=1]]")?;

    let revision = store
        .pair(&store.key("a"))?
        .map_or(0, |pair| pair.mod_revision);
    let only_read = swap(store, revision, vec![read.clone()]);
    store.ask(query::Kind::Txn(only_read), "then [[a=1, b=1]]")?;
    let (key, delete) = (store.key("a"), store.delete_request("b"));
    let mixed = vec![
        Operation::Add(Add { key, delta: 1 }),
        Operation::DeleteRange(delete),
        Operation::Txn(swap(store, revision, vec![put(store, "c")])),
    ];
    let expected = "then [sum 2, deleted 1, then [put]] with events [a, b, c]";
    store.send(Kind::Txn(swap(store, revision, mixed)), expected)?;
    // The host sends an empty transaction to learn the revision after a restore.
    store.send(Kind::Txn(TxnRequest::default()), "then []")?;
    store.range(|_| (), "[a=2 v2, c=1]")
}

fn watch(store: &mut Session) -> Tried {
    let first = store.put("a", "1")?;
    store.put("a", "2")?;
    let delete = Kind::DeleteRange(store.delete_request("a"));
    let last = store.send(delete, "deleted 1 with events [a]")?.revision;
    let expected = "[[a=1], [a=2 v2 was a=1], [a deleted was a=2 v2]]";
    let answer = store.ask(store.changes(first), expected)?.kind;
    let goes_on =
        matches!(answer, Some(answer::Kind::Changes(found)) if found.next_revision == last + 1);
    ensure(goes_on, || "a watch goes on at a wrong revision".to_owned())?;
    store.ask(store.changes(last + 1), "[]")?;
    store.range(|range| range.revision = first, "[a=1]")
}

fn time_to_live(id: i64) -> query::Kind {
    query::Kind::TimeToLive(LeaseTimeToLiveRequest { id, keys: true })
}

/// Puts a key with a new lease, and returns the lease.
pub(super) fn leased(store: &mut Session, name: &str, ttl: i64) -> Tried<i64> {
    let id = store.grant(ttl)?;
    store.put_with(name, "1", |put| put.lease = id)?;
    Ok(id)
}

fn lease(store: &mut Session) -> Tried {
    let id = leased(store, "a", 10)?;
    store.wait(3)?;
    store.ask(time_to_live(id), "7 of 10 s left, keys [a]")?;
    let all = store.look(query::Kind::Leases(LeasesQuery {}))?;
    let is_listed = matches!(all, Some(answer::Kind::Leases(found)) if found.ids.contains(&id));
    ensure(is_listed, || "the list of leases lacks a lease".to_owned())?;
    let revoke = Kind::Revoke(LeaseRevokeRequest { id });
    store.send(revoke, "done with events [a]")?;
    store.ask(time_to_live(id), "no lease")?;
    store.get("a", "[]")?;
    let chosen = Kind::Grant(LeaseGrantRequest { id, ttl: 10 });
    store.send(chosen, "a lease of 10 s")?;
    store.ask(time_to_live(id), "10 of 10 s left, keys []")?;
    Ok(())
}

/// No command comes between the two ends, so `wake` must set the next timer.
fn expiry(store: &mut Session) -> Tried {
    leased(store, "a", 10)?;
    leased(store, "b", 20)?;
    let revision = store.put("c", "1")?;
    store.wait(9)?;
    store.expect_expiry("a", 2)?;
    store.expect_expiry("b", 10)?;
    let expected = "[[a deleted was a=1], [b deleted was b=1]]";
    store.ask(store.changes(revision + 1), expected)?;
    store.range(|_| (), "[c=1]")
}

fn renewal(store: &mut Session) -> Tried {
    let id = leased(store, "a", 10)?;
    store.wait(6)?;
    let renew = Kind::KeepAlive(KeepAlive { ids: vec![id] });
    store.send(renew.clone(), "renewed for [10] s")?;
    store.wait(9)?;
    store.expect_expiry("a", 2)?;
    store.send(renew, "renewed for [0] s").map(drop)
}

fn end_of_large_lease(store: &mut Session) -> Tried {
    let (id, is_poll) = (leased(store, "a", 10)?, false);
    store.send(Kind::EndLease(EndLease { id, is_poll }), "done")?;
    store.expect_expiry("a", 1)
}

fn key_ttl(store: &mut Session) -> Tried {
    store.put_with("a", "1", |put| put.ttl = 10)?;
    store.wait(9)?;
    store.expect_expiry("a", 2)
}

/// Clients act on the codes of these refusals.
fn errors(store: &mut Session) -> Tried {
    let revision = store.put("a", "1")?;
    let mut put = store.put_request("a", "2");
    put.lease = i64::MAX;
    store.send(Kind::Put(put), &refused(Refusal::LeaseNotFound))?;
    let future = refused(Refusal::FutureRevision);
    store.range(|range| range.revision = revision + 1_000, &future)?;
    store.get("a", "[a=1]")
}

fn status_of(store: &mut Session) -> Tried<StatusAnswer> {
    match store.look(query::Kind::Status(StatusQuery {}))? {
        Some(answer::Kind::Status(status)) => Ok(status),
        _ => Err(Miss::Differs(
            "the status has another kind of answer".to_owned(),
        )),
    }
}

fn status(store: &mut Session) -> Tried {
    let before = status_of(store)?.keys;
    store.put("a", "1")?;
    let has_grown = status_of(store)?.keys > before;
    ensure(has_grown, || {
        "the status does not count a new key".to_owned()
    })
}

fn compaction(store: &mut Session) -> Tried {
    let (first, revision) = (store.put("a", "1")?, store.put("b", "2")?);
    store.put("c", "3")?;
    let physical = false;
    store.send(
        Kind::Compact(CompactionRequest { revision, physical }),
        "done",
    )?;
    // Deleting the whole history of a real store would take too long.
    store.wait_for_ticks(1, 8)?;
    store.ask(store.changes(first), &refused(Refusal::Compacted))?;
    store.ask(store.changes(revision), "[[b=2], [c=3]]")?;
    store.range(|_| (), "[a=1, b=2, c=3]")
}

fn history_limits(store: &mut Session) -> Tried {
    let limits = HistoryLimits {
        changes: 12_345,
        bytes: 1 << 20,
    };
    store.send(Kind::LimitHistory(limits), "done")?;
    let is_set = status_of(store)?.history_limits == Some(limits);
    ensure(is_set, || {
        "the status has other limits than were set".to_owned()
    })
}

/// Only an empty store is certain to have no work left.
pub(super) fn rest(store: &mut Session) -> Tried {
    store.wait(60)?;
    ensure(store.sandbox.next_timer_ms() != Some(0), || {
        "the timer is always due, so the leader would fill the log with ticks".to_owned()
    })
}
