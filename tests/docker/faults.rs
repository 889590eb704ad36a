//! Containers that are disconnected, killed and restarted under load.

use rkv_tests::wait::{check, eventually};

use crate::containers::Containers;
use crate::engine::{health, inspect};

/// Nodes resolve each other's names for each connection. So it does no harm if another container
/// gets the old address.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn a_disconnected_container_rejoins_with_a_new_address() {
    let mut cluster = Containers::start(3).await;
    let workload = cluster.workload("cut-off");
    workload.progress(20).await;

    let cut_off = cluster.leader(&cluster.ids()).await;
    let before = cluster.address(cut_off);
    let started = inspect(&cluster.host(cut_off))["State"]["StartedAt"].clone();
    cluster.disconnect(cut_off);
    cluster.leader(&cluster.others(cut_off)).await;
    workload.progress(50).await;
    eventually("the container is unhealthy", async || {
        let health = health(&cluster.host(cut_off));
        check(health == "unhealthy", || health)
    })
    .await;

    let taken = cluster.add_other();
    cluster.connect(cut_off);
    let after = cluster.address(cut_off);
    eprintln!("node {cut_off} was at {before} and is at {after}; another container is at {taken}");
    assert_ne!(before, after, "the test needs a new address");
    cluster.ready().await;
    workload.progress(20).await;
    assert_eq!(
        inspect(&cluster.host(cut_off))["State"]["StartedAt"],
        started
    );

    let history = workload.stop().await;
    for id in cluster.ids() {
        history.verify(&cluster.client(id)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn a_killed_container_restarts_with_its_volume() {
    let cluster = Containers::start(3).await;
    let workload = cluster.workload("killed");
    workload.progress(20).await;

    let killed = cluster.leader(&cluster.ids()).await;
    cluster.kill(killed);
    cluster.leader(&cluster.others(killed)).await;
    workload.progress(50).await;
    cluster.start_again(killed);
    cluster.ready().await;

    let history = workload.stop().await;
    for id in cluster.ids() {
        history.verify(&cluster.client(id)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn a_rolling_restart_loses_no_acknowledged_write() {
    let cluster = Containers::start(3).await;
    let workload = cluster.workload("rolling");
    for id in cluster.ids() {
        workload.progress(20).await;
        // 137 would mean that it was killed after the timeout.
        assert_eq!(cluster.stop(id), 0, "node {id}");
        workload.progress(20).await;
        cluster.start_again(id);
        cluster.ready().await;
    }
    let history = workload.stop().await;
    for id in cluster.ids() {
        history.verify(&cluster.client(id)).await;
    }
}
