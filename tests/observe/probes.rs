//! `/livez`, `/readyz` and `rkvd health`.

use std::net::SocketAddr;
use std::process::{Command, Stdio};

use rkv_tests::wait::{TIMEOUT, check, eventually};
use rkv_tests::{Client, Cluster, NodeSpec, assert_contains, assert_exit, output_of};

/// The command `rkvd health` for one node.
fn health(addr: SocketAddr, flags: &[&str]) -> Command {
    let mut command = NodeSpec::bare_command();
    command
        .args(["health", "--server-addr", &addr.to_string()])
        .args(flags)
        .stdin(Stdio::null());
    command
}

/// The names of the checks in a verbose answer, and whether each has passed.
fn checks(text: &str) -> Vec<(&str, bool)> {
    let named = |line: &'_ str| {
        let (mark, rest) = line.split_at_checked(3)?;
        let passed = match mark {
            "[+]" => true,
            "[-]" => false,
            _ => return None,
        };
        Some((rest.find(' ')?, passed))
    };
    text.lines()
        .filter_map(|line| named(line).map(|(length, passed)| (&line[3..3 + length], passed)))
        .collect()
}

#[tokio::test]
async fn a_healthy_node_passes_every_check() {
    let cluster = Cluster::start(3).await;
    for id in cluster.ids() {
        let node = cluster.client(id);
        for path in ["/livez", "/readyz"] {
            assert_eq!(node.get_text(path).await, "ok\n");
        }
        let verbose = node.get("/readyz?verbose").await.expect(200);
        let names = [
            "running",
            "fsm_thread",
            "log_writer",
            "leader",
            "quorum",
            "applied",
            "disk",
            "module",
            "digest",
            "voter",
        ];
        assert_eq!(checks(verbose.text()), names.map(|name| (name, true)));
        let verbose = node.get("/livez?verbose").await.expect(200);
        let live = ["running", "fsm_thread", "log_writer"];
        assert_eq!(checks(verbose.text()), live.map(|name| (name, true)));
    }
}

#[tokio::test]
async fn excluding_an_unknown_check_is_ignored_and_a_subpath_runs_a_single_check() {
    let (_cluster, node) = Cluster::single(&[]).await;
    // etcd and Kubernetes ignore such names, because the checks differ between versions.
    node.get("/readyz?exclude=disc").await.expect(200);
    node.get("/livez?exclude=quorum").await.expect(200);
    let one = node.get("/readyz/disk").await.expect(200);
    assert_eq!(one.text(), "[+]disk ok\nok\n");
    let problem = node.get("/livez/disk").await.problem(404);
    assert_contains!(problem.detail, "log_writer");
    let excluded = node.get("/readyz?exclude=quorum&verbose").await.expect(200);
    assert_contains!(excluded.text(), "[+]quorum excluded: ok\n");
}

async fn wait_for_failing(node: &Client, wanted: &[&str]) {
    eventually("exactly these checks fail", async || {
        let answer = node.get("/readyz?verbose").await;
        let failing: Vec<&str> = checks(answer.text())
            .into_iter()
            .filter_map(|(name, passed)| (!passed).then_some(name))
            .collect();
        check(answer.status == 503 && failing == wanted, || {
            answer.to_string()
        })
    })
    .await;
}

/// It stays live, because a restart would not bring the other nodes back.
#[tokio::test]
async fn a_node_without_a_quorum_is_not_ready_and_reports_the_reason() {
    let mut cluster = Cluster::start(3).await;
    let survivor = cluster.leader().await;
    let addr = cluster.http_addr(survivor);
    let ready = output_of(health(addr, &[])).await;
    assert_eq!(ready.status.code(), Some(0), "{ready:?}");
    let said = String::from_utf8_lossy(&ready.stdout).into_owned();
    assert_eq!(said, format!("{addr} is ready\n"));

    let others = cluster.others(survivor);
    cluster.kill_together(&others);
    let node = cluster.client(survivor);
    eventually("the node is not ready", async || {
        let answer = node.get("/readyz").await;
        let named = answer.text().contains("[-]quorum failed: ");
        check(answer.status == 503 && named, || answer.to_string())
    })
    .await;
    assert_eq!(node.get_text("/livez").await, "ok\n");
    let rest = "/readyz?exclude=leader&exclude=quorum";
    assert_eq!(node.get_text(rest).await, "ok\n");
    let unready = output_of(health(addr, &[])).await;
    assert_eq!(unready.status.code(), Some(1), "{unready:?}");
    let said = String::from_utf8_lossy(&unready.stderr).into_owned();
    assert_eq!(said.lines().count(), 1, "{said}");
    assert_contains!(said, "quorum failed");
    let alive = output_of(health(addr, &["--live"])).await;
    assert_eq!(alive.status.code(), Some(0), "{alive:?}");

    cluster.start_each(&others);
    cluster.ready().await;
    assert_eq!(node.get_text("/readyz").await, "ok\n");
}

/// A paused process still accepts connections but never answers.
#[tokio::test]
async fn the_health_check_of_a_paused_node_times_out() {
    let cluster = Cluster::start(1).await;
    let addr = cluster.http_addr(1);
    cluster.node(1).pause();
    let hung = output_of(health(addr, &["--timeout-ms", "300"])).await;
    cluster.node(1).resume();
    assert_eq!(hung.status.code(), Some(1), "{hung:?}");
    let said = String::from_utf8_lossy(&hung.stderr).into_owned();
    assert_contains!(said, "nothing within 300ms");
}

/// Its supervisor starts it again, which helps once the disk has room.
#[tokio::test]
async fn a_node_exits_when_a_log_write_fails() {
    let mut cluster = Cluster::start(2).await;
    let failing_id = cluster.prepare();
    // Its disk fails only after it has become a voter.
    let failpoints = Some("log-write-fails=60*off->return");
    cluster.node_mut(failing_id).start_with(failpoints);
    cluster.ready().await;
    let writer = cluster.client(1);
    let mut number = 0;
    eventually("its log has failed", async || {
        number += 1;
        let path = format!("/keys/k{number}?val=x");
        let _ = writer.try_follow(reqwest::Method::POST, &path, "").await;
        let is_running = cluster.node_mut(failing_id).is_running();
        check(!is_running, || format!("it runs after {number} writes"))
    })
    .await;
    let exit = cluster.node_mut(failing_id).exit(TIMEOUT).await;
    assert_exit(&exit, 1, &["cannot go on"]);
}

/// The check `voter` shows that it has not been added yet.
#[tokio::test]
async fn a_node_that_has_not_joined_is_not_ready() {
    let mut cluster = Cluster::start(1).await;
    let id = cluster.prepare();
    let unreachable = cluster.raft_addr(id);
    cluster.node_mut(id).spec_mut().join = vec![unreachable];
    cluster.node_mut(id).start();
    let node = cluster.client(id);
    eventually("it answers", async || {
        let answer = node.try_send(reqwest::Method::GET, "/livez", "").await;
        answer.map(|_| ()).map_err(|error| error.to_string())
    })
    .await;
    wait_for_failing(&node, &["leader", "quorum", "module", "voter"]).await;
    assert_eq!(node.get_text("/livez").await, "ok\n");
}

#[tokio::test]
async fn a_node_that_was_paused_is_ready_only_once_it_has_caught_up() {
    let mut cluster = Cluster::start(3).await;
    let id = cluster.follower().await;
    cluster
        .restart_with(id, Some("apply-before=sleep(300)"))
        .await;
    let (leader, paused) = (cluster.leader().await, cluster.client(id));
    let leader = cluster.client(leader);
    paused.wait_for("/readyz").await;
    cluster.node(id).pause();
    eventually("it has missed an election timeout", async || {
        let servers = leader.servers().await;
        let is_over = servers
            .iter()
            .any(|server| server.last_contact_ms > Some(3_500));
        check(is_over, || format!("{servers:?}"))
    })
    .await;
    leader.put("meanwhile", "x").await;
    cluster.node(id).resume();
    paused.wait_for("/readyz").await;
    assert_eq!(paused.stale_value("meanwhile").await.expect("applied"), "x");
}
