//! Tests with Prometheus and promtool.

use std::ffi::OsStr;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, Loopback, Process, require_program};
use serde_json::Value;

use crate::page::Page;

/// The path of a program.
fn find(name: &str) -> PathBuf {
    require_program(name, "hack/setup.sh --metrics")
}

fn hack(folder: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../hack")
        .join(folder)
}

fn run<I: AsRef<OsStr>>(program: &Path, arguments: &[I], input: &str) -> Output {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it starts");
    let mut stdin = child.stdin.take().expect("a pipe");
    stdin.write_all(input.as_bytes()).expect("it reads");
    drop(stdin);
    child.wait_with_output().expect("it ends")
}

#[tokio::test]
#[ignore = "needs Prometheus"]
async fn promtool_accepts_the_metrics() {
    let promtool = find("promtool");
    let mut cluster = Cluster::start(3).await;
    cluster.leader_client().await.put("checked", "x").await;
    for id in cluster.ids() {
        let page = Page::of(&cluster.client(id)).await;
        // This gauge has the name that it has in etcd, which promtool takes for that of a counter.
        let lines = page.0.split_inclusive('\n');
        let own: String = lines
            .filter(|line| !line.contains("etcd_debugging_mvcc_keys_total"))
            .collect();
        let checked = run(&promtool, &["check", "metrics"], &own);
        assert!(checked.status.success(), "{checked:?}\n{}", page.0);
        assert!(checked.stderr.is_empty(), "{checked:?}");
    }
}

#[test]
#[ignore = "needs Prometheus"]
fn the_alert_rules_are_valid_and_pass_their_tests() {
    let promtool = find("promtool");
    let folder = hack("deploy/prometheus");
    for arguments in [
        ["check", "config", "prometheus.yml"],
        ["check", "rules", "rkv.rules.yml"],
        ["test", "rules", "rkv.rules.test.yml"],
    ] {
        let mut command = Command::new(&promtool);
        let done = command.args(arguments).current_dir(&folder).output();
        let done = done.expect("promtool runs");
        assert!(done.status.success(), "{arguments:?}: {done:?}");
    }
}

/// A Prometheus process.
struct Server {
    // Before the folder, so that the process ends before its files are deleted.
    process: Process,
    client: Client,
    _folder: tempfile::TempDir,
}

impl Server {
    async fn start(program: &Path, cluster: &Cluster) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let mut loopback = Loopback::random();
        let addr = loopback.free().expect("a port");
        let targets: Vec<String> = cluster
            .ids()
            .into_iter()
            .map(|id| format!("'{}'", cluster.http_addr(id)))
            .collect();
        let config = folder.path().join("prometheus.yml");
        let rules = hack("deploy/prometheus/rkv.rules.yml");
        let text = format!(
            "global:\n  scrape_interval: 200ms\n  scrape_timeout: 200ms\n  evaluation_interval: 200ms\n\
             rule_files: ['{}']\n\
             scrape_configs:\n  - job_name: rkv\n    static_configs:\n      - targets: [{}]\n",
            rules.display(),
            targets.join(", ")
        );
        fs::write(&config, text).expect("a file");
        let mut command = Command::new(program);
        command
            .arg(format!("--config.file={}", config.display()))
            .arg(format!(
                "--storage.tsdb.path={}",
                folder.path().join("data").display()
            ))
            .arg(format!("--web.listen-address={addr}"));
        let log = folder.path().join("prometheus.log");
        let process = Process::spawn(command, &log).expect("prometheus starts");
        let mut server = Self {
            process,
            client: Client::new(addr),
            _folder: folder,
        };
        eventually("prometheus is ready", async || {
            assert!(server.process.is_running(), "{}", server.process.log());
            server.client.passes("/-/ready").await
        })
        .await;
        server
    }

    async fn ask(&self, path: &str) -> Value {
        self.client.get_json(path).await
    }

    /// The values of a query, by instance.
    async fn query(&self, query: &str) -> Vec<(String, f64)> {
        let answer = self.ask(&format!("/api/v1/query?query={query}")).await;
        let rows = answer["data"]["result"].as_array().expect("rows").clone();
        let value = |row: &Value| row["value"][1].as_str()?.parse::<f64>().ok();
        let instance = |row: &Value| row["metric"]["instance"].as_str().unwrap_or("").to_owned();
        rows.iter()
            .map(|row| (instance(row), value(row).expect("a number")))
            .collect()
    }
}

#[tokio::test]
#[ignore = "needs Prometheus"]
async fn prometheus_scrapes_all_nodes_without_an_alert() {
    let prometheus = find("prometheus");
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    for number in 0..20 {
        cluster.client(leader).put(&format!("k{number}"), "x").await;
    }
    cluster.assert_same_state().await;
    let server = Server::start(&prometheus, &cluster).await;
    eventually("all three are up", async || {
        let up = server.query("up").await;
        let all = up.len() == 3 && up.iter().all(|(_, up)| *up == 1.0);
        check(all, || format!("{up:?}\n{}", server.process.log()))
    })
    .await;
    let leads = server.query("rkv_raft_is_leader==1").await;
    let addr = cluster.http_addr(leader).to_string();
    assert_eq!(leads, [(addr.clone(), 1.0)]);
    let commands = server.query("rkv_fsm_commands_total").await;
    assert_eq!(commands.len(), 3, "{commands:?}");
    assert!(
        commands.iter().all(|(_, count)| *count >= 20.0),
        "{commands:?}"
    );
    let trips = server
        .query("rkv_raft_peer_round_trip_seconds_count>0")
        .await;
    assert_eq!(trips.len(), 2, "{trips:?}");
    assert!(trips.iter().all(|(from, _)| *from == addr), "{trips:?}");

    // Wait for another evaluation of the rules, now that all nodes were scraped.
    let rules = async || server.ask("/api/v1/rules").await["data"]["groups"][0].clone();
    let before = rules().await["lastEvaluation"].clone();
    eventually("the rules were evaluated", async || {
        let group = rules().await;
        let rules = group["rules"].as_array().cloned().unwrap_or_default();
        let done = !rules.is_empty() && rules.iter().all(|rule| rule["health"] == "ok");
        check(done && group["lastEvaluation"] != before, || {
            group.to_string()
        })
    })
    .await;
    let alerts = server.ask("/api/v1/alerts").await;
    assert_eq!(alerts["data"]["alerts"], Value::Array(Vec::new()));
}
