//! The ways in which login providers differ.

use reqwest::Method;
use serde_json::json;

use crate::end_users::{call, me, start_with};
use crate::users::log_in;

#[tokio::test]
async fn an_empty_jwks_revokes_all_signing_keys_of_the_issuer() {
    let (cluster, issuer) = start_with(1, &[]).await;
    let (node, old) = (cluster.client(1), issuer.bearer(1, json!({})));
    me(&node, &old).await.expect(200);
    issuer.publish(0);
    // An unknown key makes the node fetch the list.
    me(&node, &issuer.bearer(2, json!({}))).await.expect(401);
    for bearer in [old, issuer.bearer(1, json!({ "sub": "bob" }))] {
        me(&node, &bearer).await.expect(401);
    }
}

#[tokio::test]
async fn a_jwt_is_accepted_only_if_its_audience_matches_the_issuers_possibly_empty_audience_list() {
    let (mut cluster, issuer) = start_with(1, &[]).await;
    let node = cluster.client(1);
    let root = log_in(&node, "root").await;
    let keys = format!("{}/keys", issuer.url);
    for (name, mut settings) in [
        (
            "app",
            json!({ "issuer": issuer.url, "audience": ["web", "phone"], "claims": [] }),
        ),
        (
            "bare",
            json!({ "issuer": "urn:bare", "audience": [], "jwks_url": keys, "subject_claim": "oid" }),
        ),
    ] {
        settings["machines"] = json!(["notes"]);
        let (path, body) = (format!("/issuers/{name}"), settings.to_string());
        root.send(Method::PUT, &path, &body).await.expect(200);
    }
    let again = json!({ "issuer": "urn:bare", "audience": [], "jwks_url": keys, "machines": ["notes", "other"] });
    root.send(Method::PUT, "/issuers/bare", &again.to_string())
        .await
        .expect(200);
    cluster.node_mut(1).kill9();
    cluster.node_mut(1).start();
    node.wait_for("/readyz").await;
    let bare = json!({ "iss": "urn:bare", "aud": null, "oid": "7" });
    for (claims, expected) in [
        (json!({ "aud": "web" }), Some("app:ann -")),
        (json!({ "aud": "phone" }), Some("app:ann -")),
        (json!({ "aud": null }), None),
        (json!({ "iss": "urn:bare", "aud": "web", "oid": "7" }), None),
        (bare.clone(), Some("bare:7 -")),
    ] {
        let answer = me(&node, &issuer.bearer(1, claims)).await;
        match expected {
            Some(name) => assert_eq!(answer.expect(200).json::<String>(), name),
            None => assert_eq!(answer.status, 401),
        }
    }
    issuer.publish(2);
    me(&node, &issuer.bearer(2, bare)).await.expect(200);
}

#[tokio::test]
async fn a_custom_scheme_origin_of_a_mobile_app_can_be_allowed() {
    let (cluster, _issuer) = start_with(1, &[]).await;
    let (node, app) = (cluster.client(1), "capacitor://localhost");
    let (root, path) = (log_in(&node, "root").await, "/machines/notes/origins");
    root.send(Method::PUT, path, r#"["null"]"#)
        .await
        .expect(400);
    root.send(Method::PUT, path, &json!([app]).to_string())
        .await
        .expect(200);
    let from = async |origin| call(&node, &[("origin", origin)], "notes/queries/me").await;
    assert_eq!(
        from(app)
            .await
            .expect(200)
            .header("access-control-allow-origin"),
        app
    );
    from("tauri://localhost").await.expect(403);
}
