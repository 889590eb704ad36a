//! The limits for each end user, and for the visitors at each address.

use rkv_tests::{Answer, Client};
use serde_json::json;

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
    assert!(metrics.text().contains(counted), "{metrics}");
}

#[tokio::test]
async fn only_a_trusted_proxy_tells_visitors_apart() {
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
async fn an_endless_loop_pauses_only_its_caller() {
    let (cluster, issuer) = start_with(1, &["--request-timeout-ms=60000"]).await;
    let (node, ann) = (cluster.client(1), issuer.bearer(1, json!({})));
    let refused = exhaust(&node, &[], "notes/commands/spin").await;
    assert!(refused.text().contains("out of fuel"), "{refused}");
    call(&node, &[("authorization", &ann[..])], ME)
        .await
        .expect(200);
}
