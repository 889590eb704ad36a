//! Outboxes and relays on nodes. `fsm-guest/tables/tests` has the rules that need no node.

mod demands;
mod going_back;
mod imports;
mod previous;
mod proxy;
mod receiver;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use reqwest::Method;
use rkv_tests::command_line::{addresses, command as rkv, said, warned};
use rkv_tests::wait::{TIMEOUT, check, eventually, until};
use rkv_tests::{Process, assert_contains, assert_exit};

use super::*;
use receiver::Receiver;

const POST: &str = "/machines/post";
const OK: &str = "200 OK";

async fn start_post(nodes: u64, flags: &[&str]) -> Cluster {
    let cluster = Cluster::start_electing(nodes, flags).await;
    cluster.client(1).add_guest("post", "rkv-post").await;
    cluster
}

fn relay(cluster: &Cluster, outbox: &str, receiver: &Receiver, log: &str) -> Process {
    let url = &receiver.url;
    let arguments =
        format!("machine relay post {outbox} --url {url} --request-timeout 2s --concurrency 200");
    cluster.spawn(rkv(cluster, &arguments), log)
}

async fn expect_backlog(
    client: &Client,
    outbox: &str,
    (messages, dead): (u64, u64),
    timeout: Duration,
) {
    until("the backlog is as expected", timeout, async || {
        let answer = client
            .post_until_final(&format!("{POST}/queries/{outbox}_backlog"), "")
            .await;
        let status: Value = answer.json();
        check(
            status["messages"] == messages && status["dead"] == dead,
            || answer.to_string(),
        )
    })
    .await;
}

/// Sends `count` messages with two relays, while nodes and relays are killed, and the receiver fails a tenth of its requests.
async fn deliver_with_faults(count: u64) {
    const ROUNDS: u64 = 10;
    let mut cluster = start_post(3, &["--snapshot-entries", "500"]).await;
    let failures = Mutex::new(fastrand::Rng::with_seed(1));
    let receiver = Receiver::start(move |_| {
        Some((
            if failures.lock().ok()?.u8(..10) == 0 {
                "500 Failed"
            } else {
                OK
            },
            String::new(),
        ))
    })
    .await;
    let mut relays = [0, 1].map(|at| relay(&cluster, "mail", &receiver, &format!("relay-{at}")));
    let nodes = addresses(&cluster)
        .into_iter()
        .map(|address| address.to_string());
    let client = rkv_client::Client::new(nodes, TIMEOUT)
        .expect("addresses")
        .machine("post");
    let (keys, step) = (count / 20, (count / ROUNDS).min(500));
    for round in 0..ROUNDS {
        for from in (count / ROUNDS * round..count / ROUNDS * (round + 1)).step_by(step as usize) {
            let post = async |from, to, undo| {
                client
                    .command::<()>(
                        "post",
                        &json!({"from": from, "to": to, "keys": keys, "undo": undo}),
                    )
                    .await
            };
            post(from, from + step, false).await.expect("it is applied");
            post(count + from, count + from + 5, true)
                .await
                .expect_err("it is undone");
        }
        until("the relays are at work", 5 * TIMEOUT, async || {
            let received = receiver.requests.lock().expect("no panic").len() as u64;
            check(received > count / ROUNDS * round * 3 / 4, || {
                received.to_string()
            })
        })
        .await;
        if round % 2 == 0 {
            let at = (round / 2 % 2) as usize;
            assert!(relays[at].is_running(), "{}", relays[at].log());
            relays[at].kill9();
            relays[at] = relay(&cluster, "mail", &receiver, &format!("relay-{at}"));
        } else {
            let victim = if round % 4 == 1 {
                cluster.leader().await
            } else {
                cluster.follower().await
            };
            cluster.kill_and_restart(victim).await;
        }
    }
    expect_backlog(&cluster.client(1), "mail", (0, 0), 10 * TIMEOUT).await;
    let (mut ids, mut accepted) = (BTreeMap::new(), BTreeSet::new());
    for request in receiver.requests() {
        let number = request.body["number"].as_u64().expect("a number");
        let id = request.headers["idempotency-key"].clone();
        assert!(number < count, "the message {number} was undone");
        assert!(
            number < keys || accepted.contains(&(number - keys)),
            "{number} has overtaken the message before"
        );
        assert_eq!(*ids.entry(number).or_insert(id.clone()), id);
        accepted.extend(request.is_accepted.then_some(number));
    }
    assert_eq!(accepted.len() as u64, count);
    assert_eq!(BTreeSet::from_iter(ids.values()).len() as u64, count);
    for relay in &mut relays {
        assert_exit(&relay.stop().await, 0, &[]);
    }
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn messages_arrive_in_order_while_nodes_and_relays_are_killed() {
    deliver_with_faults(1_000).await;
}

#[tokio::test]
#[ignore = "needs minutes for 100,000 messages"]
async fn a_hundred_thousand_messages_arrive_in_order() {
    deliver_with_faults(100_000).await;
}

#[tokio::test]
async fn messages_whose_delivery_keeps_failing_become_dead_letters_that_can_be_retried() {
    let cluster = start_post(1, &[]).await;
    let client = cluster.client(1);
    let nodes = addresses(&cluster);
    let is_fixed = Arc::new(AtomicBool::new(false));
    let fixed = Arc::clone(&is_fixed);
    let receiver = Receiver::start(move |request| {
        match request
            .body
            .as_u64()
            .filter(|_| !fixed.load(Ordering::SeqCst))
        {
            Some(1) => Some(("307 Temporary Redirect\r\nlocation: /other", String::new())),
            Some(2) => None,
            Some(3) => Some((OK, "cursed".to_owned())),
            Some(4) => Some((OK, "{}".to_owned())),
            Some(5) => Some((OK, "x".repeat(70_000))),
            _ => Some((OK, "fine".to_owned())),
        }
    })
    .await;
    client
        .post(
            &format!("{POST}/commands/ask"),
            r#"{"numbers":[1,2,3,4,5,6]}"#,
        )
        .await
        .expect(200);
    let _relay = relay(&cluster, "asked", &receiver, "relay");
    expect_backlog(&client, "asked", (5, 5), TIMEOUT).await;
    assert_eq!(receiver.requests().len(), 11);
    let dead = said(&nodes, "machine call post asked_dead", 0).await;
    for cause in [
        "follows no redirect",
        "no answer within 2s",
        "panicked",
        "has refused the reply",
        "more than 65536 bytes",
    ] {
        assert!(dead.contains(cause), "{cause} is not in {dead}");
    }
    assert_contains!(
        said(&nodes, "machine describe post", 0).await,
        "outbox asked: backlog 5, dead letters 5"
    );
    assert_contains!(
        client.get("/readyz").await.text(),
        "outbox: there are dead letters"
    );
    assert_contains!(
        client.get("/metrics").await.text(),
        "rkv_outbox_dead_letters{machine=\"post\",outbox=\"asked\"} 5\n"
    );

    is_fixed.store(true, Ordering::SeqCst);
    said(&nodes, "machine call post asked_retry", 0).await;
    expect_backlog(&client, "asked", (0, 0), TIMEOUT).await;
    assert_eq!(
        said(&nodes, "machine rows post replies", 0)
            .await
            .matches("fine")
            .count(),
        6
    );
    let wrong = warned(
        &nodes,
        &["machine", "relay", "post", "male", "--url", &receiver.url],
        1,
    )
    .await;
    assert_contains!(wrong, "Its outboxes: asked, mail");
}

#[tokio::test]
async fn message_ids_survive_export_and_import_and_are_not_reused_after_a_rollback() {
    let cluster = start_post(1, &[]).await;
    let client = cluster.client(1);
    let take = async |machine: &str| {
        let taken = client
            .post(&format!("/machines/{machine}/commands/asked_take"), "")
            .await
            .expect(200);
        taken.json::<Value>()["messages"][0].clone()
    };
    let ask = async || {
        client
            .post(&format!("{POST}/commands/ask"), r#"{"numbers":[1]}"#)
            .await
            .expect(200)
    };
    let activation = format!(
        "{POST}/activate?module={}&quota_mb=50",
        upload(&client, "next-rkv-post").await
    );
    client.post_ok(&activation, "").await;
    ask().await;
    let undone = take("post").await;
    client
        .post_ok(&format!("{POST}/rollback?state=previous&force=true"), "")
        .await;
    ask().await;
    let late = json!({"messages": [{"receipt": undone["receipt"], "reply": "late"}]});
    client
        .send(
            Method::POST,
            &format!("{POST}/commands/asked_ack"),
            late.to_string(),
        )
        .await
        .expect(200);
    let second = take("post").await;
    assert!(
        second["id"].is_string() && second["id"] != undone["id"],
        "{second}"
    );

    let export = said(&cluster, "machine export post", 0).await;
    let export = cluster.write_file("export", export);
    client.add_guest("copy", "rkv-post").await;
    let import = ["machine", "import", "copy", &export, "--replace", "--yes"];
    assert_contains!(
        warned(&cluster, &import[..4], 1).await,
        "may have been delivered"
    );
    said(&cluster, &import, 0).await;
    assert_eq!(take("copy").await["id"], second["id"]);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_relay_drains_an_outbox_that_fills_the_quota_with_little_fuel() {
    let (cluster, client) = Cluster::single(&[]).await;
    client
        .add_machine("post", guest("rkv-post"), "&quota_mb=1&fuel=10000000")
        .await;
    let mut sent = 0;
    for step in [20, 1] {
        let post = async |from: u64| {
            let arguments = json!({"from": from, "to": from + step, "keys": 1_000});
            client
                .post(&format!("{POST}/commands/post"), arguments.to_string())
                .await
                .status
        };
        while post(sent).await == 200 {
            sent += step;
        }
        assert_eq!(post(sent).await, 507);
    }
    let receiver = Receiver::start(|_| Some((OK, String::new()))).await;
    let _relay = relay(&cluster, "mail", &receiver, "relay");
    expect_backlog(&client, "mail", (0, 0), 2 * TIMEOUT).await;
    assert!(
        receiver.requests().len() as u64 >= sent && sent > 1_000,
        "{sent}"
    );
}

#[tokio::test]
async fn a_relay_stopped_before_storing_an_outcome_exits_with_an_error() {
    let cluster = start_post(1, &[]).await;
    let one = json!({"from": 0, "to": 1, "keys": 1}).to_string();
    let path = format!("{POST}/commands/post");
    cluster.client(1).post(&path, one).await.expect(200);
    let cluster = Arc::new(Mutex::new(cluster));
    let shared = Arc::clone(&cluster);
    let receiver = Receiver::start(move |_| {
        shared.lock().ok()?.node_mut(1).kill9();
        Some((OK, String::new()))
    })
    .await;
    let mut relay = relay(&cluster.lock().unwrap(), "mail", &receiver, "relay");
    eventually("the message arrives", async || {
        check(!receiver.requests().is_empty(), || relay.log())
    })
    .await;
    let exit = relay.stop().await;
    assert_exit(&exit, 1, &["stopped before all outcomes were stored"]);
}
