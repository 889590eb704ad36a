//! Limits of open files: the node raises its soft limit and reserves descriptors for other things
//! than HTTP.

use std::process::Command;
use std::time::Instant;

use rkv_tests::wait::TIMEOUT;
use rkv_tests::{Cluster, Connection, Process, assert_contains};

/// Limits that the shell sets for the node. The soft limit is too low to start with.
const SOFT: u32 = 40;
const HARD: u32 = 300;

/// HTTP connections that are accepted with this hard limit: half of it.
const SERVED: usize = 150;

/// More than the number of accepted connections, and than the number of free descriptors.
const SLOW: usize = 400;

/// Connections with an incomplete request head once used all places for a minute.
#[tokio::test]
async fn a_node_raises_its_open_file_limit_and_slow_clients_cannot_exhaust_descriptors() {
    let mut cluster = Cluster::empty(&[]);
    let id = cluster.prepare();
    let spec = cluster.node(id).spec().clone();
    let daemon = spec.command();
    let mut command = Command::new("sh");
    let limited = format!("ulimit -Sn {SOFT} && ulimit -Hn {HARD} && exec \"$0\" \"$@\"");
    command.arg("-c").arg(limited);
    command.arg(daemon.get_program()).args(daemon.get_args());
    let log = cluster.folder().join("limited.log");
    let process = Process::spawn(command, &log).expect("a shell");
    process.wait_for_log("\"ready\"", TIMEOUT).await;
    let warning = format!("so {SERVED} HTTP connections are served at once");
    assert_contains!(process.log(), &warning);

    let client = cluster.client(id);
    client.put("before", "x").await;
    let mut slow = Vec::new();
    for _ in 0..SLOW {
        let mut connection = Connection::open(spec.http_addr).await;
        // Fails if the node has already closed the connection to accept another one.
        let _ = connection.send(b"GET /health HTTP/1.1\r\nhost: slo").await;
        slow.push(connection);
    }
    let before = Instant::now();
    client.put("meanwhile", "x").await;
    client.assert_value("meanwhile", "x").await;
    println!(
        "served beside {SLOW} slow clients after {:?}",
        before.elapsed()
    );
    drop(slow);
    client.put("after", "x").await;
    let log = process.log();
    for symptom in ["cannot accept", "panicked", "Too many open files"] {
        assert!(!log.contains(symptom), "{log}");
    }
}
