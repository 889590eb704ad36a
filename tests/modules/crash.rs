//! `kill -9` at each step of an upload and an activation. Afterwards all nodes run the same module.

use bytes::Bytes;
use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Cluster, Workload};

use crate::guests::{ModuleView, fsm, quota};

/// Failpoints in the order in which a node reaches them, and how often it passes each before: at
/// its start it replays the log, and with it the activation of the bundled module.
const STEPS: [(&str, u32); 8] = [
    ("module-chunk", 2),
    ("module-before-store", 1),
    ("module-after-store", 1),
    ("activate-before", 1),
    ("activate-with-state", 1),
    ("activate-after", 1),
    ("snapshot-before-publish", 0),
    ("snapshot-after-publish", 0),
];

async fn kill_during((failpoint, skipped): (&str, u32), victim_leads: bool) {
    let mut cluster = Cluster::start_with(3, &["--snapshot-entries", "150"]).await;
    let victim = cluster.follower().await;
    cluster.node_mut(victim).kill9();
    cluster.node_mut(victim).spec_mut().failpoints = Some(match skipped {
        0 => format!("{failpoint}=return"),
        times => format!("{failpoint}={times}*off->return"),
    });
    cluster.restart(victim).await;
    while (cluster.leader().await == victim) != victim_leads {
        let leader = cluster.leader().await;
        cluster.node_mut(leader).stop().await;
        cluster.restart(leader).await;
    }
    let workload = Workload::start(&cluster, failpoint, 4);
    workload.progress(20).await;
    let observer = cluster.ids().into_iter().find(|id| *id != victim);
    let observer = observer.expect("a node that is not killed");
    // The leader may be killed during the request, so repeat it.
    let mut module = None;
    eventually("the module is active", async || {
        if !cluster.node_mut(victim).is_running() {
            cluster.node_mut(victim).start_with(None);
        }
        let client = cluster.client(observer);
        let post = async |path: &str, body: Bytes| {
            let answer = client.try_follow(Method::POST, path, body).await;
            answer.map_err(|error| error.to_string())
        };
        let uploaded = post("/fsm/modules", quota()).await?;
        check([200, 201].contains(&uploaded.status), || {
            uploaded.to_string()
        })?;
        let id = uploaded.json::<ModuleView>().module;
        let target = format!("/fsm/activate?module={id}&expect={}", {
            let active = fsm(&client).await.active;
            if active.module == id {
                module = Some(id);
                return Ok(());
            }
            active.module
        });
        let activated = post(&target, Bytes::new()).await?;
        activated.has_status(200)?;
        module = Some(id);
        Ok(())
    })
    .await;
    // Some failpoints are reached only by a later snapshot.
    workload.progress(400).await;
    eventually("the victim has reached its failpoint", async || {
        let reached = cluster.node(victim).spec().failpoints.is_none()
            || !cluster.node_mut(victim).is_running();
        check(reached, || failpoint.to_owned())
    })
    .await;
    if !cluster.node_mut(victim).is_running() {
        cluster.node_mut(victim).start_with(None);
    }
    let history = workload.stop().await;
    cluster.ready().await;
    cluster.assert_equal_digests().await;
    for id in cluster.ids() {
        let active = cluster.client(id).active_module().await;
        assert_eq!(Some(active), module, "node {id} after {failpoint}");
    }
    history.verify_everywhere(&mut cluster).await;
}

#[tokio::test]
async fn a_follower_killed_in_an_upload_an_activation_or_a_snapshot_runs_the_same_module() {
    let failpoints = [
        "module-before-store",
        "activate-with-state",
        "snapshot-before-publish",
    ];
    for step in STEPS
        .into_iter()
        .filter(|(failpoint, _)| failpoints.contains(failpoint))
    {
        kill_during(step, false).await;
    }
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_follower_killed_at_any_step_runs_the_same_module_afterwards() {
    for step in STEPS {
        kill_during(step, false).await;
    }
}

#[tokio::test]
#[ignore = "needs much time"]
async fn a_leader_killed_at_any_step_runs_the_same_module_afterwards() {
    for step in STEPS {
        kill_during(step, true).await;
    }
}
