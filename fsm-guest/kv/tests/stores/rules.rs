//! No command gets past the rules of a store.

use rkv_fsm::stored::Map;
use rkv_fsm::stored::testing::Host;
use rkv_fsm::testing::context;
use rkv_fsm::{Context, Failure};
use rkv_kv::{KeyChange, Rules, StoreWith, StoredStore};
use rkv_kv_api::command::Kind;
use rkv_kv_api::etcd::{LeaseGrantRequest, LeaseRevokeRequest, Operation};
use rkv_kv_api::{Add, Command, DeletePart, HistoryLimits, Message, PutAll};

use crate::client::{always, operation, put_request, txn};

const KEY: &[u8] = b"fixed";
const REFUSED: u32 = 30;
const LEASE: i64 = 7;

/// [`KEY`] can be created, but not changed or deleted.
struct Fixed;

impl Rules for Fixed {
    const VERSION: &str = "1";

    fn check(_: &mut Map, _: &Context, changes: &[KeyChange]) -> Result<(), Failure> {
        let is_fixed = |change: &KeyChange| change.key == KEY && change.len_before.is_some();
        if changes.iter().any(is_fixed) {
            let (code, message) = (REFUSED, "fixed".to_owned());
            return Err(Failure { code, message });
        }
        Ok(())
    }

    fn expired(map: &mut Map, _: &Context, changes: &[KeyChange]) {
        map.set(StoredStore::WRAPPER_PREFIX, &changes[0].key);
    }
}

fn run(store: &mut Host<StoreWith<Fixed>>, command: impl Into<Command>) -> Result<(), u32> {
    let outcome = store.apply(context(1), command.into().encode_to_vec());
    outcome.response.map(drop).map_err(|failure| failure.code)
}

/// The changes come from the history, so the history is as short as it can be.
fn store() -> Host<StoreWith<Fixed>> {
    let mut store = Host::new();
    for kind in [
        Kind::LimitHistory(HistoryLimits {
            changes: 1,
            bytes: 1,
        }),
        Kind::Grant(LeaseGrantRequest { ttl: 5, id: LEASE }),
        Kind::Put(put_request(KEY, "1", LEASE)),
    ] {
        assert_eq!(run(&mut store, kind), Ok(()));
    }
    store
}

#[test]
fn every_kind_of_write_that_breaks_a_rule_is_refused_and_fully_rolled_back() {
    let mut store = store();
    let add = Add {
        key: KEY.to_vec(),
        delta: 1,
    };
    let puts = [b"a", KEY, b"z"].map(|key| put_request(key, "1", 0));
    let operations = puts.clone().map(Operation::Put).map(operation);
    let nested = txn(always(vec![operation(Operation::Add(add.clone()))]));
    let part = DeletePart {
        key: vec![0],
        range_end: vec![0],
        max_revision: i64::MAX,
        max_keys: 10,
    };
    let before = store.snapshot(1 << 20);
    for command in [
        Command::put(KEY, "2"),
        Command::delete(KEY),
        Kind::Add(add).into(),
        Kind::PutAll(PutAll { puts: puts.into() }).into(),
        Kind::Txn(always(operations.into())).into(),
        Kind::Txn(always(vec![nested])).into(),
        Kind::DeletePart(part).into(),
        Kind::Revoke(LeaseRevokeRequest { id: LEASE }).into(),
    ] {
        assert_eq!(
            run(&mut store, command.clone()),
            Err(REFUSED),
            "{command:?}"
        );
        assert_eq!(store.snapshot(1 << 20), before);
    }
    assert_eq!(run(&mut store, Command::put("other", "1")), Ok(()));
}

#[test]
fn rules_are_notified_of_keys_deleted_by_lease_expiry() {
    let mut store = store();
    let steady_ms = store.wake_ms().expect("the end of the lease");
    store.tick(Context {
        steady_ms,
        ..context(2)
    });
    assert_eq!(StoredStore::value(store.map(), KEY), None);
    assert_eq!(
        store.map().get(StoredStore::WRAPPER_PREFIX),
        Some(KEY.to_vec())
    );
}
