//! The plan of a return to the rollback state.

use super::*;

#[tokio::test]
async fn the_plan_for_a_rollback_to_the_previous_state_lists_dropped_commands_and_messages() {
    let cluster = start_post(1, &[]).await;
    let client = cluster.client(1);
    let path = format!("{POST}/previous");
    client.get(&path).await.expect(409);
    let command = async |name: &str, arguments: Value| -> Value {
        let path = format!("{POST}/commands/{name}");
        let answer = client.send(Method::POST, &path, arguments.to_string());
        let answer = answer.await.expect(200);
        serde_json::from_str(answer.text()).unwrap_or_default()
    };
    command("ask", json!({"numbers": [1]})).await;
    let module = upload(&client, "next-rkv-post").await;
    let activation = format!("{POST}/activate?module={module}&quota_mb=50");
    client.post_ok(&activation, "").await;
    let taken = command("asked_take", json!({})).await;
    let reply = json!({"receipt": taken["messages"][0]["receipt"], "reply": "yes"});
    command("asked_ack", json!({"messages": [reply]})).await;
    command("ask", json!({"numbers": [2]})).await;

    let plan: Value = client.get_json(&path).await;
    assert_eq!(plan["dropped_commands"], 3, "{plan}");
    assert_eq!(plan["warnings"], json!([]), "{plan}");
    let schema: Value = client.get(&format!("{POST}/schema")).await.json();
    assert_eq!(schema["outboxes"]["asked"]["stable_ids"], true);
    let export = ["machine", "export", "post", "--table", "asked"];
    let earlier = said(&cluster, &[&export[..], &["--previous"]].concat(), 0).await;
    assert_ne!(said(&cluster, &export, 0).await, earlier);
    let back = ["machine", "rollback", "post", "--previous"];
    let told = warned(&cluster, &back, 0).await;
    assert_contains!(
        told,
        "discards 3 commands",
        "outbox asked: delivers 1 message AGAIN",
        "outbox asked: discards 1 message"
    );
    let rows = |export: &str| -> Vec<String> {
        let rows = export.lines().filter(|line| line.starts_with("{\"table\""));
        rows.map(str::to_owned).collect()
    };
    assert_eq!(rows(&earlier).len(), 1, "{earlier}");
    assert_eq!(rows(&said(&cluster, &export, 0).await), rows(&earlier));
    let again = command("asked_take", json!({})).await;
    assert_eq!(again["messages"][0]["id"], taken["messages"][0]["id"]);

    // After a reset, the rollback state is outside the map.
    let reset = format!("{activation}&state=reset");
    client.post_ok(&reset, "").await;
    let told = warned(&cluster, &back, 0).await;
    assert_contains!(told, "delivers 1 message of the rollback state");
}
