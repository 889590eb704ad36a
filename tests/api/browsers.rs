//! Web pages of other sites cannot use a node through a visitor's browser.

use reqwest::Method;
use rkv_tests::{Answer, Client, Cluster, SteadyCluster};

use crate::routes;

rkv_tests::on_one_cluster!(
    every_route_refuses_pages_of_other_sites,
    a_stale_read_is_refused_like_other_requests,
    a_page_of_another_origin_writes_nothing,
    a_link_on_another_site_can_read_and_not_write,
    clients_other_than_browsers_can_use_any_host_name,
);

/// Headers of a request that a page of another site makes.
const CROSS_SITE: &[(&str, &str)] = &[
    ("sec-fetch-site", "cross-site"),
    ("sec-fetch-mode", "no-cors"),
    ("origin", "http://evil.example"),
];

/// Headers of a request after DNS rebinding: the page's own host name resolves to the node. Over
/// plain HTTP, browsers send no `Sec-Fetch-Site`.
const DNS_REBINDING: &[(&str, &str)] = &[("host", "evil.example:10002"), ("accept-language", "en")];

fn assert_refused(answer: &Answer, method: &Method, code: &str) {
    let problem = answer.problem(403);
    assert_eq!(problem.code, code, "{answer}");
    assert!(!problem.retryable, "{answer}");
    let outcome = (method != Method::GET).then_some("not_applied");
    assert_eq!(problem.outcome.as_deref(), outcome, "{answer}");
}

async fn every_route_refuses_pages_of_other_sites(steady: &SteadyCluster) {
    let elsewhere = [
        (Method::GET, "/".to_owned()),
        (Method::POST, "/console".to_owned()),
    ];
    for node in steady.roles() {
        for (method, path) in routes::all().chain(elsewhere.clone()) {
            for (headers, code) in [
                (CROSS_SITE, "foreign_page"),
                (DNS_REBINDING, "unknown_host"),
            ] {
                let answer = node.send_with(method.clone(), &path, headers, "").await;
                assert_refused(&answer, &method, code);
            }
        }
    }
}

async fn a_stale_read_is_refused_like_other_requests(steady: &SteadyCluster) {
    steady.leader().put("browser-stale", "secret").await;
    let path = "/keys/browser-stale?consistency=stale";
    for node in steady.roles() {
        let answer = node.send_with(Method::GET, path, DNS_REBINDING, "").await;
        assert_refused(&answer, &Method::GET, "unknown_host");
    }
}

/// Browsers without `Sec-Fetch-Site` still send `Origin` with a `POST`. The large body tests that
/// the answer arrives before the body was read.
async fn a_page_of_another_origin_writes_nothing(steady: &SteadyCluster) {
    let leader = steady.leader();
    for origin in ["null", "http://localhost:3000", "https://evil.example"] {
        let headers = [("origin", origin)];
        let body = vec![b'x'; 1 << 20];
        let answer = leader
            .send_with(Method::POST, "/keys/browser-port", &headers, body)
            .await;
        assert_refused(&answer, &Method::POST, "foreign_page");
    }
    assert_eq!(leader.value("browser-port").await, None);
}

async fn write_from(node: &Client, host: &str, origin: &str) -> Answer {
    let headers = [
        ("host", host),
        ("origin", origin),
        ("sec-fetch-site", "same-origin"),
        ("accept-language", "en"),
    ];
    node.send_with(Method::POST, "/keys/browser-own?val=x", &headers, "")
        .await
}

#[tokio::test]
async fn a_same_origin_browser_write_is_accepted_only_for_the_nodes_address_or_an_allowed_host() {
    let (cluster, node) = Cluster::single(&["--allowed-host", "rkv.example.com"]).await;
    let own = cluster.http_addr(1).to_string();
    write_from(&node, &own, &format!("http://{own}"))
        .await
        .expect(200);
    // Behind a proxy that adds TLS.
    let (host, origin) = ("rkv.example.com", "https://rkv.example.com");
    write_from(&node, host, origin).await.expect(200);
    let other = write_from(&node, "www.example.com", "https://www.example.com").await;
    assert_refused(&other, &Method::POST, "unknown_host");
}

async fn a_link_on_another_site_can_read_and_not_write(steady: &SteadyCluster) {
    let link = [
        ("sec-fetch-site", "cross-site"),
        ("sec-fetch-mode", "navigate"),
        ("sec-fetch-dest", "document"),
    ];
    let leader = steady.leader();
    leader
        .send_with(Method::GET, "/servers", &link, "")
        .await
        .expect(200);
    let form = leader
        .send_with(Method::POST, "/keys/browser-link?val=x", &link, "")
        .await;
    assert_refused(&form, &Method::POST, "foreign_page");
}

/// Load balancers, SDKs and scripts use names that the nodes do not know.
async fn clients_other_than_browsers_can_use_any_host_name(steady: &SteadyCluster) {
    let headers = [("host", "rkv.example.org"), ("user-agent", "curl/8.5.0")];
    let path = "/keys/browser-none?val=x";
    let answer = steady
        .leader()
        .send_with(Method::POST, path, &headers, "")
        .await;
    answer.expect(200);
}
