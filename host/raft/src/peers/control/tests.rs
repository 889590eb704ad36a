use openraft::raft::AppendEntriesRequest;
use rkv_types::NodeInfo;
use rkv_wire::Vote;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use super::super::frame::connection;
use super::super::handshake::{Support, Welcome, receive};
use super::*;

const SHORT: Duration = Duration::from_millis(20);
const LONG: Duration = Duration::from_secs(60);

async fn lane_and_listener(dir: &std::path::Path) -> (ControlLane, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = Target {
        id: 2,
        addr: listener.local_addr().unwrap().to_string(),
        instance: None,
    };
    let local = Arc::new(Local::for_test(dir));
    (ControlLane::new(local, target), listener)
}

/// Accepts one connection, and welcomes it after `delay`. A second dial is refused.
async fn accept_once(listener: TcpListener, delay: impl Future) -> Connection<TcpStream> {
    let (stream, _) = listener.accept().await.unwrap();
    drop(listener);
    delay.await;
    let mut connection = connection(stream);
    let welcomed = receive(&mut connection, async |_| {
        Ok(Welcome {
            support: Support::own(),
            id: 2,
            node: NodeInfo::default(),
        })
    });
    welcomed.await.unwrap().unwrap();
    connection
}

/// Answers the next request with its id.
async fn answer(connection: &mut Connection<TcpStream>) {
    let frame = connection.next().await.unwrap().unwrap();
    let Envelope::<ControlRequest> { id, .. } = decode_message(frame).unwrap();
    let message = ControlResponse::ReadIndex(id);
    send(connection, &Envelope { id, message }).await.unwrap();
}

async fn expect_answer(lane: &ControlLane, request: ControlRequest, id: u64) {
    let answer = lane.call(request, LONG).await;
    assert!(
        matches!(answer, Ok(ControlResponse::ReadIndex(it)) if it == id),
        "{answer:?}"
    );
}

async fn expect_timeout(lane: &ControlLane, request: ControlRequest) {
    let answer = lane.call(request, SHORT).await;
    assert!(
        matches!(answer, Err(CallError::Deadline { .. })),
        "{answer:?}"
    );
}

fn heartbeat() -> ControlRequest {
    ControlRequest::Heartbeat(AppendEntriesRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    })
}

/// A lane with one idle connection, whose request 0 is answered, and the peer's end of that connection.
async fn connected(dir: &std::path::Path) -> (ControlLane, Connection<TcpStream>) {
    let (lane, listener) = lane_and_listener(dir).await;
    let peer = async {
        let mut connection = accept_once(listener, async {}).await;
        answer(&mut connection).await;
        connection
    };
    let (peer, ()) = tokio::join!(peer, expect_answer(&lane, heartbeat(), 0));
    (lane, peer)
}

#[tokio::test]
async fn a_request_continues_the_dial_of_one_that_timed_out() {
    let dir = tempfile::tempdir().unwrap();
    let (lane, listener) = lane_and_listener(dir.path()).await;
    let is_late = Notify::new();
    let slow_peer = async { answer(&mut accept_once(listener, is_late.notified()).await).await };
    let requests = async {
        expect_timeout(&lane, ControlRequest::ReadIndex).await;
        is_late.notify_one();
        expect_answer(&lane, ControlRequest::ReadIndex, 0).await;
    };
    tokio::join!(slow_peer, requests);
}

#[tokio::test]
async fn late_heartbeats_and_vote_checks_keep_their_connection_and_get_only_their_own_answers() {
    let dir = tempfile::tempdir().unwrap();
    let (lane, mut peer) = connected(dir.path()).await;
    expect_timeout(&lane, ControlRequest::IsLatest(Vote::new_committed(1, 1))).await;
    for _ in 2..MAX_LATE_ANSWERS {
        expect_timeout(&lane, heartbeat()).await;
    }
    // openraft's own timeout drops the call.
    let dropped = tokio::time::timeout(SHORT, lane.call(heartbeat(), LONG)).await;
    assert!(dropped.is_err());
    let last = MAX_LATE_ANSWERS + 1;
    let answers = async {
        for _ in 1..=last {
            answer(&mut peer).await;
        }
    };
    tokio::join!(expect_answer(&lane, heartbeat(), last), answers);
}

#[tokio::test]
async fn a_connection_is_closed_after_too_many_late_heartbeats_or_one_other_late_request() {
    let late = MAX_LATE_ANSWERS + 1;
    for (request, times) in [(heartbeat(), late), (ControlRequest::Status, 1)] {
        let dir = tempfile::tempdir().unwrap();
        let (lane, _peer) = connected(dir.path()).await;
        for _ in 0..times {
            expect_timeout(&lane, request.clone()).await;
        }
        assert!(lane.idle.lock().is_empty());
    }
}
