//! The scripts in `docs/start/recipes` run unmodified, also several at once.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rkv_tests::wait::{TIMEOUT, check, eventually};
use rkv_tests::{Client, Cluster, Process, SteadyCluster};
use rustix::process::{Pid, Signal, kill_process_group};

/// Far longer than any of them takes.
const DEADLINE: Duration = Duration::from_secs(120);

fn script(recipe: &str) -> String {
    code(recipe, "bash")
}

fn code(recipe: &str, language: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/start/recipes");
    let page = std::fs::read_to_string(folder.join(recipe)).expect("a page");
    let (_, script) = page
        .split_once(&format!("```{language}\n"))
        .expect("a script");
    let (script, _) = script.split_once("```\n").expect("its end");
    script.to_owned()
}

/// Kills a script and the background processes that it started.
fn end_group(script: &Child) {
    // Fails if all of them have already exited.
    let _ = kill_process_group(Pid::from_child(script), Signal::KILL);
}

/// Runs copies of a recipe at the same time, on different nodes. Returns their lines in the order in which they
/// were written.
async fn run(recipe: &str, copies: usize, nodes: [Client; 2]) -> Vec<String> {
    let script = script(recipe);
    let output = tempfile::NamedTempFile::new().expect("a file");
    let started = Instant::now();
    let mut running: Vec<_> = (0..copies)
        .map(|copy| {
            let append = File::options().append(true).open(output.path());
            let append = append.expect("the file opens");
            Command::new("bash")
                .args(["-c", &script])
                .env("RKV", nodes[copy % 2].base())
                .stdin(Stdio::null())
                .stdout(append)
                .process_group(0)
                .spawn()
                .expect("bash runs")
        })
        .collect();
    while !running.is_empty() {
        tokio::time::sleep(Duration::from_millis(50)).await;
        running.retain_mut(|child| match child.try_wait().expect("a child") {
            Some(status) => {
                end_group(child);
                assert!(status.success(), "{recipe}: {status}");
                false
            }
            None => true,
        });
        if started.elapsed() > DEADLINE {
            running.iter().for_each(end_group);
            panic!("{recipe} does not end");
        }
    }
    let mut text = String::new();
    let mut written = output.reopen().expect("the file opens");
    written.read_to_string(&mut text).expect("text");
    text.lines().map(str::to_owned).collect()
}

/// The first word of each line, with repetitions left out.
fn turns(lines: &[String]) -> Vec<&str> {
    let mut turns: Vec<&str> = lines
        .iter()
        .filter_map(|line| line.split(' ').next())
        .collect();
    turns.dedup();
    turns
}

#[tokio::test]
async fn the_leader_election_recipe_has_one_leader_at_a_time() {
    let steady = SteadyCluster::start().await;
    let lines = run("leader-election.md", 3, steady.roles()).await;
    assert_eq!((lines.len(), turns(&lines).len()), (9, 3), "{lines:#?}");
    let token = |line: &String| {
        let (_, rest) = line.split_once("token ").expect("a token");
        let (token, _) = rest.split_once(',').expect("a comma");
        token.parse::<u64>().expect("a number")
    };
    let tokens: Vec<u64> = lines.iter().map(token).collect();
    assert!(tokens.is_sorted(), "{lines:#?}");
}

/// A leader that is suspended for longer than its lease must stop leading when it resumes.
#[tokio::test]
async fn a_leader_suspended_past_its_lease_stops_leading_when_resumed() {
    let steady = SteadyCluster::start().await;
    let node = steady.leader();
    // Use a separate key, because another test runs the same script.
    let script = script("leader-election.md")
        .replace("/keys/leader", "/keys/suspended")
        .replace(r#""key":"leader""#, r#""key":"suspended""#)
        .replace("ttl=10 ", "ttl=2 ")
        .replace("for step in 1 2 3;", "for step in $(seq 99);");
    let mut command = Command::new("bash");
    command.args(["-c", &script]).env("RKV", node.base());
    let output = tempfile::NamedTempFile::new().expect("a file");
    let mut leader = Process::spawn(command, output.path()).expect("bash runs");
    leader.wait_for_log("step 1", TIMEOUT).await;

    leader.pause();
    eventually("its lease has ended", async || {
        let key = node.get("/keys/suspended").await;
        check(key.status == 404, || format!("{key:?}"))
    })
    .await;
    let before = leader.log().lines().count();
    leader.resume();
    let log = leader.exit(TIMEOUT).await.log;
    let after: Vec<&str> = log.lines().skip(before).collect();
    // The script may have been suspended between a write and the line that reports it.
    assert!(
        matches!(after[..], [last] | [_, last] if last.ends_with("leads no longer")),
        "{log}"
    );
}

#[tokio::test]
async fn the_lock_recipe_has_one_holder_at_a_time() {
    let steady = SteadyCluster::start().await;
    let lines = run("lock.md", 3, steady.roles()).await;
    assert_eq!((lines.len(), turns(&lines).len()), (6, 3), "{lines:#?}");
}

#[tokio::test]
async fn the_configuration_recipe_reports_each_new_value() {
    let steady = SteadyCluster::start().await;
    let lines = run("configuration.md", 1, steady.roles()).await;
    let expected = ["log=info", "log=debug"].map(|value| format!("new configuration: {value}"));
    assert_eq!(lines, expected);
}

#[tokio::test]
async fn the_service_discovery_recipe_drops_a_dead_instance() {
    let steady = SteadyCluster::start().await;
    let lines = run("service-discovery.md", 1, steady.roles()).await;
    assert!(
        lines[0].contains("10.0.0.7") && lines[0].contains("10.0.0.8"),
        "{lines:#?}"
    );
    assert!(
        !lines[1].contains("10.0.0.7") && lines[1].contains("10.0.0.8"),
        "{lines:#?}"
    );
}

#[tokio::test]
async fn the_counter_recipe_returns_unique_numbers_to_concurrent_clients() {
    let steady = SteadyCluster::start().await;
    let lines = run("counter.md", 3, steady.roles()).await;
    let numbers: BTreeSet<&String> = lines.iter().collect();
    assert_eq!((lines.len(), numbers.len()), (9, 9), "{lines:#?}");
}

#[tokio::test]
async fn the_work_queue_recipe_processes_each_job_once() {
    let steady = SteadyCluster::start().await;
    let lines = run("work-queue.md", 3, steady.roles()).await;
    let jobs = lines.iter().filter_map(|line| line.split_once(": "));
    let jobs: BTreeSet<&str> = jobs.map(|(_, job)| job).collect();
    assert_eq!((lines.len(), jobs.len()), (9, 9), "{lines:#?}");
}

/// The outage is longer than the retries of curl.
#[tokio::test]
async fn the_documented_recipe_scripts_print_no_result_while_the_cluster_is_down() {
    let (mut cluster, node) = Cluster::single(&[]).await;
    cluster.node_mut(1).kill9();
    let recipes = [
        "configuration",
        "counter",
        "leader-election",
        "lock",
        "service-discovery",
        "work-queue",
    ];
    let runs = recipes.map(|recipe| {
        let script = script(&format!("{recipe}.md"))
            .replace("--retry 9", "--retry 1")
            .replace("sleep 7", "sleep 1");
        let mut command = tokio::process::Command::new("timeout");
        command
            .args(["6", "bash", "-c", &script])
            .env("RKV", node.base());
        command.output()
    });
    for (recipe, output) in recipes.iter().zip(futures::future::join_all(runs).await) {
        let output = output.expect("bash runs");
        assert_eq!(String::from_utf8_lossy(&output.stdout), "", "{recipe}");
    }
}

#[tokio::test]
async fn the_documented_watch_examples_keep_their_data_in_an_outage_and_resync_with_a_new_cluster()
{
    let (mut cluster, node) = Cluster::single(&[]).await;
    node.put("config/a", "1").await;
    let bash = script("configuration.md")
        .replace("SECONDS < 3", "SECONDS < 300")
        .replace("--retry 9", "--retry 0");
    let watchers = [
        ("bash", &["-c"][..], bash, "new configuration: log=debug\n"),
        (
            "python3",
            &["-c"],
            code("watch.md", "python"),
            "{\"config/a\":\"1\"}\n",
        ),
        (
            "node",
            &["--input-type=module", "-e"],
            code("watch.md", "js"),
            "{\"config/a\":\"1\"}\n",
        ),
    ];
    let mut running = Vec::new();
    for (program, flags, source, first) in watchers {
        let mut command = Command::new(rkv_tests::require_program(program, "hack/setup.sh"));
        command
            .args(flags)
            .arg(source)
            .env("RKV", node.base())
            .env("no_proxy", "*");
        let process = Process::spawn(command, &cluster.folder().join(program)).expect(program);
        process.wait_for_log(first, TIMEOUT).await;
        running.push(process);
    }
    cluster.node_mut(1).kill9();
    tokio::time::sleep(Duration::from_secs(2)).await;
    cluster.restart(1).await;
    node.put("config", "last").await;
    node.put("config/b", "2").await;
    running[0]
        .wait_for_log("log=debug\nnew configuration: last\n", TIMEOUT)
        .await;
    for mirror in &running[1..] {
        mirror
            .wait_for_log("\"1\"}\n{\"config/a\":\"1\",\"config/b\":\"2\"}\n", TIMEOUT)
            .await;
    }

    cluster.node_mut(1).kill9();
    std::fs::remove_dir_all(cluster.data_dir(1)).expect("the data is deleted");
    cluster.restart(1).await;
    node.put("config/c", "3").await;
    for mirror in &running[1..] {
        mirror
            .wait_for_log("\n{\"config/c\":\"3\"}\n", TIMEOUT)
            .await;
    }
}
