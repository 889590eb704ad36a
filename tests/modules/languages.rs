//! The examples `map-*`, each built with the defaults of its language's tool, replace each other in a running cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, Outcome, guest};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::foreign::upload_large;

/// What each key must have. `None` for a deleted key.
type Expected = BTreeMap<String, Option<String>>;

/// Texts that a language could mistake.
const AWKWARD: [&str; 5] = ["__proto__", "10", "é \"\\\n<\u{1F600}", "\u{FFFF}", "\0"];

/// One client for each node, which sets new keys and deletes each third of them.
struct Writers {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    tasks: JoinSet<Expected>,
}

impl Writers {
    fn start(cluster: &Cluster) -> Self {
        let (stop, acknowledged) = (Arc::<AtomicBool>::default(), Arc::<AtomicUsize>::default());
        let tasks = cluster.ids().into_iter().map(|id| {
            let (client, stop, acknowledged) =
                (cluster.client(id), stop.clone(), acknowledged.clone());
            async move {
                let mut expected = Expected::new();
                for n in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
                    let key = format!("{id}/{n}");
                    if let Some(value) = write(&client, &key, n % 3 == 0).await {
                        expected.insert(key, value);
                        acknowledged.fetch_add(1, Ordering::Relaxed);
                    }
                    tokio::time::sleep(std::time::Duration::from_millis(20)).await;
                }
                expected
            }
        });
        let tasks = tasks.collect();
        Self {
            stop,
            acknowledged,
            tasks,
        }
    }

    async fn wait_for_writes(&self) {
        let count = || self.acknowledged.load(Ordering::Relaxed);
        let goal = count() + 50;
        eventually("more writes are acknowledged", async || {
            check(count() >= goal, || format!("{} of {goal}", count()))
        })
        .await;
    }

    async fn finish(self) -> Expected {
        self.stop.store(true, Ordering::Relaxed);
        self.tasks.join_all().await.into_iter().flatten().collect()
    }
}

/// Returns what the key has afterwards, if the cluster has acknowledged each command.
async fn write(client: &Client, key: &str, then_delete: bool) -> Option<Option<String>> {
    let send = async |command: Value| {
        let path = "/machines/map/apply";
        let answer = client
            .try_follow(Method::POST, path, command.to_string())
            .await;
        (Outcome::of(&answer) == Outcome::Acknowledged).then_some(())
    };
    let value = format!("value of {key}");
    send(json!({"op": "set", "key": key, "value": value})).await?;
    if then_delete {
        send(json!({"op": "delete", "key": key})).await?;
    }
    Some((!then_delete).then_some(value))
}

/// Sends an activation or a rollback, and returns the version of the module that is active afterwards.
async fn switch(cluster: &mut Cluster, request: &str) -> Value {
    let client = cluster.leader_client().await;
    client
        .post_ok(&format!("/machines/map/{request}"), "")
        .await;
    let machine: Value = client.get_json("/machines/map").await;
    machine["active"]["version"].clone()
}

#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn switching_a_module_between_four_languages_and_back_loses_no_write() {
    let flags = ["--snapshot-entries", "100", "--keep-entries", "5"];
    let mut cluster = Cluster::start_with(3, &flags).await;
    let mut activations = BTreeMap::new();
    for language in ["rust", "python", "js", "go"] {
        let module = upload_large(&mut cluster, guest(&format!("map-{language}"))).await;
        activations.insert(language, format!("activate?module={}", module.module));
    }
    let client = cluster.client(1);
    client.add_guest("map", "map-rust").await;
    for text in AWKWARD {
        let command = json!({"op": "set", "key": text, "value": text});
        client
            .post_ok("/machines/map/apply", command.to_string())
            .await;
    }
    let writers = Writers::start(&cluster);
    writers.wait_for_writes().await;

    for language in ["python", "js", "go"] {
        assert_eq!(switch(&mut cluster, &activations[language]).await, language);
        writers.wait_for_writes().await;
        let killed = cluster.leader().await;
        cluster.node_mut(killed).kill9();
        writers.wait_for_writes().await;
        cluster.restart(killed).await;
        if language == "js" {
            // The log no longer has its beginning, so the new node needs a snapshot.
            for id in cluster.ids() {
                cluster.client(id).wait_for_purge_beyond(Some(0)).await;
            }
            cluster.grow_to(4).await;
        }
    }
    assert_eq!(switch(&mut cluster, "rollback").await, "js");
    for language in ["python", "rust"] {
        writers.wait_for_writes().await;
        assert_eq!(switch(&mut cluster, &activations[language]).await, language);
    }
    writers.wait_for_writes().await;

    let mut expected = writers.finish().await;
    expected.extend(AWKWARD.map(|text| (text.to_owned(), Some(text.to_owned()))));
    cluster.assert_equal_digests().await;
    for id in cluster.ids() {
        let client = cluster.client(id);
        for (key, value) in &expected {
            let answer = client
                .post_until_final("/machines/map/query", key.clone())
                .await;
            match value {
                Some(value) => assert_eq!(answer.expect(200).text(), value, "node {id}"),
                None => assert!(answer.problem(422).detail.contains("no such key")),
            }
        }
    }
}

/// Go's allocator reads the clock when it takes new pages, which trapped while the host was passing a large command.
#[tokio::test]
#[ignore = "needs the tools of hack/guests.sh"]
async fn a_go_module_survives_large_commands_and_garbage_collection() {
    let (_cluster, client) = Cluster::single(&[]).await;
    // Without collections, the commands would need several times this memory.
    client
        .add_machine("map", guest("map-go"), "&memory_mb=128")
        .await;
    for n in 0..600 {
        let (key, value) = ((n % 20).to_string(), n.to_string().repeat(100_000));
        let command = json!({"op": "set", "key": key, "value": value});
        client
            .post_ok("/machines/map/apply", command.to_string())
            .await;
        assert!(client.post_ok("/machines/map/query", key).await.text() == value);
    }
}
