//! Events: every listener gets each event once and in order, from any node.

use reqwest::Method;
use rkv_tests::wait::{TIMEOUT, check, eventually};
use rkv_tests::{Client, Cluster, EventStream, SentEvent, StreamEnd};

use crate::guests::{faulty, fsm, lock, upload};

/// Starts a cluster and activates a module with an empty state. Returns the leader, too.
async fn start(size: u64, flags: &[&str], bytes: bytes::Bytes) -> (Cluster, u64) {
    let mut cluster = Cluster::start_with(size, flags).await;
    let module = upload(&mut cluster, bytes).await;
    let leader = cluster.leader().await;
    let target = format!("/fsm/activate?module={module}&state=reset&memory_mb=64");
    cluster.client(leader).post(&target, "").await.expect(200);
    (cluster, leader)
}

async fn apply(client: &Client, command: &str) {
    client
        .post("/fsm/apply", command.to_owned())
        .await
        .expect(200);
}

async fn listen(client: &Client, query: &str, last: Option<&str>) -> EventStream {
    let stream = client.listen(&format!("/fsm/events{query}"), last).await;
    stream.unwrap_or_else(|answer| panic!("{answer}"))
}

/// The oldest event id from which a node can continue.
async fn oldest(client: &Client) -> String {
    let answer = client.listen("/fsm/events?after=0", None).await;
    let problem = answer.expect_err("the oldest events are gone").problem(410);
    assert_eq!(problem.code, "events_gone");
    let oldest = problem.detail.rsplit(' ').next();
    oldest.expect("the last word").to_owned()
}

/// The id of an event as numbers.
fn position(event: &SentEvent) -> (u64, u32) {
    let (index, position) = event.id.split_once('.').expect("an event's id");
    (
        index.parse().expect("an index"),
        position.parse().expect("a position"),
    )
}

/// The log index of the command, and the number of the event within it.
fn number(event: &SentEvent) -> (u64, u32) {
    let data = event.json();
    assert_eq!(data.key.as_str(), "emitted");
    assert_eq!(data.index, position(event).0);
    (data.index, data.text.parse().expect("a number"))
}

#[tokio::test]
async fn every_node_sends_the_same_events_with_the_same_ids() {
    let (cluster, leader) = start(3, &[], lock()).await;
    let client = cluster.client(leader);
    let mut streams = Vec::new();
    for id in cluster.ids() {
        let client = cluster.client(id);
        let all = listen(&client, "", None).await;
        let of_db = listen(&client, "?key=db", None).await;
        let of_others = listen(&client, "?prefix=other", None).await;
        streams.push((all, of_db, of_others));
    }
    let acquire = |lock: &str, owner: &str, ttl_ms: u32| {
        format!(r#"{{"acquire":{{"lock":"{lock}","owner":"{owner}","ttl_ms":{ttl_ms}}}}}"#)
    };
    apply(&client, &acquire("db", "a", 1)).await;
    // The lease ends by itself: no command follows.
    let mut reported = Vec::new();
    for (_, of_db, _) in &mut streams {
        reported.push(of_db.take(2).await);
    }
    apply(&client, &acquire("other-1", "b", 60_000)).await;
    let texts: Vec<_> = reported[0].iter().map(|event| event.json().text).collect();
    let token = position(&reported[0][0]).0;
    let expected =
        |event: &str| format!(r#"{{"event":"{event}","lock":"db","owner":"a","token":{token}}}"#);
    assert_eq!(texts, [expected("acquired"), expected("expired")]);
    for (mut all, _, mut of_others) in streams {
        let events = all.take(3).await;
        assert_eq!(events[..2], reported[0]);
        assert_eq!(of_others.next().await, events[2]);
    }
    assert!(
        reported.iter().all(|events| *events == reported[0]),
        "{reported:?}"
    );
}

#[tokio::test]
async fn a_listener_can_resume_on_any_node() {
    let (mut cluster, leader) = start(3, &[], faulty()).await;
    let follower = cluster.follower().await;
    let client = cluster.client(leader);
    // A snapshot follows each activation, and a restarted node has no events from before its snapshot.
    cluster
        .client(follower)
        .wait_for_snapshot(fsm(&client).await.active.since)
        .await;
    let mut stream = listen(&cluster.client(follower), "?after=0", None).await;
    for _ in 0..10 {
        apply(&client, "emit 3").await;
    }
    let mut received = stream.take(17).await;
    cluster.node_mut(follower).kill9();
    assert_eq!(stream.end().await, StreamEnd::Broken);
    for _ in 0..10 {
        apply(&client, "emit 3").await;
    }
    cluster.restart(follower).await;

    let last = received[16].id.clone();
    let rest = listen(&cluster.client(follower), "?after=0", Some(&last))
        .await
        .take(43)
        .await;
    let on_leader = listen(&client, &format!("?after={last}"), None)
        .await
        .take(43)
        .await;
    assert_eq!(rest, on_leader);
    received.extend(rest);
    let all = listen(&client, "?after=0", None).await.take(60).await;
    assert_eq!(received, all);
    assert!(all.is_sorted_by(|left, right| position(left) < position(right)));
    let numbers: Vec<u32> = all.iter().map(|event| number(event).1).collect();
    assert_eq!(numbers, [0, 1, 2].repeat(20));
}

#[tokio::test]
async fn events_are_not_repeated_after_a_trap() {
    let (cluster, leader) = start(3, &[], faulty()).await;
    let client = cluster.client(leader);
    let mut streams = Vec::new();
    for id in cluster.ids() {
        streams.push(listen(&cluster.client(id), "", None).await);
    }
    apply(&client, "emit 2").await;
    client.post("/fsm/apply", "panic").await.problem(422);
    apply(&client, "emit 1").await;
    client.post("/fsm/query", "panic").await.problem(422);
    apply(&client, "emit 3").await;
    for (id, mut stream) in cluster.ids().into_iter().zip(streams) {
        let received = stream.take(6).await;
        let numbers: Vec<u32> = received.iter().map(|event| number(event).1).collect();
        assert_eq!(numbers, [0, 1, 0, 0, 1, 2], "{received:?}");
        // The node also keeps each event only once.
        let mut kept = listen(&cluster.client(id), "?after=0", None).await;
        assert_eq!(kept.take(6).await, received, "node {id}");
    }
}

#[tokio::test]
async fn old_events_are_dropped_at_the_limit() {
    let (cluster, leader) = start(1, &[], faulty()).await;
    let client = cluster.client(leader);
    for _ in 0..14 {
        apply(&client, "emit 5000").await;
    }
    let oldest = oldest(&client).await;
    let mut kept = listen(&client, &format!("?after={oldest}"), None).await;
    let events = kept.take(65_536).await;
    let next = events.first().map(number);
    assert_eq!(next, Some((position(&events[0]).0, 70_000 - 65_536)));
    assert_eq!(events.last().map(|event| number(event).1), Some(4_999));
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_slow_listener_learns_which_events_it_missed() {
    let (cluster, leader) = start(1, &[], faulty()).await;
    let client = cluster.client(leader);
    let mut slow = listen(&client, "", None).await;
    // More than the node keeps and all buffers hold.
    let mut newest = None;
    for _ in 0..40 {
        apply(&client, "emit 10000").await;
    }
    let mut gaps = 0;
    while newest != Some(9_999) || gaps == 0 {
        let event = slow.next().await;
        if event.event != "missed" {
            newest = Some(number(&event).1);
            continue;
        }
        gaps += 1;
        let (gap, after) = (position(&event), slow.next().await);
        assert!(event.data.contains(&event.id), "{event:?}");
        assert!(position(&after) > gap, "{event:?}, then {after:?}");
        newest = Some(number(&after).1);
        assert!(
            newest == Some(gap.1 + 1) || newest == Some(0),
            "{event:?}, then {after:?}"
        );
    }
}

#[tokio::test]
async fn after_a_restart_events_are_available_only_from_a_retained_snapshot_onward() {
    let flags = ["--snapshot-entries", "20", "--keep-entries", "2"];
    let (mut cluster, leader) = start(1, &flags, faulty()).await;
    let client = cluster.client(leader);
    let mut silent = listen(&client, "?key=silent&after=0", None).await;
    assert_eq!(silent.next_block().await.expect("an id").id, "0");
    for _ in 0..100 {
        apply(&client, "emit 1").await;
    }
    let snapshot = eventually("a snapshot is taken and none is due", async || {
        let stats = client.stats().await;
        let (applied, snapshot) = (stats.applied_index, stats.snapshot_index);
        match (applied, snapshot) {
            (Some(applied), Some(snapshot)) if applied < snapshot + 20 => Ok(snapshot),
            _ => Err(format!("{stats:?}")),
        }
    })
    .await;
    // The key has no events, but the listener still gets newer ids.
    let block = silent.next_block().await.expect("an id");
    assert!(!block.is_message(), "{block:?}");
    assert!(
        block.id.parse::<u64>().is_ok_and(|id| id >= snapshot),
        "{block:?}, snapshot at {snapshot}"
    );

    cluster.kill_and_restart(leader).await;
    // There may be a newer snapshot, because checkpoints continue without events.
    let floor: u64 = oldest(&client).await.parse().expect("an index");
    let snapshots = client.stats().await.fsm.snapshots;
    assert!(
        floor >= snapshot && snapshots.contains(&floor),
        "{floor}, snapshots at {snapshots:?}"
    );
    let expected = block.id.parse::<u64>().expect("an index").max(floor);
    listen(&client, "?key=silent&after=0", Some(&expected.to_string())).await;

    // The same applies to a node that joined with a snapshot.
    let purged = eventually("the log is purged", async || {
        apply(&client, "emit 1").await;
        let stats = client.stats().await;
        stats.purged_index.ok_or_else(|| format!("{stats:?}"))
    })
    .await;
    cluster.grow_to(2).await;
    let joined = cluster.client(2);
    let oldest: u64 = oldest(&joined).await.parse().expect("an index");
    assert!(oldest >= purged, "{oldest}, purged up to {purged}");
    let mut stream = listen(&joined, &format!("?after={oldest}"), None).await;
    let leader = cluster.leader_client().await;
    apply(&leader, "emit 1").await;
    let reported = number(&stream.next().await);
    assert!(
        reported.0 > oldest,
        "{reported:?}, requested events after {oldest}"
    );
}

#[tokio::test]
async fn a_node_that_cannot_write_ends_its_event_streams() {
    let (mut cluster, leader) = start(1, &[], faulty()).await;
    let fails_later = Some("log-write-fails=20*off->return");
    cluster.restart_with(leader, fails_later).await;
    let client = cluster.client(leader);
    let stream = listen(&client, "", None).await;
    eventually("a write fails", async || {
        let answer = client.try_send(Method::POST, "/fsm/apply", "add").await;
        // The node may have ended already.
        let is_served = answer.is_ok_and(|answer| answer.status < 500);
        check(!is_served, || "it succeeds".to_owned())
    })
    .await;
    assert_eq!(stream.end().await, StreamEnd::Complete);
    let exit = cluster.node_mut(leader).exit(TIMEOUT).await;
    assert_eq!(exit.status.code(), Some(1), "{}", exit.log);
}
