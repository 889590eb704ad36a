//! Quotas limit what a prefix has, and nothing else.

use rkv_fsm::testing::{apply, context, entries, replicate, restore, snapshot};
use rkv_fsm::{Failure, StateMachine};
use rkv_kv::Store;
use rkv_kv_api::{Answer, Command, Message, Query};
use rkv_quota_memory::{LimitedStore, OVER_QUOTA};

fn run(store: &mut LimitedStore, command: Command) -> Result<(), Failure> {
    let response = apply(store, context(1), command.encode_to_vec()).response;
    response.map(drop)
}

fn put(store: &mut LimitedStore, key: &str, value: &str) -> Result<(), u32> {
    run(store, Command::put(key, value)).map_err(|failure| failure.code)
}

fn has(store: &LimitedStore, key: &str) -> bool {
    let answer = store.query(&context(1), Query::get(key).encode_to_vec());
    let answer = Answer::decode(&answer.expect("an answer")[..]).expect("it is valid");
    answer.into_kv().is_some()
}

#[test]
fn a_write_over_a_quota_is_refused_and_changes_nothing() {
    let mut store = LimitedStore::default();
    assert_eq!(put(&mut store, "a/1", "x"), Ok(()));
    assert_eq!(put(&mut store, "quota/a/", "keys=2 bytes=20"), Ok(()));
    assert_eq!(put(&mut store, "a/2", "x"), Ok(()));
    assert_eq!(put(&mut store, "a/3", "x"), Err(OVER_QUOTA));
    assert!(!has(&store, "a/3"));
    assert_eq!(put(&mut store, "a/1", &"x".repeat(20)), Err(OVER_QUOTA));
    assert_eq!(put(&mut store, "b/1", &"x".repeat(20)), Ok(()));
    assert_eq!(run(&mut store, Command::delete("a/1")), Ok(()));
    assert_eq!(put(&mut store, "a/3", "x"), Ok(()));
}

#[test]
fn a_value_over_a_newly_set_quota_can_shrink_but_not_grow() {
    let mut store = LimitedStore::default();
    assert_eq!(put(&mut store, "a/1", "long value"), Ok(()));
    assert_eq!(put(&mut store, "quota/a/", "bytes=5"), Ok(()));
    assert_eq!(put(&mut store, "a/1", "longer value"), Err(OVER_QUOTA));
    assert_eq!(put(&mut store, "a/1", "shorter"), Ok(()));
}

#[test]
fn the_bundled_store_and_the_quota_store_read_each_others_snapshots() {
    let mut store = Store::default();
    for (key, value) in [("a/1", "x"), ("quota/a/", "keys=1")] {
        apply(
            &mut store,
            context(1),
            Command::put(key, value).encode_to_vec(),
        );
    }
    let mut limited: LimitedStore = restore(&snapshot(&store, 100), 7).expect("it reads them");
    assert_eq!(put(&mut limited, "a/2", "x"), Err(OVER_QUOTA));
    let back: Store = restore(&snapshot(&limited, 100), 7).expect("it reads them");
    assert_eq!(snapshot(&back, 100), snapshot(&store, 100));
}

#[test]
fn replicas_agree_on_a_workload_with_quota_rejections() {
    let commands = (0..400_u32).map(|number| {
        let key = format!("{}/{}", number % 3, number % 50);
        match number {
            9 => Command::put("quota/1/", "keys=9 bytes=100").encode_to_vec(),
            _ if number % 5 == 0 => Command::delete(key).encode_to_vec(),
            _ => Command::put(key, "x".repeat(number as usize % 20)).encode_to_vec(),
        }
    });
    let run =
        replicate::<LimitedStore>(&entries(commands), &[Query::get("1/1").encode_to_vec()], 3);
    let refused = run
        .outcomes
        .iter()
        .filter(|outcome| outcome.response.is_err());
    assert!(refused.count() > 10);
}
