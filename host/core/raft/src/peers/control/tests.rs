use std::net::Ipv4Addr;

use openraft::raft::AppendEntriesRequest;
use rkv_wire::Vote;
use tokio::net::TcpListener;
use tokio::sync::Notify;

use super::*;
use crate::peers::frame::next_frame;
use crate::peers::testing::{accept_hello, local, plain, target, welcome};

const SHORT: Duration = Duration::from_millis(20);
const LONG: Duration = Duration::from_secs(60);

async fn lane_and_listener() -> (ControlLane, TcpListener) {
    // An address of its own, so that no other test gets the port after the listener is closed.
    let ip = Ipv4Addr::new(127, fastrand::u8(1..), fastrand::u8(..), 1);
    let listener = TcpListener::bind((ip, 0)).await.unwrap();
    (ControlLane::new(local(), target(&listener)), listener)
}

/// Accepts one connection, and welcomes it after `delay`. A second dial is refused.
async fn accept_once(listener: TcpListener, delay: impl Future) -> Connection {
    let (stream, _) = listener.accept().await.unwrap();
    drop(listener);
    delay.await;
    let mut connection = plain(stream);
    let welcomed = accept_hello(&mut connection, Ok(welcome()));
    welcomed.await.unwrap().unwrap();
    connection
}

/// Answers the next request with its id.
async fn answer(connection: &mut Connection) {
    let Envelope::<ControlRequest> { id, .. } = receive(connection).await.unwrap();
    let message = ControlResponse::ReadIndex(id);
    send(connection, &Envelope { id, message }).await.unwrap();
}

async fn expect_answer(lane: &ControlLane, request: ControlRequest, id: u64) {
    let answer = lane.call(request, LONG).await;
    assert!(
        matches!(answer, Ok(ControlResponse::ReadIndex(index)) if index == id),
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

fn vote_check() -> ControlRequest {
    ControlRequest::IsLatest(Vote::new_committed(1, 1))
}

/// The listener is closed, so a request that needs a new connection fails.
async fn expect_dial(lane: &ControlLane, request: ControlRequest) {
    let answer = lane.call(request, LONG).await;
    assert!(matches!(answer, Err(CallError::Dial(_))), "{answer:?}");
}

/// A lane with one idle connection, whose request 0 is answered, and the peer's end of that connection.
async fn connected() -> (ControlLane, Connection) {
    let (lane, listener) = lane_and_listener().await;
    let peer = async {
        let mut connection = accept_once(listener, async {}).await;
        answer(&mut connection).await;
        connection
    };
    let (peer, ()) = tokio::join!(peer, expect_answer(&lane, ControlRequest::Status, 0));
    (lane, peer)
}

#[tokio::test]
async fn a_request_reuses_the_pending_connection_attempt_of_a_timed_out_request() {
    let (lane, listener) = lane_and_listener().await;
    let is_late = Notify::new();
    let slow_peer = async { answer(&mut accept_once(listener, is_late.notified()).await).await };
    let requests = async {
        expect_timeout(&lane, ControlRequest::Status).await;
        is_late.notify_one();
        expect_answer(&lane, ControlRequest::Status, 0).await;
    };
    tokio::join!(slow_peer, requests);
}

#[tokio::test]
async fn timed_out_requests_keep_the_connection_and_late_responses_are_not_mismatched() {
    for (request, late) in [(heartbeat(), 2), (vote_check(), 8)] {
        let (lane, mut peer) = connected().await;
        for _ in 1..late {
            expect_timeout(&lane, request.clone()).await;
        }
        // openraft's own timeout drops the call.
        let dropped = tokio::time::timeout(SHORT, lane.call(request.clone(), LONG)).await;
        assert!(dropped.is_err());
        expect_dial(&lane, ControlRequest::Status).await;
        let answers = async {
            for _ in 0..=late {
                answer(&mut peer).await;
            }
        };
        tokio::join!(expect_answer(&lane, request.clone(), late + 1), answers);
        let next = match request {
            ControlRequest::Heartbeat(_) => heartbeat(),
            _ => ControlRequest::Status,
        };
        tokio::join!(expect_answer(&lane, next, late + 2), answer(&mut peer));
    }
}

#[tokio::test]
async fn other_requests_do_not_take_the_connection_of_heartbeats() {
    let (lane, mut peer) = connected().await;
    for id in 1..3 {
        tokio::join!(expect_answer(&lane, heartbeat(), id), answer(&mut peer));
        expect_dial(&lane, vote_check()).await;
    }
}

#[tokio::test]
async fn a_status_request_to_a_peer_measures_the_round_trip_time() {
    let (lane, mut peer) = connected().await;
    assert_eq!(lane.round_trips.distance(), Duration::ZERO);
    let report = ControlRequest::Report {
        durable: crate::peers::Durable::default(),
        set_back: None,
    };
    tokio::join!(expect_answer(&lane, report, 1), answer(&mut peer));
    assert_ne!(lane.round_trips.distance(), Duration::ZERO);
}

#[tokio::test]
async fn a_connection_is_closed_after_too_many_late_answers() {
    for (request, times) in [
        (heartbeat(), 3),
        (vote_check(), 9),
        (ControlRequest::Status, 1),
    ] {
        let (lane, _peer) = connected().await;
        for _ in 0..times {
            expect_timeout(&lane, request.clone()).await;
        }
        expect_dial(&lane, request).await;
    }
}

#[tokio::test]
async fn a_connection_is_closed_after_an_answer_with_another_id() {
    let (lane, mut peer) = connected().await;
    let message = ControlResponse::IsLatest(true);
    send(&mut peer, &Envelope { id: 0, message }).await.unwrap();
    for _ in 0..2 {
        expect_dial(&lane, vote_check()).await;
    }
}

#[tokio::test]
async fn a_connection_with_a_pending_request_is_discarded_after_the_peer_address_changes() {
    let (lane, mut peer) = connected().await;
    let moves = async {
        next_frame(&mut peer).await.unwrap();
        lane.retarget(Target {
            addr: "elsewhere.invalid:1".to_owned(),
            ..lane.target()
        });
    };
    tokio::select! {
        answer = lane.call(heartbeat(), LONG) => panic!("{answer:?}"),
        () = moves => {}
    }
    assert!(lane.reserved.lock().is_empty());
}

#[tokio::test]
async fn repeated_heartbeat_timeouts_cause_a_new_dial_instead_of_trying_idle_connections() {
    let (lane, _peer) = connected().await;
    let (other, _other_peer) = connected().await;
    lane.idle.lock().append(&mut other.idle.lock());
    for _ in 0..3 {
        expect_timeout(&lane, heartbeat()).await;
    }
    expect_dial(&lane, heartbeat()).await;
}
