//! Reads are linearizable on every node. `?consistency=stale` returns the node's local state.

use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{SteadyCluster, assert_contains, key_path};

rkv_tests::on_one_cluster!(
    every_node_returns_a_value_once_it_was_acknowledged,
    every_node_lists_a_key_once_it_was_acknowledged,
    a_stale_read_eventually_returns_a_write,
    stale_and_linearizable_reads_have_the_same_answer,
    an_unknown_consistency_is_refused,
);

async fn every_node_returns_a_value_once_it_was_acknowledged(steady: &SteadyCluster) {
    for round in 0..50 {
        let value = round.to_string();
        steady.leader().put("read-your-writes", value.clone()).await;
        for id in steady.cluster().ids() {
            let read = steady.cluster().client(id).value("read-your-writes").await;
            assert_eq!(read.expect("written"), value, "node {id}, round {round}");
        }
    }
}

async fn every_node_lists_a_key_once_it_was_acknowledged(steady: &SteadyCluster) {
    for round in 0..20 {
        let key = format!("list-your-writes-{round}");
        steady.leader().put(&key, "x").await;
        for id in steady.cluster().ids() {
            assert!(
                steady.cluster().client(id).keys().await.contains(&key),
                "node {id}, {key}"
            );
        }
    }
}

async fn a_stale_read_eventually_returns_a_write(steady: &SteadyCluster) {
    steady.leader().put("stale-read", "x").await;
    for node in steady.roles() {
        eventually("the node has applied the write", async || {
            let value = node.stale_value("stale-read").await;
            check(value.as_deref() == Some(b"x"), || format!("{value:?}"))
        })
        .await;
        assert!(node.stale_keys().await.contains(&"stale-read".to_owned()));
    }
}

async fn stale_and_linearizable_reads_have_the_same_answer(steady: &SteadyCluster) {
    let leader = steady.leader();
    leader.put("same-answer", "twelve bytes").await;
    // Repeat the read, because a node uses another code path once it has measured the module as fast.
    for _ in 0..100 {
        assert!(leader.stale_value("same-answer").await.is_some());
    }
    let too_long = "k".repeat(5_000);
    for (key, status) in [("same-answer", 200), ("not-there", 404), (&too_long, 413)] {
        for (body, status) in [("", status), ("not asked for", 400)] {
            let path = key_path(key);
            let linearizable = leader.send(Method::GET, &path, body).await;
            let stale_path = format!("{path}?consistency=stale");
            let stale = leader.send(Method::GET, &stale_path, body).await;
            assert_eq!(linearizable.status, status, "{key}");
            assert_eq!(stale.status, status, "{key}");
            let kind = linearizable.header("content-type");
            assert_eq!(kind, stale.header("content-type"));
            if status == 200 {
                assert_eq!(linearizable.text(), "twelve bytes");
                assert_eq!(stale.text(), "twelve bytes");
            } else {
                let id = stale.header("x-request-id");
                assert_contains!(stale.text(), id);
                let [linearizable, stale] =
                    [linearizable, stale].map(|answer| answer.problem(status));
                assert_eq!(linearizable.code, stale.code);
                assert_eq!(linearizable.detail, stale.detail);
            }
        }
    }
}

async fn an_unknown_consistency_is_refused(steady: &SteadyCluster) {
    steady.leader().put("consistency", "x").await;
    for node in steady.roles() {
        for target in ["/keys/consistency", "/keys"] {
            node.get(&format!("{target}?consistency=linearizable"))
                .await
                .expect(200);
            node.get(&format!("{target}?consistency=whatever"))
                .await
                .problem(400);
        }
    }
}
