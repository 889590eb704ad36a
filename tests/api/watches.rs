//! Waiting for changes, and streams of them.

use std::time::Duration;

use reqwest::Method;
use rkv_tests::{Client, Cluster, SentEvent, SteadyCluster};
use serde_json::{Value, json};

rkv_tests::on_one_cluster!(
    a_read_waits_until_the_key_has_another_revision,
    a_watch_sends_the_state_and_then_each_change,
);

fn data(event: &SentEvent) -> Value {
    serde_json::from_str(&event.data).unwrap_or_else(|error| panic!("{error}: {event:?}"))
}

async fn a_read_waits_until_the_key_has_another_revision(steady: &SteadyCluster) {
    let [leader, follower] = steady.roles();
    let read = async |client: &Client, query: &str| {
        let path = format!("/keys/watch-wait{query}");
        client.send(Method::GET, &path, "").await
    };
    read(&follower, "?after=0&wait=10ms").await.problem(404);
    read(&follower, "?wait=1s").await.problem(400);
    let waits = read(&follower, "?after=0&wait=60s");
    let writes = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        leader.put("watch-wait", "1").await;
    };
    let (first, ()) = tokio::join!(waits, writes);
    assert_eq!(first.expect(200).text(), "1");
    let read_now = leader.get("/keys/watch-wait").await;
    let tag = read_now.header("etag").to_owned();
    let headers = [("if-none-match", &tag[..])];
    let path = "/keys/watch-wait";
    let unchanged = follower.send_with(Method::GET, path, &headers, "").await;
    assert_eq!(unchanged.expect(304).header("etag"), tag);
    let revision = tag.trim_matches('"');
    let unchanged = read(&follower, &format!("?after={revision}&wait=10ms")).await;
    unchanged.expect(304);
    let query = format!("?after={revision}&wait=60s");
    let waits = read(&follower, &query);
    let (gone, ()) = tokio::join!(waits, leader.remove("watch-wait"));
    gone.problem(404);
}

async fn a_watch_sends_the_state_and_then_each_change(steady: &SteadyCluster) {
    let [leader, follower] = steady.roles();
    leader.put("watch/a", "1").await;
    leader.put("watch/b", "2").await;
    let path = "/keys?prefix=watch/&watch=true";
    let mut stream = follower.stream(path).await;
    let state = stream.take(3).await;
    let kinds: Vec<&str> = state.iter().map(|event| &event.event[..]).collect();
    assert_eq!(kinds, ["put", "put", "synced"]);
    assert_eq!(data(&state[1])["value"], "2");

    leader.put("watched", "not this one").await;
    let txn = json!({ "then": [
        { "put": { "key": "watch/a", "value": "3" } },
        { "delete": { "key": "watch/b" } },
    ] });
    leader.post("/txn", txn.to_string()).await.expect(200);
    let change = stream.next().await;
    let changes = data(&change)["changes"].clone();
    assert_eq!(changes[0]["value"], "3");
    assert_eq!(changes[1]["type"], "delete");

    // Resumes on another node.
    leader.put("watch/c", "4").await;
    let mut resumed = leader.listen(path, Some(&change.id)).await.expect("served");
    assert_eq!(data(&resumed.next().await)["changes"][0]["key"], "watch/c");
    let path = format!("/keys/watch%2Fc?watch=true&after={}", state[2].id);
    let mut one_key = follower.stream(&path).await;
    assert_eq!(data(&one_key.next().await)["changes"][0]["value"], "4");
}

#[tokio::test]
async fn a_watch_from_a_compacted_revision_is_refused() {
    let (_cluster, client) = Cluster::single(&[]).await;
    for value in ["1", "2", "3"] {
        client.put("a", value).await;
    }
    client
        .post("/history/compact?revision=4", "")
        .await
        .expect(200);
    let path = "/keys/a?watch=true";
    let refused = client.listen(path, Some("2")).await;
    let problem = refused.expect_err("it is gone").problem(410);
    assert_eq!(problem.code, "compacted");
    client
        .listen(path, Some("x"))
        .await
        .expect_err("no revision")
        .problem(400);
    let mut resumed = client.listen(path, Some("3")).await.expect("served");
    assert!(resumed.next().await.id.starts_with("4-"));
}

#[tokio::test]
async fn a_watch_does_not_resume_in_another_cluster() {
    let (old, new) = tokio::join!(Cluster::start(1), Cluster::start(1));
    let path = "/keys/a?watch=true";
    let mut stream = old.client(1).stream(path).await;
    let id = stream.next().await.id;
    for value in ["1", "2", "3"] {
        new.client(1).put("a", value).await;
    }
    for position in [&id[..], "32"] {
        let refused = new.client(1).listen(path, Some(position)).await;
        assert_eq!(refused.expect_err(position).problem(410).code, "compacted");
    }
}

#[tokio::test]
async fn a_reset_of_the_store_ends_a_watch_without_another_write() {
    let (_cluster, client) = Cluster::single(&[]).await;
    client.put("a", "1").await;
    let path = "/keys/a?watch=true";
    let mut stream = client.stream(path).await;
    stream.take(2).await;
    let module = client.active_module().await;
    let reset = format!("/fsm/activate?module={module}&state=reset");
    client.post_ok(&reset, "").await;
    assert_eq!(stream.next().await.event, "failed");
}
