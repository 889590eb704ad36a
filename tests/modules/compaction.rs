//! Commands that fit only into a compacted memory. They were acknowledged, so every replay has to apply them.

use rkv_tests::{Client, Cluster};
use serde_json::Value;

use crate::guests::faulty;
use crate::neighbours::take_snapshot;

/// A machine that has counted to 3 after its snapshot, with a rebuild before the last command. Returns its module too.
async fn count_to_three(nodes: u64) -> (Cluster, Client, String) {
    let cluster = Cluster::start(nodes).await;
    let client = cluster.client(1);
    client.add_machine("small", faulty(), "&memory_mb=16").await;
    take_snapshot(&client).await;
    for _ in 0..2 {
        client.command("small", "keep-and-add 9").await;
    }
    let trapped = client.post_until_final("/machines/small/apply", "panic");
    trapped.await.problem(422);
    assert_eq!(client.command("small", "add").await, "3");
    let module = client.module_of("small").await;
    (cluster, client, module)
}

#[tokio::test]
async fn a_rebuild_on_every_node_replays_commands_that_fit_only_after_memory_compaction() {
    let (mut cluster, ..) = count_to_three(3).await;
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn an_activation_from_a_snapshot_replays_commands_that_fit_only_after_memory_compaction() {
    let (mut cluster, client, module) = count_to_three(1).await;
    let target = format!("/machines/small/activate?module={module}&from=snapshot&memory_mb=16");
    client.post_ok(&target, "").await;
    assert_eq!(client.command("small", "add").await, "4");
    cluster.restart_with(1, None).await;
    assert_eq!(client.command("small", "add").await, "5");
}

#[tokio::test]
async fn a_dry_run_replays_commands_that_fit_only_after_memory_compaction() {
    let (_cluster, client, module) = count_to_three(1).await;
    let target = format!("/machines/small/modules/{module}/dry-run?unchecked=true");
    let tried: Value = client.post(&target, "").await.expect(200).json();
    assert_eq!(tried["replay"]["commands"], 4, "{tried}");
    assert_eq!(tried["replay"]["differences"], 0, "{tried}");
}
