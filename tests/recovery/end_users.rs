//! Issuers and allowed origins are part of a backup.

use reqwest::Method;
use rkv_tests::{Client, Cluster};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::tools::{download, restored};

async fn settings(node: &Client) -> [Value; 2] {
    let issuers = node.get_json("/issuers").await;
    [issuers, node.get_json("/machines/seats/origins").await]
}

#[tokio::test]
async fn a_restore_keeps_token_issuers_and_allowed_origins() {
    let (_cluster, node) = Cluster::single(&[]).await;
    node.add_guest("seats", "rkv-example-seats").await;
    node.post("/users/root", "secret").await.expect(200);
    let key = json!({ "kty": "OKP", "crv": "Ed25519", "kid": "one", "x": "A".repeat(43) });
    let issuer =
        json!({ "issuer": "a", "audience": "b", "machines": ["seats"], "jwks": { "keys": [key] } });
    // root:secret
    let root = [("authorization", "Basic cm9vdDpzZWNyZXQ=")];
    for (path, body) in [
        ("/users/root/roles/root", String::new()),
        ("/auth?enabled=true", String::new()),
        ("/issuers/app", issuer.to_string()),
        (
            "/machines/seats/origins",
            json!(["http://localhost:*"]).to_string(),
        ),
        ("/auth?enabled=false", String::new()),
    ] {
        node.send_with(Method::PUT, path, &root, body)
            .await
            .expect(200);
    }
    let before = settings(&node).await;
    assert_eq!(before[0][0]["keys"][0]["kid"], "one");
    assert_eq!(before[1][0], "http://localhost:*");
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("backup.rkv");
    download(&node, &file).await;
    let new = restored(&file).await;
    assert_eq!(settings(&new.client(1)).await, before);
}
