//! Small containers: a node says that it is full, and is not killed.

use reqwest::Method;
use rkv_tests::wait::{TIMEOUT, until};
use rkv_tests::{Cluster, MemoryLimit, key_path};

const MIB: usize = 1 << 20;

/// A node with this much memory.
async fn start(mebibytes: u64) -> (MemoryLimit, Cluster) {
    let group = MemoryLimit::new(mebibytes);
    let mut cluster = Cluster::empty(&[]);
    let id = cluster.prepare();
    cluster.node_mut(id).spec_mut().cgroup = Some(group.members());
    cluster.node_mut(id).start();
    cluster.ready().await;
    (group, cluster)
}

/// The process was killed at 34 MB of values.
#[tokio::test]
#[ignore = "needs root"]
async fn a_small_node_refuses_writes_before_its_memory_ends() {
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
async fn a_large_answer_does_not_end_a_small_node() {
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
