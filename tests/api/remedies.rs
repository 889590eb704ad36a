//! Errors that a parameter can fix carry a `remedy`, so that clients need not parse `detail`.

use reqwest::Method;
use rkv_tests::{Answer, Client, Cluster};
use serde_json::{Value, json};

/// Checks the actions of an error, and that its reason is free of advice. Returns the reason.
#[track_caller]
fn expect_remedy(answer: &Answer, status: u16, actions: &[&str]) -> String {
    let problem = answer.problem(status);
    let remedy = &answer.parse::<Value>()["remedy"];
    assert_eq!(remedy["actions"], json!(actions), "{answer}");
    let reason = remedy["reason"].as_str().expect("a reason");
    assert!(problem.detail.len() > reason.len(), "{answer}");
    for advice in ["=", "_mb", "/machines/"] {
        assert!(!reason.contains(advice), "{answer}");
    }
    reason.to_owned()
}

/// Uploads a guest and returns the module's id.
async fn upload(client: &Client, package: &str) -> String {
    client.upload(package).await.expect(201).module()
}

#[tokio::test]
async fn a_refused_module_activation_suggests_a_state_reset_on_both_leader_and_followers() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader_client().await;
    let ledger = upload(&leader, "rkv-example-ledger").await;
    let activate = format!("/fsm/activate?module={ledger}");
    for id in cluster.ids() {
        let answer = cluster.client(id).post_until_final(&activate, "").await;
        let reason = expect_remedy(&answer, 422, &["reset_state"]);
        let advice =
            "state=reset starts it with an empty state, and keeps the present one for a rollback";
        assert_eq!(answer.problem(422).detail, format!("{reason}. {advice}"));
    }
}

#[tokio::test]
async fn a_refused_dry_run_suggests_a_state_reset_and_a_refused_rollback_the_previous_state() {
    let (_cluster, client) = Cluster::single(&[]).await;
    let dry_run = async |module: &str| -> Value {
        let path = format!("/fsm/modules/{module}/dry-run");
        client.post_ok(&path, "").await.json()
    };
    let accepted = dry_run(&client.active_module().await).await;
    assert_eq!(accepted["accepted"], true, "{accepted}");
    assert_eq!(accepted.get("remedy"), None);

    let ledger = upload(&client, "rkv-example-ledger").await;
    let refused = dry_run(&ledger).await;
    let remedy = json!({ "reason": refused["reason"], "actions": ["reset_state"] });
    assert_eq!(refused["remedy"], remedy);

    let reset = format!("/fsm/activate?module={ledger}&state=reset");
    client.post_ok(&reset, "").await;
    let answer = client.post_until_final("/fsm/rollback", "").await;
    expect_remedy(&answer, 422, &["restore_rollback_state"]);
    let restore = "/fsm/rollback?state=previous";
    client.post_ok(restore, "").await;
}

#[tokio::test]
async fn errors_when_adding_a_machine_include_the_matching_remedy() {
    let (_cluster, client) = Cluster::single(&[]).await;
    let answer = client.get("/machines/jobs").await;
    let reason = expect_remedy(&answer, 404, &["add_machine"]);
    assert_eq!(reason, "there is no state machine `jobs`");

    let faulty = upload(&client, "rkv-faulty").await;
    let add = async |module: &str, limit: &str| {
        let path = format!("/machines/jobs?module={module}{limit}");
        client.send(Method::PUT, &path, "").await
    };
    expect_remedy(&add(&faulty, "&quota_mb=1").await, 409, &["omit_quota"]);
    expect_remedy(&add(&faulty, "&fuel=1").await, 422, &["raise_fuel"]);
    add(&faulty, "").await.expect(201);
    let store = client.active_module().await;
    expect_remedy(&add(&store, "").await, 409, &["activate"]);
}

#[tokio::test]
async fn a_quota_error_suggests_deleting_data_or_raising_the_quota() {
    let (_cluster, client) = Cluster::single(&[]).await;
    let store = client.active_module().await;
    let activate = format!("/fsm/activate?module={store}&quota_mb=1");
    client.post(&activate, "").await.expect(200);
    let actions = ["delete_data", "raise_quota"];

    let over_quota = client.post("/keys/large", vec![b'x'; 1_200_000]).await;
    expect_remedy(&over_quota, 507, &actions);
    for key in 0..10 {
        let path = format!("/keys/{key}");
        client.post(&path, vec![b'x'; 95_000]).await.expect(200);
    }
    let nearly_full = client.post("/keys/small", "x").await;
    expect_remedy(&nearly_full, 507, &actions);
}

#[tokio::test]
async fn an_error_without_a_remedy_omits_the_field_and_openapi_describes_the_field() {
    let (_cluster, client) = Cluster::single(&[]).await;
    let conflict: Value = client.post("/fsm/rollback", "").await.expect(409).parse();
    assert_eq!(conflict.get("remedy"), None);

    let document: Value = client.get_json("/openapi.json").await;
    let remedy = &document["components"]["schemas"]["Remedy"];
    assert_eq!(remedy["required"], json!(["reason", "actions"]));
}
