//! Snapshots in etcd's format, in both directions. `snapshots/make.sh` has written the files beside it.

use std::fs;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rkv_etcd_api::server::SnapshotRequest;
use rkv_etcd_api::server::maintenance_client::MaintenanceClient;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{
    Client, Cluster, Exit, NodeSpec, assert_contains, assert_exit, require_program, run_to_exit,
};
use serde_json::{Value, json};
use tonic::transport::Endpoint;

use crate::etcdctl::Etcdctl;
use crate::side_by_side::start_etcd;
use crate::strangers::{call, key, log_in};
use crate::{INSTALL, file};

fn snapshot_of(version: &str) -> PathBuf {
    file(&format!("tests/etcd/snapshots/etcd-{version}.db"))
}

/// Runs `rkvd restore` for node 1 of a cluster.
async fn restore(cluster: &Cluster, snapshot: &Path, failpoints: Option<&str>) -> Exit {
    let dir = cluster.data_dir(1);
    let cache = dir.join("cache");
    if !cache.exists() {
        fs::create_dir_all(&cache).expect("a folder");
        rkv_guest_tools::link_compiled(&cache);
    }
    let mut command = NodeSpec::bare_command_with(failpoints);
    command.args(["restore", "--id", "1", "--data-dir"]);
    command.args([&dir, snapshot]);
    run_to_exit(command).await
}

/// Checks that a restore of this file is refused with these words.
async fn assert_refused(cluster: &Cluster, snapshot: &Path, words: &[&str]) {
    assert_exit(&restore(cluster, snapshot, None).await, 2, words);
}

fn unstarted() -> Cluster {
    let mut cluster = Cluster::empty(&[]);
    cluster.prepare();
    cluster
}

/// Starts node 1, which may have users.
async fn start(cluster: &mut Cluster) -> Client {
    cluster.node_mut(1).start();
    let node = cluster.client(1);
    node.wait_for("/readyz").await;
    node
}

async fn restored(snapshot: &Path) -> (Cluster, Client) {
    let mut cluster = unstarted();
    assert_exit(&restore(&cluster, snapshot, None).await, 0, &["next"]);
    let node = start(&mut cluster).await;
    (cluster, node)
}

/// The keys below `app/` at a revision, each with its value, creation, modification and version.
async fn app_keys(node: &Client, token: &str, revision: u64) -> Vec<String> {
    let range = json!({ "key": key("app/"), "range_end": key("app0"), "revision": revision });
    let answer: Value = call(node, token, "kv/range", &range)
        .await
        .expect(200)
        .json();
    let line = |kv: &Value| {
        let field = |name: &str| kv[name].as_str().expect("a field").to_owned();
        let text = |name| String::from_utf8(BASE64_STANDARD.decode(field(name)).unwrap()).unwrap();
        let numbers = ["create_revision", "mod_revision", "version"].map(field);
        format!("{}={} {}", text("key"), text("value"), numbers.join(" "))
    };
    answer["kvs"]
        .as_array()
        .into_iter()
        .flatten()
        .map(line)
        .collect()
}

/// Checks that etcd or rkv has the keys, the history, the lease and the users of `make.sh`.
async fn expect_content(node: &Client) {
    let (root, alice) = (log_in(node, "root").await, log_in(node, "alice").await);
    assert_eq!(
        app_keys(node, &alice, 0).await,
        ["app/a=3 2 7 3", "app/z=1 7 7 1"]
    );
    assert_eq!(
        app_keys(node, &alice, 4).await,
        ["app/a=2 2 4 2", "app/b=1 3 3 1"]
    );
    assert_eq!(app_keys(node, &alice, 5).await, ["app/a=2 2 4 2"]);
    let compacted = json!({ "key": key("app/a"), "revision": 3 });
    let compacted = call(node, &alice, "kv/range", &compacted).await;
    assert_contains!(compacted.text(), "compacted");
    let wrong = json!({ "name": "alice", "password": "root-password" });
    call(node, "", "auth/authenticate", &wrong)
        .await
        .expect(400);

    let leased = json!({ "key": key("leased") });
    call(node, &alice, "kv/range", &leased).await.expect(403);
    let leased: Value = call(node, &root, "kv/range", &leased).await.json();
    assert_eq!(leased["header"]["revision"], "8");
    let lease = json!({ "ID": leased["kvs"][0]["lease"], "keys": true });
    let lease: Value = call(node, &root, "kv/lease/timetolive", &lease)
        .await
        .json();
    assert_eq!(lease["grantedTTL"], "3600");
    assert_eq!(lease["keys"], json!([key("leased")]));
    let left: u64 = lease["TTL"].as_str().expect("a TTL").parse().unwrap();
    assert!(left > 3_000, "{lease}");
    let large = call(node, &root, "kv/range", &json!({ "key": key("large") })).await;
    assert_eq!(
        large.json::<Value>()["kvs"][0]["value"],
        key(&"0".repeat(10_000))
    );
}

/// Saves a snapshot through the gateway.
async fn save(node: &Client, token: &str, path: &Path) {
    let answer = call(node, token, "maintenance/snapshot", &json!({}))
        .await
        .expect(200);
    let blob = |line: &str| {
        let message: Value = serde_json::from_str(line).expect("JSON");
        assert_eq!(message["result"]["version"], "3.5.0");
        let blob = message["result"]["blob"].as_str().expect("a blob");
        BASE64_STANDARD.decode(blob).expect("base64")
    };
    let bytes: Vec<u8> = answer.text().lines().flat_map(blob).collect();
    fs::write(path, bytes).expect("a file");
}

#[tokio::test]
async fn a_cluster_can_be_restored_from_an_etcd_snapshot() {
    for version in ["3.4.23", "3.5.16"] {
        let (mut cluster, node) = restored(&snapshot_of(version)).await;
        expect_content(&node).await;
        let root = log_in(&node, "root").await;
        let members = call(&node, &root, "cluster/member/list", &json!({})).await;
        assert_contains!(members.text(), node.base());
        call(&node, &root, "auth/disable", &json!({}))
            .await
            .expect(200);
        eventually("the node has recorded its address", async || {
            let status = node.get("/servers").await.expect(200);
            check(!status.text().contains(":10002"), || status.to_string())
        })
        .await;
        node.put("app/b", "new").await;
        cluster.grow_to(2).await;
        cluster.kill_and_restart(1).await;
        for id in [1, 2] {
            let node = cluster.client(id);
            assert_eq!(app_keys(&node, "", 0).await[1], "app/b=new 9 9 1");
            assert_eq!(app_keys(&node, "", 4).await[1], "app/b=1 3 3 1");
        }
    }
}

#[tokio::test]
async fn a_damaged_snapshot_is_refused_and_an_interrupted_import_can_be_repeated() {
    let (mut cluster, snapshot) = (unstarted(), snapshot_of("3.5.16"));
    let (good, copy) = (fs::read(&snapshot).unwrap(), cluster.folder().join("copy"));
    let mut flipped = good.clone();
    flipped[20_000] ^= 1;
    for (bytes, cause) in [(&flipped[..], "checksum"), (&good[..32_768], "ends after")] {
        fs::write(&copy, bytes).unwrap();
        let exit = restore(&cluster, &copy, None).await;
        assert_exit(&exit, 2, &[cause, "nothing was written"]);
        assert_eq!(
            fs::read_dir(cluster.data_dir(1)).unwrap().count(),
            1,
            "only the cache"
        );
    }
    for step in ["snapshot", "log", "name"] {
        let failpoint = format!("restore-before-{step}=return");
        restore(&cluster, &snapshot, Some(&failpoint)).await;
        assert!(cluster.data_dir(1).join("node.tmp").exists(), "{step}");
    }
    // Like etcd's file `db`, this copy has no checksum.
    fs::write(&copy, &good[..good.len() - 32]).unwrap();
    let exit = restore(&cluster, &copy, None).await;
    assert_exit(
        &exit,
        0,
        &[
            "without a checksum",
            "up to entry 24 of its log",
            "etcd's log was not found",
            "4 keys, 1 leases",
        ],
    );
    expect_content(&start(&mut cluster).await).await;
}

#[tokio::test]
async fn a_snapshot_saved_through_the_etcd_api_restores_all_state_machines() {
    let cluster = Cluster::start(1).await;
    let (node, snapshot) = (cluster.client(1), cluster.folder().join("snapshot"));
    node.add_guest("rows", "rkv-rows").await;
    node.put("key", "value").await;
    save(&node, "", &snapshot).await;
    let (_cluster, node) = restored(&snapshot).await;
    node.assert_value("key", "value").await;
    node.get("/machines/rows").await.expect(200);
}

#[tokio::test]
async fn restoring_a_wrong_kind_of_file_is_refused_with_specific_advice() {
    let cluster = unstarted();
    let (folder, packed) = (cluster.folder(), cluster.folder().join("packed"));
    fs::write(&packed, b"\x1f\x8b\x08\0\0\0\0\0").unwrap();
    let in_use = tempfile::NamedTempFile::new().unwrap();
    in_use.as_file().lock().unwrap();
    for (path, advice) in [
        (in_use.path(), "stop etcd"),
        (&*packed, "unpack it"),
        (folder, "member/snap/db"),
        (&folder.join("typo"), "check its path"),
    ] {
        assert_refused(&cluster, path, &[advice]).await;
    }
}

#[tokio::test]
async fn a_restore_is_refused_if_the_data_directory_has_newer_etcd_data() {
    let (cluster, newer) = (unstarted(), Cluster::start(1).await);
    let of_rkv = cluster.folder().join("of-rkv");
    save(&newer.client(1), "", &of_rkv).await;
    for _ in 0..10 {
        newer.client(1).put("key", "value").await;
    }
    let database = cluster.data_dir(1).join("member/snap/db");
    fs::create_dir_all(database.parent().unwrap()).unwrap();
    save(&newer.client(1), "", &database).await;
    let older = snapshot_of("3.5.16");
    let exit = restore(&cluster, &older, None).await;
    assert_exit(
        &exit,
        2,
        &["revision 8", "revision 11", "nothing was written"],
    );
    assert_refused(&cluster, &of_rkv, &["revision 11"]).await;
    save(&newer.client(1), "", &of_rkv).await;
    let role = json!({"name": "late"});
    call(&newer.client(1), "", "auth/role/add", &role)
        .await
        .expect(200);
    save(&newer.client(1), "", &database).await;
    assert_refused(&cluster, &of_rkv, &["auth revision 2"]).await;
    // Its revision is higher, but its history is another one.
    fs::copy(&older, &database).unwrap();
    for number in 0..20 {
        let role = json!({"name": format!("role-{number}")});
        call(&newer.client(1), "", "auth/role/add", &role)
            .await
            .expect(200);
    }
    save(&newer.client(1), "", &of_rkv).await;
    let backup = PathBuf::from(newer.save_backup(1, "backup").await);
    for file in [&of_rkv, &backup] {
        assert_refused(&cluster, file, &["to keep the writes to rkv"]).await;
    }
    let exit = restore(&cluster, &snapshot_of("3.4.23"), None).await;
    assert_exit(&exit, 2, &["other keys or users"]);
    // A link to itself cannot be opened, not even by root.
    fs::remove_file(&database).unwrap();
    std::os::unix::fs::symlink(&database, &database).unwrap();
    assert_refused(&cluster, &older, &["may be newer"]).await;
    assert_refused(&cluster, &backup, &["may lack data"]).await;
    fs::remove_file(&database).unwrap();
    assert_refused(&cluster, &backup, &["may lack data"]).await;
    fs::copy(&older, &database).unwrap();
    let running = fs::File::open(&database).unwrap();
    running.lock().unwrap();
    assert_refused(&cluster, &older, &["stop etcd first"]).await;
    drop(running);
    let log = cluster.data_dir(1).join("member/wal/0.wal");
    assert_refused(&cluster, &older, &["--wal-dir"]).await;
    fs::create_dir(log.parent().unwrap()).unwrap();
    // One frame, with a put as entry 127.
    let frame = b"\x0d\0\0\0\0\0\0\x83\x08\x02\x1a\x09\x18\x7f\x22\x05\x22\x03\x0a\x01a\0\0\0";
    fs::write(&log, frame).unwrap();
    for snapshot in [&older, &database] {
        assert_refused(&cluster, snapshot, &["from entry 127 on"]).await;
    }
    let member = cluster.data_dir(1).join("member");
    let moved = cluster.folder().join("moved");
    #[allow(clippy::disallowed_methods, reason = "no crash has to find it")]
    fs::rename(&member, &moved).unwrap();
    std::os::unix::fs::symlink(&moved, &member).unwrap();
    for snapshot in [&database, &moved.join("snap/db")] {
        assert_refused(&unstarted(), snapshot, &["from entry 127 on"]).await;
    }
    let other = cluster.folder().join("other");
    fs::create_dir_all(other.join("snap")).unwrap();
    fs::copy(&database, other.join("snap/db")).unwrap();
    let exit = restore(&unstarted(), &other.join("snap/db"), None).await;
    assert_exit(&exit, 2, &["other/wal", "--wal-dir"]);
    // Without a database, the log may be that of a restored etcd, which has numbered its entries anew.
    fs::write(&database, "damaged").unwrap();
    fs::write(&log, frame.map(|byte| if byte == 127 { 1 } else { byte })).unwrap();
    assert_refused(&cluster, &older, &["missing, damaged or empty"]).await;
    fs::remove_dir_all(log.parent().unwrap()).unwrap();
    assert_refused(&cluster, &older, &["--wal-dir"]).await;
    // The volume behind the link is not mounted.
    fs::remove_dir_all(&moved).unwrap();
    assert_refused(&cluster, &older, &["may be newer"]).await;
    assert_refused(&cluster, &backup, &["may lack data"]).await;
    fs::create_dir(&moved).unwrap();
    assert_exit(&restore(&cluster, &older, None).await, 0, &["4 keys"]);
}

#[tokio::test]
async fn a_stalled_client_gets_an_error_and_does_not_block_the_next_snapshot() {
    let (_cluster, node) = Cluster::single(&["--body-timeout-ms", "1000"]).await;
    for number in 0..4 {
        node.put(&number.to_string(), "v".repeat(1 << 20)).await;
    }
    let endpoint = Endpoint::from_shared(node.base().to_owned()).unwrap();
    let channel = endpoint.initial_stream_window_size(1 << 16).connect_lazy();
    let mut client = MaintenanceClient::new(channel);
    let stalled = client.snapshot(SnapshotRequest {}).await;
    let mut stalled = stalled.expect("a stream").into_inner();
    node.wait_for("/backup").await;
    let end = loop {
        match stalled.message().await {
            Ok(Some(_)) => {}
            end => break end,
        }
    };
    assert!(end.unwrap_err().message().contains("paused for too long"));
}

#[tokio::test]
async fn a_password_can_be_given_as_its_hash() {
    let (_cluster, node) = Cluster::single(&[]).await;
    let snapshot = fs::read(snapshot_of("3.5.16")).unwrap();
    // The record of the user has the name, and then the hash with its length.
    let record = snapshot
        .windows(10)
        .rposition(|pair| pair == b"root\x12\x3c$2a$");
    let hash = &snapshot[record.expect("the hash of root") + 6..][..60];
    let user = json!({ "name": "root", "hashedPassword": BASE64_STANDARD.encode(hash) });
    call(&node, "", "auth/user/add", &user).await.expect(200);
    node.enable_auth().await;
    log_in(&node, "root").await;
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn a_cluster_moves_back_to_etcd_and_to_rkv_again() {
    let (cluster, _) = restored(&snapshot_of("3.4.23")).await;
    let (rkv, folder) = (Etcdctl::of(&cluster), cluster.folder());
    let (saved, data) = (folder.join("saved"), folder.join("data"));
    let save = format!(
        "--user root:root-password snapshot save {}",
        saved.display()
    );
    rkv.run(&save).await;
    let status = rkv
        .run(&format!("snapshot status {}", saved.display()))
        .await;
    assert_eq!(status.split(", ").nth(1), Some("8"), "{status}");
    let (file, dir) = (saved.display(), data.display());
    rkv.run(&format!("snapshot restore {file} --data-dir {dir}"))
        .await;

    let (mut process, etcd) = start_etcd(&require_program("etcd", INSTALL), folder).await;
    expect_content(&etcd).await;
    let put = json!({ "key": key("app/a"), "value": key("4") });
    let alice = log_in(&etcd, "alice").await;
    call(&etcd, &alice, "kv/put", &put).await.expect(200);
    process.stop().await;

    // This file still has the old backup of rkv after its last page.
    let (_cluster, node) = restored(&data.join("member/snap/db")).await;
    let alice = log_in(&node, "alice").await;
    assert_eq!(app_keys(&node, &alice, 0).await[0], "app/a=4 2 9 4");
}
