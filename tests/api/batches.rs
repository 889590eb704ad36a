//! `POST /machines/{machine}/batch`: many commands or queries in one request.

use std::collections::BTreeSet;

use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Answer, Client, Cluster, SteadyCluster, assert_contains};
use serde_json::{Value, json};

use crate::end_users::{PAGE, start_with};
use crate::users::{log_in, secured};

rkv_tests::on_one_cluster!(
    commands_are_applied_in_order_and_a_refusal_affects_no_other,
    a_repeated_command_is_applied_once_in_a_batch_and_alone,
    a_batch_above_its_limits_is_refused_as_a_whole,
    the_queries_of_a_batch_see_one_state,
    large_responses_return_whole_through_a_follower,
);

const STORE: &str = "/machines/main/batch";

fn results(answer: Answer) -> Vec<Value> {
    let mut body: Value = answer.expect(200).json();
    serde_json::from_value(body["results"].take()).expect("a list")
}

async fn send(node: &Client, path: &str, headers: &[(&str, &str)], batch: Value) -> Answer {
    (node.send_with(Method::POST, path, headers, batch.to_string())).await
}

fn statuses(results: &[Value]) -> Vec<u64> {
    let status = |result: &Value| result["error"]["status"].as_u64().unwrap_or(200);
    results.iter().map(status).collect()
}

fn add(key: &str) -> Value {
    json!({ "add": { "key": key, "by": 1 } })
}

fn add_once(key: &str, idempotency_key: &str) -> Value {
    json!({ "add": { "key": key, "by": 1 }, "idempotency_key": idempotency_key })
}

async fn commands_are_applied_in_order_and_a_refusal_affects_no_other(steady: &SteadyCluster) {
    for (node, key) in steady.roles().iter().zip(["of-leader", "of-follower"]) {
        let mut commands = vec![
            json!({ "put": { "key": key, "value": "text" } }),
            add(key),
            json!({ "jump": {} }),
            json!({ "get": { "key": key } }),
            json!({ "put": { "key": "k".repeat(5_000), "value": "" } }),
            json!({ "delete": { "key": key } }),
            json!({ "txn": { "if": [{ "key": key, "exists": true }] } }),
        ];
        commands.resize(300, add(key));
        let results = results(send(node, STORE, &[], json!({ "commands": commands })).await);
        assert_eq!(statuses(&results[..7]), [200, 422, 400, 400, 413, 200, 200]);
        assert_eq!(results[1]["error"]["outcome"], "not_applied");
        assert_eq!(results[5]["result"]["deleted"], 1);
        assert_eq!(results[6]["result"]["succeeded"], false);
        let first = results[7]["result"]["revision"].as_u64().unwrap();
        for (sum, result) in (1..).zip(&results[7..]) {
            assert_eq!(result["result"]["value"], sum, "{result}");
            assert!(result["result"]["revision"].as_u64() >= Some(first + sum - 1));
        }
        node.assert_value(key, "293").await;
    }
}

async fn a_repeated_command_is_applied_once_in_a_batch_and_alone(steady: &SteadyCluster) {
    let batch = json!({ "commands": (["first", "own", "last"].map(|key| add_once("once", key))) });
    for node in steady.roles() {
        let headers = [("idempotency-key", "of-batch")];
        let refused = send(&node, STORE, &headers, batch.clone()).await;
        assert!(refused.problem(400).detail.contains("`idempotency_key`"));
        let results = results(send(&node, STORE, &[], batch.clone()).await);
        let sums = results.iter().map(|result| &result["result"]["value"]);
        assert_eq!(sums.collect::<Vec<_>>(), [1, 2, 3]);
        let headers = [("idempotency-key", "own")];
        let alone = node.send_with(Method::PATCH, "/keys/once?add=1", &headers, "");
        assert_eq!(alone.await.expect(200).text(), "2");
        node.assert_value("once", "3").await;
    }
}

async fn a_batch_above_its_limits_is_refused_as_a_whole(steady: &SteadyCluster) {
    let node = steady.follower();
    let large = json!({ "put": { "key": "limits", "value": "v".repeat(1 << 20) } });
    for (batch, status) in [
        (json!({ "commands": vec![add("limits"); 1_001] }), 413),
        (json!({ "commands": vec![large; 17] }), 413),
        (json!({ "commands": [add("limits")], "queries": [{}] }), 400),
        (json!({ "command": [add("limits")] }), 400),
    ] {
        let problem = send(&node, STORE, &[], batch).await.problem(status);
        assert_eq!(problem.outcome.as_deref(), Some("not_applied"));
    }
    assert_eq!(node.value("limits").await, None);
    assert!(results(send(&node, STORE, &[], json!({ "commands": [] })).await).is_empty());
}

async fn large_responses_return_whole_through_a_follower(steady: &SteadyCluster) {
    let (node, value) = (steady.follower(), "0123456789".repeat(100_000));
    node.put("large", value.clone()).await;
    let read = json!({ "txn": { "then": [{ "get": { "key": "large" } }] } });
    let results = results(send(&node, STORE, &[], json!({ "commands": vec![read; 4] })).await);
    assert_eq!(statuses(&results), [200; 4]);
    for result in results {
        assert!(result["result"]["results"][0]["items"][0]["value"] == value);
    }
}

async fn the_queries_of_a_batch_see_one_state(steady: &SteadyCluster) {
    let [leader, follower] = steady.roles();
    leader.put("moving", "0").await;
    let write = async {
        loop {
            leader.send(Method::PATCH, "/keys/moving?add=1", "").await;
        }
    };
    let read = async {
        let batch = json!({ "queries": vec![json!({ "get": { "key": "moving" } }); 500] });
        let mut states = BTreeSet::new();
        while states.len() < 3 {
            let results = results(send(&follower, STORE, &[], batch.clone()).await);
            assert_eq!(results, vec![results[0].clone(); 500]);
            let value = results[0]["result"]["items"][0]["value"].as_str();
            states.insert(value.expect("a value").to_owned());
        }
    };
    tokio::select! { () = read => {}, () = write => {} }
}

#[tokio::test]
async fn a_trapping_command_does_not_affect_the_other_calls_of_a_batch() {
    let (_cluster, node) = Cluster::single(&[]).await;
    node.add_guest("counter", "rkv-faulty").await;
    let (path, text) = ("/machines/counter/batch", |text| json!({ "text": text }));
    let commands = [
        text("add"),
        text("panic"),
        text(""),
        json!({ "base64": "YWRk" }),
        add("a"),
    ];
    let results = results(send(&node, path, &[], json!({ "commands": commands })).await);
    assert_eq!(statuses(&results), [200, 422, 400, 200, 400]);
    assert_eq!(results[1]["error"]["code"], "trapped");
    assert_eq!(results[3]["result"], json!({ "text": "2" }));
}

#[tokio::test]
async fn remaining_commands_fail_with_batch_ended_when_the_wait_time_expires() {
    let (_cluster, node) = Cluster::single(&[]).await;
    let batch = json!({ "commands": vec![add("a"); 1_000] });
    let answer = send(&node, &format!("{STORE}?wait=1ms"), &[], batch).await;
    assert_eq!(results(answer)[999]["error"]["code"], "batch_ended");
}

#[tokio::test]
async fn each_call_in_a_batch_is_authorized_separately() {
    let cluster = secured().await;
    let node = cluster.client(3);
    let root = log_in(&node, "root").await;
    let grant = "/roles/reader/keys?prefix=w/&access=readwrite";
    root.put(grant).await.expect(200);
    let alice = log_in(&node, "alice").await;
    let headers = [("authorization", &alice.header[..])];
    let get = |key| json!({ "get": { "key": key } });
    let queries = json!({ "queries": [get("a/1"), get("private"), { "text": "raw" }] });
    let read = results(send(&node, STORE, &headers, queries.clone()).await);
    assert_eq!(statuses(&read), [200, 403, 403]);
    let commands = json!({ "commands": [add("private"), add("w/1"), { "text": "raw" }] });
    let written = results(send(&node, STORE, &headers, commands.clone()).await);
    assert_eq!(statuses(&written), [403, 200, 403]);
    for batch in [queries, commands] {
        send(&node, STORE, &[], batch).await.problem(401);
    }
    assert_eq!(root.get("/keys/private").await.text(), "1");
}

#[tokio::test]
async fn concurrent_permission_changes_do_not_reorder_a_batch() {
    let cluster = secured().await;
    let node = cluster.client(3);
    let root = log_in(&node, "root").await;
    let change = async {
        for number in 0.. {
            let path = format!("/roles/reader/keys?prefix={number}&access=read");
            root.put(&path).await.expect(200);
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    let write = async {
        let headers = [("authorization", &root.header[..])];
        let mut sums = Vec::new();
        for _ in 0..10 {
            let batch = json!({ "commands": vec![add("sum"); 100] });
            let results = results(send(&node, STORE, &headers, batch).await);
            sums.extend(
                results
                    .iter()
                    .map(|result| result["result"]["value"].as_u64()),
            );
        }
        assert_eq!(sums, (1..=1_000).map(Some).collect::<Vec<_>>());
    };
    tokio::select! { () = write => {}, () = change => {} }
}

#[tokio::test]
async fn an_end_user_batch_runs_only_allowed_functions_and_each_call_is_rate_limited() {
    let (cluster, issuer) = start_with(1, &["--max-caller-rate=4"]).await;
    let (node, path) = (cluster.client(1), "/machines/notes/batch");
    let bearer = |name: &str| issuer.bearer(1, json!({ "sub": name }));
    let (ann, bob) = (bearer("ann"), bearer("bob"));
    let of_ann = [("authorization", &ann[..]), ("origin", PAGE)];
    let call = |function| json!({ "function": function });
    let post = json!({ "function": "post", "arguments": { "text": "a" } });
    let commands = json!({ "commands": [post, call("closed"), call("taken"), call("broken")] });
    let answer = send(&node, path, &of_ann, commands.clone()).await;
    assert_eq!(answer.header("access-control-allow-origin"), PAGE);
    assert!(!answer.text().contains("secret"), "{answer:?}");
    let written = results(answer);
    assert_eq!(statuses(&written), [200, 403, 422, 422]);
    assert_eq!(written[2]["error"]["data"], json!({ "seat": 7 }));
    let queries = json!({ "queries": [call("mine"), call("post")] });
    let read = results(send(&node, path, &of_ann, queries).await);
    assert_eq!(
        (statuses(&read), &read[0]["result"]),
        (vec![200, 403], &json!("a"))
    );

    let raw = json!({ "commands": [{ "text": r#"{"closed":{}}"# }] });
    send(&node, path, &of_ann, raw).await.problem(403);
    for machine in ["main", "other", "missing"] {
        let path = format!("/machines/{machine}/batch");
        send(&node, &path, &of_ann[..1], commands.clone())
            .await
            .problem(403);
    }
    let of_bob = [("authorization", &bob[..])];
    let many = json!({ "commands": vec![call("taken"); 100] });
    let mut paid = statuses(&results(send(&node, path, &of_bob, many).await));
    paid.dedup();
    // The time may end before the rate does.
    paid.retain(|status| *status != 503);
    assert_eq!(paid[..2], [422, 429]);
    assert!(!paid[2..].contains(&422), "a later command has run");
}

#[tokio::test]
async fn the_audit_log_has_a_line_for_each_command() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("audit.log");
    let (_cluster, node) = Cluster::single(&["--audit-log", log.to_str().unwrap()]).await;
    let unleased = json!({ "put": { "key": "a", "value": "", "lease": "7" } });
    let commands = json!({ "commands": [add("first"), unleased, add("second")] });
    results(send(&node, STORE, &[], commands).await);
    let lines = eventually("three lines are written", async || {
        let text = std::fs::read_to_string(&log).unwrap();
        check(text.matches(STORE).count() == 3, || text.clone()).map(|()| text)
    });
    assert_contains!(
        lines.await,
        r#""key":"first""#,
        r#""key":"second""#,
        r#""status":404"#
    );
}

#[tokio::test]
async fn outcomes_are_accurate_after_a_leader_crash_and_a_retry_applies_each_command_once() {
    let mut cluster = Cluster::start_electing(3, &[]).await;
    let leader = cluster.leader().await;
    let node = cluster.client(cluster.others(leader)[0]);
    let key = |number: usize| format!("kill/{number:04}");
    let keys = (0..1_000).map(key);
    let commands: Vec<_> = keys.map(|key| add_once(&key, &key)).collect();
    let batch = json!({ "commands": commands });
    let kill = async {
        eventually("the batch has begun", async || {
            check(node.stale_value(&key(0)).await.is_some(), String::new)
        })
        .await;
        cluster.node_mut(leader).kill9();
    };
    let (first, ()) = tokio::join!(send(&node, STORE, &[], batch.clone()), kill);
    cluster.leader().await;
    node.put("after", "the election").await;
    let stored = node.pairs().await;
    let is_stored: Vec<_> = (0..1_000)
        .map(|number| stored.contains_key(&key(number)))
        .collect();
    assert!(is_stored.is_sorted_by(|earlier, later| earlier >= later));
    for (result, is_stored) in results(first).iter().zip(is_stored) {
        match result["error"]["outcome"].as_str() {
            None => assert!(is_stored && result["result"]["value"] == 1, "{result}"),
            Some("not_applied") => assert!(!is_stored, "{result}"),
            Some(outcome) => assert_eq!(outcome, "unknown"),
        }
    }
    eventually("every command is applied", async || {
        let statuses = statuses(&results(send(&node, STORE, &[], batch.clone()).await));
        check(statuses == [200; 1_000], || format!("{statuses:?}"))
    })
    .await;
    let stored = node.pairs().await;
    assert!((0..1_000).all(|number| stored[&key(number)] == "1"));
}
