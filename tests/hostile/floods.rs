//! Very many connections at the same time.

use std::time::Duration;

use rkv_tests::{Cluster, Connection, raise_open_files};

const IDLE: usize = 10_000;

/// Open files that the node, this test and other programs need.
const OTHERS: usize = 3_000;

/// The number of idle connections that the limit of open files permits. A node uses up to half of
/// the limit for other things than HTTP.
fn idle_connections(open_files: usize) -> usize {
    let left = open_files.saturating_sub(OTHERS).max(open_files / 4);
    IDLE.min(left)
}

/// The highest accepted memory use of an idle connection. It needs about 10 KiB, and allocators
/// round up.
const IDLE_BYTES: u64 = 24 << 10;

#[tokio::test]
#[ignore = "needs much time"]
async fn ten_thousand_idle_connections_do_not_block_other_clients() {
    let open_files = raise_open_files();
    let count = idle_connections(open_files);
    let (cluster, client) = Cluster::single(&[]).await;
    let node = cluster.node(1);
    let address = node.spec().http_addr;
    client.put("before", "x").await;
    let before = node.resident_bytes();
    let request = format!("GET /health HTTP/1.1\r\nhost: {address}\r\n\r\n");
    let mut idle = Vec::with_capacity(count);
    for number in 0..count {
        let mut connection = Connection::open(address).await;
        // Half of them send nothing, the others one request.
        if number % 2 == 0 {
            connection.exchange(&request).await.expect(200);
        }
        idle.push(connection);
    }
    let grown = node.resident_bytes().saturating_sub(before);
    println!(
        "{count} idle connections of {IDLE} (open files: {open_files}): {} KiB each",
        (grown >> 10) / count as u64
    );
    assert!(
        grown < count as u64 * IDLE_BYTES,
        "it grew by {grown} bytes"
    );

    for round in 0..100 {
        let value = round.to_string();
        client.put("meanwhile", value.clone()).await;
        client.assert_value("meanwhile", &value).await;
    }
    // The idle connections were kept: the last one can still send a request.
    let last = idle.last_mut().expect("a connection");
    last.exchange(&request).await.expect(200);
}

/// The announced `content-length` was once allocated at once.
#[tokio::test]
async fn a_large_content_length_allocates_no_memory_before_the_body_arrives() {
    const ANNOUNCED: usize = 500;
    const GROWTH_BYTES: u64 = 64 << 20;
    let (cluster, client) = Cluster::single(&["--body-timeout-ms", "1500"]).await;
    // The first command creates the store's instance, which reserves addresses for its memory.
    client.put("before", "x").await;
    let node = cluster.node(1);
    let address = node.spec().http_addr;
    let (before, virtual_before) = (node.resident_bytes(), node.virtual_bytes());
    let head = format!(
        "POST /fsm/modules HTTP/1.1\r\nhost: {address}\r\ncontent-length: {}\r\n\r\n\0asm",
        32 << 20
    );
    let mut connections = Vec::new();
    for _ in 0..ANNOUNCED {
        connections.push(Connection::begin(address, &head).await);
    }
    // After this answer, the handlers have probably seen the requests.
    client.put("meanwhile", "x").await;
    let grown = node.resident_bytes().saturating_sub(before);
    let reserved = node.virtual_bytes().saturating_sub(virtual_before);
    println!(
        "{} KiB resident, {} KiB reserved",
        grown >> 10,
        reserved >> 10
    );
    assert!(grown < GROWTH_BYTES, "it grew by {grown} bytes");
    assert!(reserved < 1 << 30, "it reserved {reserved} bytes");
    for connection in &mut connections {
        let answer = connection.answer(Duration::from_secs(60)).await;
        answer.expect("an answer").problem(408);
    }
}
