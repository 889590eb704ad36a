//! Faulty modules: only the request that causes a fault may fail.

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, assert_contains};

use crate::guests::{faulty, fsm, upload};

/// Starts a cluster with the faulty module. Returns the leader, too.
pub(crate) async fn start(flags: &[&str]) -> (Cluster, u64) {
    activate(Cluster::start_with(3, flags).await).await
}

/// As [`start`], with snapshots as builds wrote them that did not let the module read them back.
async fn start_with_unread_snapshots(flags: &[&str]) -> (Cluster, u64) {
    let cluster = Cluster::start_failing(3, flags, "snapshots-unread=return").await;
    activate(cluster).await
}

async fn activate(mut cluster: Cluster) -> (Cluster, u64) {
    let module = upload(&mut cluster, faulty()).await;
    let leader = cluster.leader().await;
    // Low limits, so that endless loops and allocations end soon.
    let limits = "fuel=50000000&memory_mb=64";
    let target = format!("/fsm/activate?module={module}&state=reset&{limits}");
    cluster.client(leader).post_ok(&target, "").await;
    (cluster, leader)
}

/// The counter of the faulty module.
async fn counter(client: &Client) -> String {
    let answer = client.post("/fsm/query", "get").await;
    answer.expect(200).text().to_owned()
}

#[tokio::test]
async fn a_command_or_a_query_that_traps_changes_nothing() {
    let (cluster, leader) = start(&[]).await;
    let client = cluster.client(leader);
    assert_eq!(client.apply("add").await.expect(200).text(), "1");
    for bad in ["panic", "spin", "recurse", "free 200000", "eat"] {
        let problem = client.apply(bad).await.problem(422);
        assert_eq!(problem.code, "trapped", "{bad}");
    }
    client.apply("refuse").await.problem(422);
    for bad in ["panic", "spin", "recurse", "free"] {
        client.post("/fsm/query", bad).await.problem(422);
    }
    assert_eq!(counter(&client).await, "1");
    assert_eq!(client.apply("add").await.expect(200).text(), "2");
    for id in cluster.ids() {
        assert_eq!(counter(&cluster.client(id)).await, "2", "node {id}");
    }
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_trap_during_a_snapshot_does_not_stop_a_node() {
    let (cluster, leader) = start(&["--snapshot-entries", "40"]).await;
    let client = cluster.client(leader);
    client.apply("break-snapshot").await.expect(200);
    for n in 1..=200 {
        let answer = client.apply("add").await.expect(200);
        assert_eq!(answer.text(), n.to_string());
    }
    for id in cluster.ids() {
        let client = cluster.client(id);
        client.get("/health").await.expect(200);
        assert_eq!(counter(&client).await, "200");
    }
}

#[tokio::test]
async fn a_module_that_cannot_save_its_state_is_replaced_only_by_force() {
    let (mut cluster, leader) = start(&[]).await;
    let client = cluster.client(leader);
    client.apply("add").await.expect(200);
    client.apply("break-snapshot").await.expect(200);
    let active = fsm(&client).await.active;
    let again = format!("/fsm/activate?module={}&memory_mb=63", active.module);
    for _ in 0..2 {
        let refused = client.post_until_final(&again, "").await.problem(422);
        assert_contains!(refused.detail, "from=snapshot");
    }
    assert_eq!(fsm(&client).await.active.since, active.since);
    cluster.assert_equal_digests().await;
    // A reset would lose the state.
    let reset = format!("{again}&state=reset");
    for _ in 0..2 {
        let refused = client.post_until_final(&reset, "").await.problem(422);
        assert_contains!(refused.detail, "force=true");
    }
    assert_eq!(client.apply("add").await.expect(200).text(), "2");
    cluster.assert_equal_digests().await;
    let forced = format!("{reset}&force=true");
    client.post_ok(&forced, "").await;
    for id in cluster.ids() {
        let client = cluster.client(id);
        eventually("every node has switched", async || {
            let answer = client.post("/fsm/query", "get").await.expect(200);
            check(answer.text() == "0", || answer.text().to_owned())
        })
        .await;
    }
    cluster.assert_equal_digests().await;
}

/// Only the restarted node loses its state. The others never had to restore it.
#[tokio::test]
async fn a_node_that_cannot_restore_its_state_is_repaired_after_a_reset() {
    let flags = ["--snapshot-entries", "30", "--keep-entries", "5"];
    let (mut cluster, leader) = start_with_unread_snapshots(&flags).await;
    let client = cluster.client(leader);
    client.apply("trap-restore").await.expect(200);
    for _ in 0..80 {
        client.apply("add").await.expect(200);
    }
    let follower = cluster.follower().await;
    cluster.client(follower).wait_for_snapshot(61).await;
    cluster.node_mut(follower).kill9();
    cluster.node_mut(follower).start();
    let halted = cluster.client(follower);
    eventually("the node reports the missing state", async || {
        let answer = halted.try_send(reqwest::Method::GET, "/health", "").await?;
        answer.has_status(503)
    })
    .await;
    let problem = halted.post("/fsm/query?consistency=stale", "get").await;
    let problem = problem.problem(503);
    assert_eq!(problem.code, "quarantined", "{}", problem.detail);

    // It still counts for the quorum.
    let other = cluster
        .ids()
        .into_iter()
        .find(|id| ![leader, follower].contains(id))
        .expect("a third node");
    cluster.node_mut(other).kill9();
    client.apply("add").await.expect(200);
    cluster.node_mut(other).start();
    let active = fsm(&client).await.active;
    eventually("every voter is ready again", async || {
        let reset = format!("/fsm/activate?module={}&state=reset", active.module);
        client.post_until_final(&reset, "").await.has_status(200)
    })
    .await;
    for _ in 0..40 {
        client.apply("add").await.expect(200);
    }
    for id in cluster.ids() {
        cluster.client(id).wait_for("/health").await;
    }
    cluster.assert_equal_digests().await;
    for id in cluster.ids() {
        assert_eq!(counter(&cluster.client(id)).await, "40", "node {id}");
    }
}

/// If a module cannot restore its own snapshots, all nodes lose the state at their next restart.
/// The cluster must still elect a leader and permit a reset.
#[tokio::test]
async fn a_cluster_where_no_node_can_restore_its_snapshot_can_be_reset() {
    let flags = ["--snapshot-entries", "30", "--keep-entries", "5"];
    let (mut cluster, leader) = start_with_unread_snapshots(&flags).await;
    let client = cluster.client(leader);
    let active = fsm(&client).await.active;
    client.apply("trap-restore").await.expect(200);
    for _ in 0..80 {
        client.apply("add").await.expect(200);
    }
    for id in cluster.ids() {
        cluster.client(id).wait_for_snapshot(61).await;
    }
    cluster.kill_each(&cluster.ids());
    cluster.start_each(&cluster.ids());
    let client = cluster.client(leader);
    let post = async |path: String| {
        let body = if path.ends_with("/apply") { "add" } else { "" };
        let answer = client.try_follow(reqwest::Method::POST, &path, body).await;
        answer.map_err(|error| error.to_string())
    };
    let target = format!("/fsm/activate?module={}", active.module);
    eventually("the leader reports how to continue", async || {
        let answer = post(target.clone()).await?;
        answer.has_status(409)?;
        let detail = answer.problem(409).detail;
        check(detail.contains("state=reset"), || detail)
    })
    .await;
    // The nodes may still elect another leader after their restart.
    eventually("the leader refuses commands", async || {
        let answer = post("/fsm/apply".to_owned()).await?;
        let code = answer.problem(503).code;
        check(code == "quarantined", || code)
    })
    .await;

    eventually("the state is reset", async || {
        let answer = post(format!("{target}&state=reset")).await?;
        answer.has_status(200)
    })
    .await;
    let leader = cluster.leader_client().await;
    for n in 1..=50 {
        let answer = leader.apply("add").await;
        assert_eq!(answer.expect(200).text(), n.to_string());
    }
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn a_module_that_cannot_restore_the_state_is_refused_on_every_node() {
    let (mut cluster, leader) = start(&[]).await;
    let client = cluster.client(leader);
    client.apply("add").await.expect(200);
    // An error and a trap during the restore.
    for bad in ["break-restore", "trap-restore"] {
        client.apply(bad).await.expect(200);
        let active = fsm(&client).await.active;
        let again = format!("/fsm/activate?module={}&memory_mb=63", active.module);
        client.post_until_final(&again, "").await.problem(422);
        assert_eq!(fsm(&client).await.active.since, active.since);
        let path = format!("/fsm/modules/{}/dry-run", active.module);
        let report: serde_json::Value = client.post(&path, "").await.expect(200).json();
        assert_eq!(report["accepted"], false, "{report}");
    }
    assert_eq!(client.apply("add").await.expect(200).text(), "2");
    cluster.assert_equal_digests().await;
}
