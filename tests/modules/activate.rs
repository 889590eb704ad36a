//! Activation and rollback of state machines.

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Cluster, Outcome, Workload, assert_contains};

use crate::guests::{fsm, ledger, quota, upload};

#[tokio::test]
async fn a_new_version_takes_over_the_state_and_a_rollback_keeps_later_writes() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader_client().await;
    leader.put("before", "1").await;
    let bundled = leader.active_module().await;

    let module = upload(&mut cluster, quota()).await;
    let target = format!("/fsm/activate?module={module}&expect={bundled}");
    leader.post_ok(&target, "").await;
    leader.put("between", "2").await;
    for id in cluster.ids() {
        let client = cluster.client(id);
        client.assert_value("before", "1").await;
        client.assert_value("between", "2").await;
        let fsm = fsm(&client).await;
        assert_eq!((fsm.active.module, fsm.active.schema), (module.clone(), 3));
        assert_eq!(fsm.history.last().expect("a history").module, bundled);
    }

    leader.post_ok("/fsm/rollback", "").await;
    let mut since = Vec::new();
    for id in cluster.ids() {
        let client = cluster.client(id);
        client.assert_value("between", "2").await;
        let fsm = fsm(&client).await;
        assert_eq!(fsm.active.module, bundled.clone());
        assert_eq!(fsm.active.name.as_str(), "kv");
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
    let client = cluster.leader_client().await;
    let before = fsm(&client).await.active;
    for n in 0..50 {
        client.put(&format!("copied-{n}"), "some value").await;
    }
    let fits = upload(&mut cluster, quota()).await;
    let unfit = upload(&mut cluster, ledger()).await;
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
    client.assert_value("copied-49", "some value").await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn ten_activations_under_load_lose_no_write() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader_client().await;
    let module = upload(&mut cluster, quota()).await;
    let workload = Workload::start(&cluster, "switches", 8);
    for _ in 0..5 {
        workload.progress(50).await;
        let target = format!("/fsm/activate?module={module}");
        leader.post_ok(&target, "").await;
        workload.progress(50).await;
        leader.post_ok("/fsm/rollback", "").await;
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
    let module = upload(&mut cluster, quota()).await;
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
        assert_eq!(cluster.client(id).active_module().await, module);
    }
}

#[tokio::test]
async fn an_incompatible_module_can_only_start_with_an_empty_state() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.client(leader).put("kept", "1").await;
    let bundled = cluster.client(leader).active_module().await;
    let module = upload(&mut cluster, ledger()).await;
    let client = cluster.client(leader);

    // It cannot read the store's state, so nothing changes.
    let target = format!("/fsm/activate?module={module}");
    client.post_until_final(&target, "").await.problem(422);
    assert_eq!(client.active_module().await, bundled);
    client.assert_value("kept", "1").await;

    client.post_ok(&format!("{target}&state=reset"), "").await;
    client.get("/keys/kept").await.problem(501);
    let garbage = client.apply("no command").await.problem(422);
    assert_contains!(garbage.detail, "code 1");
    for id in cluster.ids() {
        let client = cluster.client(id);
        eventually("every node has switched", async || {
            let active = client.active_module().await;
            check(active == module, || active)
        })
        .await;
    }
}
