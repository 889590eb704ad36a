//! Kept states: no switch without `force` destroys a state.

mod random;

use std::collections::BTreeMap;

use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, assert_contains};
use serde_json::Value;

use crate::tools::restored;

type Pairs = BTreeMap<String, String>;

/// Gives the leader room for 5 kept states, 2 of them in a map, and ordinary states 4 KiB.
const SMALL_LIMITS: &str = "small-kept-limits=return";

async fn switch(client: &Client, request: &str) -> Value {
    client.post_ok(&format!("/fsm/{request}"), "").await.json()
}

async fn list(client: &Client) -> Vec<Value> {
    client.get_json("/kept").await
}

/// The cause of each kept state, the oldest first.
async fn causes(client: &Client) -> Vec<Value> {
    let all = list(client).await.into_iter();
    all.map(|kept| kept["cause"].clone()).collect()
}

async fn pairs_at(client: &Client, path: &str) -> Pairs {
    let answer = client.get(path).await.expect(200);
    let lines = answer.text().lines().map(serde_json::from_str::<Value>);
    let mut lines: Vec<Value> = lines.collect::<Result<_, _>>().expect("lines of JSON");
    assert_eq!(lines.pop().expect("a last line")["complete"], true);
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let pair = |line: &Value| (text(&line["key"]), text(&line["value"]));
    lines.iter().map(pair).collect()
}

async fn pairs_of(client: &Client, kept: &Value) -> Pairs {
    pairs_at(client, &format!("/kept/{}/keys", kept["id"])).await
}

fn pairs<const N: usize>(all: [(&str, &str); N]) -> Pairs {
    all.map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

/// A new cluster from the backup of a kept state.
async fn restored_from(cluster: &Cluster, kept: &Value) -> Cluster {
    let name = kept["backup"].as_str().expect("a name");
    let backup = cluster.client(1).get(&format!("/backup?kept={name}")).await;
    let file = cluster.folder().join(name);
    std::fs::write(&file, backup.expect(200).body).expect("a file");
    restored(&file).await
}

#[tokio::test]
async fn repeating_an_activation_rollback_or_restore_reports_no_change() {
    let (_cluster, client) = Cluster::single(&[]).await;
    let store = client.active_module().await;
    let next = client.upload("next-store").await.module();
    client.put("row", "good").await;
    let steps = [
        (format!("activate?module={next}&memory_mb=256"), &next),
        (format!("rollback?expect={next}"), &store),
        ("rollback?state=previous".to_owned(), &store),
        (format!("activate?module={next}&state=reset"), &next),
    ];
    for (request, active) in steps {
        client.put("row", request.clone()).await;
        let first = switch(&client, &request).await;
        let second = switch(&client, &request).await;
        assert_eq!(first["changed"], true, "{request}");
        assert_eq!(second["changed"], false, "{request}");
        assert_eq!(first["index"], second["index"]);
        assert_contains!(second["warnings"].to_string(), "nothing was changed");
        assert_eq!(client.active_module().await, *active);
    }
    for changed in [true, false] {
        let restored: Value = client.post_ok("/kept/main/restore", "").await.json();
        assert_eq!(restored["changed"], changed);
    }
    assert_eq!(client.active_module().await, store);
}

#[tokio::test]
async fn the_state_before_a_bad_activation_is_restorable_after_a_fix_and_a_rollback() {
    let (cluster, client) = Cluster::single(&[]).await;
    let store = client.active_module().await;
    let next = client.upload("next-store").await.module();
    client.put("row", "good").await;
    switch(&client, &format!("activate?module={next}")).await;
    client.put("row", "damaged").await;
    switch(&client, &format!("activate?module={store}")).await;
    client.put("row", "later").await;
    let kept = list(&client).await;
    assert_eq!(pairs_of(&client, &kept[0]).await, pairs([("row", "good")]));
    assert_eq!(
        pairs_of(&client, &kept[1]).await,
        pairs([("row", "damaged")])
    );

    switch(&client, "rollback").await;
    assert_eq!(causes(&client).await, ["activation", "rollback"]);
    assert_eq!(client.pairs().await, pairs([("row", "later")]));
    let shown = restored_from(&cluster, &kept[0]).await;
    let previous = pairs_at(&shown.client(1), "/fsm/previous/keys").await;
    assert_eq!(previous, pairs([("row", "good")]));

    client
        .post_ok(&format!("/kept/{}/restore", kept[0]["id"]), "")
        .await;
    assert_eq!(client.pairs().await, pairs([("row", "good")]));
    assert_eq!(
        pairs_at(&client, "/kept/main/keys").await,
        pairs([("row", "later")])
    );
}

#[tokio::test]
async fn the_state_replaced_by_a_rollback_stays_restorable_beyond_the_normal_size_limit() {
    let mut cluster = Cluster::start_failing(1, &[], SMALL_LIMITS).await;
    let client = cluster.client(1);
    let next = client.upload("next-store").await.module();
    switch(&client, &format!("activate?module={next}")).await;
    client.put("row", "set aside").await;
    let kept = switch(&client, "rollback?state=previous").await["kept"].clone();
    for number in 0..100 {
        client.put(&format!("later-{number}"), "x").await;
    }
    cluster.kill_and_restart(1).await;
    assert!(list(&client).await[0]["bytes"].as_u64() > Some(4 << 10));
    assert_eq!(
        pairs_of(&client, &kept).await,
        pairs([("row", "set aside")])
    );
    client.post_ok("/kept/main/restore", "").await;
    assert_eq!(client.pairs().await, pairs([("row", "set aside")]));
    assert_eq!(pairs_at(&client, "/kept/main/keys").await.len(), 100);
}

#[tokio::test]
async fn a_reset_needs_force_or_a_deletion_once_the_limit_of_retained_old_states_is_reached() {
    let cluster = Cluster::start_failing(1, &[], SMALL_LIMITS).await;
    let client = cluster.client(1);
    let reset = format!(
        "activate?module={}&state=reset",
        client.active_module().await
    );
    for number in 0..5 {
        client.put("row", number.to_string()).await;
        switch(&client, &reset).await;
    }
    client.put("row", "present").await;
    let refused = client.post(&format!("/fsm/{reset}"), "").await.problem(409);
    assert_contains!(refused.detail, "rkv kept rm");
    assert_eq!(client.pairs().await, pairs([("row", "present")]));

    client.delete("/kept/main").await.problem(409);
    let oldest = format!("/kept/{}", list(&client).await[0]["id"]);
    client.delete(&oldest).await.expect(200);
    client.delete(&oldest).await.problem(404);
    assert_eq!(switch(&client, &reset).await["kept"]["cause"], "reset");
    client.put("row", "given up").await;
    let forced = switch(&client, &format!("{reset}&force=true")).await;
    assert_eq!(forced["kept"], Value::Null);
    assert_eq!(causes(&client).await[..5], ["reset"; 5]);
}

#[tokio::test]
async fn the_data_file_of_a_removed_machine_stays_until_its_retained_state_is_deleted() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let folder = cluster.data_dir(1).join("maps");
    let files = || {
        let all = std::fs::read_dir(&folder).expect("a folder");
        let mut names: Vec<_> = all.map(|file| file.expect("a file").file_name()).collect();
        names.sort();
        names
    };
    client.add_guest("side", "next-store").await;
    let put = rkv_kv_api::Message::encode_to_vec(&rkv_kv_api::Command::put("row", "1"));
    client.post_ok("/machines/side/apply", put).await;
    let (module, before) = (client.upload("next-store").await.module(), files());
    let removed: Value = client.delete("/machines/side").await.expect(200).json();
    let gone = client.get("/machines/side").await.problem(404);
    assert_contains!(gone.detail, "rkv kept restore side");
    assert_eq!(client.get("/machines").await.json::<Vec<Value>>().len(), 1);
    assert_eq!(files(), before);
    client
        .delete(&format!("/fsm/modules/{module}"))
        .await
        .problem(409);

    // A new machine of that name starts empty, and has no way back to the old one.
    let add = format!("/machines/side?module={module}");
    client.send(Method::PUT, &add, "").await.expect(201);
    client
        .post("/machines/side/rollback?state=previous", "")
        .await
        .problem(409);
    client.delete("/machines/side?force=true").await.expect(200);
    cluster.kill_and_restart(1).await;
    assert_eq!(causes(&client).await, ["removal"]);
    assert_eq!(
        pairs_of(&client, &removed["kept"]).await,
        pairs([("row", "1")])
    );
    let shown = restored_from(&cluster, &removed["kept"]).await;
    shown.client(1).get("/machines/side").await.expect(200);

    client.delete("/kept/side").await.expect(200);
    eventually("its file is deleted", async || {
        check(files().len() == 1, || format!("{:?}", files()))
    })
    .await;
    client
        .delete(&format!("/fsm/modules/{module}"))
        .await
        .expect(200);
}

#[tokio::test]
async fn a_damaged_retained_old_state_is_reported_and_does_not_stop_its_machine() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    client.put("row", "old").await;
    let mut maps = std::fs::read_dir(cluster.data_dir(1).join("maps")).expect("a folder");
    let retired = maps.next().expect("a map").expect("a file").path();
    let reset = format!(
        "activate?module={}&state=reset",
        client.active_module().await
    );
    let index = switch(&client, &reset).await["index"].as_u64();
    client.wait_for_snapshot(index.expect("an index")).await;
    cluster.node_mut(1).kill9();
    std::fs::remove_file(retired).expect("the file");
    cluster.restart(1).await;
    client.put("row", "new").await;
    assert_contains!(
        client.get("/machines").await.text(),
        "is missing or damaged on this node"
    );
    client.post("/kept/main/restore", "").await.problem(409);
    client.delete("/kept/main").await.expect(200);
    assert!(!client.get("/machines").await.text().contains("kept states"));
}

#[tokio::test]
#[ignore = "needs much time"]
async fn the_retained_state_of_a_removed_machine_expires_on_every_node() {
    let mut cluster = Cluster::start_failing(3, &[], "short-week=return").await;
    let client = cluster.leader_client().await;
    client.add_guest("side", "next-store").await;
    let removed: Value = client.delete("/machines/side").await.expect(200).json();
    assert_eq!(removed["kept"]["cause"], "removal");
    for id in cluster.ids() {
        let is_gone = |stats: &Value| stats["machines"]["side"].is_null();
        cluster.client(id).wait_for_json("/stats", is_gone).await;
        assert_eq!(list(&cluster.client(id)).await.len(), 0);
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn on_a_full_disk_a_retained_old_state_survives_and_write_errors_suggest_deleting_it() {
    let (cluster, disk) = Cluster::start_on_disk(200, &[]).await;
    let client = cluster.client(1);
    let next = client.upload("next-store").await.module();
    switch(&client, &format!("activate?module={next}")).await;
    for number in 0..50 {
        client
            .put(&format!("key-{number}"), "x".repeat(100_000))
            .await;
    }
    let kept = switch(&client, "rollback?state=previous").await["kept"].clone();
    let filler = disk.fill();
    eventually("writes are refused", async || {
        let answer = client.post("/keys/more?val=x", "").await;
        check(
            answer.status == 507 && answer.text().contains("rkv kept rm"),
            || answer.to_string(),
        )
    })
    .await;
    client.post("/kept/main/restore", "").await.problem(409);
    std::fs::remove_file(filler).expect("the file");
    assert_eq!(pairs_of(&client, &kept).await.len(), 50);
}
