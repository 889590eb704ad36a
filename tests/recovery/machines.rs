//! State machines across a node's life: none loses or doubles a write, and none costs the others theirs.

use std::fs;

use reqwest::Method;
use rkv_tests::wait::{TIMEOUT, check, until};
use rkv_tests::{Answer, Client, Cluster, assert_exit, guest};
use serde_json::{Value, json};

use crate::tools::restore;

const OFTEN: &[&str] = &["--snapshot-entries", "100"];
/// No checkpoints for digests, and no repairs.
const UNCHECKED: &[&str] = &["--checkpoint-interval-ms", "3600000"];

async fn upload(client: &Client, package: &str) -> String {
    let uploaded = client
        .follow(Method::POST, "/fsm/modules", guest(package))
        .await;
    assert!([200, 201].contains(&uploaded.status), "{uploaded}");
    uploaded.module()
}

async fn send(client: &Client, machine: &str, command: Value) -> Answer {
    client
        .post(&format!("/machines/{machine}/apply"), command.to_string())
        .await
}

async fn summary(client: &Client, machine: &str) -> Value {
    let path = format!("/machines/{machine}/query");
    let answer = client.post_until_final(&path, r#""summary""#).await;
    serde_json::from_slice(&answer.expect(200).body).unwrap()
}

/// Writes keys until the node has a newer snapshot.
async fn until_snapshot(client: &Client) {
    let before = client.stats().await.snapshot_index;
    until("there is a newer snapshot", TIMEOUT, async || {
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
    // The harness fills an empty one.
    fs::write(cache.join("cold"), "").unwrap();
    cluster.node_mut(1).start();
    let client = cluster.client(1);
    client.wait_for("/livez").await;
}

#[tokio::test]
async fn adding_a_machine_again_after_a_cold_start_keeps_its_state() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.add_machine("x", guest("rkv-rows"), "").await;
    send(&client, "x", json!("note")).await.expect(200);
    restart_cold(&mut cluster).await;
    client.add_machine("x", guest("rkv-rows"), "").await;
    assert_eq!(summary(&client, "x").await["count"], 1);
}

#[tokio::test]
async fn a_ready_node_has_loaded_its_machines() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.add_machine("x", guest("rkv-rows"), "").await;
    send(&client, "x", json!("note")).await.expect(200);
    cluster.node_mut(1).kill9();
    cluster.node_mut(1).spec_mut().failpoints = Some("activate-before=sleep(1500)".to_owned());
    cluster.node_mut(1).start();
    client.wait_for("/readyz").await;
    let listed: Value = client.get("/machines").await.expect(200).json();
    assert_eq!(
        (&listed[1]["name"], &listed[1]["loading"]),
        (&json!("rows"), &json!(false))
    );
}

#[tokio::test]
#[ignore = "needs much time"]
async fn rights_hold_from_the_first_request_after_a_restart() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.add_machine("a", guest("rkv-rows"), "").await;
    client.put("key", "secret").await;
    client.post("/users/root", "secret").await.expect(200);
    for path in ["/users/root/roles/root", "/auth?enabled=true"] {
        client.send(Method::PUT, path, "").await.expect(200);
    }
    restart_cold(&mut cluster).await;
    client.get("/keys/key?consistency=stale").await.expect(401);
    client.delete("/machines/a").await.expect(401);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_full_and_a_quarantined_machine_cost_the_keys_nothing() {
    // On a busy host, the activation of the full machine can take more than the default 5 s.
    let mut cluster = Cluster::empty(&[OFTEN, &["--request-timeout-ms", "20000"]].concat());
    // The third command halts its machine.
    cluster.set_failpoints(Some("apply-fails=2*off->1*return->off".to_owned()));
    cluster.grow_to(1).await;
    cluster.set_failpoints(None);
    let client = cluster.client(1);
    client.add_machine("halted", guest("rkv-rows"), "").await;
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
        assert!(ready.text().contains(trouble), "{ready}");
    }
    until_snapshot(&client).await;
    until_snapshot(&client).await;
    client.put("key", "value").await;

    let copy = restored(&client).await;
    cluster.grow_to(2).await;
    for other in [copy.client(1), cluster.client(2)] {
        assert_eq!(other.value("key").await.unwrap(), "value");
        assert_eq!(summary(&other, "full").await, full);
        // The outcome of the third was unknown.
        assert_eq!(summary(&other, "halted").await["count"], 3);
    }
    let activate = format!(
        "/machines/full/activate?memory_mb=128&module={}",
        upload(&client, "rkv-rows").await
    );
    client.post_ok(&activate, "").await;
    assert_eq!(summary(&client, "full").await, full);
}

#[tokio::test]
async fn a_deleted_module_stays_as_long_as_a_replay_needs_it() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.add_machine("x", guest("rkv-faulty"), "").await;
    let (first, next) = (
        upload(&client, "rkv-faulty").await,
        upload(&client, "rkv-faulty-next").await,
    );
    client.post("/machines/x/apply", "add").await.expect(200);
    for module in [upload(&client, "next-rkv-faulty").await, next] {
        // A short id will do.
        let activate = format!("/machines/x/activate?module={}", &module[..12]);
        client.post_ok(&activate, "").await;
    }
    client
        .delete(&format!("/fsm/modules/{first}"))
        .await
        .expect(200);
    client.post("/machines/x/apply", "panic").await.expect(422);
    cluster.node_mut(1).kill9();
    cluster.restart(1).await;
    assert_eq!(
        client
            .post_until_final("/machines/x/query", "get")
            .await
            .text(),
        "1"
    );
}

#[tokio::test]
async fn a_follower_that_joins_and_restarts_needs_no_repair() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.add_machine("a", guest("rkv-rows"), "").await;
    client.add_machine("b", guest("rkv-faulty"), "").await;
    cluster.grow_to(3).await;
    client.post("/machines/b/apply", "add").await.expect(200);
    client.post("/machines/b/apply", "panic").await.expect(422);
    cluster.node_mut(3).kill9();
    cluster.restart(3).await;
    cluster.assert_equal_digests().await;
    for id in cluster.ids() {
        assert!(!cluster.node(id).log().contains("has halted"));
        let stats = cluster.client(id).stats().await;
        assert!(stats.all_machines().all(|(_, fsm)| fsm.repairs == 0));
    }
}

#[tokio::test]
async fn a_key_outlasts_many_large_answers() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.add_machine("x", guest("rkv-rows"), "").await;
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
async fn limits_that_add_up_to_more_than_the_node_has_are_warned_of() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let module = upload(&client, "rkv-rows").await;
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
async fn a_machine_that_broke_before_its_first_snapshot_is_mended_without_a_loss() {
    let mut cluster = Cluster::start_with(2, OFTEN).await;
    let client = cluster.client(1);
    client.add_machine("x", guest("rkv-faulty"), "").await;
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
    let next = upload(&client, "rkv-faulty-next").await;
    let activate = format!("/machines/x/activate?module={next}&from=snapshot");
    client.post_ok(&activate, "").await;
    cluster.assert_equal_digests().await;
    let copy = restored(&client).await;
    for node in [cluster.client(2), copy.client(1)] {
        assert_eq!(
            node.post_until_final("/machines/x/query", "get")
                .await
                .text(),
            "2"
        );
    }
}

#[tokio::test]
async fn a_refused_activation_from_a_snapshot_leaves_no_hold() {
    let cluster = Cluster::start_with(2, UNCHECKED).await;
    let client = cluster.client(1);
    client.add_machine("x", guest("rkv-faulty"), "").await;
    client.post("/machines/x/apply", "add").await.expect(200);
    let module = upload(&client, "rkv-example-ledger").await;
    let activate = format!("/machines/x/activate?module={module}&from=snapshot");
    client.post_until_final(&activate, "").await.problem(422);
    let after_hold = client.stats().await.applied_index;
    until("snapshots go on without writes", TIMEOUT, async || {
        let now = cluster.client(2).stats().await.snapshot_index;
        check(now >= after_hold, || format!("{now:?}"))
    })
    .await;
}

#[tokio::test]
async fn a_leader_without_a_state_resets_that_of_the_others_only_by_force() {
    let mut cluster = Cluster::empty(UNCHECKED);
    cluster.set_failpoints(Some("apply-fails=1*return->off".to_owned()));
    cluster.grow_to(1).await;
    cluster.set_failpoints(None);
    cluster.grow_to(2).await;
    let client = cluster.client(1);
    client.add_machine("x", guest("rkv-faulty"), "").await;
    client.post("/machines/x/apply", "add").await.problem(504);
    let module = upload(&client, "rkv-faulty").await;
    let reset = format!("/machines/x/activate?module={module}&state=reset");
    let refused = client.post(&reset, "").await.problem(409);
    assert!(
        refused.detail.contains("Node 2 has the state"),
        "{refused:?}"
    );
    let count = cluster
        .client(2)
        .post_until_final("/machines/x/query", "get")
        .await;
    assert_eq!(count.expect(200).text(), "1");

    client
        .post(&format!("{reset}&force=true"), "")
        .await
        .expect(200);
    let count = client.post("/machines/x/apply", "add").await;
    assert_eq!(count.expect(200).text(), "1");
}
