//! Quotas that the disk cannot hold, and disks of different sizes: deleting data still leads out.
//!
//! Mounts a tmpfs for each node, which needs root.

use std::time::Duration;

use reqwest::Method;
use rkv_tests::wait::{TIMEOUT, check, eventually, until};
use rkv_tests::{Client, Cluster, SmallDisk, assert_contains, command_line, guest};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::budget::{
    DISK_MIB, Writer, churn_past, expect_keys, fill, leave_free, stats, wait_for_warning,
};

/// Gives the store a quota that is far above its disk. The activation also starts a rollback state.
async fn raise_quota(cluster: &Cluster) {
    let nodes = command_line::addresses(cluster);
    command_line::said(&nodes, "upgrade store --quota-mb 1000", 0).await;
}

pub(super) async fn wait_until_a_put_is_accepted(client: &Client) {
    eventually("a put is accepted", async || {
        let is_put = Writer::send(client, Method::PUT, "probe", "x").await;
        check(is_put, || "it is answered 507".to_owned())
    })
    .await;
    assert!(Writer::send(client, Method::DELETE, "probe", "").await);
}

fn expect_no_full_disk(cluster: &Cluster) {
    for id in cluster.ids() {
        let log = cluster.node(id).log();
        assert!(!log.contains("the disk is full"), "node {id}");
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn deleting_keys_frees_a_full_disk_even_while_the_previous_state_is_kept_for_a_rollback() {
    let mut cluster = Cluster::empty(&[]);
    let _disks = [1, 2, 3].map(|id| SmallDisk::mount(&cluster.data_dir(id), DISK_MIB));
    cluster.grow_to(3).await;
    let leader = cluster.leader().await;
    let (client, mut writers) = (cluster.client(leader), Writer::all());
    raise_quota(&cluster).await;
    wait_for_warning(&client, "has a quota of 1000 MiB, but the disk").await;
    fill(&mut writers, &client).await;
    // From here on, the rollback state would keep a copy of each deleted value.
    raise_quota(&cluster).await;
    fill(&mut writers, &client).await;
    wait_for_warning(&client, "less than its reserve").await;

    let nodes = command_line::addresses(&cluster);
    command_line::said(&nodes, "del --prefix data/0/ --yes", 0).await;
    writers[0].keys.clear();
    wait_until_a_put_is_accepted(&client).await;
    for _ in 0..100 {
        assert!(writers[0].add(&client).await);
    }
    for id in cluster.ids() {
        expect_keys(&writers, &cluster.client(id)).await;
    }

    // Puts are accepted, but there is no room for a copy of all remaining values.
    raise_quota(&cluster).await;
    command_line::said(&nodes, "del --prefix data/ --yes", 0).await;
    wait_until_a_put_is_accepted(&client).await;
    until("the file shrinks", 8 * TIMEOUT, async || {
        command_line::said(&nodes, "compact", 0).await;
        let map = stats(&client).await["fsm"]["map"].clone();
        check(map["file_bytes"].as_u64() < Some(8 << 20), || {
            map.to_string()
        })
    })
    .await;
    expect_no_full_disk(&cluster);
    cluster.assert_equal_digests().await;
}

/// Each of these commands frees old values, which the rollback state copies.
#[tokio::test]
#[ignore = "needs root"]
async fn concurrent_deletes_do_not_fill_the_disk_with_old_values_kept_for_a_rollback() {
    let (cluster, _disk) = Cluster::start_on_disk(DISK_MIB, &[]).await;
    let (client, mut writers) = (cluster.client(1), Writer::all());
    raise_quota(&cluster).await;
    let filler = leave_free(&cluster, 1, 94);
    fill(&mut writers, &client).await;
    // This leaves room for the copies of one command, but not for those of three.
    std::fs::remove_file(filler).expect("the filler exists");
    wait_until_a_put_is_accepted(&client).await;

    raise_quota(&cluster).await;
    command_line::said(&cluster, "del --prefix data/ --yes", 0).await;
    let probe = async |_| {
        for _ in 0..200 {
            assert!(Writer::send(&client, Method::DELETE, "probe", "").await);
        }
    };
    tokio::join!(
        command_line::said(&cluster, "compact", 0),
        futures::future::join_all((0..8).map(probe))
    );
    wait_until_a_put_is_accepted(&client).await;
    expect_no_full_disk(&cluster);
}

/// The history keeps a copy of each deleted key.
#[tokio::test]
#[ignore = "needs root"]
async fn a_disk_that_is_full_of_long_keys_can_be_emptied() {
    let (cluster, _disk) = Cluster::start_on_disk(DISK_MIB / 2, &[]).await;
    let (client, padding) = (cluster.client(1), "k".repeat(2_000));
    raise_quota(&cluster).await;
    let fill = async |writer: usize| {
        let key = |number: usize| format!("data/{number:06}/{writer}/{padding}");
        let mut number = 0;
        while Writer::send(&client, Method::PUT, &key(number), "v").await {
            number += 1;
        }
    };
    futures::future::join_all((0..8).map(fill)).await;

    command_line::said(&cluster, "del --prefix data/ --yes", 0).await;
    // The last deletes may have found room for their history.
    command_line::said(&cluster, "compact", 0).await;
    wait_until_a_put_is_accepted(&client).await;
    assert_eq!(client.keys().await, [""; 0]);
    expect_no_full_disk(&cluster);
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_log_fits_the_disk_of_the_smallest_member() {
    let mut cluster = Cluster::empty(&[]);
    let sizes = [(1, 512), (2, 512), (3, 64)];
    let _disks = sizes.map(|(id, mib)| SmallDisk::mount(&cluster.data_dir(id), mib));
    cluster.grow_to(3).await;
    wait_for_warning(&cluster.client(3), "the disk of node 3 is sized for 6 MiB").await;
    let (client, value) = (cluster.client(1), "x".repeat(100_000));
    command_line::said(&cluster, "upgrade store --quota-mb 6", 0).await;
    for _ in 0..1_500 {
        assert!(Writer::send(&client, Method::PUT, "key", &value).await);
    }
    assert!(Writer::send(&client, Method::DELETE, "key", "").await);
    let (mut writers, reached) = (Writer::all(), client.stats().await.last_log_index);
    churn_past(&mut writers, &client, reached).await;
    expect_keys(&writers, &cluster.client(3)).await;
    expect_no_full_disk(&cluster);
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_service_that_has_filled_the_disk_can_delete_its_rows() {
    let (cluster, _disk) = Cluster::start_on_disk(DISK_MIB, &[]).await;
    let client = cluster.client(1);
    let module = client.upload("rkv-rows-stored").await.expect(201).module();
    let add = format!("/machines/rows?module={module}&quota_mb=1000");
    client.send(Method::PUT, &add, "").await.expect(201);
    let apply = async |command: Value| {
        let answer = client.post("/machines/rows/apply", command.to_string());
        answer.await.status
    };
    // A small command with a large effect.
    let (grow, mut rows) = (json!({"add": {"rows": 5, "bytes": 500_000}}), 0);
    while apply(grow.clone()).await == 200 {
        rows += 5;
    }
    assert!(rows > 50, "{rows} rows");

    // The rollback state would keep a copy of each deleted row.
    let activate = format!("/machines/rows/activate?module={module}");
    client.post_ok(&activate, "").await;
    assert_eq!(apply(json!({"remove": {"rows": rows}})).await, 200);
    until("rows can be added again", 2 * TIMEOUT, async || {
        let status = apply(grow.clone()).await;
        check(status == 200, || format!("it is answered {status}"))
    })
    .await;
    expect_no_full_disk(&cluster);
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_restarted_leader_refuses_its_first_put_on_a_full_disk() {
    let (mut cluster, _disk) = Cluster::start_on_disk(DISK_MIB, &[]).await;
    let (client, mut writers) = (cluster.client(1), Writer::all());
    writers[0].add(&client).await;
    cluster.node_mut(1).kill9();
    leave_free(&cluster, 1, 7);
    cluster.node_mut(1).start();
    assert!(!writers[0].add(&client).await);
    expect_keys(&writers, &client).await;
}

fn scattered_key(number: usize) -> String {
    format!("data/{number:07}")
}

/// Fills the disk with keys that have this value, and then deletes every fourth key, with all requests at once. `done` counts
/// these requests.
async fn fill_and_delete_scattered(client: &Client, value: &str, done: &watch::Sender<usize>) {
    const BATCH: usize = 100;
    let send = async |then: Vec<Value>| {
        let body = json!({ "then": then }).to_string();
        client.post("/txn", body).await.status
    };
    let put = |number| json!({"put": {"key": scattered_key(number), "value": value}});
    let mut keys = 0;
    while send((keys..keys + BATCH).map(put).collect()).await == 200 {
        keys += BATCH;
    }
    assert!(keys > 10_000, "{keys} keys");

    let deleted: Vec<usize> = (0..keys).step_by(4).collect();
    let delete = async |batch: &[usize]| {
        let delete = |number: &usize| json!({"delete": {"key": scattered_key(*number)}});
        let then: Vec<Value> = batch.iter().map(delete).collect();
        until("a delete is accepted", 4 * TIMEOUT, async || {
            let status = send(then.clone()).await;
            check(status == 200, || format!("it is answered {status}"))
        })
        .await;
        done.send_modify(|count| *count += 1);
    };
    futures::future::join_all(deleted.chunks(BATCH).map(delete)).await;
}

/// Each delete changes another page, and a flush copies the pages that it changes. All requests are sent at once, so that most
/// of them reach the end of their wait for a flush.
#[tokio::test]
#[ignore = "needs root"]
async fn scattered_deletes_do_not_fill_the_disk() {
    let (mut cluster, _disk) = Cluster::start_on_disk(DISK_MIB / 2, &[]).await;
    let (client, value) = (cluster.client(1), "v".repeat(400));
    raise_quota(&cluster).await;
    fill_and_delete_scattered(&client, &value, &watch::Sender::new(0)).await;
    cluster.kill_and_restart(1).await;
    assert_eq!(client.value(&scattered_key(4)).await, None);
    assert_eq!(client.value(&scattered_key(5)).await, Some(value.into()));

    command_line::said(&cluster, "del --prefix data/ --yes", 0).await;
    wait_until_a_put_is_accepted(&client).await;
    expect_no_full_disk(&cluster);
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_lease_renewal_does_not_queue_behind_deletes_that_wait_for_flushes() {
    // With this timeout, no delete leaves the queue early.
    let flags = ["--request-timeout-ms", "60000"];
    let (cluster, _disk) = Cluster::start_on_disk(DISK_MIB / 2, &flags).await;
    let (client, value) = (cluster.client(1), "v".repeat(400));
    raise_quota(&cluster).await;
    assert!(client.post("/leases?ttl=1h&id=7", "").await.status < 300);
    let deleted = watch::Sender::new(0);
    let renew = async {
        let mut started = deleted.subscribe();
        started
            .wait_for(|count| *count >= 10)
            .await
            .expect("deletes");
        let answer = client.try_follow(Method::PUT, "/leases/7", "").await;
        let answer = answer.expect("the node answers");
        assert_eq!(answer.status, 200, "{answer}");
        *deleted.borrow()
    };
    let delete = fill_and_delete_scattered(&client, &value, &deleted);
    let (before_renewal, ()) = tokio::join!(renew, delete);
    let all = *deleted.borrow();
    assert!(before_renewal < all / 2, "{before_renewal} of {all}");
    expect_no_full_disk(&cluster);
}

#[tokio::test]
#[ignore = "needs root"]
async fn large_deletes_do_not_let_the_log_fill_the_disk() {
    // On a busy host, eight of these requests at once can take a debug build more than the default 5 s.
    let flags = ["--request-timeout-ms", "25000"];
    let (cluster, _disk) = Cluster::start_on_disk(DISK_MIB / 2, &flags).await;
    let delete = |number: usize| json!({"delete": {"key": format!("{number:04000}")}});
    let then: Vec<Value> = (0..100).map(delete).collect();
    let (client, body) = (cluster.client(1), json!({ "then": then }).to_string());
    let send = async |_| {
        for _ in 0..30 {
            let answer = client.post("/txn", body.clone()).await;
            assert!([200, 507].contains(&answer.status), "{answer}");
        }
    };
    futures::future::join_all((0..8).map(send)).await;
    let log = std::fs::metadata(cluster.data_dir(1).join("log.wal")).expect("a log");
    assert!(log.len() <= 29 << 20, "{} bytes", log.len());
    wait_until_a_put_is_accepted(&client).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_module_upload_is_refused_if_the_disk_lacks_space() {
    let (cluster, _disk) = Cluster::start_on_disk(DISK_MIB / 2, &[]).await;
    let (client, module) = (cluster.client(1), guest("rkv-rows-stored"));
    let upload = async |filler: u8| {
        // A custom section of 4 MiB, named "x".
        let section = [
            &b"\0\x80\x80\x80\x02\x01x"[..],
            &vec![filler; (4 << 20) - 2],
        ]
        .concat();
        let padded = [&module[..], &section].concat();
        client.post("/fsm/modules", padded).await
    };
    upload(0).await.expect(201);
    let mut refusal = String::new();
    for filler in 1..6 {
        let answer = upload(filler).await;
        assert!([201, 507].contains(&answer.status), "{answer}");
        refusal = answer.to_string();
    }
    assert_contains!(refusal, "storing this module needs");
    let first: Value = upload(0).await.expect(200).json();

    // The remedy of the refusal works without further writes.
    let first = first["module"].as_str().expect("an id");
    command_line::said(&cluster, &["module", "rm", first], 0).await;
    eventually("another module fits", async || {
        upload(9).await.has_status(201)
    })
    .await;
    for _ in 0..300 {
        assert!(Writer::send(&client, Method::PUT, "key", &"x".repeat(100_000)).await);
    }
    expect_no_full_disk(&cluster);
}

#[tokio::test]
#[ignore = "needs root"]
async fn an_in_memory_state_machine_refuses_writes_before_its_snapshots_outgrow_the_disk() {
    let (mut cluster, _disk) = Cluster::start_on_disk(DISK_MIB / 2, &[]).await;
    let client = cluster.client(1);
    let module = client.upload("rkv-kv").await.expect(201).module();
    let activate = format!("/fsm/activate?module={module}&state=reset");
    client.post_ok(&activate, "").await;

    let mut writers = Writer::all();
    fill(&mut writers, &client).await;
    assert!(writers[0].keys.len() > 30, "{}", writers[0].keys.len());
    let refused = client.post_until_final(&activate, "").await.expect(409);
    assert_contains!(refused.text(), "for a rollback");
    cluster.kill_and_restart(1).await;
    expect_keys(&writers, &client).await;
    command_line::said(&cluster, "del --prefix data/ --yes", 0).await;
    command_line::said(&cluster, "compact", 0).await;
    wait_until_a_put_is_accepted(&client).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn root_can_delete_the_rows_of_an_in_memory_state_machine_that_reached_the_disk_limit() {
    let (cluster, _disk) = Cluster::start_on_disk(DISK_MIB / 2, &[]).await;
    let client = cluster.client(1);
    let module = client.upload("rkv-rows").await.expect(201).module();
    let add = format!("/machines/rows?module={module}");
    client.send(Method::PUT, &add, "").await.expect(201);
    // Padded, so that the command is as large as the row.
    let grow = async |bytes: usize| {
        let command = json!({"add": {"rows": 1, "bytes": bytes}}).to_string() + &" ".repeat(bytes);
        client.post("/machines/rows/apply", command).await
    };
    while grow(100_000).await.status == 200 {}
    // The estimate of the next snapshots falls with each snapshot, so a single refusal is not the end.
    let remove = json!({"remove": {"rows": 1_000_000}}).to_string();
    let mut refusals = 0;
    while refusals < 50 {
        let answer = grow(3_900).await;
        if answer.text().contains("--deletes") {
            refusals += 1;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert!([200, 507].contains(&answer.status), "{answer}");
    }

    let call = ["machine", "call", "rows", "--raw", &remove, "--deletes"];
    command_line::said(&cluster, &call, 0).await;
    until("large rows are accepted again", 2 * TIMEOUT, async || {
        grow(100_000).await.has_status(200)
    })
    .await;
    expect_no_full_disk(&cluster);
}
