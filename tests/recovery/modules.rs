//! Backups contain the state machine, its state, and the previous state.

use bytes::Bytes;
use rkv_tests::wait::eventually;
use rkv_tests::{Client, Cluster, assert_exit, guest};
use serde_json::Value;
use tempfile::TempDir;

use crate::tools::{destroy_others, download, recover, restored};

/// Uploads a component and activates it with an empty state.
pub(crate) async fn activate(client: &Client, bytes: Bytes) -> String {
    let uploaded = client.post_until_final("/fsm/modules", bytes).await;
    let module = uploaded.expect(201).module();
    let target = format!("/fsm/activate?module={module}&state=reset");
    eventually("the module is active", async || {
        client.post_until_final(&target, "").await.has_status(200)
    })
    .await;
    module
}

async fn balance(cluster: &Cluster, id: u64) -> String {
    let query = r#"{"balance":{"account":"alice"}}"#;
    let answer = cluster.client(id).post("/fsm/query", query).await;
    answer.expect(200).text().to_owned()
}

#[tokio::test]
async fn a_restored_cluster_runs_the_same_module_and_can_roll_back() {
    let folder = TempDir::new().expect("a folder");
    let mut old = Cluster::start(1).await;
    let client = old.client(1);
    client.put("kept", "from before").await;
    let module = activate(&client, guest("rkv-example-ledger")).await;
    for command in [
        r#"{"open":{"account":"alice"}}"#,
        r#"{"deposit":{"account":"alice","amount":100}}"#,
    ] {
        client.apply(command).await.expect(200);
    }
    let expected = balance(&old, 1).await;
    let file = folder.path().join("ledger.rkv");
    download(&client, &file).await;
    old.node_mut(1).kill9();

    let mut new = restored(&file).await;
    assert_eq!(balance(&new, 1).await, expected);
    new.grow_to(3).await;
    for id in new.ids() {
        assert_eq!(balance(&new, id).await, expected, "node {id}");
        let fsm: Value = new.client(id).get_json("/fsm").await;
        assert_eq!(fsm["active"]["module"], module.as_str());
        assert_eq!(fsm["history"][0]["name"], "kv");
    }
    let leader = new.leader().await;
    let back = "/fsm/rollback?state=previous";
    eventually("the store is active", async || {
        let answer = new.client(leader).post_until_final(back, "").await;
        answer.has_status(200)
    })
    .await;
    for id in new.ids() {
        new.client(id).assert_value("kept", "from before").await;
    }
}

#[tokio::test]
async fn a_backup_has_all_machines() {
    let folder = TempDir::new().expect("a folder");
    let old = Cluster::start(1).await;
    let client = old.client(1);

    client.put("key", "value").await;
    for machine in ["one", "two"] {
        client.add_guest(machine, "rkv-faulty").await;
        client.command(machine, "add").await;
    }
    client.command("one", "add").await;
    let file = folder.path().join("machines.rkv");
    download(&client, &file).await;
    drop(old);

    let mut new = restored(&file).await;
    new.grow_to(2).await;
    for id in new.ids() {
        let client = new.client(id);
        client.assert_value("key", "value").await;
        for (machine, count) in [("one", "2"), ("two", "1")] {
            assert_eq!(
                client.query(machine, "get").await,
                count,
                "{machine} on node {id}"
            );
        }
    }
    assert_eq!(new.client(1).command("two", "add").await, "2");
}

#[tokio::test]
async fn a_recovered_node_has_all_machines() {
    let mut cluster = Cluster::start(2).await;
    let client = cluster.client(1);
    client.add_guest("one", "rkv-faulty").await;
    let apply = async |command| {
        client
            .post_until_final("/machines/one/apply", command)
            .await
    };
    apply("add").await.expect(200);
    apply("panic").await.problem(422);
    client.put("key", "value").await;
    destroy_others(&mut cluster, 1);
    let exit = recover(&cluster.data_dir(1), true, None).await;
    assert_exit(&exit, 0, &["is alone"]);
    cluster.restart(1).await;
    assert_eq!(apply("add").await.expect(200).text(), "2");
    client.assert_value("key", "value").await;
}
