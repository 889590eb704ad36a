//! No request without `force` destroys the last copy of a state.

use std::collections::{BTreeMap, BTreeSet};

use rkv_tests::command_line::{addresses, said, warned};
use rkv_tests::wait::{TIMEOUT, check, until};
use rkv_tests::{Client, Cluster, assert_contains};
use serde_json::{Value, json};

use crate::tools::restored;

type Pairs = BTreeMap<String, String>;

async fn overview(client: &Client) -> Value {
    client.get("/fsm").await.expect(200).json()
}

async fn switch(client: &Client, request: &str) -> Value {
    client.post_ok(&format!("/fsm/{request}"), "").await.json()
}

/// `None` without a rollback state.
async fn previous_pairs(client: &Client) -> Option<Pairs> {
    let answer = client.get("/fsm/previous/keys").await;
    if answer.has_status(409).is_ok() {
        return None;
    }
    let answer = answer.expect(200);
    let lines = answer.text().lines().map(serde_json::from_str::<Value>);
    let mut lines: Vec<Value> = lines.collect::<Result<_, _>>().expect("lines of JSON");
    assert_eq!(lines.pop().expect("a last line")["complete"], true);
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    Some(
        (lines
            .iter()
            .map(|it| (text(&it["key"]), text(&it["value"]))))
        .collect(),
    )
}

/// A new cluster from the kept backup that `backup` describes.
async fn restored_from(cluster: &Cluster, node: u64, backup: &Value) -> Cluster {
    let name = backup["file"].as_str().expect("a backup");
    let download = cluster
        .client(node)
        .get(&format!("/backup?kept={name}"))
        .await;
    let file = cluster.data_dir(node).join("kept").join(name);
    assert!(download.expect(200).body == std::fs::read(&file).expect("the file"));
    restored(&file).await
}

fn pairs<const N: usize>(all: [(&str, &str); N]) -> Pairs {
    all.map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

#[tokio::test]
async fn a_repeated_reset_is_harmless_and_a_later_one_leaves_a_backup_on_every_node() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    client.put("first", "1").await;
    let reset = format!(
        "activate?module={}&state=reset",
        client.active_module().await
    );
    let next = client.upload("next-store").await.module();
    for request in [&reset, &reset, &format!("activate?module={next}"), &reset] {
        assert_eq!(switch(&client, request).await["backup"], Value::Null);
        assert_eq!(previous_pairs(&client).await, Some(pairs([("first", "1")])));
    }

    client.put("second", "2").await;
    let switched = switch(&client, &reset).await;
    let backup = &switched["backup"];
    assert_eq!(backup["nodes"], json!([1, 2, 3]), "{switched}");
    let file = backup["file"].as_str().expect("a name");
    assert_contains!(switched["warnings"].to_string(), file, "rkvd restore");
    assert_eq!(
        previous_pairs(&client).await,
        Some(pairs([("second", "2")]))
    );

    cluster.kill_together(&cluster.ids());
    cluster.start_each(&cluster.ids());
    cluster.ready().await;
    until("the status names the backup", TIMEOUT, async || {
        let status = said(&addresses(&cluster), &["machine", "status", "main"], 0).await;
        check(
            status.contains(file) && status.contains("[1, 2, 3]"),
            || status,
        )
    })
    .await;
    let follower = cluster.follower().await;
    let copy = restored_from(&cluster, follower, backup).await;
    let exported = said(&addresses(&copy), &["export", "--previous"], 0).await;
    assert_contains!(exported, r#""key":"first""#);
    client.get("/backup?kept=../LOCK").await.problem(404);
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn a_plain_rollback_leaves_the_new_module_and_keeps_the_values_from_before_it() {
    let cluster = Cluster::start(1).await;
    let (client, nodes) = (cluster.client(1), addresses(&cluster));
    let store = client.active_module().await;
    switch(&client, &format!("activate?module={store}&quota_mb=90")).await;
    client.post("/fsm/rollback", "").await.problem(409);
    client.put("row", "good").await;
    said(&nodes, &["put", "session", "open", "--ttl", "1h"], 0).await;
    let next = client.upload("next-store").await.module();
    switch(&client, &format!("activate?module={next}")).await;
    client.put("row", "damaged").await;
    switch(&client, &format!("activate?module={next}&quota_mb=99")).await;

    assert_eq!(switch(&client, "rollback").await["module"], store);
    assert_eq!(client.value("row").await.expect("a row"), "damaged");
    let exported = said(&nodes, &["export", "--previous"], 0).await;
    assert_contains!(exported, r#""value":"good""#, r#""ttl":3"#);
    assert_eq!(
        said(&nodes, &["export", "--previous", "r"], 0)
            .await
            .lines()
            .count(),
        1
    );
    let refused = warned(&nodes, &["machine", "export", "main", "--previous"], 1).await;
    assert_contains!(refused, "has no tables", "rkv export --previous");
    assert_eq!(
        switch(&client, "rollback?state=previous").await["module"],
        store
    );
    assert_eq!(client.value("row").await.expect("a row"), "good");
}

#[tokio::test]
async fn every_node_keeps_a_backup_of_a_last_copy_that_can_expire() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.put("row", "good").await;
    let next = client.upload("next-store").await.module();
    switch(&client, &format!("activate?module={next}")).await;
    client.put("row", "damaged").await;
    assert_eq!(overview(&client).await["backups"], Value::Null);
    let follower = cluster.follower().await;
    let client = cluster.client(cluster.others(follower)[0]);
    cluster.node_mut(follower).kill9();
    switch(&client, "rollback").await;
    cluster.restart(follower).await;

    until("all nodes have the backup", TIMEOUT, async || {
        let found = overview(&client).await;
        check(found["backups"][0]["nodes"] == json!([1, 2, 3]), || {
            found.to_string()
        })
    })
    .await;
    let again = switch(&client, &format!("activate?module={next}")).await;
    assert!(
        again["backup"].is_object() && again["warnings"].is_null(),
        "{again}"
    );
    let copy = restored_from(&cluster, follower, &overview(&client).await["backups"][0]).await;
    assert_eq!(
        previous_pairs(&copy.client(1)).await,
        Some(pairs([("row", "good")]))
    );
}

#[tokio::test]
async fn deleting_a_machine_or_a_last_copy_keeps_a_backup_unless_it_is_forced() {
    let cluster = Cluster::start(1).await;
    let (client, nodes) = (cluster.client(1), addresses(&cluster));
    let reset = format!(
        "activate?module={}&state=reset",
        client.active_module().await
    );
    for (force, is_kept) in [(true, false), (false, true)] {
        client.put("key", "value").await;
        switch(&client, &reset).await;
        let dropped = client.delete(&format!("/fsm/previous?force={force}")).await;
        assert_eq!(dropped.expect(200).text().contains("kept/"), is_kept);
    }
    for (command, flags, is_kept) in [
        ("", "-y", false),
        ("add", "--force", false),
        ("add", "-y", true),
    ] {
        client
            .add_machine("jobs", rkv_tests::guest("rkv-faulty"), "")
            .await;
        if !command.is_empty() {
            client.post_ok("/machines/jobs/apply", command).await;
        }
        let told = warned(&nodes, &["machine", "rm", "jobs", flags], 0).await;
        assert_eq!(told.contains("-jobs.rkv"), is_kept, "{told}");
    }
    let missing = warned(&nodes, &["machine", "status", "jobs"], 1).await;
    assert_contains!(missing, "-jobs.rkv");
    let stats: Value = client.get("/stats").await.json();
    let copy = restored_from(&cluster, 1, &stats["kept_backups"][1]).await;
    assert_eq!(
        copy.client(1)
            .post_ok("/machines/jobs/query", "get")
            .await
            .text(),
        "1"
    );
}

#[tokio::test]
async fn a_request_is_refused_if_no_node_can_keep_the_copy() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let reset = format!(
        "/fsm/activate?module={}&state=reset",
        client.active_module().await
    );
    client.put("first", "1").await;
    client.post_ok(&reset, "").await;
    client.put("second", "2").await;
    std::fs::write(cluster.data_dir(1).join("kept"), "no folder").expect("a file");
    let refused = client.post(&reset, "").await.problem(409);
    assert_contains!(refused.detail, "no node can keep a backup", "force=true");
    assert_eq!(client.pairs().await, pairs([("second", "2")]));
    assert_eq!(previous_pairs(&client).await, Some(pairs([("first", "1")])));
    client.post_ok(&format!("{reset}&force=true"), "").await;
}

/// One random request, with what it must leave alone.
async fn random_step(client: &Client, modules: &[String], rng: &mut fastrand::Rng) {
    let (kind, module) = (rng.u8(..8), &modules[rng.usize(..modules.len())]);
    let request = match kind {
        0 | 1 => format!("activate?module={module}"),
        2 | 3 => format!("activate?module={module}&state=reset"),
        4 => format!(
            "activate?module={}&fuel={}",
            client.active_module().await,
            rng.u64(1 << 32..1 << 33)
        ),
        5 | 6 => "rollback".to_owned(),
        _ => "rollback?state=previous".to_owned(),
    };
    for _ in 0..rng.u8(1..=2) {
        let (active, present) = (client.active_module().await, client.pairs().await);
        let kept = previous_pairs(client).await;
        println!("{request} on {present:?}, with {kept:?}");
        let answer = client
            .post_until_final(&format!("/fsm/{request}"), "")
            .await;
        if kind >= 5 && answer.has_status(409).is_ok() {
            assert_contains!(answer.problem(409).detail, " before ");
            continue;
        }
        answer.expect(200);
        let (now, kept_now) = (client.pairs().await, previous_pairs(client).await);
        match kind {
            2 | 3 => assert!(now.is_empty() && (present.is_empty() || kept_now == Some(present))),
            7 => assert_eq!((Some(now), kept_now), (kept, Some(present))),
            _ => {
                assert_eq!(now, present);
                let is_changed = client.active_module().await != active;
                assert!(is_changed || kind < 5, "a rollback has kept the module");
                if !is_changed || kind >= 5 && kept.is_some() {
                    assert_eq!(kept_now, kept);
                }
            }
        }
    }
}

#[tokio::test]
async fn after_random_requests_every_acknowledged_key_can_be_read_again() {
    for seed in 1..=2 {
        let (mut cluster, mut rng) = (Cluster::start(1).await, fastrand::Rng::with_seed(seed));
        let client = cluster.client(1);
        let mut modules = vec![client.active_module().await];
        for package in ["next-store", "rkv-quota-memory"] {
            modules.push(client.upload(package).await.module());
        }
        let mut missing = BTreeSet::new();
        for step in 0..40 {
            if rng.bool() {
                client.put(&format!("key-{step}"), "value").await;
                missing.insert(format!("key-{step}"));
            }
            random_step(&client, &modules, &mut rng).await;
            if step % 16 == 15 {
                cluster.node_mut(1).kill9();
                cluster.restart(1).await;
            }
        }
        let mut search = async |client: Client| {
            let kept = previous_pairs(&client).await.unwrap_or_default();
            let present = client.pairs().await;
            missing.retain(|key| !present.contains_key(key) && !kept.contains_key(key));
        };
        search(client.clone()).await;
        let overview = overview(&client).await;
        for backup in overview["backups"].as_array().expect("some backups") {
            let copy = restored_from(&cluster, 1, backup).await;
            search(copy.client(1)).await;
        }
        assert!(missing.is_empty(), "seed {seed} has lost {missing:?}");
    }
}
