//! Many expensive requests at the same time.

use reqwest::Method;
use rkv_tests::wait::{self, TIMEOUT, check};
use rkv_tests::{Answer, Cluster, Connection};

/// Sends the same request on many connections before it reads the answers.
async fn all_at_once(cluster: &Cluster, id: u64, count: usize, target: &str) -> Vec<Answer> {
    let address = cluster.http_addr(id);
    let mut connections = Vec::new();
    for _ in 0..count {
        connections.push(Connection::open(address).await);
    }
    let request = format!("{target} HTTP/1.1\r\nhost: {address}\r\ncontent-length: 0\r\n\r\n");
    for connection in &mut connections {
        connection.send(request.as_bytes()).await.expect("sent");
    }
    let mut answers = Vec::new();
    for connection in &mut connections {
        answers.push(connection.answer(TIMEOUT).await.expect("an answer"));
    }
    answers
}

/// Counts the answers with status 429. All others must be 200.
fn count_refused(answers: Vec<Answer>) -> usize {
    let mut refused = 0;
    for answer in answers {
        if answer.status != 200 {
            answer.problem(429);
            refused += 1;
        }
    }
    refused
}

/// Each such request uses a connection to every peer. Many at once once used all connections that a
/// peer accepts, so heartbeats failed.
#[tokio::test]
async fn requests_for_cluster_stats_do_not_block_heartbeats() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let leader = cluster.leader().await;
    let paused = cluster.follower().await;
    // A paused node keeps all requests waiting at the same time.
    cluster.node(paused).pause();
    let answers = all_at_once(&cluster, leader, 200, "GET /stats?scope=cluster").await;
    let refused = count_refused(answers);
    assert!(refused > 0, "200 at once were served");
    cluster.client(leader).put("meanwhile", "x").await;
    cluster.node(paused).resume();
    cluster.ready().await;
    for id in cluster.ids() {
        let log = cluster.node(id).log();
        assert!(!log.contains("connections already"), "{log}");
    }
}

/// Writes some mebibytes, so that copying the state takes a moment.
async fn fill(cluster: &Cluster, mebibytes: usize, byte: u8) {
    for number in 0..mebibytes {
        let value = vec![byte; 1 << 20];
        cluster
            .client(1)
            .put(&format!("large-{number}"), value)
            .await;
    }
}

#[tokio::test]
async fn only_one_dry_run_runs_at_a_time() {
    let cluster = Cluster::start(1).await;
    fill(&cluster, 8, b'a').await;
    let target = format!(
        "POST /fsm/modules/{}/dry-run",
        cluster.client(1).active_module().await
    );
    let answers = all_at_once(&cluster, 1, 20, &target).await;
    let count = answers.len();
    let refused = count_refused(answers);
    assert!(
        (1..count).contains(&refused),
        "{refused} of {count} were refused"
    );
}

/// The copy of the state was once not freed if the client disconnected.
#[tokio::test]
#[ignore = "needs much time"]
async fn a_dry_run_frees_its_memory_if_the_client_disconnects() {
    const ROUNDS: u8 = 30;
    const MEBIBYTES: usize = 4;
    let (cluster, client) = Cluster::single(&[]).await;
    // Otherwise the store keeps the values that are replaced.
    let history = "/history?max_changes=1";
    let limited = client.send(Method::PUT, history, "").await;
    limited.expect(200);
    fill(&cluster, MEBIBYTES, 0).await;
    let module = client.active_module().await;
    let address = cluster.http_addr(1);
    let request = format!(
        "POST /fsm/modules/{module}/dry-run HTTP/1.1\r\nhost: {address}\r\ncontent-length: 0\r\n\r\n"
    );
    for round in 1..=ROUNDS {
        let connection = Connection::begin(address, &request).await;
        // After this answer, the dry run has probably started.
        client.get("/health").await.expect(200);
        drop(connection);
        fill(&cluster, MEBIBYTES, round).await;
    }
    let memory = client.stats().await.fsm.memory_bytes;
    println!("{} MiB of memory after {ROUNDS} rounds", memory >> 20);
    assert!(memory < 64 << 20, "the module has {memory} bytes");
}

/// Answers that a client does not read were once kept without a time limit.
#[tokio::test]
async fn a_client_that_does_not_read_is_disconnected() {
    const REQUESTS: usize = 64;
    let (cluster, client) = Cluster::single(&["--body-timeout-ms", "1500"]).await;
    client.put("large", vec![7; 1 << 20]).await;
    let node = cluster.node(1);
    let address = node.spec().http_addr;
    let before = node.open_files();
    let mut connections = Vec::new();
    let requests = format!("GET /keys/large HTTP/1.1\r\nhost: {address}\r\n\r\n").repeat(REQUESTS);
    for _ in 0..20 {
        connections.push(Connection::begin(address, &requests).await);
    }
    client.put("meanwhile", "x").await;
    wait::until("the connections are closed", TIMEOUT, async || {
        let open = node.open_files();
        check(open <= before + 2, || {
            format!("{open} files, {before} before")
        })
    })
    .await;
    drop(connections);
}
