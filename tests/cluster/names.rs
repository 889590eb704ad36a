//! Nodes that all have the same configuration, as an orchestrator runs them.

use std::fs;
use std::path::Path;
use std::time::Duration;

use reqwest::Method;
use rkv_tests::command_line::said;
use rkv_tests::wait::{TIMEOUT, check, eventually};
use rkv_tests::{Credentials, Loopback, NamedNodes, assert_contains, assert_exit};
use serde_json::json;

const SECRET: &str = "8f7d1c0e5b2a4936a1d0c7e4b3f29586\n";

async fn has_value(nodes: &NamedNodes, position: u64) {
    nodes.client(position).assert_value("kept", "value").await;
}

async fn assert_start_fails(nodes: &mut NamedNodes, position: u64, words: &[&str]) {
    nodes.start_node(position);
    assert_exit(&nodes.node(position).exit(TIMEOUT).await, 1, words);
}

#[tokio::test]
async fn a_cluster_is_founded_only_when_every_listed_node_is_empty() {
    let mut nodes = NamedNodes::new(3, &[]);
    nodes.start_node(2);
    nodes.start_node(1);
    nodes.logs(1, "n3 cannot be asked").await;
    // Otherwise an orchestrator would restart the nodes that wait.
    nodes.client(1).get("/livez").await.expect(200);
    let waiting = nodes.client(1).get("/readyz").await.expect(503);
    assert_contains!(waiting.text(), "cannot be asked");
    nodes.client(1).post("/keys/early", "x").await.expect(503);
    nodes.start_node(3);
    assert_eq!(nodes.voters(3).await["n1"].id, 1);
}

#[tokio::test]
async fn a_wiped_first_node_rejoins_under_its_name_with_a_new_id() {
    let mut nodes = NamedNodes::start(3).await;
    nodes.client(1).put("kept", "value").await;
    nodes.wipe(1);
    nodes.start_node(1);
    assert_eq!(nodes.voters(3).await["n1"].id, 4);
    has_value(&nodes, 1).await;
}

#[tokio::test]
async fn a_node_that_crashes_before_storing_its_assigned_id_rejoins_with_a_new_id() {
    let mut nodes = NamedNodes::start(1).await;
    let second = nodes.prepare();
    nodes.node(second).spec_mut().failpoints = Some("enrolled-before-identity=return".to_owned());
    nodes.start_node(second);
    nodes.node(second).exit(TIMEOUT).await;
    assert_eq!(nodes.client(1).servers().await[1].role, "learner");
    nodes.node(second).spec_mut().failpoints = None;
    nodes.start_node(second);
    assert_eq!(nodes.voters(2).await["n2"].id, 3);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_cluster_with_two_of_three_nodes_wiped_waits_for_the_operator_to_run_recover() {
    let mut nodes = NamedNodes::start(3).await;
    nodes.client(1).put("kept", "value").await;
    has_value(&nodes, 3).await;
    [1, 2].into_iter().for_each(|at| nodes.wipe(at));
    [1, 2].into_iter().for_each(|at| nodes.start_node(at));
    // Only the empty nodes know that their data is lost.
    for (position, advice) in [(1, "rkvd recover"), (2, "rkvd recover"), (3, "rkv status")] {
        nodes.logs(position, advice).await;
    }
    nodes.cluster.recover(3).await;
    nodes.start_node(3);
    nodes.voters(3).await;
    has_value(&nodes, 1).await;
}

#[tokio::test]
async fn members_keep_their_ids_and_data_when_all_restart_at_new_addresses() {
    let mut nodes = NamedNodes::start(3).await;
    nodes.client(1).put("kept", "value").await;
    let before = nodes.voters(3).await;
    let mut elsewhere = Loopback::random();
    for position in 1..=3 {
        nodes.node(position).kill9();
        let spec = nodes.node(position).spec_mut();
        spec.raft_addr = elsewhere.free().expect("a port");
        spec.http_addr = elsewhere.free().expect("a port");
    }
    (1..=3).for_each(|position| nodes.start_node(position));
    let after = nodes.voters(3).await;
    assert!(before.iter().all(|(name, old)| after[name].id == old.id));
    has_value(&nodes, 2).await;
}

#[tokio::test]
async fn a_name_is_not_taken_from_a_member_that_still_answers() {
    let mut nodes = NamedNodes::start(2).await;
    let (first, third) = (nodes.node(1).spec().raft_addr, nodes.prepare());
    let spec = nodes.node(third).spec_mut();
    let list = format!("n1={first},n2={}", spec.raft_addr);
    spec.flags = ["--name", "n2", "--initial-cluster", &list]
        .map(str::to_owned)
        .into();
    let exit = nodes.node(third).run_to_exit().await;
    assert_exit(&exit, 1, &["n2 is node 2, which still answers"]);

    // A copy of the configuration of n2 on another host, while n2 restarts.
    let list = format!("n1={first},n2={}", nodes.node(2).spec().raft_addr);
    let flags = nodes.node(2).spec().flags.clone().into_iter();
    nodes.node(third).spec_mut().flags = flags
        .map(|flag| if flag == "n2" { "n3".to_owned() } else { flag })
        .collect();
    nodes.start_node(third);
    nodes.voters(3).await;
    nodes.node(2).kill9();
    let copy = nodes.prepare();
    nodes.node(copy).spec_mut().flags = ["--name", "n2", "--initial-cluster", &list]
        .map(str::to_owned)
        .into();
    nodes.node(copy).start();
    nodes.logs(copy, "the leader cannot call this node").await;
    nodes.start_node(2);
    assert_eq!(nodes.voters(3).await["n2"].id, 2);
}

#[tokio::test]
async fn a_node_refuses_a_data_directory_of_another_member_or_of_etcd() {
    let mut nodes = NamedNodes::start(1).await;
    nodes.node(1).kill9();
    let second = nodes.prepare();
    let own = nodes.cluster.data_dir(second);
    nodes.node(second).spec_mut().data_dir = nodes.cluster.data_dir(1);
    assert_start_fails(&mut nodes, second, &["belongs to the member n1"]).await;

    fs::create_dir_all(own.join("member/snap")).expect("a folder");
    let database = own.join("member/snap/db");
    nodes.node(second).spec_mut().data_dir = own;
    assert_start_fails(&mut nodes, second, &["data of etcd", "rkvd restore"]).await;
    // A link to itself cannot be read, not even by root.
    std::os::unix::fs::symlink(&database, &database).expect("a link");
    let named = std::mem::take(&mut nodes.node(second).spec_mut().flags);
    let exit = nodes.node(second).run_to_exit().await;
    assert_exit(&exit, 1, &["data of etcd", "rkvd restore"]);
    fs::remove_file(&database).expect("it exists");
    nodes.node(second).spec_mut().flags = named;
    let log = nodes.cluster.data_dir(second).join("member/wal");
    fs::create_dir(&log).expect("a folder");
    let snapshots = Path::new(env!("CARGO_MANIFEST_DIR")).join("etcd/snapshots");
    let snapshot = snapshots.join("etcd-3.5.16.db");
    nodes.cluster.restore(second, snapshot).await;
    nodes.start_node(second);
    nodes.logs(second, "\"ready\"").await;

    // The move was given up, and etcd has run again.
    nodes.node(second).kill9();
    std::os::unix::fs::symlink(&database, &database).expect("a link");
    assert_start_fails(&mut nodes, second, &["cannot tell whether"]).await;
    fs::remove_file(&database).expect("it exists");
    let of_etcd = fs::File::create(&database);
    let written = nodes.cluster.data_dir(second).join("log.wal").metadata();
    let later = written.and_then(|file| file.modified()).expect("a log") + Duration::from_secs(1);
    of_etcd
        .and_then(|file| file.set_modified(later))
        .expect("a file");
    assert_start_fails(&mut nodes, second, &["may be outdated"]).await;
    // Only the log of etcd is left.
    fs::hard_link(&database, log.join("0.wal")).expect("a link");
    fs::remove_file(&database).expect("it exists");
    let spec = nodes.node(second).spec_mut();
    (spec.id, spec.flags) = (1, Vec::new());
    let exit = nodes.node(second).run_to_exit().await;
    assert_exit(&exit, 1, &["may be outdated"]);
}

#[tokio::test]
#[ignore = "needs much time"]
async fn separately_restored_nodes_refuse_writes_until_only_one_cluster_is_left() {
    let mut nodes = NamedNodes::start(2).await;
    nodes.client(1).put("kept", "value").await;
    let backup = nodes.cluster.folder().join("backup.rkv");
    let first = [nodes.node(1).spec().http_addr];
    said(&first, &["backup", backup.to_str().expect("a path")], 0).await;
    for position in 1..=2 {
        nodes.wipe(position);
        nodes.cluster.restore(position, &backup).await;
    }
    (1..=2).for_each(|position| nodes.start_node(position));
    let mut accepted = 0;
    for position in 1..=2 {
        nodes.logs(position, "\"ready\"").await;
        // A restored node can be ready before it has elected itself. Until then, a POST fails with `no_leader`.
        let client = nodes.client(position);
        eventually("the node has elected itself", async || {
            let state = client.stats().await.state;
            check(state == "Leader", || state)
        })
        .await;
        let first_write = client.post("/keys/early", "mine").await;
        accepted += u8::from(!first_write.text().contains("an empty --data-dir"));
    }
    assert!(accepted < 2, "both clusters have accepted a write");
    for position in 1..=2 {
        nodes
            .logs(position, "Clients would get different data")
            .await;
        nodes
            .client(position)
            .get("/readyz/voter")
            .await
            .expect(503);
        let refused = nodes.client(position).post("/keys/lock", "mine").await;
        assert_contains!(refused.text(), "an empty --data-dir");
    }
    // A node that no longer answers may only be cut off.
    nodes.node(2).kill9();
    tokio::time::sleep(Duration::from_secs(3)).await;
    nodes.client(1).get("/readyz/voter").await.expect(503);
    nodes.wipe(2);
    nodes.start_node(2);
    nodes.voters(2).await;
    has_value(&nodes, 2).await;
    nodes.client(2).put("lock", "mine").await;
}

#[tokio::test]
async fn a_cluster_warns_and_stays_writable_if_one_member_is_restored_from_a_backup() {
    let mut nodes = NamedNodes::start(3).await;
    let backup = nodes.cluster.folder().join("backup.rkv");
    let first = [nodes.node(1).spec().http_addr];
    said(&first, &["backup", backup.to_str().expect("a path")], 0).await;
    nodes.wipe(3);
    nodes.cluster.restore(3, &backup).await;
    nodes.start_node(3);
    said(&first, "leader 1", 0).await;
    nodes.logs(1, "the listed node n3 belongs to cluster").await;
    nodes.client(1).put("still", "writable").await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn scaling_down_removes_members_which_can_rejoin_only_with_an_empty_data_directory() {
    let mut nodes = NamedNodes::start(3).await;
    nodes.client(1).put("kept", "value").await;
    nodes.node(3).kill9();
    let first = [nodes.node(1).spec().http_addr];
    said(&first, "node keep n1 typo", 1).await;
    let removed = said(&first, "node keep n1 --yes", 0).await;
    assert_eq!(removed, "removed n3\nremoved n2\n");
    assert!(said(&first, "node ls", 0).await.ends_with("leader\tn1\n"));
    nodes.start_node(3);
    nodes.logs(3, "start it with an empty --data-dir").await;
    [2, 3].into_iter().for_each(|at| nodes.wipe(at));
    [2, 3].into_iter().for_each(|at| nodes.start_node(at));
    nodes.voters(3).await;
    has_value(&nodes, 3).await;
}

#[tokio::test]
async fn a_shared_secret_makes_a_cluster_secure_and_keeps_other_nodes_out() {
    let files = tempfile::tempdir().expect("a folder");
    let file = |name: &str, text: &str| {
        fs::write(files.path().join(name), text).expect("a file");
        files.path().join(name).display().to_string()
    };
    let (secret, password) = (file("secret", SECRET), file("password", "of root\n"));
    let flags = [
        "--cluster-secret-file",
        &secret,
        "--root-password-file",
        &password,
    ];
    let mut nodes = NamedNodes::new(2, &flags);
    (1..=2).for_each(|position| nodes.start_node(position));
    let dir = nodes.cluster.data_dir(1);
    let read = async || Credentials::of_root(&dir).map_err(|error| error.to_string());
    nodes.root = Some(eventually("root has files", read).await);
    nodes.voters(2).await;
    assert!(!dir.join("client/root.password").exists());
    let login = json!({ "name": "root", "password": "of root" }).to_string();
    nodes
        .client(2)
        .post("/v3/auth/authenticate", login)
        .await
        .expect(200);
    let plain = nodes.node(2).client();
    plain.send(Method::GET, "/keys", "").await.expect(400);

    let third = nodes.prepare();
    let wrong = file("wrong", &SECRET.to_uppercase());
    for (flags, refusal) in [
        (&[][..], "give this node the same"),
        (
            &["--cluster-secret-file", &wrong],
            "the same --cluster-secret-file",
        ),
    ] {
        let flags = flags.iter().chain(&["--name", "n3"]);
        nodes.node(third).spec_mut().flags = flags.map(|flag| (*flag).to_owned()).collect();
        nodes.start_node(third);
        nodes.logs(third, refusal).await;
        nodes.voters(2).await;
        nodes.node(third).kill9();
    }
    file("wrong", SECRET);
    nodes.start_node(third);
    nodes.voters(3).await;
}
