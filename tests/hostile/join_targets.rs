//! Addresses of other programs in requests to add a node, for example because of a typing error.

use std::net::SocketAddr;

use rkv_tests::{Cluster, Loopback, SteadyCluster, assert_contains, frame};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::health::{assert_healthy, wait_for_log};

/// Listens on a port and sends the same reply on each connection. `None`: closes it at once.
async fn listen(reply: Option<Vec<u8>>, listeners: &mut JoinSet<()>) -> SocketAddr {
    let address = Loopback::random().free().expect("a port on this address");
    let listener = TcpListener::bind(address).await.expect("a free port");
    listeners.spawn(async move {
        let mut open = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            let Some(reply) = &reply else { continue };
            // Fails if the node has already closed the connection.
            let _ = stream.write_all(reply).await;
            open.push(stream);
        }
    });
    address
}

#[tokio::test]
async fn a_program_that_is_not_a_node_is_not_added() {
    let steady = SteadyCluster::start().await;
    let before = steady.leader().stats().await;
    let members = (before.voters, before.learners);
    let mut listeners = JoinSet::new();
    for (what, reply) in [
        ("hangs up", None),
        ("sends nothing", Some(Vec::new())),
        (
            "speaks HTTP",
            Some(b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec()),
        ),
        ("sends garbage", Some(frame(&[0xa5; 100]))),
        ("claims a huge frame", Some(vec![0xff; 8])),
        (
            "speaks another version",
            Some(frame(b"rkvR\x08\x63\x10\x63\x32\x02\x12\0")),
        ),
        ("is cut off", Some(frame(b"rkvR\x08\x01\x2a\x09"))),
    ] {
        let address = listen(reply, &mut listeners).await;
        let answer = steady
            .leader()
            .post(&format!("/nodes/99?addr={address}"), "")
            .await;
        assert!((400..600).contains(&answer.status), "{what}: {answer}");
        let status = answer.status;
        let problem = answer.problem(status);
        assert!(!problem.detail.is_empty(), "{what}: {problem:?}");
    }
    let after = steady.leader().stats().await;
    assert_eq!((after.voters, after.learners), members);
    assert_healthy(&steady, "after-dialling").await;
}

#[tokio::test]
async fn a_node_of_another_cluster_is_refused_and_both_log_it() {
    let steady = SteadyCluster::start().await;
    // The other cluster has a node 1, too.
    let node = steady.role_ids().into_iter().find(|id| *id != 1);
    let node = node.expect("two different nodes");
    let address = steady.cluster().raft_addr(node);
    let other = Cluster::start(1).await;
    let path = format!("/nodes/{node}?addr={address}");
    let problem = other.client(1).post(&path, "").await.problem(409);
    assert_contains!(problem.detail, "it belongs to cluster");
    wait_for_log(&steady, node, "it belongs to cluster").await;
    assert_healthy(&steady, "after-another-cluster").await;
    let written = other.client(1);
    written.put("there", "x").await;
    written.assert_value("there", "x").await;
}
