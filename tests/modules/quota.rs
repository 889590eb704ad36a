//! The README's example `quota`, which takes over the map of the bundled store.

use rkv_tests::{Client, Cluster, assert_contains, guest};
use serde_json::Value;

use crate::guests::upload;

/// Only a stored machine has raw pairs. The store keeps each of its keys behind a `k`.
async fn keys_in_the_map(client: &Client) -> usize {
    let page = client.get("/machines/main/state?prefix=kacme/").await;
    let page: Value = page.expect(200).json();
    page["items"].as_array().expect("a list").len()
}

#[tokio::test]
async fn the_quota_module_enforces_its_limit_and_keeps_the_keys_on_disk() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    client.put("acme/a", "1").await;
    client.put("quota/acme/", "keys=2").await;
    let module = upload(&mut cluster, guest("rkv-quota")).await;
    let activate = format!("/fsm/activate?module={module}");

    client.post_ok(&activate, "").await;
    assert_eq!(keys_in_the_map(&client).await, 1);
    client.put("acme/b", "2").await;
    let refused = client.post("/keys/acme/c", "3").await.problem(422);
    let expected = "acme/ would have 3 keys, and its quota is 2";
    assert_contains!(refused.detail, expected);

    let rolled_back = client.post_until_final("/fsm/rollback", "").await;
    rolled_back.expect(200);
    assert_eq!(keys_in_the_map(&client).await, 2);
    client.put("acme/c", "3").await;

    client.post_ok(&activate, "").await;
    let refused = client.post("/keys/acme/d", "4").await.problem(422);
    assert_contains!(refused.detail, "4 keys");
}
