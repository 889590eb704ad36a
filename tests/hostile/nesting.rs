//! Input that is nested deeply enough to overflow the stack of a parser.

use std::fmt::Write as _;

use reqwest::Method;
use rkv_tests::{Cluster, MemoryLimit, assert_contains};
use serde_json::json;

const ECHO: &str = "/machines/hazards/commands/echo";

/// Just below serde_json's limit for one document.
const LEVELS: usize = 126;

/// As many documents as fit into a request.
const DOCUMENTS: usize = 850;

/// The input of RUSTSEC-2026-0650. serde_json parsed the text under this key as a further document, and counted its
/// levels from zero.
fn nested_documents() -> String {
    // In the text of a text, a backslash is `\u005c`. `\\` would double the size with each document.
    let quote = |depth: usize| match depth {
        0 => "\"".to_owned(),
        _ => format!("\\{}u0022", "u005c".repeat(depth - 1)),
    };
    let mut json = String::new();
    for quote in (0..DOCUMENTS).map(quote) {
        let lists = "[".repeat(LEVELS);
        write!(
            json,
            "{{{quote}$serde_json::private::RawValue{quote}:{quote}{lists}"
        )
        .unwrap();
    }
    for quote in (0..DOCUMENTS).rev().map(quote) {
        write!(json, "{}{quote}}}", "]".repeat(LEVELS)).unwrap();
    }
    json
}

/// The node parses a result that looks like that of an outbox. It once aborted there, and again when it replayed its log.
#[tokio::test]
async fn a_result_with_nested_documents_does_not_abort_the_node() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    client.add_guest("hazards", "hazards-ts").await;
    let echo = async |json: &str| client.post(ECHO, json!({ "json": json }).to_string()).await;

    let nested = format!(r#"{{"refused":[{{"receipt":{}}}]}}"#, nested_documents());
    let answer = echo(&nested).await.expect(200);
    assert!(answer.body.starts_with(&nested.as_bytes()[..100]));
    assert_eq!(echo("1").await.expect(200).text(), "1");

    cluster.kill_and_restart(1).await;
    assert_eq!(echo("2").await.expect(200).text(), "2");
}

#[tokio::test]
#[ignore = "needs root"]
async fn deeply_nested_json_does_not_crash_a_memory_limited_node() {
    let group = MemoryLimit::new(512);
    let mut cluster = Cluster::empty(&["--request-timeout-ms=50000"]);
    cluster.grow_within(&group).await;
    let client = cluster.client(1);
    client.add_guest("hazards", "hazards-ts").await;
    for (open, close, levels) in [("[", "]", 1_000_000), (r#"{"a":"#, "}", 200_000)] {
        let deep = format!("{}1{}", open.repeat(levels), close.repeat(levels));
        let row = format!(r#"{{"id":1,"note":{deep}}}"#);
        // As deep as fits into a URL.
        let filter = format!(
            "/machines/hazards/tables/rows?where=note={}",
            "%5B".repeat(5_000)
        );
        for (method, path, body) in [
            (Method::POST, "/machines/hazards/commands/put", row.clone()),
            (Method::POST, ECHO, json!({ "json": deep }).to_string()),
            (Method::PUT, "/machines/hazards/tables/rows", row),
            (Method::GET, &filter, String::new()),
            (Method::POST, "/txn", format!(r#"{{"then":{deep}}}"#)),
            (
                Method::POST,
                "/v3/kv/txn",
                format!(r#"{{"success":{deep}}}"#),
            ),
        ] {
            let answer = client.send(method, path, body).await;
            assert!(
                (400..=500).contains(&answer.status) || (path == filter && answer.status == 200),
                "{path:.60}: {}",
                answer.status
            );
        }
    }
    let nested_result = json!({ "id": 2, "name": "nestedList" }).to_string();
    let answer = client
        .post("/machines/hazards/commands/run", nested_result)
        .await;
    assert_ne!(answer.status, 200);
    cluster.kill_and_restart(1).await;
    assert_eq!(client.post_ok(ECHO, r#"{"json":"2"}"#).await.text(), "2");
}

#[tokio::test]
async fn a_module_that_overflows_the_stack_of_the_compiler_is_refused() {
    let (_cluster, client) = Cluster::single(&[]).await;
    // One type: a component type that declares a component type, and so on.
    let types = [&[1][..], &b"\x41\x01\x01".repeat(300_000), b"\x41\0"].concat();
    let length =
        [0, 7, 14].map(|shift| (types.len() >> shift) as u8 & 0x7f | u8::from(shift < 14) << 7);
    let module = [&b"\0asm\x0d\0\x01\0\x07"[..], &length, &types].concat();
    let refused = client.post("/fsm/modules", module).await;
    assert_contains!(refused.problem(422).detail, "out of stack");
    client.put("a", "1").await;
}
