//! The routes of commands, queries, the schema and rows.

use reqwest::Method;

use super::*;

#[tokio::test]
async fn commands_and_queries_have_routes_on_every_node() {
    let (mut cluster, _) = start(3, &[]).await;
    let follower = cluster.follower().await;
    let client = cluster.client(follower);
    let path = format!("{SEATS}/commands/hold");
    let body = r#"{"show":1,"seats":["A1","A2"]}"#;
    for _ in 0..2 {
        let once = client.send_with(Method::POST, &path, &[("idempotency-key", "k")], body);
        let held = once.await.expect(200);
        assert_eq!(held.text(), "null");
        assert_eq!(held.header("content-type"), "application/json");
    }
    let again = command(&client, "hold", json!({ "show": 1, "seats": ["A3", "A2"] })).await;
    assert!(
        again
            .problem(422)
            .detail
            .ends_with(r#"the row [1,"A2"] (code 6)"#)
    );
    let mine: Value = client
        .post(&format!("{SEATS}/queries/mine"), "")
        .await
        .expect(200)
        .json();
    assert_eq!(mine["items"].as_array().map(Vec::len), Some(2), "{mine}");
}

#[tokio::test]
async fn an_error_for_a_wrong_name_or_argument_lists_the_valid_choices() {
    let (_cluster, client) = start(1, &[]).await;
    for (path, body, status, part) in [
        (
            "commands/hodl",
            "{}",
            404,
            "Its commands: buy, hold. Its queries: mine",
        ),
        ("commands/mine", "{}", 404, "Its queries: mine"),
        ("queries/hold", "{}", 404, "Its commands: buy, hold"),
        ("commands/hold", r#"{},"buy":{}"#, 400, "one JSON object"),
        ("commands/hold", r#"[1,["A1"]]"#, 400, "one JSON object"),
        (
            "commands/hold",
            r#"{"show":1,"seat":"A1"}"#,
            422,
            "seats, seconds, show",
        ),
        (
            "commands/hold",
            r#"{"show":"1","seats":[]}"#,
            422,
            "show: invalid type",
        ),
    ] {
        let problem = client
            .post(&format!("{SEATS}/{path}"), body)
            .await
            .problem(status);
        assert!(problem.detail.contains(part), "{path}: {}", problem.detail);
    }
    for (path, status, part) in [
        ("seats/tables/booking", 404, "Its tables: bookings"),
        (
            "seats/tables/bookings?prefix=A1",
            400,
            "[show: integer, seat: string]",
        ),
        ("main/schema", 409, "has no tables"),
    ] {
        let problem = client
            .get(&format!("/machines/{path}"))
            .await
            .problem(status);
        assert!(problem.detail.contains(part), "{path}: {}", problem.detail);
    }
}

#[tokio::test]
async fn rows_are_paginated_and_show_the_field_defaults_of_the_active_module() {
    let (_cluster, client) = start(1, &[]).await;
    hold(&client, 1, ["a", "b", "c"]).await;
    hold(&client, 2, ["a"]).await;
    activate(&client, "rkv-seats-2").await.expect(200);
    let first = get(&client, "tables/bookings?prefix=1&limit=2").await;
    assert_eq!(first["items"][1]["euros"], 0);
    assert_eq!(first["next"], r#"[1,"b"]"#);
    let second = get(
        &client,
        "tables/bookings?prefix=%5B1%5D&after=%5B1,%22b%22%5D",
    )
    .await;
    assert_eq!(second["items"][0]["seat"], "c");
    assert_eq!(second["items"][1], Value::Null);
}

#[tokio::test]
async fn routes_and_the_openapi_document_change_with_the_active_module() {
    let (_cluster, client) = start(1, &[]).await;
    hold(&client, 1, ["a"]).await;
    let module = upload(&client, "rkv-seats-2").await;
    let tried = client
        .post(&format!("{SEATS}/modules/{module}/dry-run"), "")
        .await;
    let tried: Value = tried.expect(200).json();
    let changes = ["new field bookings.euros", "new index bookings.euros"];
    let effect =
        json!({ "text": "builds the index bookings.euros (1 row)", "needs_confirmation": false });
    let expected = json!({
        "changes": changes, "effects": [effect], "warnings": ["the query mine is removed"], "jobs": [],
        "way_back": [], "types_changed": true,
    });
    assert_eq!(tried["tables"], expected);
    assert_eq!(tried["state_changed"], false);

    let priced = async || {
        client
            .post(&format!("{SEATS}/queries/priced"), r#"{"euros":0}"#)
            .await
    };
    let is_described = async || {
        let document = get(&client, "openapi.json").await;
        document["paths"][format!("{SEATS}/queries/priced")].is_object()
    };
    assert_eq!((priced().await.status, is_described().await), (404, false));
    activate(&client, "rkv-seats-2").await.expect(200);
    assert_eq!((priced().await.text(), is_described().await), ("1", true));
    client.post_ok(&format!("{SEATS}/rollback"), "").await;
    assert_eq!((priced().await.status, is_described().await), (404, false));
}

#[tokio::test]
async fn a_listener_gets_a_missed_event_after_a_rollback_to_the_previous_state() {
    let (_cluster, client) = start(1, &[]).await;
    activate(&client, "rkv-seats-3").await.expect(200);
    let mut events = client.stream(&format!("{SEATS}/events")).await;
    hold(&client, 1, ["a"]).await;
    let changed = events.next().await;
    assert!(changed.data.contains("bookings/1/a"), "{changed:?}");
    let back = client
        .post_until_final(&format!("{SEATS}/rollback"), "")
        .await;
    assert!(back.problem(422).detail.contains("stored in version 2"));
    let previous = format!("{SEATS}/rollback?state=previous");
    client.post_ok(&previous, "").await;
    assert_eq!(events.next().await.event, "missed");
    let resumed = client
        .listen(&format!("{SEATS}/events"), Some(&changed.id))
        .await;
    assert_eq!(resumed.expect_err("it is refused").status, 410);
    assert_eq!(rows(&client).await, [Value::Null; 0]);
}
