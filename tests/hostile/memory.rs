//! Small containers and large commands: a node says that it is full, and is not killed.

use reqwest::Method;
use rkv_tests::wait::{TIMEOUT, until};
use rkv_tests::{Answer, Cluster, MemoryLimit, guest, key_path};
use serde_json::{Value, json};

const MIB: usize = 1 << 20;

/// A node with this much memory.
async fn start(mebibytes: u64) -> (MemoryLimit, Cluster) {
    let group = MemoryLimit::new(mebibytes);
    let mut cluster = Cluster::empty(&[]);
    cluster.grow_within(&group).await;
    (group, cluster)
}

/// The process was killed at 34 MB of values.
#[tokio::test]
#[ignore = "needs root"]
async fn a_memory_limited_node_refuses_writes_before_running_out_of_memory() {
    let (_group, mut cluster) = start(128).await;
    let client = cluster.client(1);
    let mut number = 0;
    until("writes are refused", 2 * TIMEOUT, async || {
        number += 1;
        let path = key_path(&format!("key-{number}"));
        let answer = client.send(Method::PUT, &path, vec![b'x'; MIB]).await;
        match answer.status {
            507 => Ok(()),
            _ => Err(answer.to_string()),
        }
    })
    .await;
    assert!(number > 5, "{number} values fit");
    assert!(cluster.node_mut(1).is_running());
    client.get("/keys/key-1").await.expect(200);
    client.delete("/keys/key-1").await.expect(200);
}

/// An answer of 30 MB needs five times its size as JSON.
#[tokio::test]
#[ignore = "needs root"]
async fn a_large_response_does_not_crash_a_memory_limited_node() {
    const VALUES: usize = 30;
    let (_group, mut cluster) = start(256).await;
    let client = cluster.client(1);
    for number in 0..VALUES {
        let path = key_path(&format!("key-{number}"));
        let written = client.send(Method::PUT, &path, vec![b'x'; MIB]).await;
        written.expect(200);
    }
    // Everything from the first key on.
    let all = r#"{"key":"AA==","range_end":"AA=="}"#;
    let asked = (0..4).map(|_| client.post("/v3/kv/range", all));
    for answer in futures::future::join_all(asked).await {
        assert!([200, 429].contains(&answer.status), "{}", answer.status);
    }
    assert!(cluster.node_mut(1).is_running());
    let some = r#"{"key":"a2V5LTE="}"#;
    client.post("/v3/kv/range", some).await.expect(200);
}

/// Sends a command to the machine `rows`. Also returns by how many MiB the node's peak memory has grown.
async fn measured(cluster: &mut Cluster, command: Value) -> (Answer, u64) {
    let (client, before) = (cluster.client(1), cluster.node_mut(1).peak_bytes());
    let answer = client.post("/machines/rows/apply", command.to_string());
    let answer = answer.await;
    let peak = cluster.node_mut(1).peak_bytes();
    (answer, peak.saturating_sub(before) >> 20)
}

/// The command was refused only after the process had grown by a gigabyte.
#[tokio::test]
async fn a_command_far_beyond_its_quota_takes_little_memory() {
    let mut cluster = Cluster::start(1).await;
    let (client, limits) = (cluster.client(1), "&quota_mb=1&memory_mb=16");
    let rows = guest("rkv-rows-stored");
    client.add_machine("rows", rows, limits).await;
    let add = json!({ "add": { "rows": 1_000, "bytes": 1_000_000 } });
    let (answer, grown) = measured(&mut cluster, add).await;
    answer.expect(507);
    assert!(grown < 100, "{grown} MiB");
}

/// Each deleted value stayed in memory until the next cut.
#[tokio::test]
async fn deleting_large_values_uses_less_memory_than_their_total_size() {
    let mut cluster = Cluster::start_with(1, &["--request-timeout-ms=60000"]).await;
    let (client, rows) = (cluster.client(1), guest("rkv-rows-stored"));
    client.add_machine("rows", rows, "&quota_mb=400").await;
    // Each of these is followed by a cut.
    for _ in 0..8 {
        let add = json!({ "add": { "rows": 36, "bytes": 1_000_000 } });
        measured(&mut cluster, add).await.0.expect(200);
    }
    cluster.restart_with(1, None).await;
    measured(&mut cluster, json!("note")).await.0.expect(200);
    let (answer, grown) = measured(&mut cluster, json!({ "remove": { "rows": 288 } })).await;
    answer.expect(200);
    assert!(grown < 220, "{grown} MiB");
}
