//! Commands that a follower forwards to the leader, on two nodes in this process.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use clap::Parser;
use rkv_kv_api::answer::Kind;
use rkv_kv_api::{Answer, Command, Message, PROTOCOL, Query};
use rkv_raft::{ClientCommand, ProposeError};

use super::Node;
use crate::cli::Flags;

const LOOPBACK: &str = "127.0.0.1:0";

async fn start(id: u64, dir: &Path, join: Vec<String>) -> Node {
    let id = id.to_string();
    let dir = dir.join(&id);
    let dir = dir.to_str().expect("a path");
    let flags = ["rkvd", "--id", &id, "--data-dir", dir];
    let addresses = ["--raft-addr", LOOPBACK, "--server-addr", LOOPBACK];
    let join = join.iter().flat_map(|address| ["--join", address]);
    let flags = Flags::parse_from(flags.into_iter().chain(addresses).chain(join));
    let config = flags.into_config().expect("valid flags");
    let started = Node::start(config, std::future::pending()).await;
    started
        .expect("the node starts")
        .expect("nothing interrupts it")
}

async fn propose(
    node: &Node,
    bytes: impl Into<Bytes>,
    protocol: Option<&str>,
) -> Result<Bytes, ProposeError> {
    let command = ClientCommand {
        bytes: bytes.into(),
        protocol: protocol.map(str::to_owned),
        ..ClientCommand::default()
    };
    node.consensus.main.commands.propose(command).await
}

async fn set(node: &Node, key: &str) -> Result<Bytes, ProposeError> {
    propose(node, Command::put(key, "x").encode_to_vec(), Some(PROTOCOL)).await
}

async fn exists(node: &Node, key: &str) -> bool {
    let query = Query::get(key).encode_to_vec().into();
    let answer = node.consensus.main.reads.linearizable(None, query).await;
    let answer = answer.expect("a quorum answers");
    match Answer::decode(answer).expect("an answer of the store").kind {
        Some(Kind::Range(range)) => range.kvs.iter().any(|kv| kv.value == b"x"),
        other => panic!("{other:?}"),
    }
}

/// Writes keys through one node until `stop` is set, and returns the outcome of each.
async fn write_until(
    node: &Node,
    prefix: &str,
    stop: &AtomicBool,
) -> Vec<(String, Result<Bytes, ProposeError>)> {
    let mut outcomes = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let key = format!("{prefix}-{}", outcomes.len());
        let outcome = set(node, &key).await;
        outcomes.push((key, outcome));
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    outcomes
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_writes_report_accurate_outcomes_even_during_leader_changes() {
    let dir = tempfile::tempdir().expect("a folder");
    let first = start(1, dir.path(), Vec::new()).await;
    let addr = first.consensus.node.local.http_addr.clone();
    let second = start(2, dir.path(), vec![addr]).await;

    let leader = second.consensus.node.expect_leader();
    assert!(
        matches!(leader, Err(ProposeError::NotLeader { id: 1, .. })),
        "{leader:?}"
    );
    let forwarded = set(&second, "a").await;
    assert!(forwarded.is_ok(), "{forwarded:?}");
    assert!(exists(&second, "a").await);

    let refused = propose(&second, &b"\xff\xff"[..], None).await;
    assert!(
        matches!(refused, Err(ProposeError::Refused(..))),
        "{refused:?}"
    );
    let other = propose(&second, "a command of another module", Some("other@1"));
    let refused = other.await;
    assert!(
        matches!(refused, Err(ProposeError::OtherProtocol(_))),
        "{refused:?}"
    );

    // While both nodes accept writes, leadership goes back and forth.
    let stop = AtomicBool::new(false);
    let transfer = async {
        for (leader, target) in [(&first, 2), (&second, 1), (&first, 2)] {
            tokio::time::sleep(Duration::from_millis(300)).await;
            let transferred = leader.consensus.leadership.transfer_to(target).await;
            transferred.expect("the other node can lead");
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
        stop.store(true, Ordering::Relaxed);
    };
    let (mut outcomes, through_second, ()) = tokio::join!(
        write_until(&first, "first", &stop),
        write_until(&second, "second", &stop),
        transfer
    );
    outcomes.extend(through_second);
    let mut done = [0, 0];
    for (key, outcome) in &outcomes {
        match outcome {
            Ok(_) => {
                assert!(exists(&first, key).await, "{key} is lost");
                done[usize::from(key.starts_with("second"))] += 1;
            }
            Err(ProposeError::Unknown(_)) => {}
            Err(error) => assert!(!exists(&first, key).await, "{key} exists: {error}"),
        }
    }
    assert!(done.iter().all(|done| *done > 0), "{done:?}");
    second.shutdown().await.expect("the log is closed");
    first.shutdown().await.expect("the log is closed");
}
