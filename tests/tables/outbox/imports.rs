//! Imports that meet the consumers of an outbox.

use std::io::Write;

use tokio::runtime::Handle;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_merge_import_fails_if_a_message_is_acknowledged_during_validation() {
    let cluster = start_post(1, &[]).await;
    let client = cluster.client(1);
    let call = async |name: &str, arguments: Value| {
        let answer = client
            .post(&format!("{POST}/commands/{name}"), arguments.to_string())
            .await;
        answer.expect(200).json::<Value>()
    };
    call("ask", json!({"numbers": [1]})).await;
    for from in (0..3_000).step_by(500) {
        call("post", json!({"from": from, "to": from + 500, "keys": 1})).await;
    }
    let export = said(&cluster, "machine export post", 0).await;
    let import = rkv(&cluster, "machine import post - --yes");
    let (mut import, mut input) =
        Process::spawn_with_input(import, &cluster.folder().join("import")).expect("it starts");
    // The letters follow the message in `asked`, and exceed the buffers. So that message is checked when this write ends.
    input.write_all(export.as_bytes()).unwrap();
    let receipt = call("asked_take", json!({})).await["messages"][0]["receipt"].take();
    call(
        "asked_ack",
        json!({"messages": [{"receipt": receipt, "reply": "paid"}]}),
    )
    .await;
    drop(input);
    let exit = import.exit(3 * TIMEOUT).await;
    assert_exit(
        &exit,
        1,
        &["nothing was imported", "does not wait in asked"],
    );
    call("mail_take", json!({})).await;
}

#[tokio::test]
async fn a_merge_import_needs_confirmation_while_messages_await_replies() {
    let cluster = start_post(1, &[]).await;
    let client = cluster.client(1);
    let ask = json!({"numbers": [1]}).to_string();
    client
        .post(&format!("{POST}/commands/ask"), ask)
        .await
        .expect(200);
    let rows = cluster.write_file("rows.csv", "number,text\n1,paid\n");
    let import = format!("machine import post {rows} --table replies");
    let refusal = warned(&cluster, &import, 1).await;
    assert_contains!(refusal, "wait in the outbox asked", "--yes");
    let export = ["machine", "export", "post"];
    assert!(!said(&cluster, &export, 0).await.contains("paid"));
    warned(&cluster, &format!("{import} --yes"), 0).await;
    assert!(said(&cluster, &export, 0).await.contains("paid"));
}

#[tokio::test]
async fn an_import_dry_run_refuses_to_replace_only_an_outbox_table() {
    let cluster = start_post(1, &[]).await;
    said(&cluster, r#"machine call post ask {"numbers":[1]}"#, 0).await;
    let export = said(&cluster, "machine export post", 0).await;
    let file = cluster.write_file("export.ndjson", export);
    let import = format!("machine import post {file} --replace --dry-run");
    let refusal = warned(&cluster, &format!("{import} --table asked"), 1).await;
    assert_contains!(refusal, "replacing the outbox asked would");
    assert_contains!(said(&cluster, &import, 0).await, "can be imported");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relay_blocked_by_an_import_acknowledges_its_delivery_afterwards_without_resending() {
    let cluster = start_post(1, &[]).await;
    let (client, nodes) = (cluster.client(1), addresses(&cluster));
    let post = rkv_client::Client::new([nodes[0].to_string()], TIMEOUT)
        .expect("an address")
        .machine("post");
    post.command::<()>("post", &json!({"from": 0, "to": 1, "keys": 1}))
        .await
        .unwrap();
    let receiver = Receiver::start(move |request| {
        if request.headers["rkv-attempt"] == "1" {
            let begin = async { post.begin_import(&["mail".to_owned()], false, "rows").await };
            tokio::task::block_in_place(|| Handle::current().block_on(begin)).unwrap();
        }
        Some((OK, String::new()))
    })
    .await;
    let relay = relay(&cluster, "mail", &receiver, "relay");
    eventually("the relay is held back", async || {
        check(
            relay
                .log()
                .matches("an import writes to this outbox")
                .count()
                > 1,
            || relay.log(),
        )
    })
    .await;
    said(&nodes, "machine retry post", 0).await;
    expect_backlog(&client, "mail", (0, 0), TIMEOUT).await;
    // On a slow machine, the first request can time out.
    let log = relay.log();
    assert!(
        receiver.requests().len() == 1 || log.contains("has failed"),
        "{log}"
    );
}
