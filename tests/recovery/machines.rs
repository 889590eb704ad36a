//! State machines across a node's life: none loses or doubles a write, and none costs the others theirs.

use std::fs;

use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Answer, Client, Cluster, assert_contains, assert_exit, guest};
use serde_json::{Value, json};

use crate::tools::restore;

const OFTEN: &[&str] = &["--snapshot-entries", "100"];
/// No checkpoints for digests, and no repairs.
const UNCHECKED: &[&str] = &["--checkpoint-interval-ms", "3600000"];

async fn send(client: &Client, machine: &str, command: Value) -> Answer {
    client
        .post(&format!("/machines/{machine}/apply"), command.to_string())
        .await
}

async fn summary(client: &Client, machine: &str) -> Value {
    serde_json::from_str(&client.query(machine, r#""summary""#).await).unwrap()
}

/// Writes keys until the node has a newer snapshot.
async fn until_snapshot(client: &Client) {
    let before = client.stats().await.snapshot_index;
    eventually("there is a newer snapshot", async || {
        for _ in 0..20 {
            client.put("filler", "x").await;
        }
        let now = client.stats().await.snapshot_index;
        check(now > before, || format!("{now:?}"))
    })
    .await;
}

/// A new cluster from a backup.
async fn restored(client: &Client) -> Cluster {
    let backup = client.get("/backup").await.expect(200);
    let mut cluster = Cluster::empty(&[]);
    let (id, file) = (cluster.prepare(), cluster.folder().join("backup"));
    fs::write(&file, &backup.body).unwrap();
    assert_exit(&restore(&file, &cluster.data_dir(id), id).await, 0, &[]);
    cluster.restart(id).await;
    cluster
}

/// Restarts node 1 as after an update of wasmtime, and returns as soon as it answers.
async fn restart_cold(cluster: &mut Cluster) {
    cluster.node_mut(1).kill9();
    let cache = cluster.data_dir(1).join("cache");
    for entry in fs::read_dir(&cache).unwrap() {
        let path = entry.unwrap().path();
        fs::remove_file(&path)
            .or_else(|_| fs::remove_dir_all(&path))
            .unwrap();
    }
    // Keeps the harness from filling the cache.
    fs::write(cache.join("cold"), "").unwrap();
    cluster.node_mut(1).start();
    let client = cluster.client(1);
    client.wait_for("/livez").await;
}

#[tokio::test]
async fn adding_a_machine_again_after_a_cold_start_keeps_its_state() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    client.add_guest("x", "rkv-rows").await;
    send(&client, "x", json!("note")).await.expect(200);
    restart_cold(&mut cluster).await;
    client.add_guest("x", "rkv-rows").await;
    assert_eq!(summary(&client, "x").await["count"], 1);
}

#[tokio::test]
async fn a_ready_node_has_loaded_its_machines() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    client.add_guest("x", "rkv-rows").await;
    send(&client, "x", json!("note")).await.expect(200);
    cluster.node_mut(1).kill9();
    cluster
        .node_mut(1)
        .start_with(Some("activate-before=sleep(1500)"));
    client.wait_for("/readyz").await;
    let listed: Value = client.get_json("/machines").await;
    assert_eq!(listed[1]["name"], "rows");
    assert_eq!(listed[1]["loading"], false);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn authentication_is_enforced_from_the_first_request_after_a_restart() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    client.add_guest("a", "rkv-rows").await;
    client.put("key", "secret").await;
    client.post("/users/root", "secret").await.expect(200);
    client.enable_auth().await;
    restart_cold(&mut cluster).await;
    client.get("/keys/key?consistency=stale").await.expect(401);
    client.delete("/machines/a").await.expect(401);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_full_and_a_quarantined_machine_do_not_block_writes_backups_or_joins() {
    // On a busy host, the activation of the full machine can take more than the default 5 s.
    let mut cluster = Cluster::empty(&[OFTEN, &["--request-timeout-ms", "20000"]].concat());
    // The third command halts its machine.
    cluster.set_failpoints(Some("apply-fails=2*off->1*return->off".to_owned()));
    cluster.grow_to(1).await;
    cluster.set_failpoints(None);
    let client = cluster.client(1);
    client.add_guest("halted", "rkv-rows").await;
    client
        .add_machine("full", guest("rkv-rows"), "&memory_mb=16")
        .await;
    for status in [200, 200, 504] {
        send(&client, "halted", json!("note")).await.expect(status);
    }
    let fill = json!({"add": {"rows": 50, "bytes": 10_000}});
    while send(&client, "full", fill.clone()).await.status == 200 {}
    send(&client, "full", fill).await.expect(507);
    let full = summary(&client, "full").await;
    let ready = client.get("/readyz").await.expect(200);
    for trouble in ["machine halted: quarantine", "machine full: memory"] {
        assert_contains!(ready.text(), trouble);
    }
    until_snapshot(&client).await;
    until_snapshot(&client).await;
    client.put("key", "value").await;

    let copy = restored(&client).await;
    cluster.grow_to(2).await;
    for other in [copy.client(1), cluster.client(2)] {
        other.assert_value("key", "value").await;
        assert_eq!(summary(&other, "full").await, full);
        // The outcome of the third was unknown.
        assert_eq!(summary(&other, "halted").await["count"], 3);
    }
    let activate = format!(
        "/machines/full/activate?memory_mb=128&module={}",
        client.upload("rkv-rows").await.module()
    );
    client.post_ok(&activate, "").await;
    assert_eq!(summary(&client, "full").await, full);
}

#[tokio::test]
async fn a_deleted_module_stays_as_long_as_a_replay_needs_it() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    client.add_guest("x", "rkv-faulty").await;
    let first = client.upload("rkv-faulty").await.module();
    let next = client.upload("rkv-faulty-next").await.module();
    client.post("/machines/x/apply", "add").await.expect(200);
    for module in [client.upload("next-rkv-faulty").await.module(), next] {
        // A short id will do.
        let activate = format!("/machines/x/activate?module={}", &module[..12]);
        client.post_ok(&activate, "").await;
    }
    client
        .delete(&format!("/fsm/modules/{first}"))
        .await
        .expect(200);
    client.post("/machines/x/apply", "panic").await.expect(422);
    cluster.kill_and_restart(1).await;
    assert_eq!(client.query("x", "get").await, "1");
}

#[tokio::test]
async fn a_follower_that_joins_and_restarts_needs_no_repair() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    client.add_guest("a", "rkv-rows").await;
    client.add_guest("b", "rkv-faulty").await;
    cluster.grow_to(3).await;
    client.post("/machines/b/apply", "add").await.expect(200);
    client.post("/machines/b/apply", "panic").await.expect(422);
    cluster.kill_and_restart(3).await;
    cluster.assert_equal_digests().await;
    for id in cluster.ids() {
        assert!(!cluster.node(id).log().contains("has halted"));
        let stats = cluster.client(id).stats().await;
        assert!(stats.all_machines().all(|(_, fsm)| fsm.repairs == 0));
    }
}

#[tokio::test]
async fn an_idempotency_key_is_remembered_after_many_large_responses() {
    let (_cluster, client) = Cluster::single(&[]).await;
    client.add_guest("x", "rkv-rows").await;
    let keyed = async |key: String, command: Value| {
        let headers = [("idempotency-key", key.as_str())];
        client
            .send_with(
                Method::POST,
                "/machines/x/apply",
                &headers,
                command.to_string(),
            )
            .await
    };
    keyed("first".to_owned(), json!("note")).await.expect(200);
    for round in 0..40 {
        let large = |number| {
            keyed(
                format!("{round}-{number}"),
                json!({"answer": {"bytes": 15_000}}),
            )
        };
        futures::future::join_all((0..20).map(large)).await;
    }
    let again = keyed("first".to_owned(), json!("note")).await;
    assert_eq!(again.problem(409).code, "already_applied");
    assert_eq!(summary(&client, "x").await["count"], 801);
}

#[tokio::test]
async fn a_node_warns_if_the_memory_limits_of_its_machines_exceed_its_memory() {
    let (_cluster, client) = Cluster::single(&[]).await;
    let module = client.upload("rkv-rows").await.module();
    // 100 of them have 400 GiB.
    for number in 0..100 {
        let path = format!("/machines/m{number}?module={module}&memory_mb=4096&force=true");
        let added = client.send(Method::PUT, &path, "").await;
        if added.text().contains("add up to") {
            return assert!(client.get("/readyz").await.text().contains("add up to"));
        }
    }
    panic!("no warning");
}

#[tokio::test]
async fn a_machine_that_broke_before_its_first_snapshot_is_repaired_without_data_loss() {
    let mut cluster = Cluster::start_with(2, OFTEN).await;
    let client = cluster.client(1);
    client.add_guest("x", "rkv-faulty").await;
    for (command, status) in [
        ("break-restore", 200),
        ("add", 200),
        ("panic", 422),
        ("add", 200),
    ] {
        client
            .post("/machines/x/apply", command)
            .await
            .expect(status);
    }
    until_snapshot(&client).await;
    let next = client.upload("rkv-faulty-next").await.module();
    let activate = format!("/machines/x/activate?module={next}&from=snapshot");
    client.post_ok(&activate, "").await;
    cluster.assert_equal_digests().await;
    let copy = restored(&client).await;
    for node in [cluster.client(2), copy.client(1)] {
        assert_eq!(node.query("x", "get").await, "2");
    }
}

#[tokio::test]
async fn a_refused_activation_from_a_snapshot_does_not_block_later_snapshots() {
    let cluster = Cluster::start_with(2, UNCHECKED).await;
    let client = cluster.client(1);
    client.add_guest("x", "rkv-faulty").await;
    client.post("/machines/x/apply", "add").await.expect(200);
    let module = client.upload("rkv-example-ledger").await.module();
    let activate = format!("/machines/x/activate?module={module}&from=snapshot");
    client.post_until_final(&activate, "").await.problem(422);
    let after_hold = client.stats().await.applied_index;
    cluster
        .client(2)
        .wait_for_snapshot(after_hold.expect("an index"))
        .await;
}

#[tokio::test]
async fn resetting_a_machine_halted_on_the_leader_needs_force_if_a_follower_has_its_state() {
    let mut cluster = Cluster::start_failing(1, UNCHECKED, "apply-fails=1*return->off").await;
    cluster.set_failpoints(None);
    cluster.grow_to(2).await;
    let client = cluster.client(1);
    client.add_guest("x", "rkv-faulty").await;
    client.post("/machines/x/apply", "add").await.problem(504);
    let module = client.upload("rkv-faulty").await.module();
    let reset = format!("/machines/x/activate?module={module}&state=reset");
    let refused = client.post(&reset, "").await.problem(409);
    assert_contains!(refused.detail, "Node 2 has the state");
    assert_eq!(cluster.client(2).query("x", "get").await, "1");

    client
        .post(&format!("{reset}&force=true"), "")
        .await
        .expect(200);
    let count = client.post("/machines/x/apply", "add").await;
    assert_eq!(count.expect(200).text(), "1");
}
