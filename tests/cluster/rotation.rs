//! The cluster's certificate authorities are replaced while it serves.

use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rkv_client::{Client, Error};
use rkv_tests::wait::{TIMEOUT, check, eventually};
use rkv_tests::{Cluster, assert_contains, rkvd, run_program};
use serde_json::Value;

use crate::secure::{add_node, certify, invited, root, secure};

/// Clients with a token, which trust what the operator has last given them.
struct Load {
    nodes: Vec<String>,
    token: String,
    trusted: Mutex<Vec<u8>>,
    is_over: AtomicBool,
}

impl Load {
    fn client(&self, nodes: &[String]) -> Client {
        let client = Client::new(nodes, TIMEOUT).expect("addresses");
        let client = client.with_ca(&self.trusted.lock().unwrap()).expect("a CA");
        client.with_token(&self.token)
    }

    /// Returns how many writes were acknowledged. A failure ends the test.
    async fn write(self: Arc<Self>) -> i64 {
        let mut count = 0;
        while !self.is_over.load(Ordering::Relaxed) {
            count += 1;
            let sum = self.client(&self.nodes).add("writes", 1).await;
            assert_eq!(sum.expect("a write"), count);
        }
        count
    }

    /// A client that goes on to another node would hide the failure of one.
    async fn probe(self: Arc<Self>) {
        for node in self.nodes.chunks(1).cycle() {
            if self.is_over.load(Ordering::Relaxed) {
                return;
            }
            let client = self.client(node).single_round();
            if let Err(error) = client.get_json::<Value>("/auth").await {
                let text = error.to_string().to_lowercase();
                assert!(
                    !text.contains("certificate") && !text.contains("alert"),
                    "{error}"
                );
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

async fn step(client: &Client, name: &str) -> Result<Value, Error> {
    let answer = client
        .api("POST", &format!("/ca/{name}"), Vec::new())
        .await?;
    Ok(serde_json::from_slice(&answer.body).expect("JSON"))
}

/// Takes a step while a node is killed, and repeats it until it is done.
async fn interrupted(cluster: &mut Cluster, client: &Client, name: &str, killed: u64) -> Value {
    let kill = async {
        tokio::time::sleep(Duration::from_millis(fastrand::u64(..60))).await;
        cluster.node_mut(killed).kill9();
        cluster.node_mut(killed).start();
    };
    let _unknown = tokio::join!(step(client, name), kill);
    eventually("the step is done", async || {
        step(client, name).await.map_err(|error| error.to_string())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs much time"]
async fn ca_rotation_succeeds_on_three_nodes_under_load() {
    let mut cluster = secure(3).await;
    let old_root = root(&cluster);
    let old_ca = fs::read(cluster.data_dir(1).join("client/ca.crt")).expect("the CA");
    let token = old_root
        .api("POST", "/tokens?user=root&name=load", Vec::new())
        .await;
    let token: Value = serde_json::from_slice(&token.expect("a token").body).expect("JSON");
    let nodes = cluster.ids().into_iter();
    let load = Arc::new(Load {
        nodes: nodes
            .map(|id| format!("https://{}", cluster.http_addr(id)))
            .collect(),
        token: token["token"].as_str().expect("a token").to_owned(),
        trusted: Mutex::new(old_ca.clone()),
        is_over: AtomicBool::new(false),
    });
    let (writer, prober) = (Arc::clone(&load).write(), Arc::clone(&load).probe());
    let operator = async {
        let refused = step(&old_root, "switch")
            .await
            .expect_err("nothing is prepared");
        assert_contains!(refused.to_string(), "rkv ca prepare");

        cluster.node_mut(3).kill9();
        let prepared = interrupted(&mut cluster, &old_root, "prepare", 1).await;
        assert_eq!(prepared["stage"], "prepared");
        let both = prepared["certificates"].as_str().expect("PEM");
        *load.trusted.lock().unwrap() = both.into();
        let client = load.client(&load.nodes);
        let refused = step(&client, "switch").await.expect_err("node 3 is down");
        assert_contains!(refused.to_string(), "nodes [3]");
        let refused = step(&client, "finish")
            .await
            .expect_err("the old one signs");
        assert_contains!(refused.to_string(), "rkv ca switch");

        cluster.node_mut(3).start();
        let switched = interrupted(&mut cluster, &client, "switch", 2).await;
        assert_ne!(switched["fingerprint"], prepared["fingerprint"]);
        assert_eq!(
            step(&client, "prepare").await.expect("a repetition")["stage"],
            "switched"
        );
        let [certificate, key] = certify(&client, "root").await;
        let old_root = old_root
            .with_ca(both.as_bytes())
            .expect("two CAs")
            .single_round();
        let mut watch = old_root.watch("never");
        watch.next().await.expect("the old CA is still trusted");

        let finished = interrupted(&mut cluster, &client, "finish", 3).await;
        assert_eq!(finished["fingerprint"], switched["fingerprint"]);
        eventually("every node has finished", async || {
            let now: Value = client
                .get_json("/ca")
                .await
                .map_err(|error| error.to_string())?;
            check(now["behind"] == serde_json::json!([]), || now.to_string())
        })
        .await;
        let ended = async { while watch.next().await.is_ok() {} };
        tokio::time::timeout(TIMEOUT, ended)
            .await
            .expect("the open stream ends");
        assert!(old_root.get("writes").await.is_err());
        let new_root = old_root
            .with_certificate(&certificate, &key)
            .expect("a certificate");
        new_root.members().await.expect("the new one gets in");
        assert!(
            new_root
                .with_ca(&old_ca)
                .expect("a CA")
                .members()
                .await
                .is_err()
        );
        load.is_over.store(true, Ordering::Relaxed);
    };
    let (writes, (), ()) = tokio::join!(writer, prober, operator);

    // The files of root have followed. A new node reads a log with the old authorities in it.
    add_node(&mut cluster).await;
    let ids = cluster.ids();
    cluster.kill_together(&ids);
    cluster.start_each(&ids);
    for id in ids {
        cluster.client(id).wait_for("/readyz").await;
    }
    assert_eq!(
        root(&cluster).add("writes", 0).await.expect("a write"),
        writes
    );
}

/// Runs a script with the files of the first node, and returns what it prints.
async fn as_root(cluster: &Cluster, script: &str) -> String {
    let mut shell = Command::new("sh");
    shell.args(["-exc", &format!(r#". "$0"; PATH=$1:$PATH; {script}"#)]);
    shell
        .arg(cluster.data_dir(1).join("client/env"))
        .arg(rkvd().with_file_name(""));
    shell.current_dir(cluster.folder());
    run_program(shell).await
}

#[tokio::test]
async fn the_documented_ca_rotation_steps_work_with_the_first_nodes_credentials() {
    let cluster = secure(2).await;
    let script = r#"
        rkv user add shop --role root --no-password && rkv user certify shop
        shop() { rkv --cacert ca.crt --cert shop.crt --key shop.key "$@"; }
        for round in 1 2; do
            rkv ca prepare | grep 'rkv ca switch'
            { printf '\357\273\277'; rkv ca export; } >ca.crt
            rkv ca switch | grep 'rkv ca finish'
            shop put a 1
            shop ca finish 2>&1 | grep 'shut you out'
            cp shop.crt old.crt && cp shop.key old.key && rkv user certify shop
            rkv ca finish | grep steady
            rkv --cert old.crt --key old.key get a && exit 1
            shop get a
        done
        rkv user uncertify shop
        shop get a 2>&1 | grep revoked
        rkv -o json ca"#;
    let printed = as_root(&cluster, script).await;
    assert_contains!(printed, r#""behind":[]"#);
}

#[tokio::test]
async fn a_running_lock_and_watch_survive_a_ca_rotation_that_replaces_their_certificates() {
    let cluster = secure(2).await;
    let script = r#"
        rkv user add shop --role root --no-password && rkv user certify shop && rkv ca export >ca.crt
        shop="rkv --cacert ca.crt --cert shop.crt --key shop.key"
        $shop watch seen >seen & watch=$!
        $shop lock job --ttl 20s -- sh -c 'touch held; until [ -e over ]; do sleep 0.1; done' & lock=$!
        trap 'kill $watch $lock || true' EXIT
        is_seen() { rkv put seen $1; until grep -q $1 seen; do kill -0 $watch; sleep 0.1; done; }
        until [ -e held ]; do kill -0 $lock; sleep 0.1; done
        is_seen before
        rkv ca prepare && rkv ca export >ca.crt && rkv ca switch && rkv user certify shop && rkv ca finish
        is_seen after
        touch over && wait $lock
        rkv get job || echo released"#;
    assert!(as_root(&cluster, script).await.ends_with("released\n"));
}

#[tokio::test]
async fn ca_rotation_invalidates_join_invitations_and_writes_new_root_credentials_on_other_nodes() {
    let mut cluster = secure(2).await;
    let client = root(&cluster);
    let invitation = client.invite_node().await.expect("an invitation");
    let files = cluster.data_dir(2).join("client");
    fs::create_dir(&files).expect("a folder");
    let prepared = step(&client, "prepare").await.expect("a step");
    let both = prepared["certificates"].as_str().expect("PEM");
    let client = client.with_ca(both.as_bytes()).expect("two CAs");
    step(&client, "switch").await.expect("a step");
    eventually("the files of node 2 let root in", async || {
        let read = |name| fs::read(files.join(name)).map_err(|error| error.to_string());
        read("env")?;
        let client = client.with_certificate(&read("root.crt")?, &read("root.key")?);
        let users = client
            .expect("a certificate")
            .get_json::<Value>("/users")
            .await;
        users.map_err(|error| error.to_string())
    })
    .await;

    let id = invited(&mut cluster, &invitation);
    let exit = cluster.node_mut(id).run_to_exit().await;
    assert_contains!(exit.refusal(), "invalidates invitations");
}
