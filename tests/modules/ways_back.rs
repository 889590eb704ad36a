//! Undoing an activation: the previous state, and the newest snapshot.

use rkv_tests::wait::eventually;
use rkv_tests::{Cluster, assert_contains};
use serde_json::Value;

use crate::guests::{faulty, fsm, ledger, quota, upload};

#[tokio::test]
async fn a_rollback_to_the_previous_state_reports_the_dropped_commands() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.leader_client().await;
    client.put("a", "old").await;
    let bundled = client.active_module().await;
    let module = upload(&mut cluster, quota()).await;
    let target = format!("/fsm/activate?module={module}");
    client.post_ok(&target, "").await;
    client.put("a", "new").await;
    client.put("b", "new").await;
    let previous = fsm(&client).await.previous.expect("it was kept");
    assert_eq!((previous.module, previous.commands_since), (bundled, 2));

    let path = "/fsm/rollback?state=previous";
    let switched: Value = client.post_ok(path, "").await.json();
    assert_eq!(switched["dropped_commands"], 2, "{switched}");
    for id in cluster.ids() {
        let client = cluster.client(id);
        client.assert_value("a", "old").await;
        client.get("/keys/b").await.problem(404);
    }

    // The dropped state is now the previous one, also on a new node.
    cluster.grow_to(4).await;
    let leader = cluster.leader_client().await;
    let switched: Value = leader.post_ok("/kept/main/restore", "").await.json();
    assert_eq!(switched["dropped_commands"], 0, "{switched}");
    for id in cluster.ids() {
        let client = cluster.client(id);
        client.assert_value("b", "new").await;
    }
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn the_previous_state_survives_snapshots_and_restarts() {
    let mut cluster =
        Cluster::start_with(3, &["--snapshot-entries", "50", "--keep-entries", "5"]).await;
    let leader = cluster.leader().await;
    cluster.client(leader).put("kept", "1").await;
    let module = upload(&mut cluster, ledger()).await;
    let target = format!("/fsm/activate?module={module}&state=reset");
    let activated = cluster.client(leader).post_until_final(&target, "").await;
    let index = activated.expect(200).json::<Value>()["index"].as_u64();
    for _ in 0..120 {
        // Refused commands are log entries, too.
        cluster
            .client(leader)
            .apply("no command")
            .await
            .problem(422);
    }
    assert!(index.is_some());
    cluster.client(leader).wait_for_purge_beyond(index).await;
    cluster.kill_each(&cluster.ids());
    cluster.start_each(&cluster.ids());
    cluster.leader().await;
    // The new node gets the previous state with a snapshot.
    cluster.grow_to(4).await;
    let leader = cluster.leader().await;
    let switched = cluster
        .client(leader)
        .post_until_final("/fsm/rollback?state=previous", "")
        .await;
    assert_eq!(
        switched.expect(200).json::<Value>()["dropped_commands"],
        120
    );
    for id in cluster.ids() {
        let client = cluster.client(id);
        client.assert_value("kept", "1").await;
    }
    let client = cluster.client(leader);
    client.delete("/fsm/previous").await.expect(200);
    assert!(fsm(&client).await.previous.is_none());
    let gone = client.get("/fsm/previous").await;
    rkv_tests::assert_contains!(gone.problem(409).detail, "no state was kept", "undo.md");
    client
        .post_until_final("/fsm/rollback?state=half", "")
        .await
        .problem(400);
}

#[tokio::test]
async fn a_module_started_from_a_snapshot_has_all_later_writes() {
    let mut cluster = Cluster::start_with(3, &["--snapshot-entries", "60"]).await;
    let client = cluster.leader_client().await;
    for n in 0..150 {
        client.put(&format!("key-{}", n % 40), n.to_string()).await;
    }
    let module = upload(&mut cluster, quota()).await;
    let target = format!("/fsm/activate?module={module}&from=snapshot");
    client
        .post_until_final(&format!("{target}&state=reset"), "")
        .await
        .problem(400);
    eventually("every node has a snapshot", async || {
        client.post_until_final(&target, "").await.has_status(200)
    })
    .await;
    client.put("after", "it").await;
    for id in cluster.ids() {
        let client = cluster.client(id);
        client.assert_value("key-39", "119").await;
        client.assert_value("key-29", "149").await;
        assert_eq!(client.active_module().await, module);
    }
    cluster.assert_equal_digests().await;
    cluster.assert_same_state().await;
    // A node that replays the activation must get the same state.
    let follower = cluster.follower().await;
    cluster.kill_and_restart(follower).await;
    cluster.assert_equal_digests().await;
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn commands_that_trapped_are_skipped_when_the_log_is_replayed() {
    let mut cluster = Cluster::start_with(3, &["--snapshot-entries", "40"]).await;
    let module = upload(&mut cluster, faulty()).await;
    let client = cluster.leader_client().await;
    let reset = format!("/fsm/activate?module={module}&state=reset&fuel=50000000");
    client.post_ok(&reset, "").await;
    for n in 1..=70 {
        let answer = client.apply("add").await.expect(200);
        assert_eq!(answer.text(), n.to_string());
        if n % 30 == 0 {
            client.apply("panic").await.problem(422);
        }
    }
    eventually("every node has a snapshot", async || {
        let target = format!("/fsm/activate?module={module}&from=snapshot");
        client.post_until_final(&target, "").await.has_status(200)
    })
    .await;
    for id in cluster.ids() {
        let answer = cluster.client(id).post("/fsm/query", "get").await;
        assert_eq!(answer.expect(200).text(), "70", "node {id}");
    }
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn limits_that_are_too_low_for_the_state_are_refused() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.leader_client().await;
    let value = "v".repeat(500_000);
    for n in 0..8 {
        client.put(&format!("large-{n}"), value.clone()).await;
    }
    let before = fsm(&client).await.active;
    let module = upload(&mut cluster, quota()).await;
    for memory_mb in [1, 3] {
        let target = format!("/fsm/activate?module={module}&memory_mb={memory_mb}");
        let refused = client.post_until_final(&target, "").await.problem(422);
        assert_contains!(refused.detail, "memory");
    }
    for id in cluster.ids() {
        let client = cluster.client(id);
        client.get("/health").await.expect(200);
        client.assert_value("large-7", &value).await;
        assert_eq!(fsm(&client).await.active.since, before.since);
    }
    cluster.assert_equal_digests().await;
}
