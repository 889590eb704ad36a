//! How `rkv` handles responses that a real node sends only rarely. A mock node sends them here.

use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::*;

/// Runs the program against a node with an answer for each path. Returns its standard output and error.
async fn against(answers: &Value, arguments: &[&str], code: i32) -> (String, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let nodes = [listener.local_addr().expect("an address")];
    let serve = async {
        loop {
            let (stream, _) = listener.accept().await.expect("a client");
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while stream.read_line(&mut head).await.expect("a request") > 2 {}
            let length = head
                .lines()
                .find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.map_or(0, |digits| digits.parse().expect("a number"))];
            stream.read_exact(&mut body).await.expect("a body");
            let path = head.split([' ', '?']).nth(1).unwrap_or_default();
            let missing = json!({ "status": 404 });
            let answer = answers.get(path).unwrap_or(&missing);
            let (status, kind) = match answer["status"].as_u64() {
                Some(status) => (status, "problem+json"),
                None => (200, "json"),
            };
            let text = format!(
                "HTTP/1.1 {status} \r\nconnection: close\r\ncontent-type: application/{kind}\r\n\r\n{answer}"
            );
            stream.write_all(text.as_bytes()).await.expect("it reads");
        }
    };
    let output = tokio::select! {
        output = run(&nodes, arguments, b"a module") => output,
        never = serve => never,
    };
    texts(output, code)
}

/// The overview of a machine without a module.
fn no_module() -> Value {
    json!({ "history": [], "nodes": [] })
}

#[tokio::test]
async fn an_already_applied_write_succeeds_even_if_its_response_is_no_longer_stored() {
    let gone = json!({ "status": 409, "code": "already_applied", "outcome": "applied" });
    let answers = json!({ "/txn": gone, "/machines/main/apply": gone });
    for write in [
        &["put", "a", "1"][..],
        &["incr", "n"],
        &["machine", "call", "main", "--raw", "c"],
    ] {
        let (printed, told) = against(&answers, write, 0).await;
        assert!(printed.is_empty() && told.contains("has applied"), "{told}");
    }
    let (printed, _) = against(&answers, &["incr", "n", "-o", "json"], 0).await;
    assert_eq!(printed, "{\"applied\":true}\n");
    assert_eq!(against(&answers, &["del", "a", "b"], 0).await.0, "2\n");
    let (_, told) = against(&answers, &["put", "a", "1", "--if-absent"], 5).await;
    assert_contains!(told, "whether the condition held");
}

#[tokio::test]
async fn status_output_shows_an_unfinished_upgrade_and_a_machine_near_its_memory_limit() {
    let jobs = json!({
        "machine": "jobs", "since": 1, "module": "m", "name": "queue", "version": "1",
        "memory_bytes": 15 << 20, "memory_limit_bytes": 16 << 20, "warnings": ["full"],
        "loading": false, "commands": 0, "queries": 0,
    });
    let mut main = jobs.clone();
    main["warnings"] = json!([]);
    let stats = json!({
        "state": "Leader", "warnings": [], "checks": {}, "time_ms": 0, "log_version": 12, "newest_log_version": 13,
        "fsm": main, "machines": { "jobs": jobs },
    });
    let answers = json!({
        "/servers": [], "/fsm": no_module(), "/machines": [jobs], "/stats": { "nodes": [{ "id": 1, "stats": stats }] },
    });
    let trouble = "warning: machine jobs: full";
    let (status, _) = against(&answers, &["status"], 0).await;
    assert_contains!(status, "`rkv upgrade finish`", trouble);
    let (top, _) = against(&answers, &["top", "--times", "1"], 0).await;
    assert_contains!(top, "machine jobs: 15 of 16 MiB", trouble);
    let (list, _) = against(&answers, &["machine", "ls"], 0).await;
    assert_eq!(list, "jobs\tm\tqueue 1\twarning: full\t15 of 16 MiB\n");
}

#[tokio::test]
async fn the_cli_turns_a_suggested_fix_into_a_flag_hint_or_else_prints_the_servers_error_text() {
    let detail = "no. A higher fuel= gives it more time";
    let mut answers = json!({ "/machines/main": no_module(), "/machines/main/activate": { "status": 409, "code": "refused", "detail": detail } });
    let new = ["machine", "activate", "main", "m"];
    let (_, told) = against(&answers, &new, 1).await;
    assert!(told.ends_with(&format!(": {detail}\n")), "{told}");
    answers["/machines/main/activate"]["remedy"] =
        json!({ "reason": "no", "actions": ["raise_fuel"] });
    let (_, told) = against(&answers, &new, 1).await;
    assert!(
        told.ends_with(": no. A higher --fuel gives it more time\n"),
        "{told}"
    );
    answers["/machines/main/activate"]["remedy"]["actions"] = json!(["of_a_newer_node"]);
    assert!(against(&answers, &new, 1).await.1.contains(detail));
}

#[tokio::test]
async fn ship_prints_the_dry_run_findings_and_warnings_of_the_server() {
    let replay = json!({
        "from": 1, "to": 2, "commands": 2, "differences": 0, "first": [], "old_ms": 0, "new_ms": 0,
        "failures": 0, "state_differs": true, "refusals_change_state": true,
    });
    let report = json!({
        "accepted": true, "state_bytes": 1, "elapsed_ms": 1, "state_changed": true, "replay": replay, "stops": [],
        "check": "ok      one\nWARNING \u{1b}two\n",
    });
    let answers = json!({
        "/machines/main": no_module(),
        "/fsm/modules": { "module": "m", "size": 1 },
        "/machines/main/activate": { "module": "m", "dropped_commands": 0, "warnings": ["too much"], "dry_run": report },
    });
    let (printed, told) = against(&answers, &["machine", "ship", "main", "-"], 0).await;
    assert_eq!(printed, "m is active\n");
    assert_contains!(
        told,
        "ok      one\nWARNING \\u{1b}two\n",
        "than it has read",
        "lead to another state",
        "refuses change its state",
        "warning: too much"
    );
}

#[tokio::test]
async fn a_timed_out_upload_reports_that_no_machine_was_changed() {
    let answers = json!({ "/machines/main": no_module(), "/fsm/modules": { "status": 504, "outcome": "unknown" } });
    let (_, told) = against(
        &answers,
        &["machine", "ship", "main", "-", "--timeout", "1s"],
        1,
    )
    .await;
    assert_contains!(
        told,
        "no machine was changed",
        "busy with another module",
        "--timeout"
    );
}

#[tokio::test]
async fn machine_history_shows_a_placeholder_for_a_user_name_that_only_root_may_see() {
    let first = json!({ "module": "m", "since": 1, "name": "kv", "version": "1", "schema": 1, "reads_schemas": [1] });
    let mut second = first.clone();
    second["user_hidden"] = true.into();
    let answers =
        json!({ "/machines/main": { "active": second, "history": [first], "nodes": [] } });
    let (history, _) = against(&answers, &["machine", "history", "main"], 0).await;
    assert_eq!(
        history,
        "-\t(only root sees the name)\tm\tkv 1\n-\t-\tm\tkv 1\n"
    );
}
