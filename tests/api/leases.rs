//! Leases, and keys with a time to live.

use std::time::{Duration, Instant};

use reqwest::Method;
use rkv_tests::SteadyCluster;
use rkv_tests::wait::{check, eventually};
use serde_json::Value;

rkv_tests::on_one_cluster!(
    a_lease_deletes_its_keys_when_nobody_renews_it,
    a_key_with_a_ttl_has_a_lease_of_its_own,
    a_revoked_lease_ends_at_once,
);

async fn a_lease_deletes_its_keys_when_nobody_renews_it(steady: &SteadyCluster) {
    let client = steady.follower();
    let lease: Value = client.post("/leases?ttl=6s", "").await.expect(200).json();
    let granted = Instant::now();
    let id = lease["id"].as_str().expect("an id").to_owned();
    let path = format!("/keys/lease-a?lease={id}");
    client.send(Method::PUT, &path, "x").await.expect(200);
    let lease = format!("/leases/{id}");
    let mut renewed = Instant::now();
    // Without renewals it would have expired by then.
    while granted.elapsed() < Duration::from_secs(7) {
        tokio::time::sleep(Duration::from_millis(500)).await;
        renewed = Instant::now();
        client.send(Method::PUT, &lease, "").await.expect(200);
    }
    let view: Value = client.get_json(&lease).await;
    assert_eq!(view["keys"][0]["key"], "lease-a");
    assert_eq!(view["granted_ttl"], 6);
    eventually("the lease ends", async || {
        let value = client.value("lease-a").await;
        check(value.is_none(), || format!("{value:?}"))
    })
    .await;
    assert!(renewed.elapsed() >= Duration::from_secs(6));
    assert_eq!(client.get(&lease).await.problem(404).code, "no_such_lease");
    client.send(Method::PUT, &lease, "").await.problem(404);
    client.send(Method::PUT, &path, "x").await.problem(404);
}

async fn a_key_with_a_ttl_has_a_lease_of_its_own(steady: &SteadyCluster) {
    let client = steady.leader();
    let put = async |query: &str| {
        let path = format!("/keys/lease-ttl{query}");
        client.send(Method::PUT, &path, "x").await.expect(200);
    };
    put("?ttl=1s").await;
    put("").await;
    put("?ttl=1s").await;
    eventually("the key is gone", async || {
        let value = client.value("lease-ttl").await;
        check(value.is_none(), || format!("{value:?}"))
    })
    .await;
    for bad in ["?ttl=0", "?ttl=soon", "?lease=x"] {
        let path = format!("/keys/lease-ttl{bad}");
        client.send(Method::PUT, &path, "x").await.problem(400);
    }
}

async fn a_revoked_lease_ends_at_once(steady: &SteadyCluster) {
    let client = steady.leader();
    client.post("/leases?ttl=1h&id=4711", "").await.expect(200);
    let again = client.post("/leases?ttl=1h&id=4711", "").await;
    assert_eq!(again.problem(409).code, "lease_exists");
    let path = "/keys/lease-revoked?lease=4711";
    client.send(Method::PUT, path, "x").await.expect(200);
    client.post("/leases?ttl=30m&id=4712", "").await.expect(200);
    let ids: Vec<String> = client.get_json("/leases").await;
    let place = |wanted: &str| ids.iter().position(|id| id == wanted).expect("it is there");
    assert!(place("4712") < place("4711"), "it ends first: {ids:?}");
    client.delete("/leases/4711").await.expect(200);
    assert_eq!(client.value("lease-revoked").await, None);
    client.delete("/leases/4711").await.problem(404);
}
