//! Changes of the members, alarms, and the flags of etcd.

use std::fs;

use rkv_tests::command_line::said;
use rkv_tests::wait::{TIMEOUT, check, eventually};
use rkv_tests::{Answer, Ca, Client, Cluster, Loopback, NamedNodes, NodeSpec, Process, node_files};
use serde_json::{Value, json};

use crate::strangers::call;

async fn member(node: &Client, verb: &str, request: Value) -> Answer {
    call(node, "", &format!("cluster/member/{verb}"), &request).await
}

fn assert_refused(answer: &Answer, text: &str) {
    assert!(
        answer.status != 200 && answer.text().contains(text),
        "{answer:?}"
    );
}

#[tokio::test]
async fn a_learner_is_added_before_it_starts_and_votes_only_after_its_promotion() {
    let mut nodes = NamedNodes::start(2).await;
    let members = nodes.voters(2).await;
    let follower = nodes.client(if members["n1"].leader { 2 } else { 1 });
    let third = nodes.prepare();
    let url = format!("http://{}", nodes.node(third).spec().raft_addr);
    let add = json!({ "peerURLs": [url], "isLearner": true });
    let added: Value = member(&follower, "add", add.clone())
        .await
        .expect(200)
        .json();
    assert_eq!(
        added["member"],
        json!({ "ID": "3", "peerURLs": [url], "isLearner": true })
    );
    let listed: Value = member(&follower, "list", json!({}))
        .await
        .expect(200)
        .json();
    assert_eq!(listed["members"][2], added["member"]);
    assert_refused(
        &member(&follower, "add", add).await,
        "Peer URLs already exists",
    );
    let promote = async |id: u64| member(&follower, "promote", json!({ "ID": id })).await;
    assert_refused(&promote(3).await, "in sync with leader");
    assert_refused(&promote(2).await, "can only promote a learner member");
    assert_refused(&promote(9).await, "member not found");

    nodes.start_node(third);
    nodes.logs(third, "\"ready\"").await;
    let learner = &follower.servers().await[2];
    assert_eq!(learner.name.as_deref(), Some("n3"));
    assert_eq!(&*learner.role, "learner");
    let first = [nodes.node(1).spec().http_addr];
    said(&first, "node keep n3 --yes", 1).await;
    assert_eq!(follower.servers().await.len(), 3);
    eventually("the learner is promoted", async || {
        let answer = promote(3).await;
        answer.has_status(200)
    })
    .await;
    assert_eq!(nodes.voters(3).await["n3"].id, 3);
}

#[tokio::test]
async fn a_follower_accepts_a_peer_url_update_and_the_removal_of_the_leader() {
    let mut cluster = Cluster::start(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let moved = 6 - leader - follower;
    let node = cluster.client(follower);
    let addr = Loopback::random().free().expect("a port");
    let update = |id: u64, url: &str| json!({ "ID": id, "peerURLs": [url] });
    let url = format!("http://{addr}");
    assert_refused(
        &member(&node, "update", update(moved, "nowhere")).await,
        "URLs are invalid",
    );
    let updated: Value = member(&node, "update", update(moved, &url))
        .await
        .expect(200)
        .json();
    assert_eq!(
        updated["members"][moved as usize - 1]["peerURLs"],
        json!([url])
    );
    cluster.node_mut(moved).kill9();
    // Either change would leave the leader alone.
    let other = update(follower, "http://127.0.0.1:1");
    assert_refused(&member(&node, "update", other).await, "unhealthy cluster");
    let remove = async |id: u64| member(&node, "remove", json!({ "ID": id })).await;
    assert_refused(&remove(follower).await, "unhealthy cluster");

    cluster.node_mut(moved).spec_mut().raft_addr = addr;
    cluster.restart(moved).await;
    let removed: Value = remove(leader).await.expect(200).json();
    assert_eq!(removed["members"].as_array().map(Vec::len), Some(2));
    assert_refused(&remove(leader).await, "member not found");
    node.put("after", "x").await;
}

#[tokio::test]
async fn a_raised_alarm_refuses_puts_on_all_nodes_until_it_is_disarmed() {
    let mut cluster = Cluster::start(2).await;
    let follower = cluster.follower().await;
    let node = cluster.client(follower);
    node.put("old", "x").await;
    let alarm = async |action: &str, kind: &str| {
        let request = json!({ "action": action, "memberID": 123, "alarm": kind });
        call(&node, "", "maintenance/alarm", &request).await
    };
    let alarms =
        async |action| alarm(action, "NOSPACE").await.expect(200).json::<Value>()["alarms"].take();
    let raised = json!([{ "memberID": "123", "alarm": "NOSPACE" }]);
    assert_eq!(alarms("ACTIVATE").await, raised);
    alarm("ACTIVATE", "CORRUPT").await.expect(501);
    for id in cluster.ids() {
        cluster.node_mut(id).kill9();
        cluster.node_mut(id).start();
    }
    cluster.ready().await;
    assert_eq!(alarms("GET").await, raised);
    let status: Value = call(&node, "", "maintenance/status", &json!({}))
        .await
        .json();
    assert_eq!(status["errors"], json!(["memberID:123 alarm:NOSPACE "]));
    assert_eq!(status["storageVersion"], "3.5.0");
    assert_eq!(status["downgradeInfo"], json!({}));
    let size = |name: &str| {
        status[name]
            .as_str()
            .and_then(|text| text.parse::<u64>().ok())
    };
    assert!(size("dbSizeQuota") > size("dbSize"), "{status}");
    let put = json!({ "key": "YQ==" });
    assert_refused(
        &call(&node, "", "kv/put", &put).await,
        "database space exceeded",
    );
    node.remove("old").await;
    assert_eq!(alarms("DEACTIVATE").await, raised);
    assert_eq!(alarms("DEACTIVATE").await, Value::Null);
    call(&node, "", "kv/put", &put).await.expect(200);
}

#[tokio::test]
async fn a_node_runs_with_the_flags_that_kubeadm_gives_to_etcd() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut loopback = Loopback::random();
    let [peer, local, client, metrics] = [(); 4].map(|()| loopback.free().expect("a port"));
    let ca = Ca::new(folder.path());
    ca.issue(peer.ip());
    let [certificate, key] = node_files(folder.path()).map(|path| path.display().to_string());
    let (authority, dir) = (ca.file(), folder.path().join("data"));
    fs::create_dir_all(dir.join("cache")).expect("a folder");
    rkv_guest_tools::link_compiled(&dir.join("cache"));
    let flags = format!(
        "etcd --name=cp1 --data-dir={} --initial-cluster=cp1=https://{peer} --listen-peer-urls=https://{peer}
         --initial-advertise-peer-urls=https://{peer} --listen-client-urls=https://{local},https://{client}
         --advertise-client-urls=https://{client} --listen-metrics-urls=http://{metrics} --cert-file={certificate}
         --key-file={key} --client-cert-auth=true --trusted-ca-file={ca} --peer-cert-file={certificate}
         --peer-key-file={key} --peer-client-cert-auth=true --peer-trusted-ca-file={ca} --snapshot-count=10000",
        dir.display(),
        ca = authority.display()
    );
    let mut command = NodeSpec::bare_command();
    command.args(flags.split_whitespace());
    let process = Process::spawn(command, &folder.path().join("log")).expect("it starts");
    let probes = Client::new(metrics);
    eventually("the node is ready", async || {
        probes.passes("/readyz").await.map_err(|_| process.log())
    })
    .await;
    process.wait_for_log("--snapshot-count", TIMEOUT).await;
    let page = probes.get("/metrics").await.expect(200);
    assert!(page.text().contains("etcd_server_has_leader 1"));
    assert_eq!(
        probes.get("/health").await.text(),
        r#"{"health":"true","reason":""}"#
    );
    for path in ["/keys", "/backup", "/version"] {
        assert_refused(&probes.get(path).await, "--metrics-addr");
    }
    assert_refused(&member(&probes, "list", json!({})).await, "--metrics-addr");

    let credentials = ca.credentials("kube-apiserver-etcd-client", 7);
    Client::new(local)
        .with_credentials(&credentials)
        .put("a", "1")
        .await;
    let node = Client::new(client).with_credentials(&credentials);
    // kubeadm finds a member by its peer URL.
    eventually("the peer URL has TLS", async || {
        let listed: Value = member(&node, "list", json!({})).await.expect(200).json();
        let expected = json!([{
            "ID": "1", "name": "cp1",
            "peerURLs": [format!("https://{peer}")], "clientURLs": [format!("https://{client}")],
        }]);
        check(listed["members"] == expected, || listed.to_string())
    })
    .await;
}
