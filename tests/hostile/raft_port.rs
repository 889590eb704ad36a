//! The raft port accepts only members. Others are refused with a logged reason and do not affect
//! members.

use std::net::IpAddr;
use std::sync::OnceLock;

use rkv_tests::wait::TIMEOUT;
use rkv_tests::{HandshakeReply, Loopback, RaftHello, RaftLane, RaftSocket, SteadyCluster, frame};

use crate::health::{assert_healthy, wait_for_log};

/// One address for all clients of this file, because the log repeats equal refusals from the same
/// address only once.
fn client_ip() -> IpAddr {
    static ADDRESS: OnceLock<IpAddr> = OnceLock::new();
    *ADDRESS.get_or_init(unused_ip)
}

/// An unused address of this machine.
fn unused_ip() -> IpAddr {
    let mut loopback = Loopback::random();
    loopback.free().expect("a port on this address").ip()
}

/// A handshake that the node accepts, from an unknown node. The cluster id comes from a refusal: it
/// is not secret.
async fn valid_hello(steady: &SteadyCluster, node: u64) -> RaftHello {
    let address = steady.cluster().raft_addr(node);
    let mut socket = RaftSocket::open(client_ip(), address).await;
    let hello = RaftHello::to(node);
    match socket.handshake(&hello, TIMEOUT).await.expect("an answer") {
        HandshakeReply::OtherCluster(cluster) => RaftHello { cluster, ..hello },
        other => panic!("unexpected answer {other:?}"),
    }
}

/// Invalid messages, and what the node logs for each.
fn invalid_messages(node: u64, valid_hello: &RaftHello) -> Vec<(Vec<u8>, String)> {
    let hello = RaftHello::to(node);
    let other_version = RaftHello {
        version: 99,
        ..valid_hello.clone()
    };
    let other_node = RaftHello {
        to: 99,
        ..valid_hello.clone()
    };
    // The id of a member with another data directory.
    let impostor = RaftHello {
        from: u8::try_from(node % 3 + 1).expect("a small id"),
        ..valid_hello.clone()
    };
    let whole = valid_hello.frame();
    let words = [
        (hello.frame(), "it belongs to cluster"),
        (other_version.frame(), "the dialling node 99 to 99"),
        (other_node.frame(), &format!("belongs to node {node}")),
        (impostor.frame(), "is not the one that the cluster knows"),
        (frame(&[0xa5; 300]), "not an rkv raft connection"),
        (
            b"GET / HTTP/1.1\r\n\r\n".to_vec(),
            "bytes where 4096 are the most",
        ),
        (vec![0xff; 4096], "a frame of 4294967295 bytes"),
        (frame(&[0; 4097]), "a frame of 4097 bytes"),
        (frame(&whole[4..whole.len() - 1]), "undecodable message"),
        (whole[..9].to_vec(), "no handshake within 2s"),
        (Vec::new(), "no handshake within 2s"),
    ];
    let owned = |(bytes, reason): (Vec<u8>, &str)| (bytes, reason.to_owned());
    words.into_iter().map(owned).collect()
}

async fn send_invalid_messages(steady: &SteadyCluster, node: u64) {
    let address = steady.cluster().raft_addr(node);
    let valid_hello = valid_hello(steady, node).await;
    for (bytes, reason) in invalid_messages(node, &valid_hello) {
        let mut socket = RaftSocket::open(client_ip(), address).await;
        // Fails if the node has already closed the connection.
        let _ = socket.send(&bytes).await;
        let closed = socket.closed(TIMEOUT).await;
        closed.unwrap_or_else(|ended| panic!("{reason}: {ended}"));
        wait_for_log(steady, node, &reason).await;
    }
}

#[tokio::test]
async fn connections_that_are_not_from_members_are_refused_with_a_logged_reason() {
    let steady = SteadyCluster::start().await;
    let [leader, follower] = steady.role_ids();
    tokio::join!(
        send_invalid_messages(&steady, leader),
        send_invalid_messages(&steady, follower)
    );
    assert_healthy(&steady, "after-refusals").await;
}

#[tokio::test]
async fn a_peer_that_sends_garbage_is_disconnected_with_a_logged_reason() {
    // The request id, session 1, and the vote of a leader of term 0.
    const EMPTY_APPEND: [u8; 12] = [0, 0, 0, 0, 0, 0, 0, 0, 0x08, 1, 0x12, 0];
    let steady = SteadyCluster::start().await;
    let [node, _] = steady.role_ids();
    let address = steady.cluster().raft_addr(node);
    let valid_hello = valid_hello(&steady, node).await;
    let over = |most: u32| (most + 1).to_be_bytes().to_vec();
    let garbage = frame(&[0xff; 64]);
    for (lane, bytes, reason) in [
        (RaftLane::Control, garbage.clone(), "undecodable message"),
        (RaftLane::Append, garbage.clone(), "undecodable message"),
        (RaftLane::Snapshot, garbage.clone(), "undecodable message"),
        (RaftLane::Control, over(1 << 20), "a frame of 1048577 bytes"),
        (
            RaftLane::Append,
            over(64 << 20),
            "a frame of 67108865 bytes",
        ),
        (
            RaftLane::Snapshot,
            over(2 << 20),
            "a frame of 2097153 bytes",
        ),
        (
            RaftLane::Append,
            [frame(&EMPTY_APPEND), garbage.clone()].concat(),
            "undecodable message",
        ),
    ] {
        let mut socket = RaftSocket::open(client_ip(), address).await;
        let hello = RaftHello {
            lane,
            ..valid_hello.clone()
        };
        let greeted = socket.handshake(&hello, TIMEOUT).await.expect("an answer");
        assert!(matches!(greeted, HandshakeReply::Welcome(_)), "{greeted:?}");
        socket.send(&bytes).await.expect("sent");
        let closed = socket.closed(TIMEOUT).await;
        closed.unwrap_or_else(|ended| panic!("{lane:?}, {reason}: {ended}"));
        wait_for_log(&steady, node, reason).await;
    }
    assert_healthy(&steady, "after-garbage").await;
}

/// 512 silent connections once used all places, for five seconds each.
#[tokio::test]
async fn silent_connections_do_not_block_peers() {
    const SILENT: usize = 600;
    let steady = SteadyCluster::start().await;
    let [node, _] = steady.role_ids();
    let address = steady.cluster().raft_addr(node);
    let hello = valid_hello(&steady, node).await;
    let flood_ip = unused_ip();
    let mut silent = Vec::new();
    for _ in 0..SILENT {
        silent.push(RaftSocket::open(flood_ip, address).await);
    }
    for source in [client_ip(), flood_ip] {
        let mut peer = RaftSocket::open(source, address).await;
        let greeted = peer.handshake(&hello, TIMEOUT).await;
        let greeted = greeted.unwrap_or_else(|ended| panic!("a peer from {source}: {ended}"));
        assert!(matches!(greeted, HandshakeReply::Welcome(_)), "{greeted:?}");
    }
    assert_healthy(&steady, "meanwhile-silence").await;
    for socket in &mut silent {
        socket
            .closed(TIMEOUT)
            .await
            .expect("silent connections are closed");
    }
}

#[tokio::test]
async fn unknown_nodes_cannot_exhaust_the_connection_slots_of_members() {
    const MANY: usize = 100;
    let steady = SteadyCluster::start().await;
    // Not the node to which other tests of this file connect.
    let [member, node] = steady.role_ids();
    let address = steady.cluster().raft_addr(node);
    let hello = valid_hello(&steady, node).await;
    let mut unknown = Vec::new();
    let mut refused = 0;
    for _ in 0..MANY {
        let mut socket = RaftSocket::open(client_ip(), address).await;
        match socket.handshake(&hello, TIMEOUT).await.expect("an answer") {
            HandshakeReply::Welcome(_) => unknown.push(socket),
            HandshakeReply::Refused => refused += 1,
            HandshakeReply::OtherCluster(_) => panic!("it was this cluster"),
        }
    }
    assert!(refused > 0, "{} unknown nodes were accepted", unknown.len());
    wait_for_log(&steady, node, "hold 64 connections already").await;

    let address_of_member = steady.cluster().raft_addr(member);
    let to_member = RaftHello {
        to: u8::try_from(member).expect("a small id"),
        ..hello.clone()
    };
    let mut socket = RaftSocket::open(client_ip(), address_of_member).await;
    let Ok(HandshakeReply::Welcome(instance)) = socket.handshake(&to_member, TIMEOUT).await else {
        panic!("the other node has free places");
    };
    let as_member = RaftHello {
        from: to_member.to,
        from_instance: instance,
        ..hello
    };
    let mut socket = RaftSocket::open(client_ip(), address).await;
    let greeted = socket
        .handshake(&as_member, TIMEOUT)
        .await
        .expect("an answer");
    assert!(matches!(greeted, HandshakeReply::Welcome(_)), "{greeted:?}");
    assert_healthy(&steady, "meanwhile-unknown").await;
}
