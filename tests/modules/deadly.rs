//! Commands that crash the process.

use reqwest::Method;
use rkv_tests::wait::{TIMEOUT, check, eventually, until};
use rkv_tests::{
    Answer, Cluster, Exit, MemoryLimit, NodeSpec, assert_contains, assert_exit, run_to_exit,
};
use tokio::sync::Mutex;

use crate::guests::{faulty, upload};

/// Crashes each process that runs a command ending in `poison`.
pub(crate) const POISON: &str = "poisoned-command=return";

/// Tests that fill the memory run one at a time. Otherwise a command could exceed the timeout of
/// its client.
static MEMORY: Mutex<()> = Mutex::const_new(());

/// Restarts nodes that have exited, as a supervisor would.
pub(crate) fn supervise(cluster: &mut Cluster) {
    for id in cluster.ids() {
        if !cluster.node_mut(id).is_running() {
            cluster.node_mut(id).start();
        }
    }
}

/// Sends a command once through the first node that answers. `None` if no node answers.
async fn send(cluster: &Cluster, command: &str) -> Option<Answer> {
    for id in cluster.ids() {
        let client = cluster.client(id);
        let sent = client.try_follow(Method::POST, "/fsm/apply", command.to_owned());
        if let Ok(answer) = sent.await {
            return Some(answer);
        }
    }
    None
}

/// Waits until the cluster serves again, restarting nodes that exit, and checks that the next `add`
/// returns `count`. The `add` is sent only once, because it would count twice if its outcome was
/// unknown.
async fn wait_for_count(cluster: &mut Cluster, count: u64) {
    // Running out of memory takes many seconds on a busy machine.
    until("the cluster serves again", 3 * TIMEOUT, async || {
        supervise(cluster);
        for id in cluster.ids() {
            let client = cluster.client(id);
            let answer = client.try_send(Method::POST, "/fsm/query", "get").await?;
            check(answer.status == 200, || format!("node {id}: {answer}"))?;
        }
        Ok(())
    })
    .await;
    let answer = send(cluster, "add").await.expect("an answer");
    assert_eq!(answer.expect(200).text(), count.to_string());
}

async fn activate_faulty(cluster: &mut Cluster, limits: &str) {
    let module = upload(cluster, faulty()).await;
    let leader = cluster.leader_client().await;
    let target = format!("/fsm/activate?module={module}&state=reset{limits}");
    leader.post_ok(&target, "").await;
}

/// Starts a node in each cgroup.
async fn start_with_memory(groups: &[MemoryLimit]) -> Cluster {
    let mut cluster = Cluster::empty(&["--request-timeout-ms", "50000"]);
    for group in groups {
        cluster.grow_within(group).await;
    }
    cluster
}

fn memory_limits() -> Vec<MemoryLimit> {
    (0..3).map(|_| MemoryLimit::new(1536)).collect()
}

/// A module could once use 4 GiB on any machine. The system killed every node that ran this
/// command, and again at each start.
#[tokio::test]
#[ignore = "needs root"]
async fn a_command_that_uses_all_memory_fails_without_a_crash() {
    let _turn = MEMORY.lock().await;
    let groups = memory_limits();
    let mut cluster = start_with_memory(&groups).await;
    activate_faulty(&mut cluster, "").await;
    wait_for_count(&mut cluster, 1).await;
    let answer = send(&cluster, "eat").await.expect("an answer");
    let problem = answer.problem(422);
    assert_contains!(problem.detail, "out of memory");
    assert_eq!(cluster.running().len(), 3, "a node has exited");
    wait_for_count(&mut cluster, 2).await;
    cluster.assert_equal_digests().await;

    let client = cluster.leader_client().await;
    let active = crate::guests::fsm(&client).await.active.module;
    let target = format!("/fsm/activate?module={active}&memory_mb=2000");
    let detail = client
        .post_until_final(&target, "")
        .await
        .problem(409)
        .detail;
    assert_contains!(detail, "552 MiB", "force=true");
    let large = format!("/machines/large?module={active}&memory_mb=2000");
    let add = async |target: String| client.follow(Method::PUT, &target, "").await;
    add(large.clone()).await.problem(409);
    add(large + "&force=true").await.expect(201);
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_command_that_makes_the_system_kill_every_node_is_skipped() {
    let _turn = MEMORY.lock().await;
    let groups = memory_limits();
    let mut cluster = start_with_memory(&groups).await;
    activate_faulty(&mut cluster, "&memory_mb=4096&force=true").await;
    wait_for_count(&mut cluster, 1).await;
    let sent = send(&cluster, "eat").await;
    assert!(sent.is_none_or(|answer| answer.status != 200));
    wait_for_count(&mut cluster, 2).await;
    cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn a_command_that_crashes_every_node_is_skipped() {
    let mut cluster = Cluster::start_failing(3, &["--checkpoint-interval-ms", "200"], POISON).await;
    activate_faulty(&mut cluster, "").await;
    wait_for_count(&mut cluster, 1).await;
    send(&cluster, "add poison").await;
    wait_for_count(&mut cluster, 2).await;
    cluster.assert_equal_digests().await;
    // A node that replays the log must skip it, too.
    let ids = cluster.ids();
    cluster.kill_together(&ids);
    wait_for_count(&mut cluster, 3).await;
    cluster.assert_equal_digests().await;
}

/// The other nodes have acknowledged the command, so their state is the right one.
#[tokio::test]
async fn a_command_that_crashes_only_one_node_is_kept_and_that_node_is_repaired() {
    let mut cluster = Cluster::start_with(3, &["--checkpoint-interval-ms", "200"]).await;
    activate_faulty(&mut cluster, "").await;
    let diverged = cluster.follower().await;
    cluster.restart_with(diverged, Some(POISON)).await;
    let leader = cluster.leader_client().await;
    let applied = leader.apply("add poison").await;
    assert_eq!(applied.expect(200).text(), "1");
    wait_for_count(&mut cluster, 2).await;
    assert!(cluster.client(diverged).stats().await.fsm.repairs > 0);
    cluster.assert_equal_digests().await;
}

/// A client has seen its result, so only an operator can decide to drop it.
#[tokio::test]
async fn an_acknowledged_command_is_skipped_only_by_an_operator() {
    let mut cluster = Cluster::start_with(1, &["--checkpoint-interval-ms", "200"]).await;
    let id = cluster.ids()[0];
    activate_faulty(&mut cluster, "").await;
    let client = cluster.client(id);
    client.apply("add").await.expect(200);
    client.apply("add poison").await.expect(200);
    cluster.node_mut(id).kill9();
    cluster.node_mut(id).spec_mut().failpoints = Some(POISON.to_owned());
    let mut crashed_at = None;
    eventually("the node stops running the command", async || {
        supervise(&mut cluster);
        let stats = client.try_send(Method::GET, "/stats", "").await?;
        let stats: serde_json::Value = stats.json();
        crashed_at = stats["fsm"]["crashed_at"]["index"].as_u64();
        check(crashed_at.is_some(), || stats.to_string())
    })
    .await;
    cluster.node(id).wait_for_log("rkvd skip").await;
    cluster.node_mut(id).kill9();

    let index = crashed_at.expect("an entry");
    let exit = skip(&cluster, id, index, false).await;
    assert_exit(&exit, 2, &["a command of 10 bytes"]);
    for invalid in [0, 1_000_000] {
        let exit = skip(&cluster, id, invalid, true).await;
        assert_exit(&exit, 2, &["cannot be left out"]);
    }
    let exit = skip(&cluster, id, index, true).await;
    assert_exit(&exit, 0, &["every other node"]);
    wait_for_count(&mut cluster, 2).await;
}

async fn skip(cluster: &Cluster, id: u64, index: u64, confirmed: bool) -> Exit {
    let mut command = NodeSpec::bare_command();
    command.args(["skip", "--index", &index.to_string(), "--data-dir"]);
    command.arg(cluster.data_dir(id));
    command.args(confirmed.then_some("--yes"));
    run_to_exit(command).await
}
