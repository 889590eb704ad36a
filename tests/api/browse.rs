//! Folders, searches, counts, previews, the history of a key, and pages of leases.

use std::collections::{BTreeMap, BTreeSet};

use reqwest::Method;
use rkv_tests::{Client, Cluster, SteadyCluster};
use serde_json::{Value, json};

use crate::users::{log_in, secured};

/// The folders and keys of a page.
fn names(page: &Value) -> Vec<String> {
    let entries =
        ["folders", "items"].map(|list| page[list].as_array().cloned().unwrap_or_default());
    let name = |entry: &Value| entry["key"].as_str().expect("text").to_owned();
    let mut names: Vec<String> = entries.iter().flatten().map(name).collect();
    names.sort();
    names
}

/// The folders and keys of all pages.
async fn all_names(node: &Client, path: &str) -> Vec<String> {
    let (mut all, mut after) = (Vec::new(), String::new());
    loop {
        let page: Value = node.get_json(&format!("{path}&after={after}")).await;
        all.extend(names(&page));
        assert_eq!(page["more"], page["cursor"].is_object(), "{page}");
        match page["cursor"]["key"].as_str() {
            Some(cursor) => after = cursor.to_owned(),
            None => return all,
        }
    }
}

#[tokio::test]
async fn folder_listings_and_searches_match_the_stored_keys_at_any_page_size() {
    let (_cluster, node) = Cluster::single(&[]).await;
    let mut random = fastrand::Rng::with_seed(47);
    let mut word = || -> String {
        let length = random.usize(1..7);
        (0..length)
            .map(|_| ['a', 'b', '/', '0'][random.usize(..4)])
            .collect()
    };
    let pairs: BTreeMap<String, String> = (0..100).map(|_| (word(), word())).collect();
    node.post("/keys", json!(pairs).to_string())
        .await
        .expect(200);
    for prefix in ["", "a", "a/", "/", "b/0", "z"] {
        let within = || pairs.iter().filter(|(key, _)| key.starts_with(prefix));
        let entry = |key: &String| match key[prefix.len()..].find('/') {
            Some(at) => key[..=prefix.len() + at].to_owned(),
            None => key.clone(),
        };
        let entries: BTreeSet<String> = within().map(|(key, _)| entry(key)).collect();
        for limit in [1, 2, 7, 1_000] {
            let path = format!("/keys?prefix={prefix}&limit={limit}");
            let listed = all_names(&node, &format!("{path}&delimiter=/")).await;
            assert_eq!(listed, Vec::from_iter(entries.clone()), "{path}");
            for (place, in_keys, in_values) in [
                ("keys", true, false),
                ("values", false, true),
                ("both", true, true),
            ] {
                let hits = within().filter(|(key, value)| {
                    in_keys && key.contains("b/") || in_values && value.contains("b/")
                });
                let hits: Vec<String> = hits.map(|(key, _)| key.clone()).collect();
                let found = all_names(&node, &format!("{path}&search=b/&in={place}")).await;
                assert_eq!(found, hits, "{path} in {place}");
            }
        }
        let counted: Value = node
            .get_json(&format!("/keys?prefix={prefix}&count=true"))
            .await;
        assert_eq!(counted["count"], within().count());
    }
}

#[tokio::test]
async fn keys_and_prefixes_may_be_any_bytes() {
    let (_cluster, node) = Cluster::single(&[]).await;
    // ff/a, ff/ff, ff ff, and `..`
    let puts = ["/y9h", "/y//", "//8=", "Li4="]
        .map(|key| json!({ "put": { "key_base64": key, "value": "üü" } }));
    node.post("/txn", json!({ "then": puts }).to_string())
        .await
        .expect(200);
    let root: Value = node.get_json("/keys?delimiter=/").await;
    assert_eq!(root["folders"], json!([{ "key_base64": "/y8=" }]));
    assert_eq!(root["items"].as_array().expect("a list").len(), 2);
    assert!(root["items"][0].get("value").is_none(), "{root}");
    assert_eq!(
        node.get_json::<Value>("/keys?prefix=%FF/&after=%FF/a")
            .await,
        json!([{ "key_base64": "/y//" }])
    );
    // The last possible folder: no key sorts after it.
    assert_eq!(
        node.get_json::<Value>("/keys?delimiter=%FF&after=%FF")
            .await["folders"],
        json!([])
    );
    let one: Value = node.get_json("/keys?key=..&preview=3").await;
    assert_eq!(one["items"][0]["value"], "ü");
    assert_eq!(one["items"][0]["size"], 4);
    assert_eq!(node.get_json::<Value>("/keys?key=.").await, json!([]));
    let delete = json!({ "then": [{ "delete": { "prefix_base64": "/y8=" } }] });
    let done: Value = node
        .post("/txn", delete.to_string())
        .await
        .expect(200)
        .json();
    assert_eq!(done["results"][0]["deleted"], 2);
}

#[tokio::test]
async fn parameters_that_contradict_each_other_are_refused() {
    let steady = SteadyCluster::start().await;
    for query in [
        "key=a&prefix=a",
        "key=a&after=a",
        "key=",
        "delimiter=",
        "search=",
        "search=a&delimiter=/",
        "search=a&in=nowhere",
        "search=a&revision=1",
        "delimiter=/&revision=1",
        "in=values",
        "count=true&limit=1",
        "preview=-1",
        "preview=1&values=false",
        "watch=true&search=a",
    ] {
        let answer = steady.leader().get(&format!("/keys?{query}")).await;
        assert_eq!(answer.status, 400, "{query}: {answer}");
    }
}

#[tokio::test]
async fn listings_and_searches_return_only_keys_that_the_user_may_read() {
    let cluster = secured().await;
    let node = cluster.client(3);
    let (root, alice) = (log_in(&node, "root").await, log_in(&node, "alice").await);
    for key in ["b/mine", "b/other", "c/hidden"] {
        root.send(Method::PUT, &format!("/keys/{key}"), "one")
            .await
            .expect(200);
    }
    root.put("/roles/reader/keys?key=b/mine&access=read")
        .await
        .expect(200);
    root.put("/roles/reader/keys?prefix=c/&access=write")
        .await
        .expect(200);
    let seen = async |path| names(&alice.get(path).await.expect(200).json());
    assert_eq!(seen("/keys?delimiter=/").await, ["a/", "b/"]);
    assert_eq!(seen("/keys?delimiter=/&prefix=b/").await, ["b/mine"]);
    assert_eq!(seen("/keys?search=one&in=values").await, ["a/1", "b/mine"]);
    let searched: Value = alice.get("/keys?search=x").await.json();
    assert_eq!(searched["scanned"], 2);
    alice.get("/history/changes?key=a/1").await.expect(200);
    for path in [
        "/keys?delimiter=/&prefix=c/",
        "/keys?search=h&prefix=c/",
        "/keys?count=true",
        "/keys?key=private",
        "/history/changes?key=private",
        "/leases?details=true",
    ] {
        alice.get(path).await.expect(403);
    }
    let me: Value = alice.get("/whoami").await.expect(200).json();
    let keys = json!([
        { "access": "read", "key": "a/", "range_end": "a0" },
        { "access": "read", "key": "b/mine", "range_end": "" },
        { "access": "write", "key": "c/", "range_end": "c0" },
    ]);
    let expected = json!({ "user": "alice", "root": false, "roles": ["reader"], "rights": [], "machines": [], "keys": keys });
    assert_eq!(me, expected);
    root.send(Method::DELETE, "/roles/reader", "")
        .await
        .expect(200);
    alice.get("/keys?search=one").await.expect(403);
}

#[tokio::test]
async fn key_history_lists_versions_newest_first_including_the_last_one_before_a_compaction() {
    let (_cluster, node) = Cluster::single(&[]).await;
    node.put("quiet", "old").await;
    for value in ["a", "b"] {
        node.put("key", value).await;
    }
    node.remove("key").await;
    node.put("key", "c").await;
    let history = async |query: &str| {
        let page: Value = node.get_json(&format!("/history/changes?{query}")).await;
        let line = |change: &Value| {
            format!(
                "{} {}",
                change["revision"],
                change["value"].as_str().unwrap_or("-")
            )
        };
        let lines: Vec<String> = page["changes"]
            .as_array()
            .expect("a list")
            .iter()
            .map(line)
            .collect();
        (lines.join(", "), page["more"] == true)
    };
    assert_eq!(
        history("key=key").await,
        ("6 c, 5 -, 4 b, 3 a".to_owned(), false)
    );
    assert_eq!(
        history("key=key&limit=2").await,
        ("6 c, 5 -".to_owned(), true)
    );
    assert_eq!(
        history("key=key&limit=2&before=5").await,
        ("4 b, 3 a".to_owned(), false)
    );
    node.post("/history/compact?revision=5", "")
        .await
        .expect(200);
    assert_eq!(history("key=key").await.0, "6 c, 5 -, 4 b");
    assert_eq!(history("key=key&before=5").await.0, "4 b");
    assert_eq!(history("key=quiet").await.0, "2 old");
    assert_eq!(history("key=never").await.0, "");
}

#[tokio::test]
async fn key_history_is_readable_while_concurrent_writes_trim_old_revisions() {
    let (_cluster, node) = Cluster::single(&[]).await;
    node.send(Method::PUT, "/history?max_changes=3", "")
        .await
        .expect(200);
    node.put("busy", "0").await;
    let write = futures::future::join_all((0..8).map(async |_| {
        loop {
            node.put("busy", "1").await;
        }
    }));
    let read = async {
        for _ in 0..100 {
            let page: Value = node.get_json("/history/changes?key=busy").await;
            assert_eq!(page["changes"][0]["type"], "put", "{page}");
        }
    };
    tokio::select! {
        _ = write => unreachable!("it has no end"),
        () = read => {}
    }
}

#[tokio::test]
async fn a_put_with_keep_lease_leaves_the_key_on_its_lease_and_leases_are_listed_in_pages() {
    let (_cluster, node) = Cluster::single(&[]).await;
    for (id, ttl) in [(3, "1h"), (1, "2h"), (2, "3h")] {
        node.post(&format!("/leases?ttl={ttl}&id={id}"), "")
            .await
            .expect(200);
    }
    node.send(Method::PUT, "/keys/held?lease=2", "a")
        .await
        .expect(200);
    let keep = json!({ "then": [{ "put": { "key": "held", "value": "b", "keep_lease": true } }] });
    node.post("/txn", keep.to_string()).await.expect(200);
    assert_eq!(
        node.get_json::<Value>("/keys?key=held&values=true").await["items"][0]["lease"],
        "2"
    );
    assert_eq!(
        node.get_json::<Value>("/leases?limit=2").await,
        json!(["1", "2"])
    );
    let page: Value = node.get_json("/leases?details=true&after=1&limit=1").await;
    let lease = &page["items"][0];
    assert_eq!(
        json!([
            lease["id"],
            lease["granted_ttl"],
            lease["keys"],
            page["more"]
        ]),
        json!(["2", 10_800, 1, true])
    );
}
