//! Requests to `/fsm` that are refused.

use rkv_tests::{Cluster, assert_contains};

use crate::guests::{fsm, quota, upload};

const UNKNOWN: &str = "00000000000000000000000000000000000000000000000000000000000000ff";

#[tokio::test]
async fn an_invalid_module_is_refused_with_the_reason() {
    let (_cluster, client) = Cluster::single(&["--max-module-bytes", "524288"]).await;
    let cases: [(&[u8], &str); 3] = [
        (b"hello", "not a WebAssembly binary"),
        (b"\0asm\x01\0\0\0\x7f", "cannot be made a component"),
        (b"\0asm\x0d\0\x01\0", "does not export"),
    ];
    for (bytes, words) in cases {
        let problem = client.post("/fsm/modules", bytes).await.problem(422);
        assert_contains!(problem.detail, words);
    }
    let limit = client.post("/fsm/modules", vec![0; 1 << 20]).await;
    assert_eq!(limit.problem(413).limit, Some(1 << 19));
    let modules: Vec<serde_json::Value> = client.get_json("/fsm/modules").await;
    assert_eq!(modules.len(), 1, "only the bundled store: {modules:?}");
}

#[tokio::test]
async fn modules_can_be_listed_and_removed_unless_they_are_needed() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    let bundled = client.active_module().await;
    let module = upload(&mut cluster, quota()).await;
    client.post("/fsm/modules", quota()).await.expect(200);

    let path = format!("/fsm/modules/{module}");
    let info: serde_json::Value = client.get_json(&path).await;
    assert_eq!(info["description"]["schema"], 3);
    client.delete(&path).await.expect(200);
    client.get(&path).await.problem(404);
    client.delete(&path).await.problem(404);
    client
        .delete(&format!("/fsm/modules/{bundled}"))
        .await
        .problem(409);
    client.get("/fsm/modules/short").await.problem(400);
}

#[tokio::test]
async fn an_invalid_activation_changes_nothing() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let module = upload(&mut cluster, quota()).await;
    let client = cluster.client(leader);
    let before = fsm(&client).await.active;

    client.post("/fsm/activate", "").await.problem(400);
    client
        .post(&format!("/fsm/activate?module={UNKNOWN}"), "")
        .await
        .problem(404);
    let target = format!("/fsm/activate?module={module}");
    client
        .post(&format!("{target}&state=half"), "")
        .await
        .problem(400);
    client
        .post(&format!("{target}&memory_mb=5000"), "")
        .await
        .problem(400);
    let conflict = client
        .post(&format!("{target}&expect={UNKNOWN}"), "")
        .await
        .problem(409);
    assert_contains!(conflict.detail, &before.module);
    client.post("/fsm/rollback", "").await.problem(409);

    let after = fsm(&client).await.active;
    assert_eq!((after.module, after.since), (before.module, before.since));
}
