//! Quotas limit the keys below their prefix, and their counters stay correct.

use rkv_fsm::stored::testing::Host;
use rkv_fsm::stored::{Span, StoredMachine};
use rkv_fsm::testing::context;
use rkv_kv::StoredStore;
use rkv_kv_api::etcd::{LeaseGrantRequest, PutRequest};
use rkv_kv_api::{Command, Message, PutAll, command::Kind};
use rkv_quota::{BAD_QUOTA, LimitedStore, OVER_QUOTA};

/// Late enough that the store may raise its revision to make room.
const INDEX: u64 = 1_000_000;

fn run<M: StoredMachine>(store: &mut Host<M>, command: Command) -> Result<(), u32> {
    let outcome = store.apply(context(INDEX), command.encode_to_vec());
    outcome.response.map(drop).map_err(|failure| failure.code)
}

fn put<M: StoredMachine>(store: &mut Host<M>, key: &str, value: &str) -> Result<(), u32> {
    run(store, Command::put(key, value))
}

fn request(key: &str, value: &str, lease: i64) -> PutRequest {
    PutRequest {
        key: key.into(),
        value: value.into(),
        lease,
        ..PutRequest::default()
    }
}

fn counters(store: &Host<LimitedStore>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let span = Span::prefix(StoredStore::WRAPPER_PREFIX);
    store.map().scan(span).collect()
}

#[test]
fn a_write_over_a_quota_is_refused_and_changes_nothing() {
    let mut store = Host::<LimitedStore>::new();
    assert_eq!(put(&mut store, "a/1", "x"), Ok(()));
    assert_eq!(put(&mut store, "quota/a/", "keys=2 bytes=20"), Ok(()));
    assert_eq!(put(&mut store, "a/2", "x"), Ok(()));
    assert_eq!(put(&mut store, "a/3", "x"), Err(OVER_QUOTA));
    assert_eq!(StoredStore::value(store.map(), b"a/3"), None);
    assert_eq!(put(&mut store, "a/1", &"x".repeat(20)), Err(OVER_QUOTA));
    assert_eq!(put(&mut store, "b/1", &"x".repeat(20)), Ok(()));
    assert_eq!(run(&mut store, Command::delete("a/1")), Ok(()));
    assert_eq!(put(&mut store, "a/3", "x"), Ok(()));
}

#[test]
fn a_value_over_a_newly_set_quota_can_shrink_but_not_grow() {
    let mut store = Host::<LimitedStore>::new();
    assert_eq!(put(&mut store, "a/1", "long value"), Ok(()));
    assert_eq!(put(&mut store, "quota/a/", "bytes=5"), Ok(()));
    assert_eq!(put(&mut store, "a/1", "longer value"), Err(OVER_QUOTA));
    assert_eq!(put(&mut store, "a/1", "shorter"), Ok(()));
}

#[test]
fn a_batch_can_raise_a_quota_and_use_it() {
    let mut store = Host::<LimitedStore>::new();
    assert_eq!(put(&mut store, "quota/a/", "keys=0"), Ok(()));
    let batch = |setting| {
        let puts = vec![request("a/1", "x", 0), request(setting, "keys=1", 0)];
        Command::from(Kind::PutAll(PutAll { puts }))
    };
    assert_eq!(run(&mut store, batch("quota/b/")), Err(OVER_QUOTA));
    assert_eq!(run(&mut store, batch("quota/a/")), Ok(()));
    assert_eq!(put(&mut store, "a/2", "x"), Err(OVER_QUOTA));
    assert_eq!(run(&mut store, Command::delete("quota/a/")), Ok(()));
    assert_eq!(put(&mut store, "a/2", "x"), Ok(()));
}

#[test]
fn an_expired_key_no_longer_counts() {
    let mut store = Host::<LimitedStore>::new();
    assert_eq!(put(&mut store, "quota/a/", "keys=1"), Ok(()));
    let grant = Kind::Grant(LeaseGrantRequest { id: 7, ttl: 5 });
    assert_eq!(run(&mut store, grant.into()), Ok(()));
    let leased = Kind::Put(request("a/1", "x", 7));
    assert_eq!(run(&mut store, leased.into()), Ok(()));
    assert_eq!(put(&mut store, "a/2", "x"), Err(OVER_QUOTA));
    let put = Command::put("a/2", "x").encode_to_vec();
    assert!(store.apply(context(INDEX + 6_000), put).response.is_ok());
}

#[test]
fn an_activation_counts_keys_written_by_the_bundled_store_against_quotas() {
    let mut limited = Host::<LimitedStore>::new();
    assert_eq!(put(&mut limited, "quota/a/", "keys=1"), Ok(()));
    assert_eq!(put(&mut limited, "quota/b/", "keys=0"), Ok(()));
    let mut bundled: Host<StoredStore> = limited.activate(&context(INDEX)).expect("the same map");
    assert_eq!(put(&mut bundled, "a/1", "x"), Ok(()));
    assert_eq!(run(&mut bundled, Command::delete("quota/b/")), Ok(()));
    let mut limited: Host<LimitedStore> = bundled.activate(&context(INDEX)).expect("the same map");
    assert_eq!(put(&mut limited, "a/2", "x"), Err(OVER_QUOTA));
    assert_eq!(put(&mut limited, "b/1", "x"), Ok(()));
}

#[test]
fn quota_usage_counters_match_those_restored_from_a_snapshot_when_no_history_is_kept() {
    let mut store = Host::<LimitedStore>::new();
    // So small that each command discards the whole history.
    store.set_quota(1_000);
    assert_eq!(put(&mut store, "quota/", "keys=40"), Ok(()));
    assert_eq!(put(&mut store, "quota/1/", "keys=9 bytes=1000"), Ok(()));
    let mut refused = 0;
    for number in 0..400_usize {
        let key = format!("{}/{}", number % 3, number % 49);
        let result = match number % 5 {
            0 => run(&mut store, Command::delete(key)),
            _ => put(&mut store, &key, &"x".repeat(number % 300)),
        };
        refused += usize::from(result == Err(OVER_QUOTA));
    }
    assert!(refused > 10, "{refused}");
    let (saved, snapshot) = (LimitedStore::describe(), store.snapshot(100));
    let restored = Host::restore(&context(INDEX), saved, &snapshot, 7).expect("its own snapshot");
    assert_eq!(counters(&restored), counters(&store));
}

#[test]
fn a_misspelled_quota_is_refused_and_the_old_one_stays() {
    let mut store = Host::<LimitedStore>::new();
    assert_eq!(put(&mut store, "quota/a/", "keys=0"), Ok(()));
    for typo in ["keys=1,bytes=9", "key=1", "keys=abc", "keys=1 bytes=10k"] {
        assert_eq!(put(&mut store, "quota/a/", typo), Err(BAD_QUOTA), "{typo}");
    }
    assert_eq!(put(&mut store, "a/1", "x"), Err(OVER_QUOTA));
}
