//! What end users and visitors must not learn: random values of other calls, and the contents of cursors.

use std::collections::BTreeSet;

use reqwest::Method;
use rkv_tests::{Answer, Client, assert_contains};
use serde_json::{Value, json};

use crate::end_users::{call, start_with};
use crate::users::log_in;

async fn texts(node: &Client, headers: &[(&str, &str)], after: &Value) -> Answer {
    let (path, body) = ("/machines/notes/queries/texts", json!({ "after": after }));
    node.send_with(Method::POST, path, headers, body.to_string())
        .await
}

#[tokio::test]
async fn two_clusters_with_the_same_commands_generate_different_random_values() {
    let mut all = BTreeSet::new();
    for _ in 0..2 {
        let (cluster, _issuer) = start_with(1, &[]).await;
        for _ in 0..2 {
            let drawn = call(&cluster.client(1), &[], "notes/commands/draw").await;
            let drawn: Vec<String> = drawn.expect(200).json();
            assert_eq!(Vec::from_iter(drawn.iter().map(String::len)), [36, 43, 36]);
            all.extend(drawn);
        }
    }
    assert_eq!(all.len(), 12);
}

#[tokio::test]
async fn an_encrypted_cursor_hides_its_row_key_and_works_on_every_node_and_after_a_restart() {
    let (mut cluster, issuer) = start_with(3, &[]).await;
    let node = cluster.client(1);
    for sub in ["ann", "bob"] {
        let bearer = issuer.bearer(1, json!({ "sub": sub }));
        let headers = [("authorization", &bearer[..])];
        call(&node, &headers, "notes/commands/post")
            .await
            .expect(200);
    }
    let next = async |node: &Client, headers: &[(&str, &str)]| {
        let page = texts(node, headers, &Value::Null).await.expect(200);
        page.json::<Value>()["next"].clone()
    };
    let root = log_in(&node, "root").await.header;
    let plain = next(&node, &[("authorization", &root)]).await;
    let sealed = next(&node, &[]).await;
    let ann_in_hex = "616e6e";
    assert_contains!(plain.to_string(), ann_in_hex);
    assert!(!sealed.to_string().contains(ann_in_hex), "{sealed}");
    let refusal = call(&node, &[], "notes/queries/more").await.expect(422);
    assert!(
        refusal.parse::<Value>()["data"]["next"].is_string(),
        "{refusal}"
    );
    assert!(!refusal.text().contains(ann_in_hex), "{refusal}");
    // With plain cursors, a visitor could search for hidden keys.
    assert_eq!(texts(&node, &[], &plain).await.status, 422);

    cluster.node_mut(3).kill9();
    cluster.node_mut(3).start();
    cluster.client(3).wait_for("/readyz").await;
    for id in cluster.ids() {
        let node = cluster.client(id);
        assert_eq!(next(&node, &[]).await, sealed);
        let rest = texts(&node, &[], &sealed).await.expect(200);
        assert_eq!(
            rest.json::<Value>(),
            json!({ "items": ["a"], "next": null })
        );
        let bounded = json!(format!(".{}", sealed.as_str().expect("a cursor")));
        let first = texts(&node, &[], &bounded).await.expect(200);
        assert_eq!(first.json::<Value>()["next"], sealed);
    }
}
