//! The JSON gateway: what it refuses, streams with several requests, and WebSockets.

use futures::{SinkExt, StreamExt};
use rkv_tests::Cluster;
use serde_json::{Value, json};
use tokio_tungstenite::connect_async;
use tokio_tungstenite::tungstenite::Message;

/// The bytes "a" and "b" in base64.
const A: &str = "YQ==";
const B: &str = "Yg==";

/// A misspelt comparison became the default one, and deleted the key that it should guard.
#[tokio::test]
async fn a_txn_with_a_misspelt_field_or_enum_value_is_rejected_and_changes_nothing() {
    let (_cluster, client) = Cluster::single(&[]).await;
    client.put("a", "1").await;
    let delete = json!([{ "request_delete_range": { "key": A } }]);
    for compare in [
        json!({ "key": A, "result": "UNEQUAL", "version": "1" }),
        json!({ "key": A, "target": "REVISION", "version": "2" }),
        json!({ "key": A, "versoin": "2" }),
    ] {
        let txn = json!({ "compare": [compare], "success": delete });
        let refused = client.post("/v3/kv/txn", txn.to_string()).await;
        assert_eq!(refused.status, 400, "{refused}");
    }
    let twice = format!("{{\"key\":\"{A}\"}} {{\"key\":\"{B}\"}}");
    assert_eq!(client.post("/v3/kv/range", twice).await.status, 400);
    client.assert_value("a", "1").await;
}

#[tokio::test]
async fn every_request_of_a_stream_is_answered() {
    let (_cluster, client) = Cluster::single(&[]).await;
    let mut renewals = String::new();
    for id in [7, 8] {
        let grant = json!({ "TTL": 60, "ID": id }).to_string();
        client.post("/v3/lease/grant", grant).await.expect(200);
        renewals += &format!("{}\n", json!({ "ID": id }));
    }
    let answer = client.post("/v3/lease/keepalive", renewals).await;
    let lines = answer.expect(200).text().to_owned();
    let renewed = lines.lines().map(|line| {
        let line: Value = serde_json::from_str(line).expect("JSON");
        line["result"]["ID"].clone()
    });
    assert_eq!(renewed.collect::<Vec<_>>(), ["7", "8"]);
}

#[tokio::test]
async fn hash_and_hashkv_return_the_same_hash_and_the_alarm_list_is_empty() {
    let (_cluster, client) = Cluster::single(&[]).await;
    client.put("a", "1").await;
    let hash: Value = client
        .post("/v3/maintenance/hash", "")
        .await
        .expect(200)
        .json();
    let of_keys = client.post("/v3/maintenance/hashkv", "").await.expect(200);
    let of_keys: Value = of_keys.json();
    assert_eq!(hash["hash"], of_keys["hash"]);
    assert_eq!(of_keys["hash_revision"], "2", "{of_keys}");
    let alarms = client.post("/v3/maintenance/alarm", "{}").await.expect(200);
    assert_eq!(alarms.json::<Value>().get("alarms"), None);
}

#[tokio::test]
async fn a_watch_runs_over_a_websocket() {
    let (cluster, client) = Cluster::single(&[]).await;
    let node = cluster.http_addr(1);
    let url = format!("ws://{node}/v3/watch");
    let (mut socket, _) = connect_async(url).await.expect("upgraded");
    for key in [A, B] {
        let create = json!({ "create_request": { "key": key } }).to_string();
        socket.send(Message::text(create)).await.expect("sent");
    }
    let mut next = async || {
        let message = socket.next().await.expect("open").expect("a message");
        let text = message.into_text().expect("text");
        serde_json::from_str::<Value>(&text).expect("JSON")["result"].clone()
    };
    assert_eq!(next().await["created"], true);
    assert_eq!(next().await["watch_id"], "1");
    for (key, encoded) in [("b", B), ("a", A)] {
        client.put(key, "x").await;
        assert_eq!(next().await["events"][0]["kv"]["key"], encoded);
    }
    // Without an upgrade, there is nothing to read.
    client.get("/v3/watch").await.problem(405);
}
