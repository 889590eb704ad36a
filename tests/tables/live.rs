//! Live queries.

use reqwest::Method;
use rkv_tests::command_line::command as rkv;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{EventStream, StreamEnd, assert_contains};

use super::*;

const MINE: &str = "/machines/seats/queries/mine";
const FOR_CUSTOMERS: &str = "rights/call?machine=seats&only=hold,buy,mine";

/// A user with a live query, and all results that the query has had.
struct Customer {
    client: Client,
    stream: EventStream,
    history: Vec<String>,
    /// The position in `history`, and the log index, of the last result of the stream.
    seen: (usize, u64),
}

impl Customer {
    async fn note_result(&mut self) {
        let fresh = self.client.post_ok(MINE, "").await;
        self.history.push(fresh.text().to_owned());
    }

    async fn read(&mut self) {
        let event = self.stream.next().await;
        let (position, index) = (
            self.history[self.seen.0..]
                .iter()
                .position(|result| *result == event.data),
            event.id.parse().unwrap(),
        );
        assert!(
            event.event == "result" && index >= self.seen.1,
            "{event:?} after {:?}",
            self.seen
        );
        self.seen = (
            self.seen.0
                + position.unwrap_or_else(|| panic!("{event:?} is not in {:#?}", self.history)),
            index,
        );
    }

    async fn catch_up(&mut self) {
        while Some(&self.history[self.seen.0]) != self.history.last() {
            self.read().await;
        }
    }
}

#[tokio::test]
#[ignore = "needs much time"]
async fn live_queries_stay_correct_across_commands_module_switches_and_reconnects() {
    let mut cluster = Cluster::empty(&["--snapshot-entries", "50", "--keep-entries", "5"]);
    cluster.found_secure().await;
    cluster.grow_to(3).await;
    let root = cluster.client(1);
    root.add_guest("seats", "rkv-example-seats").await;
    let mut modules = Vec::new();
    for package in ["rkv-example-seats", "seats-ts", "rkv-seats-2"] {
        modules.push(upload(&root, package).await);
    }
    let mut customers = Vec::new();
    for (name, node) in [("ann", 2), ("bob", 3)] {
        let credentials = cluster.add_user(name, &[FOR_CUSTOMERS]).await;
        let client = cluster.client(node).with_credentials(&credentials);
        let stream = client.watch_query(MINE, "").await.unwrap();
        let mut customer = Customer {
            client,
            stream,
            history: Vec::new(),
            seen: (0, 0),
        };
        customer.note_result().await;
        customer.read().await;
        customers.push(customer);
    }
    let (mut random, mut switches) = (fastrand::Rng::with_seed(1), 0);
    for step in 0..150 {
        let customer = &mut customers[random.usize(..2)];
        let seat = random.u8(..12).to_string();
        let operate = async |rest: String| {
            root.post_until_final(&format!("{SEATS}/{rest}"), "")
                .await
                .status
                == 200
        };
        match random.u8(..16) {
            0 => {
                switches += u32::from(
                    operate(format!("activate?module={}", modules[random.usize(..3)])).await,
                )
            }
            1 => {
                switches += u32::from(
                    operate(format!(
                        "rollback?force=true&confirm=true{}",
                        ["", "&state=previous"][random.usize(..2)]
                    ))
                    .await,
                )
            }
            2 | 3 => {
                let address = cluster.http_addr(random.u64(1..=3));
                customer.stream = customer
                    .client
                    .at(address)
                    .watch_query(MINE, "")
                    .await
                    .unwrap();
                customer.seen.0 = customer.history.len() - 1;
                customer.read().await;
            }
            4 | 5 => customer.catch_up().await,
            6..=8 => drop(
                root.follow(
                    Method::DELETE,
                    &format!("{SEATS}/tables/bookings?key=[1,%22{seat}%22]"),
                    "",
                )
                .await,
            ),
            9..=11 => drop(
                command(
                    &customer.client,
                    "buy",
                    json!({"show": 1, "seat": seat, "ticket": step.to_string()}),
                )
                .await,
            ),
            _ => drop(
                command(
                    &customer.client,
                    "hold",
                    json!({"show": 1, "seats": [seat]}),
                )
                .await,
            ),
        }
        for customer in &mut customers {
            customer.note_result().await;
        }
    }
    for customer in &mut customers {
        customer.catch_up().await;
        customer.history.dedup();
        assert!(
            customer.history.len() > 15 && switches > 5,
            "{switches} switches, {:#?}",
            customer.history
        );
    }
}

#[tokio::test]
async fn a_stream_ends_on_permission_loss_token_expiry_or_machine_removal() {
    let mut cluster = Cluster::empty(&[]);
    cluster.found_secure().await;
    let root = cluster.client(1);
    root.add_guest("seats", "rkv-example-seats").await;
    let ann = root.with_credentials(&cluster.add_user("ann", &[FOR_CUSTOMERS]).await);
    assert_eq!(
        ann.listen(&format!("{SEATS}/changes"), None)
            .await
            .unwrap_err()
            .status,
        403
    );
    let expect_end = async |mut stream: EventStream, reason: &str| {
        let events = stream.take(2).await;
        assert!(
            events[1].event == "failed" && events[1].data.contains(reason),
            "{events:?}"
        );
        assert_eq!(stream.end().await, StreamEnd::Complete);
    };

    let token = root
        .post("/tokens?user=root&name=brief&ttl=5s", "")
        .await
        .expect(200)
        .json::<Value>();
    let bearer = format!("Bearer {}", token["token"].as_str().unwrap());
    let changes = root
        .listen_with(&format!("{SEATS}/changes"), &[("authorization", &bearer)])
        .await;
    expect_end(changes.unwrap(), "the token has ended").await;

    let stream = ann.watch_query(MINE, "").await.unwrap();
    root.delete("/users/ann/roles/ann").await.expect(200);
    expect_end(stream, "do not permit").await;
    assert_eq!(ann.watch_query(MINE, "").await.unwrap_err().status, 403);

    let stream = root.watch_query(MINE, "").await.unwrap();
    root.delete(SEATS).await.expect(200);
    expect_end(stream, "removed").await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_follower_that_installs_a_snapshot_runs_its_queries_again() {
    let (mut cluster, leader) =
        start(3, &["--snapshot-entries", "20", "--keep-entries", "2"]).await;
    let follower = cluster.follower().await;
    let mut stream = cluster
        .client(follower)
        .watch_query(MINE, "")
        .await
        .unwrap();
    stream.next().await;
    cluster.node(follower).pause();
    hold(&leader, 1, ["late"]).await;
    for number in 0..200 {
        leader.put(&number.to_string(), "x".repeat(64 << 10)).await;
    }
    cluster.node(follower).resume();
    assert!(stream.next().await.data.contains("late"));
    hold(&leader, 1, ["later"]).await;
    assert!(stream.next().await.data.contains("later"));
}

#[tokio::test]
async fn invalid_or_excess_live_queries_are_refused_and_identical_queries_share_one_execution() {
    let cluster = Cluster::start_with(1, &["--max-event-listeners", "3"]).await;
    let (client, path) = (cluster.client(1), "/machines/post/queries/padding");
    client.add_guest("post", "rkv-post").await;
    let refusal =
        async |path: &str, arguments: &str| client.watch_query(path, arguments).await.unwrap_err();
    assert_contains!(
        refusal(path, r#"{"bites":1}"#).await.problem(422).detail,
        "The arguments of padding"
    );
    assert_eq!(refusal("/machines/post/queries/post", "").await.status, 404);
    assert_eq!(refusal(path, &" ".repeat(65 << 10)).await.status, 413);
    client
        .post(&format!("{path}?watch=true&consistency=stale"), "")
        .await
        .expect(400);

    let mut streams = Vec::new();
    for _ in 0..3 {
        streams.push(
            client
                .watch_query(path, r#"{"bytes":600000}"#)
                .await
                .unwrap(),
        );
    }
    assert_eq!(
        refusal(path, r#"{"bytes":1}"#).await.problem(429).code,
        "overloaded"
    );
    let calls = async || {
        client.get("/machines/post/stats").await.json::<Value>()["padding"]["calls"]
            .as_u64()
            .unwrap()
    };
    let add_reply = async |number: u32| {
        let row = json!({"number": number, "text": ""}).to_string();
        client
            .send(Method::PUT, "/machines/post/tables/replies", row)
            .await
            .expect(200);
    };
    let before = calls().await;
    client
        .post("/machines/post/commands/ask", r#"{"numbers":[1]}"#)
        .await
        .expect(200);
    add_reply(1).await;
    for stream in &mut streams {
        assert_eq!(stream.take(2).await[1].data.len(), 600_002);
    }
    assert_eq!(calls().await, before + 1);
    add_reply(2).await;
    for mut stream in streams {
        assert!(stream.next().await.data.contains("return a smaller page"));
        stream.end().await;
    }
    assert_eq!(
        refusal(path, r#"{"bytes":600000}"#).await.problem(422).code,
        "too_large_to_watch"
    );
}

#[tokio::test]
async fn the_cli_watch_prints_results_and_errors_and_survives_a_node_failure() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    cluster
        .client(1)
        .add_guest("ledger", "rkv-example-ledger")
        .await;
    let arguments = r#"machine call ledger balance {"account":"a"} --watch"#;
    let watcher = cluster.spawn(rkv(&cluster, arguments), "watch");
    let prints = async |lines: usize| {
        eventually("a line is printed", async || {
            check(watcher.log().lines().count() >= lines, || watcher.log())
        })
        .await;
    };
    let run = async |client: Client, name: &str, arguments: Value| {
        let answer = client
            .post_until_final(
                &format!("/machines/ledger/commands/{name}"),
                arguments.to_string(),
            )
            .await;
        answer.expect(200);
    };
    prints(1).await;
    run(cluster.client(2), "open", json!({"account": "a"})).await;
    prints(2).await;
    cluster.node_mut(1).kill9();
    cluster.leader().await;
    run(
        cluster.client(2),
        "deposit",
        json!({"account": "a", "amount": 5}),
    )
    .await;
    prints(3).await;
    let log = watcher.log();
    assert!(
        log.starts_with("rkv: refused: ")
            && log.lines().count() == 3
            && log.lines().last().unwrap().contains('5'),
        "{log}"
    );
}
