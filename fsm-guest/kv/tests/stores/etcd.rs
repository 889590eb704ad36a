//! The behaviour of the store: etcd's, as its documentation and its answers have it.

use rkv_kv_api::etcd::CompareResult::{Equal, Less, NotEqual};
use rkv_kv_api::etcd::{
    Compare, CompareResult, CompareTarget, EventType, Operand, Operation, Outcome, RangeRequest,
    SortOrder, SortTarget, TxnRequest,
};
use rkv_kv_api::{Add, Refusal, command, prefix_end};

use crate::client::{Client, always, delete, get, key_value, operation, put, put_request, txn};

fn compare(key: &str, result: CompareResult, operand: Operand) -> Compare {
    let target = match operand {
        Operand::Version(_) => CompareTarget::Version,
        Operand::CreateRevision(_) => CompareTarget::Create,
        Operand::ModRevision(_) => CompareTarget::Mod,
        Operand::Value(_) => CompareTarget::Value,
        Operand::Lease(_) => CompareTarget::Lease,
    };
    Compare {
        key: key.into(),
        result: result.into(),
        target: target.into(),
        target_union: Some(operand),
        range_end: Vec::new(),
    }
}

fn prefix(prefix: &str) -> RangeRequest {
    RangeRequest {
        key: prefix.into(),
        range_end: prefix_end(prefix.as_bytes()),
        ..RangeRequest::default()
    }
}

#[test]
fn the_revision_increases_only_when_a_command_writes_or_deletes_a_key() {
    let mut store = Client::default();
    assert_eq!(store.put("a", "1"), 2);
    assert_eq!(store.put("a", "1"), 3, "an equal value counts");
    assert_eq!(store.delete("b"), 3, "a delete of nothing does not");
    assert_eq!(store.get("a"), Some(key_value("a", "1", 2, 3, 2)));
    assert_eq!(store.delete("a"), 4);
    assert_eq!(store.put("a", "2"), 5);
    assert_eq!(store.get("a"), Some(key_value("a", "2", 5, 5, 1)));
}

#[test]
fn compare_and_set_writes_only_if_the_revision_is_still_the_same() {
    let mut store = Client::default();
    let set_if = |revision, value| TxnRequest {
        compare: vec![compare("a", Equal, Operand::ModRevision(revision))],
        success: vec![put("a", value)],
        failure: vec![get("a")],
    };
    assert!(store.txn(set_if(0, "1")).unwrap().succeeded, "create only");
    assert!(!store.txn(set_if(0, "2")).unwrap().succeeded);
    assert!(store.txn(set_if(2, "2")).unwrap().succeeded);
    assert_eq!(store.value("a").as_deref(), Some("2"));
    assert_eq!(store.revision(), 3);
}

#[test]
fn comparisons_on_a_missing_key_fail_for_the_value_and_see_zero_for_other_fields() {
    let mut store = Client::default();
    for (result, operand, holds) in [
        (Equal, Operand::Value(Vec::new()), false),
        (NotEqual, Operand::Value(Vec::new()), false),
        (Equal, Operand::Version(0), true),
        (Less, Operand::CreateRevision(1), true),
        (Equal, Operand::Lease(0), true),
    ] {
        let request = TxnRequest {
            compare: vec![compare("a", result, operand)],
            ..TxnRequest::default()
        };
        let response = store.txn(request.clone()).unwrap();
        assert_eq!(response.succeeded, holds, "{request:?}");
    }
}

#[test]
fn a_transaction_sees_its_own_writes_and_compares_the_state_before_it() {
    let mut store = Client::default();
    store.put("a", "1");
    let nested = txn(TxnRequest {
        compare: vec![compare("a", Equal, Operand::Value(b"1".to_vec()))],
        success: vec![get("a")],
        failure: vec![],
    });
    let request = always(vec![put("a", "2"), nested, delete("b", "c")]);
    let response = store.txn(request).unwrap();
    let Some(Outcome::Txn(nested)) = &response.responses[1].response else {
        panic!("{response:?}");
    };
    assert!(nested.succeeded);
    let Some(Outcome::Range(range)) = &nested.responses[0].response else {
        panic!("{nested:?}");
    };
    assert_eq!(range.kvs, [key_value("a", "2", 2, 3, 2)]);
    assert_eq!(range.header.unwrap().revision, 3);
}

#[test]
fn a_transaction_that_is_refused_changes_nothing() {
    let mut store = Client::default();
    store.put("a", "1");
    let before = store.snapshot();
    let (mut keep_value, mut future) = (put_request("b", "", 0), prefix("a"));
    (keep_value.ignore_value, future.revision) = (true, 100);
    for (last, refusal) in [
        (
            Operation::Put(put_request("b", "", 7)),
            Refusal::LeaseNotFound,
        ),
        (Operation::Put(keep_value), Refusal::KeyNotFound),
        (Operation::Range(future), Refusal::FutureRevision),
    ] {
        let request = always(vec![put("a", "2"), operation(last)]);
        assert_eq!(store.txn(request), Err(refusal));
    }
    assert_eq!(store.snapshot(), before);
}

#[test]
fn a_transaction_that_writes_a_key_twice_is_refused() {
    let mut store = Client::default();
    let mut run = |success| {
        let response = store.txn(always(success));
        response.map(|response| response.succeeded)
    };
    let either = |first, second| {
        txn(TxnRequest {
            compare: vec![],
            success: vec![first],
            failure: vec![second],
        })
    };
    for twice in [
        vec![put("a", "1"), put("a", "2")],
        vec![put("b", "1"), delete("a", "c")],
        vec![delete("a", "c"), put("b", "1")],
        vec![put("a", "1"), either(get("x"), put("a", "2"))],
        vec![either(put("a", "1"), delete("a", "b")), put("a", "2")],
    ] {
        assert_eq!(run(twice.clone()), Err(Refusal::DuplicateKey), "{twice:?}");
    }
    for once in [
        vec![delete("a", "c"), delete("b", "d"), put("d", "1")],
        vec![either(put("a", "1"), put("a", "2")), put("b", "1")],
    ] {
        assert_eq!(run(once), Ok(true));
    }
}

#[test]
fn a_transaction_has_at_most_128_operations_and_nested_ones_count() {
    let mut store = Client::default();
    let request = |operations: usize, inner: usize| {
        let mut success = vec![get("a"); operations];
        let nested = always(vec![get("a"); inner]);
        success.push(txn(nested));
        always(success)
    };
    assert!(store.txn(request(99, 28)).is_ok());
    assert_eq!(store.txn(request(99, 29)), Err(Refusal::TooManyOps));
    assert_eq!(store.txn(request(128, 0)), Err(Refusal::TooManyOps));
}

#[test]
fn range_requests_apply_sort_order_limit_and_revision_filters() {
    let mut store = Client::default();
    for (key, value) in [("k/b", "3"), ("k/a", "1"), ("k/c", "2"), ("l", "0")] {
        store.put(key, value);
    }
    let keys = |change: fn(&mut RangeRequest)| {
        let mut request = prefix("k/");
        change(&mut request);
        let response = store.range(request).unwrap();
        let keys = response
            .kvs
            .iter()
            .map(|kv| String::from_utf8(kv.key.clone()).unwrap());
        (
            keys.collect::<Vec<_>>().join(" "),
            response.more,
            response.count,
        )
    };
    let answer = |keys: &str, more, count| (keys.to_owned(), more, count);
    assert_eq!(keys(|_| {}), answer("k/a k/b k/c", false, 3));
    assert_eq!(keys(|range| range.limit = 2), answer("k/a k/b", true, 3));
    assert_eq!(
        keys(|range| range.limit = 3),
        answer("k/a k/b k/c", false, 3)
    );
    assert_eq!(keys(|range| range.count_only = true), answer("", false, 3));
    assert_eq!(
        keys(|range| range.min_mod_revision = 3),
        answer("k/a k/c", false, 3)
    );
    let sorted = |range: &mut RangeRequest| {
        range.sort_target = SortTarget::Value.into();
        range.sort_order = SortOrder::Descend.into();
        range.limit = 2;
    };
    assert_eq!(keys(sorted), answer("k/b k/c", true, 3));
    assert_eq!(
        keys(|range| range.sort_target = SortTarget::Create.into()),
        answer("k/b k/a k/c", false, 3)
    );
}

#[test]
fn older_revisions_are_readable_until_they_are_compacted() {
    let mut store = Client::default();
    store.put("a", "1");
    store.put("b", "1");
    store.delete("a");
    let at = |store: &mut Client, revision| {
        let mut request = prefix("");
        request.key = vec![0];
        request.revision = revision;
        let kvs = store.range(request)?.kvs;
        Ok(kvs.iter().map(|kv| kv.key[0] as char).collect::<String>())
    };
    assert_eq!(at(&mut store, 2), Ok("a".to_owned()));
    assert_eq!(at(&mut store, 3), Ok("ab".to_owned()));
    assert_eq!(at(&mut store, 0), Ok("b".to_owned()));
    assert_eq!(at(&mut store, 5), Err(Refusal::FutureRevision));
    store.compact(3).unwrap();
    assert_eq!(at(&mut store, 2), Err(Refusal::Compacted));
    assert_eq!(at(&mut store, 3), Ok("ab".to_owned()));
    assert_eq!(store.compact(3), Err(Refusal::Compacted));
    assert_eq!(store.compact(5), Err(Refusal::FutureRevision));
    // The events of the compacted revision itself are still there.
    assert_eq!(store.changes(3).unwrap().revisions[0].revision, 3);
    assert_eq!(store.changes(2), Err(Refusal::Compacted));
}

#[test]
fn changes_are_grouped_by_revision_and_include_previous_values() {
    let mut store = Client::default();
    store.put("a", "1");
    let request = always(vec![put("b", "1"), delete("a", "")]);
    store.txn(request).unwrap();
    let changes = store.changes(3).unwrap();
    assert_eq!(changes.next_revision, 4);
    let [revision] = &changes.revisions[..] else {
        panic!("{changes:?}");
    };
    let [put, delete] = &revision.events[..] else {
        panic!("{revision:?}");
    };
    assert_eq!((put.r#type(), &put.prev_kv), (EventType::Put, &None));
    assert_eq!(delete.r#type(), EventType::Delete);
    assert_eq!(delete.prev_kv, Some(key_value("a", "1", 2, 2, 1)));
    assert_eq!(delete.kv.as_ref().unwrap().mod_revision, 3);
    assert_eq!(store.changes(9).unwrap().next_revision, 9);
}

#[test]
fn a_lease_deletes_its_keys_when_its_time_is_over() {
    let mut store = Client::default();
    store.grant(7, 10).unwrap();
    assert_eq!(store.grant(7, 10), Err(Refusal::LeaseExists));
    store.put_with_lease("a", "1", 7).unwrap();
    store.put_with_lease("b", "1", 7).unwrap();
    store.put("b", "2");
    assert_eq!(
        store.put_with_lease("c", "1", 8),
        Err(Refusal::LeaseNotFound)
    );
    store.now_ms += 9_999;
    assert_eq!(store.keep_alive(&[7, 8]), [10, 0]);
    store.now_ms += 9_999;
    assert_eq!(store.value("a").as_deref(), Some("1"));
    assert_eq!(store.store.next_expiry(), Some(store.now_ms + 1));
    store.now_ms += 1;
    store.put("d", "1");
    assert_eq!(store.value("a"), None);
    assert_eq!(store.value("b").as_deref(), Some("2"), "it is detached");
    assert_eq!(store.store.next_expiry(), None);
    assert_eq!(store.keep_alive(&[7]), [0]);
}

#[test]
fn the_add_command_increments_an_integer_value_and_refuses_text_and_overflow() {
    let mut store = Client::default();
    let add = |store: &mut Client, key: &str, delta| {
        let key = key.into();
        store
            .run(command::Kind::Add(Add { key, delta }))
            .map(|_| ())
    };
    add(&mut store, "n", 5).unwrap();
    add(&mut store, "n", -7).unwrap();
    assert_eq!(store.value("n").as_deref(), Some("-2"));
    store.put("text", "x");
    assert_eq!(add(&mut store, "text", 1), Err(Refusal::NotANumber));
    store.put("n", &i64::MAX.to_string());
    assert_eq!(add(&mut store, "n", 1), Err(Refusal::NotANumber));
}

#[test]
fn the_oldest_revisions_are_compacted_when_the_history_exceeds_its_limits() {
    let mut store = Client::default();
    store.limit_history(3, 1_000);
    for number in 0..10 {
        store.put("a", &number.to_string());
    }
    assert_eq!(store.changes(8), Err(Refusal::Compacted));
    assert_eq!(store.changes(9).unwrap().revisions.len(), 3);
    store.put("a", &"x".repeat(2_000));
    assert_eq!(
        store.changes(12).unwrap().revisions.len(),
        1,
        "the newest stays"
    );
}
