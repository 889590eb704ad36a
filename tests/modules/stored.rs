//! Stored machines: their calls, their quota, and the changes between them and memory machines.

use reqwest::Method;
use rkv_tests::command_line::{addresses, said};
use rkv_tests::wait::{TIMEOUT, check, until};
use rkv_tests::{Client, Cluster, Workload, assert_contains, guest};
use serde_json::{Value, json};

use crate::guests::{fsm, upload};

const FREQUENT: [&str; 2] = ["--checkpoint-interval-ms", "300"];

async fn call(client: &Client, machine: &str, command: Value) -> rkv_tests::Answer {
    let path = format!("/machines/{machine}/apply");
    client.post(&path, command.to_string()).await
}

async fn summary(client: &Client) -> Value {
    let answer = client.post("/machines/rows/query", r#""summary""#).await;
    serde_json::from_str(answer.expect(200).text()).expect("JSON")
}

#[tokio::test]
async fn an_order_that_is_refused_halfway_reserves_nothing_and_a_reservation_expires() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let inventory = guest("rkv-example-inventory");
    client.add_machine("stock", inventory, "").await;
    let receive = json!({ "receive": { "item": "bolt", "count": 5 } });
    call(&client, "stock", receive).await.expect(200);
    let pairs = async || {
        client
            .get("/machines/stock/state")
            .await
            .expect(200)
            .json::<Value>()
    };
    let before = pairs().await;
    let reserve = |items| json!({ "reserve": { "order": "A", "items": items, "for_ms": 200 } });
    let refused = call(&client, "stock", reserve(json!({ "bolt": 2, "nut": 1 }))).await;
    assert_eq!(refused.problem(422).code, "refused");
    assert_eq!(pairs().await, before);

    let mut events = client
        .listen("/machines/stock/events", None)
        .await
        .expect("a stream");
    call(&client, "stock", reserve(json!({ "bolt": 2 })))
        .await
        .expect(200);
    assert_eq!(events.next().await.json().key, "expired/A");
    assert_eq!(pairs().await, before);
}

#[tokio::test]
async fn raw_pairs_are_paged_by_http_and_rkv() {
    let cluster = Cluster::start(1).await;
    let (client, nodes) = (cluster.client(1), addresses(&cluster));
    client
        .add_machine("rows", guest("rkv-rows-stored"), "")
        .await;
    call(&client, "rows", json!({ "add": { "rows": 1_200 } }))
        .await
        .expect(200);
    let key = |number| format!("customers/europe/orders/{number:010}");
    let path = format!(
        "/machines/rows/state?prefix=customers/&after={}&limit=2&preview=3",
        key(1_196)
    );
    let item = |number| json!({ "key": key(number), "value": "vvv", "size": 8 });
    let page: Value = client.get(&path).await.expect(200).json();
    assert_eq!(
        page,
        json!({ "items": [item(1_197), item(1_198)], "more": true })
    );
    let last: Value = client
        .get(&path.replace("1196", "1198"))
        .await
        .expect(200)
        .json();
    assert_eq!(last, json!({ "items": [item(1_199)], "more": false }));

    let lines = said(&nodes, &["machine", "state", "rows", "customers/"], 0).await;
    assert_eq!(lines.lines().count(), 1_200);
    assert_eq!(
        lines.lines().last(),
        Some(&*format!("{}\tvvvvvvvv", key(1_199)))
    );
    client.add_machine("heap", guest("rkv-rows"), "").await;
    assert_eq!(
        client.get("/machines/heap/state").await.problem(409).code,
        "not_stored"
    );
}

#[tokio::test]
async fn a_full_store_refuses_puts_and_recovers_after_deletes() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let module = fsm(&client).await.active.module;
    let path = format!("/fsm/activate?module={module}&quota_mb=1");
    client.post(&path, "").await.expect(200);
    let put = async |key: u32, bytes| {
        client
            .post(&format!("/keys/{key}"), vec![b'x'; bytes])
            .await
    };
    assert_contains!(
        put(0, 1_200_000).await.problem(507).detail,
        "beyond its quota"
    );
    for key in 0..10 {
        put(key, 95_000).await.expect(200);
    }
    assert!(put(10, 1).await.problem(507).detail.contains("90 %"));
    assert_contains!(client.get("/stats").await.text(), "quota: the state has");

    let txn = |operation| json!({ "then": [{ "delete": { "key": "0" } }, operation] }).to_string();
    let growing = txn(json!({ "put": { "key": "new", "value": "x" } }));
    client.post("/txn", growing).await.problem(507);
    let shrinking = txn(json!({ "delete": { "key": "1" } }));
    client.post("/txn", shrinking).await.expect(200);
    client.remove("2").await;
    put(10, 1).await.expect(200);
    assert_eq!(client.keys().await.len(), 8);
}

#[tokio::test]
async fn a_new_version_is_tried_on_the_last_commands_and_rolled_back_with_the_previous_state() {
    let mut cluster = Cluster::start_with(3, &FREQUENT).await;
    let (leader, rows) = (cluster.leader().await, guest("rkv-rows-stored"));
    let client = cluster.client(leader);
    client.add_machine("rows", rows.clone(), "").await;
    let next = upload(&mut cluster, guest("next-rkv-rows-stored"))
        .await
        .module;
    // With cuts in between, which the dry run has to take back.
    for _ in 0..3 {
        call(&client, "rows", json!({ "add": { "rows": 10 } }))
            .await
            .expect(200);
        let flushes = async || {
            client.get("/stats").await.json::<Value>()["machines"]["rows"]["map"]["flushes"]
                .as_u64()
        };
        let before = flushes().await;
        until("a checkpoint is flushed", TIMEOUT, async || {
            check(flushes().await > before, String::new)
        })
        .await;
    }
    let before = summary(&client).await;
    let tried = client
        .post(&format!("/machines/rows/modules/{next}/dry-run"), "")
        .await;
    let tried: Value = tried.expect(200).json();
    assert_eq!(
        (&tried["accepted"], &tried["replay"]["commands"]),
        (&json!(true), &json!(3)),
        "{tried}"
    );
    assert!(
        tried["replay"]["reason"].is_null() && tried["replay"]["state_differs"] == false,
        "{tried}"
    );

    client
        .post(&format!("/machines/rows/activate?module={next}"), "")
        .await
        .expect(200);
    call(&client, "rows", json!({ "remove": { "rows": 25 } }))
        .await
        .expect(200);
    let follower = cluster.follower().await;
    cluster.restart_with(follower, None).await;
    let back = client
        .post_until_final("/machines/rows/rollback?state=previous", "")
        .await;
    assert_eq!(back.expect(200).json::<Value>()["dropped_commands"], 1);
    for id in cluster.ids() {
        assert_eq!(summary(&cluster.client(id)).await, before, "node {id}");
    }
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn a_quota_outlasts_a_memory_machine() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let stored = guest("rkv-rows-stored");
    client
        .add_machine("rows", stored.clone(), "&quota_mb=7")
        .await;
    for bytes in [guest("rkv-rows"), guest("next-rkv-rows-stored")] {
        let module = upload(&mut cluster, bytes).await.module;
        let path = format!("/machines/rows/activate?module={module}");
        client.post(&path, "").await.expect(200);
    }
    let stats: Value = client.get("/stats").await.json();
    assert_eq!(stats["machines"]["rows"]["map"]["quota_bytes"], 7 << 20);
}

#[tokio::test]
async fn a_module_without_transfer_does_not_take_over_a_state_in_memory() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.add_machine("rows", guest("rkv-rows"), "").await;
    let module = upload(&mut cluster, guest("rkv-example-inventory"))
        .await
        .module;
    let refused = client
        .post(&format!("/machines/rows/activate?module={module}"), "")
        .await;
    assert!(
        refused.problem(422).detail.contains("rkv:stored/transfer"),
        "{refused}"
    );
    assert_eq!(summary(&client).await["count"], 0);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_store_in_memory_changes_over_and_back_with_its_history_leases_and_watches() {
    let mut cluster = Cluster::empty(&FREQUENT);
    cluster.found_in_memory();
    cluster.grow_to(3).await;
    let (client, nodes) = (cluster.client(1), addresses(&cluster));
    client.put("key", "first").await;
    client.put("key", "second").await;
    client.post("/leases?ttl=600s&id=77", "").await.expect(200);
    client
        .send(Method::PUT, "/keys/leased?lease=77", "x")
        .await
        .expect(200);
    let mut watch = client
        .listen("/keys/key?watch=true&after=3", None)
        .await
        .expect("a stream");
    let workload = Workload::start(&cluster, "meanwhile", 4);
    for (command, is_stored) in [
        (&["upgrade", "store"][..], true),
        (&["machine", "rollback", "main"], false),
    ] {
        workload.progress(50).await;
        said(&nodes, command, 0).await;
        let now: Value = client.get("/fsm").await.expect(200).json();
        assert_eq!(now["active"]["stored"] == true, is_stored, "{now}");
        client.put("key", command[0]).await;
        assert!(watch.next().await.data.contains(command[0]));
        let old = client
            .get("/keys?key=key&values=true&revision=2")
            .await
            .expect(200);
        assert!(old.text().contains("first"), "{old}");
        assert_contains!(client.get("/leases/77").await.expect(200).text(), "leased");
    }
    workload.stop().await.verify_everywhere(&mut cluster).await;
    cluster.assert_equal_digests().await;
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn a_stored_machine_in_c_counts_across_a_restart() {
    let mut cluster = Cluster::start(1).await;
    let tally = rkv_guest_tools::tally().into();
    cluster.client(1).add_machine("tally", tally, "").await;
    for expected in ["1", "2"] {
        let count = cluster
            .client(1)
            .post_until_final("/machines/tally/apply", "word")
            .await;
        assert_eq!(count.expect(200).text(), expected);
        cluster.restart_with(1, None).await;
    }
}

#[tokio::test]
async fn a_full_store_recovers_when_one_revision_has_deleted_all_keys() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let module = fsm(&client).await.active.module;
    let path = format!("/fsm/activate?module={module}&quota_mb=1");
    client.post(&path, "").await.expect(200);
    for key in 0..10 {
        let path = format!("/keys/k{key}");
        client.post(&path, vec![b'x'; 95_000]).await.expect(200);
    }
    client.post("/keys/again", "x").await.problem(507);
    let all = json!({ "then": [{ "delete": { "prefix": "k" } }] });
    client.post("/txn", all.to_string()).await.expect(200);
    client.post("/keys/again", "x").await.expect(200);
    assert_eq!(client.keys().await, ["again"]);
}
