//! Stored machines: their calls, their quota, and the changes between them and memory machines.

use reqwest::Method;
use rkv_tests::command_line::said;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, Workload, assert_contains, guest};
use serde_json::{Value, json};

use crate::guests::upload;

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
async fn the_inventory_example_undoes_a_partly_refused_order_and_expires_reservations() {
    let (_cluster, client) = Cluster::single(&[]).await;
    client.add_guest("stock", "rkv-example-inventory").await;
    let receive = json!({ "receive": { "item": "bolt", "count": 5 } });
    call(&client, "stock", receive).await.expect(200);
    let pairs = async || client.get_json::<Value>("/machines/stock/state").await;
    let before = pairs().await;
    let reserve = |items| json!({ "reserve": { "order": "A", "items": items, "for_ms": 200 } });
    let refused = call(&client, "stock", reserve(json!({ "bolt": 2, "nut": 1 }))).await;
    assert_eq!(refused.problem(422).code, "refused");
    assert_eq!(pairs().await, before);

    let mut events = client.stream("/machines/stock/events").await;
    call(&client, "stock", reserve(json!({ "bolt": 2 })))
        .await
        .expect(200);
    assert_eq!(events.next().await.json().key, "expired/A");
    assert_eq!(pairs().await, before);
}

#[tokio::test]
async fn stored_pairs_are_listed_in_pages_over_http_and_by_the_cli() {
    let (cluster, client) = Cluster::single(&[]).await;
    client.add_guest("rows", "rkv-rows-stored").await;
    call(&client, "rows", json!({ "add": { "rows": 1_200 } }))
        .await
        .expect(200);
    let key = |number| format!("customers/europe/orders/{number:010}");
    let path = format!(
        "/machines/rows/state?prefix=customers/&after={}&limit=2&preview=3",
        key(1_196)
    );
    let item = |number| json!({ "key": key(number), "value": "vvv", "size": 8 });
    let page: Value = client.get_json(&path).await;
    assert_eq!(
        page,
        json!({ "items": [item(1_197), item(1_198)], "more": true })
    );
    let last: Value = client.get_json(&path.replace("1196", "1198")).await;
    assert_eq!(last, json!({ "items": [item(1_199)], "more": false }));

    let lines = said(&cluster, "machine state rows customers/", 0).await;
    assert_eq!(lines.lines().count(), 1_200);
    assert_eq!(
        lines.lines().last(),
        Some(&*format!("{}\tvvvvvvvv", key(1_199)))
    );
    client.add_guest("heap", "rkv-rows").await;
    assert_eq!(
        client.get("/machines/heap/state").await.problem(409).code,
        "not_stored"
    );
}

#[tokio::test]
async fn a_full_store_refuses_puts_and_recovers_after_deletes() {
    let (_cluster, client) = Cluster::single(&[]).await;
    let module = client.active_module().await;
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
async fn a_disk_backed_module_upgrade_can_be_dry_run_and_rolled_back_to_the_previous_state() {
    let mut cluster = Cluster::start_with(3, &FREQUENT).await;
    let (leader, rows) = (cluster.leader().await, guest("rkv-rows-stored"));
    let client = cluster.client(leader);
    client.add_machine("rows", rows.clone(), "").await;
    let next = upload(&mut cluster, guest("next-rkv-rows-stored")).await;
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
        eventually("a checkpoint is flushed", async || {
            check(flushes().await > before, String::new)
        })
        .await;
    }
    let before = summary(&client).await;
    let tried = client
        .post(&format!("/machines/rows/modules/{next}/dry-run"), "")
        .await;
    let tried: Value = tried.expect(200).json();
    assert_eq!(tried["accepted"], true, "{tried}");
    assert_eq!(tried["replay"]["commands"], 3, "{tried}");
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
async fn a_storage_quota_survives_a_switch_to_an_in_memory_module_and_back() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let stored = guest("rkv-rows-stored");
    client
        .add_machine("rows", stored.clone(), "&quota_mb=7")
        .await;
    for bytes in [guest("rkv-rows"), guest("next-rkv-rows-stored")] {
        let module = upload(&mut cluster, bytes).await;
        let path = format!("/machines/rows/activate?module={module}");
        client.post(&path, "").await.expect(200);
    }
    let stats: Value = client.get_json("/stats").await;
    assert_eq!(stats["machines"]["rows"]["map"]["quota_bytes"], 7 << 20);
}

#[tokio::test]
async fn a_module_without_the_transfer_interface_cannot_take_over_an_in_memory_state() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    client.add_guest("rows", "rkv-rows").await;
    let module = upload(&mut cluster, guest("rkv-example-inventory")).await;
    let refused = client
        .post(&format!("/machines/rows/activate?module={module}"), "")
        .await;
    assert_contains!(refused.problem(422).detail, "rkv:stored/transfer");
    assert_eq!(summary(&client).await["count"], 0);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn upgrading_an_in_memory_store_to_disk_and_back_keeps_history_leases_and_watches() {
    let mut cluster = Cluster::empty(&FREQUENT);
    cluster.found_in_memory();
    cluster.grow_to(3).await;
    let client = cluster.client(1);
    client.put("key", "first").await;
    client.put("key", "second").await;
    client.post("/leases?ttl=600s&id=77", "").await.expect(200);
    client
        .send(Method::PUT, "/keys/leased?lease=77", "x")
        .await
        .expect(200);
    let mut watch = client.stream("/keys/key?watch=true&after=3").await;
    let workload = Workload::start(&cluster, "meanwhile", 4);
    for (command, is_stored) in [
        (&["upgrade", "store"][..], true),
        (&["machine", "rollback", "main"], false),
    ] {
        workload.progress(50).await;
        said(&cluster, command, 0).await;
        let now: Value = client.get_json("/fsm").await;
        assert_eq!(now["active"]["stored"] == true, is_stored, "{now}");
        client.put("key", command[0]).await;
        assert!(watch.next().await.data.contains(command[0]));
        let old = client
            .get("/keys?key=key&values=true&revision=2")
            .await
            .expect(200);
        assert_contains!(old.text(), "first");
        assert_contains!(client.get_text("/leases/77").await, "leased");
    }
    workload.stop().await.verify_everywhere(&mut cluster).await;
    cluster.assert_equal_digests().await;
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn a_disk_backed_machine_written_in_c_keeps_its_state_across_a_restart() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let tally = rkv_guest_tools::tally().into();
    client.add_machine("tally", tally, "").await;
    for expected in ["1", "2"] {
        assert_eq!(client.command("tally", "word").await, expected);
        cluster.restart_with(1, None).await;
    }
}

#[tokio::test]
async fn a_full_store_recovers_when_one_revision_has_deleted_all_keys() {
    let (_cluster, client) = Cluster::single(&[]).await;
    let module = client.active_module().await;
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
