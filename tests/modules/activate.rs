//! Activation and rollback of state machines.

use rkv_tests::wait::{TIMEOUT, check, until};
use rkv_tests::{Cluster, Outcome, Workload};

use crate::guests::{fsm, ledger, quota, upload};

#[tokio::test]
async fn a_new_version_takes_over_the_state_and_a_rollback_keeps_later_writes() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.client(leader).put("before", "1").await;
    let bundled = fsm(&cluster.client(leader)).await.active.module;

    let module = upload(&mut cluster, quota()).await.module;
    let target = format!("/fsm/activate?module={module}&expect={bundled}");
    cluster.client(leader).post_ok(&target, "").await;
    cluster.client(leader).put("between", "2").await;
    for id in cluster.ids() {
        let client = cluster.client(id);
        assert_eq!(client.value("before").await.expect("migrated"), "1");
        assert_eq!(client.value("between").await.expect("written"), "2");
        let fsm = fsm(&client).await;
        assert_eq!((fsm.active.module, fsm.active.schema), (module.clone(), 3));
        assert_eq!(fsm.history.last().expect("a history").module, bundled);
    }

    cluster.client(leader).post_ok("/fsm/rollback", "").await;
    let mut since = Vec::new();
    for id in cluster.ids() {
        let client = cluster.client(id);
        assert_eq!(client.value("between").await.expect("taken back"), "2");
        let fsm = fsm(&client).await;
        assert_eq!(
            (fsm.active.module, fsm.active.name.as_str()),
            (bundled.clone(), "kv")
        );
        since.push(fsm.active.since);
    }
    assert!(since.iter().all(|index| *index == since[0]), "{since:?}");
    cluster.assert_same_state().await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_dry_run_reports_the_result_of_an_activation_and_changes_nothing() {
    let mut cluster = Cluster::empty(&[]);
    cluster.found_in_memory();
    cluster.grow_to(3).await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    let before = fsm(&client).await.active;
    for n in 0..50 {
        client.put(&format!("copied-{n}"), "some value").await;
    }
    let fits = upload(&mut cluster, quota()).await.module;
    let unfit = upload(&mut cluster, ledger()).await.module;
    for id in cluster.ids() {
        let client = cluster.client(id);
        let path = |module: &str| format!("/fsm/modules/{module}/dry-run");
        let report: serde_json::Value = client.post(&path(&fits), "").await.expect(200).json();
        assert_eq!(report["accepted"], true, "{report}");
        assert!(report["state_bytes"].as_u64() > Some(500), "{report}");
        assert_eq!(report["migrated_bytes"], report["state_bytes"]);
        let report: serde_json::Value = client.post(&path(&unfit), "").await.expect(200).json();
        assert_eq!(report["accepted"], false, "{report}");
        assert!(
            report["reason"]
                .as_str()
                .is_some_and(|why| why.contains("code")),
            "{report}"
        );
    }
    let after = fsm(&client).await.active;
    assert_eq!((after.module, after.since), (before.module, before.since));
    assert_eq!(
        client.value("copied-49").await.expect("there"),
        "some value"
    );
}

#[tokio::test]
#[ignore = "needs much time"]
async fn ten_activations_under_load_lose_no_write() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let module = upload(&mut cluster, quota()).await.module;
    let workload = Workload::start(&cluster, "switches", 8);
    for _ in 0..5 {
        workload.progress(50).await;
        let target = format!("/fsm/activate?module={module}");
        cluster.client(leader).post_ok(&target, "").await;
        workload.progress(50).await;
        cluster.client(leader).post_ok("/fsm/rollback", "").await;
    }
    let history = workload.stop().await;
    assert_eq!(history.count(Outcome::Unknown), 0, "no node was killed");
    for id in cluster.ids() {
        history.verify(&cluster.client(id)).await;
    }
    cluster.assert_same_state().await;
}

#[tokio::test]
async fn restarted_and_new_nodes_run_the_new_module() {
    let mut cluster =
        Cluster::start_with(3, &["--snapshot-entries", "50", "--keep-entries", "5"]).await;
    let stopped = cluster.follower().await;
    let module = upload(&mut cluster, quota()).await.module;
    cluster.node_mut(stopped).kill9();
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    let target = format!("/fsm/activate?module={module}");
    client.post(&target, "").await.expect(200);
    for n in 0..200 {
        cluster
            .client(leader)
            .put(&format!("meanwhile-{n}"), "x")
            .await;
    }
    cluster.restart(stopped).await;
    cluster.grow_to(4).await;
    cluster.assert_same_state().await;
    for id in cluster.ids() {
        assert_eq!(fsm(&cluster.client(id)).await.active.module, module);
    }
}

#[tokio::test]
async fn an_incompatible_module_can_only_start_with_an_empty_state() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.client(leader).put("kept", "1").await;
    let bundled = fsm(&cluster.client(leader)).await.active.module;
    let module = upload(&mut cluster, ledger()).await.module;
    let client = cluster.client(leader);

    // It cannot read the store's state, so nothing changes.
    let target = format!("/fsm/activate?module={module}");
    client.post_until_final(&target, "").await.problem(422);
    assert_eq!(fsm(&client).await.active.module, bundled);
    assert_eq!(client.value("kept").await.expect("still there"), "1");

    client.post_ok(&format!("{target}&state=reset"), "").await;
    client.get("/keys/kept").await.problem(501);
    let garbage = client.apply("no command").await.problem(422);
    assert!(garbage.detail.contains("code 1"), "{}", garbage.detail);
    for id in cluster.ids() {
        let client = cluster.client(id);
        until("every node has switched", TIMEOUT, async || {
            let active = fsm(&client).await.active.module;
            check(active == module, || active)
        })
        .await;
    }
}
