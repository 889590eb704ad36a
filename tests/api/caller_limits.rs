//! The limits for each end user, and for the visitors at each address.

use reqwest::Method;
use rkv_tests::wait::eventually;
use rkv_tests::{Answer, Client, Cluster, assert_contains};
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::end_users::{PAGE, call, start_with};
use crate::users::log_in;

/// Calls a function until the answer is 429.
async fn exhaust(node: &Client, headers: &[(&str, &str)], function: &str) -> Answer {
    for _ in 0..100 {
        let answer = call(node, headers, function).await;
        if answer.status == 429 {
            return answer;
        }
    }
    panic!("{function} was never refused");
}

const ME: &str = "notes/queries/me";

#[tokio::test]
async fn a_caller_above_its_rate_is_refused_and_others_are_not() {
    let (cluster, issuer) = start_with(1, &["--max-caller-rate=1"]).await;
    let node = cluster.client(1);
    let [ann, bob] = ["ann", "bob"].map(|sub| issuer.bearer(1, json!({ "sub": sub })));
    let refused = exhaust(&node, &[("authorization", &ann[..]), ("origin", PAGE)], ME).await;
    assert_eq!(refused.problem(429).code, "rate_limited");
    assert_eq!(refused.header("retry-after"), "1");
    let exposed = refused.header("access-control-expose-headers");
    assert_eq!(exposed, "retry-after, x-request-id");
    call(&node, &[("authorization", &bob[..])], ME)
        .await
        .expect(200);
    let root = log_in(&node, "root").await;
    for _ in 0..20 {
        call(&node, &[("authorization", &root.header[..])], ME)
            .await
            .expect(200);
    }
    let metrics = root.get("/metrics").await;
    let counted = r#"rkv_caller_refusals_total{limit="rate"} 1"#;
    assert_contains!(metrics.text(), counted);
}

#[tokio::test]
async fn visitors_are_rate_limited_by_x_forwarded_for_only_behind_a_trusted_proxy() {
    for (proxy, is_trusted) in [("127.0.0.0/8", true), ("192.0.2.0/24", false)] {
        let flags = ["--max-caller-rate=1", "--trusted-proxy", proxy];
        let (cluster, _issuer) = start_with(1, &flags).await;
        let node = cluster.client(1);
        exhaust(&node, &[("x-forwarded-for", "198.51.100.200")], ME).await;
        let mut is_refused = false;
        for last in 1..=50 {
            let chain = format!("198.51.100.200, 198.51.100.{last}");
            is_refused |= call(&node, &[("x-forwarded-for", &chain[..])], ME)
                .await
                .status
                == 429;
        }
        assert_ne!(is_refused, is_trusted, "{proxy}");
    }
}

#[tokio::test]
async fn excessive_fuel_use_blocks_only_that_function_for_that_caller() {
    let (cluster, issuer) = start_with(1, &["--request-timeout-ms=60000"]).await;
    let (node, ann) = (cluster.client(1), issuer.bearer(1, json!({})));
    // On a busy host, a lone caller repays the fuel of a loop while it waits for the answer.
    let spin = || exhaust(&node, &[], "notes/commands/spin");
    let (refused, _) = tokio::join!(spin(), spin());
    assert_contains!(refused.text(), "more fuel");
    let work = async |headers: &[(&str, &str)]| {
        let path = "/machines/notes/commands/work";
        node.send_with(Method::POST, path, headers, r#"{"rounds":1000000}"#)
            .await
    };
    let mut statuses = Vec::new();
    while statuses.len() < 100 && statuses.last() != Some(&429) {
        statuses.push(work(&[]).await.status);
    }
    statuses.dedup();
    assert_eq!(statuses, [200, 429]);
    call(&node, &[], ME).await.expect(200);
    work(&[("authorization", &ann)]).await.expect(200);
}

/// Announces a body of a megabyte, and sends all but its last byte.
async fn upload(cluster: &Cluster, path: &str) -> TcpStream {
    let node = cluster.http_addr(1);
    let mut stream = TcpStream::connect(node).await.expect("connects");
    let head = format!("POST {path} HTTP/1.1\r\nhost: {node}\r\ncontent-length: 1000000\r\n\r\n");
    // The node may refuse the request before it has read all of this.
    let _ = stream
        .write_all(&[head.as_bytes(), &vec![b' '; 999_999]].concat())
        .await;
    stream
}

#[tokio::test]
async fn unfinished_uploads_of_a_visitor_cannot_exhaust_the_memory_for_other_callers() {
    let (cluster, issuer) = start_with(1, &["--body-timeout-ms=120000"]).await;
    let (node, ann) = (cluster.client(1), issuer.bearer(1, json!({})));
    let root = log_in(&node, "root").await;
    let refusals = async || {
        let metrics = root.get("/metrics").await;
        let counted = metrics
            .text()
            .split(r#"refusals_total{limit="bodies"} "#)
            .nth(1);
        let counted = counted.and_then(|counted| counted.lines().next()?.parse::<u64>().ok());
        counted.expect("a counter")
    };
    let mut open = Vec::new();
    // Together, these exceed the node's memory for bodies.
    for path in ["/machines/notes/commands/closed", "/v3/kv/put"] {
        for _ in 0..300 {
            open.push(upload(&cluster, path).await);
        }
    }
    assert_eq!(refusals().await, 0);
    for _ in 0..30 {
        open.push(upload(&cluster, "/machines/notes/commands/taken").await);
    }
    eventually("the share is used up", async || match refusals().await {
        0 => Err("no refusal".to_owned()),
        _ => Ok(()),
    })
    .await;
    let path = "/machines/notes/queries/me";
    let large = format!("{{{}}}", " ".repeat(1_000_000));
    for bearer in [&ann, &root.header] {
        let headers = [("authorization", &bearer[..])];
        node.send_with(Method::POST, path, &headers, large.clone())
            .await
            .expect(200);
    }
}
