//! Input that is nested deeply enough to overflow the stack of a parser.

use std::fmt::Write as _;

use rkv_tests::{Cluster, guest};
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
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.add_machine("hazards", guest("hazards-ts"), "").await;
    let echo = async |json: &str| client.post(ECHO, json!({ "json": json }).to_string()).await;

    let nested = format!(r#"{{"refused":[{{"receipt":{}}}]}}"#, nested_documents());
    let answer = echo(&nested).await.expect(200);
    assert!(answer.body.starts_with(&nested.as_bytes()[..100]));
    assert_eq!(echo("1").await.expect(200).text(), "1");

    cluster.node_mut(1).kill9();
    cluster.restart(1).await;
    assert_eq!(echo("2").await.expect(200).text(), "2");
}
