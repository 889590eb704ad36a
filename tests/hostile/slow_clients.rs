//! Clients that send one byte at a time, or endless bodies.

use std::time::Duration;

use rkv_tests::wait::TIMEOUT;
use rkv_tests::{Answer, Cluster, Connection, Ended};
use tokio::task::JoinSet;

/// Timeouts for the head and the body of a request.
const SHORT_TIMEOUTS: [&str; 4] = ["--head-timeout-ms", "2000", "--body-timeout-ms", "2000"];

/// Pause of a slow client between two bytes.
const BYTE_INTERVAL: Duration = Duration::from_millis(50);

const SLOW_CLIENTS: usize = 50;

/// The highest accepted growth of the node while it receives endless bodies. Allocators keep some
/// memory.
const GROWTH_BYTES: u64 = 64 << 20;

/// The most that a client may be able to send: more than the buffers of both sides and what the
/// node discards so that its answer arrives.
const MAX_SENT_BYTES: usize = 256 << 20;

/// Sends `bytes` repeatedly, one by one, until the node answers or closes the connection.
async fn send_slowly(connection: &mut Connection, bytes: &[u8]) -> Option<Answer> {
    for byte in bytes.iter().cycle() {
        if connection.send(&[*byte]).await.is_err() {
            break;
        }
        match connection.answer(BYTE_INTERVAL).await {
            Ok(answer) => return Some(answer),
            Err(Ended::Closed) => return None,
            Err(Ended::StillOpen) => {}
        }
    }
    connection.answered()
}

/// Starts slow clients that send `first` at once and then `then` slowly, checks that other clients
/// are served, and returns the answers.
async fn with_slow_clients(
    cluster: &Cluster,
    first: &'static str,
    then: &'static [u8],
) -> Vec<Option<Answer>> {
    let address = cluster.http_addr(1);
    let mut clients = JoinSet::new();
    for _ in 0..SLOW_CLIENTS {
        let mut connection = Connection::begin(address, first).await;
        clients.spawn(async move {
            let sending = send_slowly(&mut connection, then);
            let refused = tokio::time::timeout(TIMEOUT, sending).await;
            refused.expect("a slow client is given up")
        });
    }
    for round in 0..20 {
        let value = format!("{round}");
        cluster.client(1).put("meanwhile", value.clone()).await;
        cluster.client(1).assert_value("meanwhile", &value).await;
    }
    clients.join_all().await
}

#[tokio::test]
async fn a_slow_request_head_is_refused_and_does_not_delay_others() {
    let cluster = Cluster::start_with(1, &SHORT_TIMEOUTS).await;
    let head = "GET /health HTTP/1.1\r\nhost: slow\r\nx-slow: ";
    for answer in with_slow_clients(&cluster, head, b"slow").await {
        let is_refused = answer.is_none_or(|answer| (400..500).contains(&answer.status));
        assert!(is_refused, "half a head was answered");
    }
}

#[tokio::test]
async fn a_slow_body_is_refused_and_does_not_delay_others() {
    let cluster = Cluster::start_with(1, &SHORT_TIMEOUTS).await;
    let head = "POST /keys/slow HTTP/1.1\r\nhost: slow\r\ncontent-length: 100000\r\n\r\n";
    for answer in with_slow_clients(&cluster, head, b"slow").await {
        let problem = answer.expect("an answer").problem(408);
        assert_eq!(problem.code, "slow_body");
        assert!(problem.retryable);
        assert_eq!(problem.outcome.as_deref(), Some("not_applied"));
    }
    assert_eq!(cluster.client(1).value("slow").await, None);
}

#[tokio::test]
async fn an_incomplete_body_is_refused_and_an_idle_connection_is_closed() {
    let cluster = Cluster::start_with(1, &SHORT_TIMEOUTS).await;
    let address = cluster.http_addr(1);
    let mut connection = Connection::open(address).await;
    let head =
        format!("POST /keys/half HTTP/1.1\r\nhost: {address}\r\ncontent-length: 9\r\n\r\nhalf");
    connection.exchange(&head).await.problem(408);
    assert_eq!(cluster.client(1).value("half").await, None);

    let mut idle = Connection::open(address).await;
    let request = format!("GET /health HTTP/1.1\r\nhost: {address}\r\n\r\n");
    idle.exchange(&request).await.expect(200);
    let ended = idle.answer(TIMEOUT).await.expect_err("no request");
    assert!(matches!(ended, Ended::Closed), "{ended}");
}

/// Sends an endless chunked body until the node answers or closes the connection.
async fn send_without_end(mut connection: Connection) -> Option<Answer> {
    let chunk = [
        format!("{:x}\r\n", 1 << 16).as_bytes(),
        &[b'x'; 1 << 16],
        b"\r\n",
    ]
    .concat();
    let mut sent = 0;
    loop {
        if let Some(answer) = connection.answered() {
            return Some(answer);
        }
        if connection.send(&chunk).await.is_err() {
            return connection.answered();
        }
        sent += chunk.len();
        assert!(
            sent < MAX_SENT_BYTES,
            "the node took {sent} bytes of a small body"
        );
    }
}

#[tokio::test]
async fn endless_bodies_are_refused_and_use_no_memory() {
    let cluster = Cluster::start(1).await;
    let node = cluster.node(1);
    let address = node.spec().http_addr;
    let before = node.resident_bytes();
    let mut clients = JoinSet::new();
    for path in ["/keys/endless", "/keys", "/fsm/apply", "/fsm/query"] {
        let mut connection = Connection::open(address).await;
        let head = format!(
            "POST {path} HTTP/1.1\r\nhost: {address}\r\ntransfer-encoding: chunked\r\n\r\n"
        );
        connection.send(head.as_bytes()).await.expect("sent");
        clients.spawn(send_without_end(connection));
    }
    // The answer can be lost if the connection is reset.
    for answer in clients.join_all().await.into_iter().flatten() {
        answer.problem(413);
    }
    let grown = node.resident_bytes().saturating_sub(before);
    println!("grown by {} KiB", grown >> 10);
    assert!(grown < GROWTH_BYTES, "it grew by {grown} bytes");
    assert_eq!(cluster.client(1).value("endless").await, None);
}
