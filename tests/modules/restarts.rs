//! A restart changes no result of a memory machine, or else the machine stops. The words are those of `tests/guests/wasi`.

use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, assert_contains, guest};

use crate::foreign::upload_large;

const FLAGS: [&str; 2] = ["--checkpoint-interval-ms=200", "--snapshot-entries=30"];

const QUERY: &str = "/machines/it/query";

async fn start(nodes: u64, flags: &[&str]) -> Cluster {
    let cluster = Cluster::start_with(nodes, flags).await;
    let client = cluster.client(1);
    client
        .add_machine("it", guest("rkv-wasi"), "&fuel=2000000")
        .await;
    cluster
}

/// Sends `word` until the node has a newer snapshot.
async fn fill_a_snapshot(client: &Client, word: &'static str) -> u64 {
    let (before, mut commands) = (client.stats().await.applied_index, 0);
    eventually("a snapshot is taken", async || {
        for _ in 0..10 {
            client.command("it", word).await;
            commands += 1;
        }
        let stats = client.stats().await;
        check(stats.snapshot_index > before, || format!("{stats:?}"))
    })
    .await;
    commands
}

/// Waits until the node refuses `last` because its results have changed, or answers it. Returns whether it has answered.
/// Panics at any answer but `expected`, also in a stale read.
async fn has_or_stops(client: &Client, expected: &str, may_stop: bool) -> bool {
    eventually("the node answers or stops", async || {
        let mut has_answered = true;
        for path in [&format!("{QUERY}?consistency=stale"), QUERY] {
            let answer = client.try_send(Method::POST, path, "last").await?;
            if may_stop && answer.text().contains("gave other results than before") {
                return Ok(false);
            }
            has_answered &= answer.status == 200;
            assert!(
                answer.status != 200 || answer.text() == expected,
                "{answer}"
            );
        }
        check(has_answered, || "no answer".to_owned()).map(|()| true)
    })
    .await
}

/// `words` warm up an instance as queries, and must have equal results as commands.
async fn assert_equal_results(mut cluster: Cluster, words: [&'static str; 2]) {
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    let cold = cluster.others(leader)[0];
    for word in words {
        client.query("it", word).await;
        cluster.kill_and_restart(cold).await;
        let result = client.command("it", word).await;
        for id in cluster.ids() {
            assert_eq!(cluster.client(id).query("it", "last").await, result);
        }
        cluster.kill_and_start_all();
        cluster.ready().await;
        for id in cluster.ids() {
            assert_eq!(cluster.client(id).query("it", "last").await, result);
        }
    }
    fill_a_snapshot(&client, words[0]).await;
    cluster.grow_to(4).await;
    for word in words {
        let result = client.command("it", word).await;
        assert_eq!(cluster.client(4).query("it", "last").await, result);
    }
    cluster.assert_equal_digests().await;
    for id in cluster.ids() {
        assert!(!cluster.node(id).log().contains("quarantined"), "node {id}");
        assert_eq!(cluster.client(id).stats().await.machines["it"].repairs, 0);
    }
}

#[tokio::test]
#[ignore = "needs much time"]
async fn seeded_generators_and_caches_in_a_module_give_the_same_results_on_every_node() {
    assert_equal_results(start(3, &FLAGS).await, ["seeded", "cached"]).await;
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn the_caches_of_python_change_no_result_on_any_node() {
    let mut cluster = Cluster::start_with(3, &FLAGS).await;
    upload_large(&mut cluster, guest("probe-memory-python")).await;
    let client = cluster.client(1);
    client
        .add_machine("it", guest("probe-memory-python"), "&fuel=20000000")
        .await;
    assert_equal_results(cluster, ["seeded", "cached"]).await;
}

#[tokio::test]
async fn a_single_node_halts_a_machine_whose_replay_differs_until_the_machine_is_rebuilt() {
    let mut cluster = start(1, &[]).await;
    let client = cluster.client(1);
    client.query("it", "generator").await;
    let drawn = client.command("it", "generator").await;
    for _ in 0..2 {
        cluster.node_mut(1).kill9();
        cluster.node_mut(1).start();
        assert!(!has_or_stops(&client, &drawn, true).await);
    }
    client.put("neighbour", "works").await;

    let module = &client.module_of("it").await;
    let rebuild = format!("/machines/it/activate?module={module}&from=snapshot");
    client.post_ok(&rebuild, "").await;
    let rebuilt = client.query("it", "last").await;
    assert!(rebuilt.starts_with('[') && rebuilt != drawn, "{rebuilt}");
    cluster.kill_and_restart(1).await;
    assert_eq!(client.query("it", "last").await, rebuilt);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_node_whose_log_replay_gives_different_results_copies_the_state_of_a_peer_or_stops() {
    for is_total in [false, true] {
        let mut cluster = start(3, &FLAGS).await;
        let client = cluster.client(1);
        // After the snapshot, a replay seeds the generator at another entry.
        fill_a_snapshot(&client, "generator").await;
        let drawn = client.command("it", "generator").await;
        cluster.assert_equal_digests().await;
        let killed = if is_total {
            cluster.ids()
        } else {
            vec![cluster.leader().await]
        };
        cluster.kill_together(&killed);
        cluster.start_each(&killed);
        for id in killed {
            let client = cluster.client(id);
            assert_eq!(has_or_stops(&client, &drawn, is_total).await, !is_total);
            cluster
                .node(id)
                .wait_for_log("gave other results than before")
                .await;
        }
    }
}

#[tokio::test]
async fn an_incomplete_snapshot_is_detected_by_a_query_and_not_used_at_restart() {
    let mut cluster = start(1, &FLAGS).await;
    let client = cluster.client(1);
    assert_eq!(client.query("it", "counted").await, "0");
    let mut count = 0;
    // In the second round, the node has answered no query since its start.
    for _ in 0..2 {
        count += fill_a_snapshot(&client, "count").await;
        let stats = client.get("/stats").await;
        assert_contains!(stats.text(), "the snapshot lacks a part of the state");
        let log = client.get("/machines/it/log").await;
        assert_contains!(log.text(), "is restored: counted");
        cluster.kill_and_restart(1).await;
    }
    assert_eq!(client.query("it", "counted").await, count.to_string());
}
