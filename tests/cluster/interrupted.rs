//! Nodes that are killed at a failpoint within an operation of several steps.

use rkv_tests::Cluster;
use rkv_tests::wait::{check, eventually};

const FLAGS: [&str; 4] = ["--snapshot-entries", "100", "--keep-entries", "5"];

/// Starts a node with a failpoint, and waits until the node has exited there.
async fn exit_at(cluster: &mut Cluster, id: u64, failpoint: &str) {
    cluster.node_mut(id).spec_mut().failpoints = Some(format!("{failpoint}=return"));
    let exit = cluster.node_mut(id).run_to_exit().await;
    assert!(exit.status.code().is_none(), "{failpoint}: {}", exit.status);
    cluster.node_mut(id).spec_mut().failpoints = None;
}

/// Writes until the entry after `last` was purged on all running nodes, so that the stopped node
/// needs a snapshot.
async fn purge_log_beyond(cluster: &mut Cluster, stopped: u64, last: Option<u64>) {
    let leader = cluster.leader().await;
    assert_ne!(leader, stopped);
    eventually("the log is purged", async || {
        for n in 0..50 {
            cluster.client(leader).put(&format!("key-{n}"), "x").await;
        }
        for id in cluster.running() {
            // The log after the older of two snapshots is kept, and the rest purged soon after.
            let snapshots = cluster.client(id).stats().await.fsm.snapshots;
            let enough = last.map_or(0, |last| last + 250);
            check(snapshots.first() > Some(&enough), || {
                format!("{snapshots:?}")
            })?;
        }
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_follower_killed_while_receiving_a_snapshot_gets_it_after_a_restart() {
    let mut cluster = Cluster::start_with(3, &FLAGS).await;
    let stopped = cluster.follower().await;
    let last = cluster.client(stopped).stats().await.last_log_index;
    cluster.node_mut(stopped).kill9();
    purge_log_beyond(&mut cluster, stopped, last).await;
    for failpoint in [
        "snapshot-receive",
        "snapshot-received",
        "install-before",
        "install-after",
    ] {
        exit_at(&mut cluster, stopped, failpoint).await;
    }
    cluster.restart(stopped).await;
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn a_leader_killed_while_sending_a_snapshot_sends_it_after_a_restart() {
    let mut cluster = Cluster::start_with(3, &FLAGS).await;
    let stopped = cluster.follower().await;
    let last = cluster.client(stopped).stats().await.last_log_index;
    cluster.node_mut(stopped).kill9();
    purge_log_beyond(&mut cluster, stopped, last).await;
    // Both other nodes have the failpoint, since either can be the leader.
    let others: Vec<u64> = cluster.running();
    for &id in &others {
        cluster.node_mut(id).kill9();
        cluster.node_mut(id).spec_mut().failpoints = Some("snapshot-send=return".to_owned());
    }
    cluster.start_each(&cluster.ids());
    eventually("the sender has exited", async || {
        let running = others.iter().all(|&id| cluster.node_mut(id).is_running());
        check(!running, || "all nodes run".to_owned())
    })
    .await;
    for &id in &others {
        cluster.node_mut(id).kill9();
        cluster.node_mut(id).start_with(None);
    }
    cluster.ready().await;
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn a_node_killed_while_appending_or_applying_keeps_acknowledged_writes() {
    let mut cluster = Cluster::start(1).await;
    let mut written = 0;
    for failpoint in [
        "log-before-commit",
        "log-after-commit",
        "apply-before",
        "apply-after",
    ] {
        cluster.node_mut(1).kill9();
        // Skip the entries of its start and election.
        let armed = format!("{failpoint}=40*off->return");
        cluster.node_mut(1).spec_mut().failpoints = Some(armed);
        cluster.restart(1).await;
        while cluster.node_mut(1).is_running() {
            let path = format!("/keys/key-{written}?val=x");
            let answer = cluster
                .client(1)
                .try_send(reqwest::Method::POST, &path, "")
                .await;
            if answer.is_ok_and(|answer| answer.status == 200) {
                written += 1;
            }
        }
        cluster.node_mut(1).spec_mut().failpoints = None;
        cluster.restart(1).await;
        let node = cluster.client(1);
        for n in 0..written {
            let value = node.value(&format!("key-{n}")).await;
            assert_eq!(
                value.as_deref(),
                Some(&b"x"[..]),
                "key-{n} after {failpoint}"
            );
        }
    }
    assert!(written > 60, "{written}");
}
