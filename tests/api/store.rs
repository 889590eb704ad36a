//! Compare-and-set, numbers, transactions, ranges with values and the history, on a leader and on a follower.

use reqwest::Method;
use rkv_tests::{Answer, Client, SteadyCluster};
use serde_json::{Value, json};

rkv_tests::on_one_cluster!(
    a_write_with_a_precondition_takes_effect_only_if_that_holds,
    an_invalid_precondition_is_refused,
    numbers_are_added_up,
    a_transaction_does_one_branch_as_a_whole,
    a_range_with_values_is_of_one_revision,
);

async fn put(client: &Client, key: &str, headers: &[(&str, &str)], value: &str) -> Answer {
    let path = format!("/keys/{key}");
    let value = value.to_owned();
    client.send_with(Method::PUT, &path, headers, value).await
}

async fn txn(client: &Client, txn: Value) -> Value {
    client
        .post("/txn", txn.to_string())
        .await
        .expect(200)
        .json()
}

async fn a_write_with_a_precondition_takes_effect_only_if_that_holds(steady: &SteadyCluster) {
    for (number, client) in steady.roles().into_iter().enumerate() {
        let key = format!("store-cas-{number}");
        let created = put(&client, &key, &[("if-none-match", "*")], "1").await;
        let first = created.expect(200).header("etag").to_owned();
        let again = put(&client, &key, &[("if-none-match", "*")], "2").await;
        let problem = again.problem(412);
        assert_eq!(problem.code, "precondition_failed");
        assert_eq!(problem.outcome.as_deref(), Some("not_applied"));

        let changed = put(&client, &key, &[("if-match", &first)], "2").await;
        let second = changed.expect(200).header("etag").to_owned();
        assert_ne!(first, second);
        put(&client, &key, &[("if-match", &first)], "3")
            .await
            .problem(412);
        let path = format!("/keys/{key}");
        let read = client.get(&path).await.expect(200);
        assert_eq!((read.header("etag"), read.text()), (&second[..], "2"));

        let delete = async |tag| {
            let headers = [("if-match", tag)];
            client.send_with(Method::DELETE, &path, &headers, "").await
        };
        // A follower redirects DELETE, so only test it on the leader.
        if number == 0 {
            delete(&first[..]).await.problem(412);
            delete(&second[..]).await.expect(200);
            put(&client, &key, &[("if-match", "*")], "4")
                .await
                .problem(412);
        }
    }
}

async fn an_invalid_precondition_is_refused(steady: &SteadyCluster) {
    let client = steady.leader();
    for headers in [
        [("if-match", "812")],
        [("if-match", "\"1\", \"2\"")],
        [("if-none-match", "\"812\"")],
        [("if-unmodified-since", "Tue, 01 Dec 2026 00:00:00 GMT")],
    ] {
        put(&client, "store-invalid", &headers, "x")
            .await
            .problem(400);
    }
    assert_eq!(client.value("store-invalid").await, None);
}

async fn numbers_are_added_up(steady: &SteadyCluster) {
    let add = async |client: &Client, key: &str, number: &str| {
        let path = format!("/keys/{key}?add={number}");
        client.send(Method::PATCH, &path, "").await
    };
    let [leader, follower] = steady.roles();
    assert_eq!(add(&leader, "store-sum", "5").await.expect(200).text(), "5");
    assert_eq!(
        add(&follower, "store-sum", "-7").await.expect(200).text(),
        "-2"
    );
    let max = i64::MIN.to_string();
    add(&leader, "store-sum", &max).await.problem(422);
    leader.put("store-text", "text").await;
    add(&leader, "store-text", "1").await.problem(422);
    add(&leader, "store-sum", "1.5").await.problem(400);
    leader.assert_value("store-sum", "-2").await;
}

async fn a_transaction_does_one_branch_as_a_whole(steady: &SteadyCluster) {
    let follower = steady.follower();
    let transfer = json!({
        "if": [{ "key": "store-from", "value": "10" }, { "key": "store-to", "exists": false }],
        "then": [
            { "add": { "key": "store-from", "by": -4 } },
            { "put": { "key": "store-to", "value": "4" } },
        ],
        "else": [{ "get": { "prefix": "store-from" } }],
    });
    let refused = txn(&follower, transfer.clone()).await;
    assert_eq!(refused["succeeded"], false);
    assert_eq!(refused["results"], json!([{ "items": [], "more": false }]));
    follower
        .follow(Method::POST, "/keys/store-from?val=10", "")
        .await
        .expect(200);
    let done = txn(&follower, transfer).await;
    assert_eq!(done["succeeded"], true);
    assert_eq!(done["results"][0], json!({ "value": 6 }));
    follower.assert_value("store-to", "4").await;

    let twice = json!({ "then": [
        { "put": { "key": "store-twice", "value": "1" } },
        { "delete": { "prefix": "store-tw" } },
    ] });
    let problem = follower.post("/txn", twice.to_string()).await.problem(422);
    assert_eq!(problem.outcome.as_deref(), Some("not_applied"));
    assert_eq!(follower.value("store-twice").await, None);
}

async fn a_range_with_values_is_of_one_revision(steady: &SteadyCluster) {
    let client = steady.leader();
    for number in 0..5 {
        client
            .put(&format!("store-range/{number}"), number.to_string())
            .await;
    }
    let path = "/keys?prefix=store-range/&values=true&limit=2";
    let page: Value = client.get_json(path).await;
    assert_eq!(page["more"], true);
    assert_eq!(page["items"][1]["value"], "1");
    client.put("store-range/3", "later").await;
    let revision = page["revision"].as_i64().expect("a revision");
    let path = format!("{path}&after=store-range/1&revision={revision}");
    let page: Value = steady.follower().get_json(&path).await;
    assert_eq!(page["items"][1]["value"], "3");
    assert_eq!(page["revision"], revision);

    let accept = [("accept", "application/x-ndjson")];
    let path = "/keys?prefix=store-range/&values=true";
    let lines = client
        .send_with(Method::GET, path, &accept, "")
        .await
        .expect(200);
    let lines: Vec<Value> = lines
        .text()
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    assert_eq!(lines.len(), 6);
    assert_eq!(lines[3]["value"], "later");
    assert_eq!(lines[5]["complete"], true);
}

#[tokio::test]
async fn old_revisions_are_gone_after_a_compaction() {
    let cluster = rkv_tests::Cluster::start(1).await;
    let client = cluster.client(1);
    client.put("a", "1").await;
    client.put("a", "2").await;
    let read = async |revision| {
        let path = format!("/keys?values=true&revision={revision}");
        client.get(&path).await
    };
    let old: Value = read(2).await.expect(200).json();
    assert_eq!(old["items"][0]["value"], "1");
    client
        .post("/history/compact?revision=3", "")
        .await
        .expect(200);
    assert_eq!(read(2).await.problem(410).code, "compacted");
    read(99).await.problem(400);
    client
        .send(Method::PUT, "/history?max_changes=7", "")
        .await
        .expect(200);
    let history: Value = client.get_json("/history").await;
    assert_eq!(history["oldest_revision"], 3);
    assert_eq!(history["max_changes"], 7);
}
