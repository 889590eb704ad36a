//! A restored or recovered cluster must not reuse log indexes, event ids or fencing tokens of the
//! old one.

use rkv_tests::{Client, Cluster, assert_exit, guest};
use serde_json::Value;
use tempfile::TempDir;

use crate::modules::activate;
use crate::tools::{destroy_others, download, recover, restored, verify};

/// The highest values that a client has seen.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Positions {
    token: u64,
    event: u64,
    log: u64,
}

/// Acquires `count` new locks. Returns the positions after the last one.
async fn take_locks(client: &Client, name: &str, count: usize) -> Positions {
    let listened = client.listen("/fsm/events", None).await;
    let mut events = listened.unwrap_or_else(|answer| panic!("{answer}"));
    let mut token = 0;
    for n in 0..count {
        let command =
            format!(r#"{{"acquire":{{"lock":"{name}-{n}","owner":"somebody","ttl_ms":60000}}}}"#);
        let granted = client.apply(command).await;
        let granted = granted.expect(200);
        let granted: Value = granted.parse();
        token = granted["token"].as_u64().expect("a token");
    }
    let last = events.take(count).await.pop().expect("events");
    let (index, _) = last.id.split_once('.').expect("an event's id");
    Positions {
        token,
        event: index.parse().expect("an index"),
        log: client.stats().await.last_log_index.expect("a log"),
    }
}

/// Checks that all new positions are higher than `old`, and that a client that asks for events
/// after an old id learns that some may be missing.
async fn assert_continues_after(client: &Client, old: &Positions) {
    let target = format!("/fsm/events?after={}", old.event);
    let refused = client.listen(&target, None).await;
    let gone = refused.expect_err("events may be missing").problem(410);
    assert_eq!(gone.code, "events_gone");

    let new = take_locks(client, &format!("after-{}", old.log), 1).await;
    assert!(
        new.token > old.token && new.event > old.event && new.log > old.log,
        "{new:?} after {old:?}"
    );
    // JSON clients read numbers as doubles.
    assert!(new.log < 1 << 53, "{new:?}");
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_restored_cluster_does_not_reuse_log_indexes_from_after_the_backup() {
    let folder = TempDir::new().expect("a folder");
    let old = Cluster::start(1).await;
    let client = old.client(1);
    activate(&client, guest("rkv-example-lock")).await;
    take_locks(&client, "before", 3).await;
    let file = folder.path().join("backup.rkv");
    download(&client, &file).await;
    let last = take_locks(&client, "after", 50).await;

    let mut new = restored(&file).await;
    assert_continues_after(&new.client(1), &last).await;
    // The same with a backup of the restored cluster.
    let file = folder.path().join("second.rkv");
    download(&new.client(1), &file).await;
    let last = take_locks(&new.client(1), "second", 50).await;
    assert_continues_after(&restored(&file).await.client(1), &last).await;

    new.grow_to(3).await;
    for id in new.ids() {
        new.kill_and_restart(id).await;
    }
    new.wait_until_applied().await;
    new.assert_equal_digests().await;
}

/// The lost majority had committed entries that the survivor does not have.
#[tokio::test]
#[ignore = "needs much time"]
async fn a_recovered_cluster_does_not_reuse_log_indexes_of_the_lost_majority() {
    let mut cluster = Cluster::start_with(3, &["--snapshot-entries", "40"]).await;
    let leader = cluster.leader().await;
    activate(&cluster.client(leader), guest("rkv-example-lock")).await;
    let kept = take_locks(&cluster.client(leader), "kept", 60).await;
    cluster.wait_until_applied().await;
    let survivor = cluster.follower().await;
    cluster.node_mut(survivor).kill9();
    let leader = cluster.leader().await;
    let lost = take_locks(&cluster.client(leader), "lost", 50).await;

    destroy_others(&mut cluster, survivor);
    let data_dir = cluster.data_dir(survivor);
    assert_exit(&recover(&data_dir, true, None).await, 0, &["done"]);
    // The directory of a single node may be an older copy, so its indexes jump too.
    let again = recover(&data_dir, true, None).await;
    assert_exit(&again, 0, &["with members [", "far above"]);
    assert_exit(&verify(&data_dir).await, 0, &[]);
    cluster.restart(survivor).await;
    let client = cluster.client(survivor);
    let founded = client.stats().await.snapshot_index;
    assert_continues_after(&client, &lost).await;
    // The survivor's locks and tokens are unchanged.
    let query = r#"{"holder":{"lock":"kept-59"}}"#;
    let holder = client.post_ok("/fsm/query", query).await;
    let holder: Value = holder.parse();
    assert_eq!(holder["token"], kept.token);

    cluster.grow_to(3).await;
    take_locks(&cluster.client(survivor), "later", 100).await;
    client
        .wait_for_stats("a snapshot of the new log", |stats| {
            stats.snapshot_index > founded
        })
        .await;
    for id in cluster.ids() {
        cluster.kill_and_restart(id).await;
    }
    cluster.wait_until_applied().await;
    cluster.assert_equal_digests().await;
}
