//! Modules that import WASI, on running nodes. `foreign` has the modules of other languages.

use std::collections::BTreeSet;

use rkv_tests::{Cluster, assert_contains};

const MACHINES: [(&str, &str); 2] = [("memory", "rkv-wasi"), ("stored", "rkv-wasi-stored")];

#[tokio::test]
async fn nodes_agree_on_clocks_and_random_bytes_through_a_crash_and_a_join_by_snapshot() {
    let mut cluster =
        Cluster::start_with(3, &["--snapshot-entries", "20", "--keep-entries", "2"]).await;
    let client = cluster.client(1);
    for (name, package) in MACHINES {
        client.add_guest(name, package).await;
    }
    let mut seen = BTreeSet::new();
    for round in 0..3 {
        for (name, _) in MACHINES {
            let commands = (0..20).map(|_| client.command(name, "inputs"));
            for inputs in futures::future::join_all(commands).await {
                assert!(seen.insert(inputs.rsplit(' ').next().map(str::to_owned)));
            }
            let last = client.command(name, "inputs").await;
            for id in cluster.ids() {
                assert_eq!(cluster.client(id).query(name, "last").await, last);
            }
        }
        match round {
            0 => {
                cluster.kill_and_restart(2).await;
            }
            _ => cluster.grow_to(4).await,
        }
    }
    cluster.assert_equal_digests().await;
    for id in cluster.ids() {
        let stats: serde_json::Value = cluster.client(id).get_json("/stats").await;
        assert!(
            MACHINES
                .iter()
                .all(|machine| stats["machines"][machine.0]["repairs"] == 0),
            "{stats}"
        );
    }
}

#[tokio::test]
async fn two_clusters_with_the_same_log_give_a_module_different_random_bytes() {
    let mut drawn = Vec::new();
    for _ in 0..2 {
        let (_cluster, client) = Cluster::single(&[]).await;
        client.add_guest("a", "rkv-wasi-stored").await;
        let inputs = client.query("a", "adopt").await;
        drawn.push(inputs.rsplit(' ').next().map(str::to_owned));
    }
    assert_ne!(drawn[0], drawn[1]);
}

#[tokio::test]
async fn a_denied_wasi_http_call_logs_a_hint_to_use_an_outbox() {
    let (_cluster, client) = Cluster::single(&[]).await;
    client.add_guest("a", "rkv-wasi").await;
    let refused = client.post("/machines/a/apply", "http").await.problem(422);
    assert_contains!(refused.detail, "WASI", "rkv machine replay a");
    let log = client.get("/machines/a/log").await.expect(200);
    assert_contains!(log.text(), "wasi:http/types", "outbox", "rkv_wasi::run");
}
