//! Warnings and metrics about certificates that expire.

use std::fs;

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Ca, NamedNodes, assert_contains, node_files};

use crate::page::Page;

const WARNING: &str = "certificate: the one for joins has expired: replace it";
const SERIES: &str = r#"rkv_tls_expiry_timestamp_seconds{certificate="join"}"#;

/// The first second of 2000, when the certificate of [`Ca::certify_expired`] has expired.
const EXPIRED_AT: f64 = 946_684_800.0;

/// Replaces the certificate for joins of a running node with an expired one, and then with a valid one.
async fn expire_and_renew(flags: &[&str]) {
    let mut nodes = NamedNodes::new(1, flags);
    let ca = Ca::new(nodes.cluster.folder());
    let address = nodes.node(1).spec().raft_addr.ip();
    ca.issue(address);
    let files = node_files(nodes.cluster.folder());
    let flags = &mut nodes.node(1).spec_mut().flags;
    flags.extend(ca.flags("join"));
    flags.push("--tls-clients=optional".to_owned());
    nodes.start_node(1);
    nodes.voters(1).await;
    let node = nodes.client(1);

    for (file, text) in files.iter().zip(ca.certify_expired("n1")) {
        fs::write(file, text).expect("a file");
    }
    nodes.logs(1, WARNING).await;
    let ready = node.get("/readyz?verbose").await.expect(200);
    assert_contains!(ready.text(), WARNING);
    assert_eq!(Page::of(&node).await.value(SERIES), Some(EXPIRED_AT));

    ca.issue(address);
    eventually("the new certificate is in use", async || {
        let page = Page::of(&node).await;
        check(page.value(SERIES) > Some(EXPIRED_AT), || page.0)
    })
    .await;
    let ready = node.get("/readyz?verbose").await.expect(200);
    assert!(!ready.text().contains(WARNING), "{}", ready.text());
}

#[tokio::test]
async fn an_expired_certificate_for_joins_is_reported_until_it_is_replaced() {
    expire_and_renew(&[]).await;
}

#[tokio::test]
async fn the_etcd_style_health_check_also_reports_an_expired_certificate() {
    expire_and_renew(&["--etcd-health"]).await;
}
