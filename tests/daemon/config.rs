//! The configuration file, and `rkvd config`.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use reqwest::Method;
use rkv_tests::wait::eventually;
use rkv_tests::{Client, Cluster, Exit, NodeSpec, assert_contains};

use crate::{described, rkvd};

/// Exit code for invalid settings. The systemd unit relies on it.
const USAGE_ERROR: Option<i32> = Some(2);

fn write(folder: &Path, text: &str) -> PathBuf {
    let path = folder.join("rkvd.toml");
    fs::write(&path, text).expect("write");
    path
}

/// Parses printed settings and drops the comments with their sources.
fn values(text: &str) -> BTreeMap<&str, &str> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines
        .map(|line| {
            let setting = line.rsplit_once(" # ").map_or(line, |(setting, _)| setting);
            setting.split_once(" = ").expect("a setting")
        })
        .collect()
}

#[tokio::test]
async fn flags_override_variables_and_variables_override_the_file() {
    let mut cluster = Cluster::empty(&[]);
    let id = cluster.prepare();
    let spec = cluster.node(id).spec();
    let file = write(
        cluster.folder(),
        &format!(
            "id = 42\ndata-dir = {:?}\nraft-addr = \"{}\"\nserver-addr = \"{}\"\n\
             max-key-bytes = 1\nmax-value-bytes = 1\nmax-body-bytes = 8\n",
            spec.data_dir, spec.raft_addr, spec.http_addr
        ),
    );
    let mut command = NodeSpec::bare_command();
    command
        .env("RKV_CONFIG", &file)
        .env("RKV_MAX_KEY_BYTES", "3")
        .env("RKV_MAX_VALUE_BYTES", "2")
        .args(["--max-value-bytes", "4"]);
    let process = cluster.spawn(command, "file.log");
    let node = Client::new(spec.http_addr);
    eventually("the node serves", async || {
        let written = node.try_send(Method::POST, "/keys/key?val=four", "").await;
        let written = written.map_err(|error| format!("{error}\n{}", process.log()))?;
        written.has_status(200)
    })
    .await;
    assert_eq!(node.stats().await.id, 42);
    let refused = node.post("/keys/long?val=x", "").await.problem(413);
    assert_eq!(refused.limit, Some(3), "the variable's");
    let refused = node.post("/keys/key?val=fives", "").await.problem(413);
    assert_eq!(refused.limit, Some(4), "the flag's");
    let refused = node.post("/keys", "{\"key\":\"four\"}").await.problem(413);
    assert_eq!(refused.limit, Some(8), "the file's");
    assert!(spec.data_dir.is_dir());
}

#[tokio::test]
async fn printed_settings_can_be_loaded_as_a_config_file_with_the_same_values() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = write(
        folder.path(),
        "id = 7\njoin = ['a:1', 'b:2']\nkeep-entries = 5\n",
    );
    let exit = rkvd(
        &["config", "--log", "debug"],
        &[
            ("RKV_CONFIG", file.as_ref()),
            ("RKV_KEEP_ENTRIES", "6".as_ref()),
        ],
    )
    .await;
    let first = exit.log;
    for line in [
        format!("id = 7 # file {file:?}, line 1"),
        format!("join = [\"a:1\", \"b:2\"] # file {file:?}, line 2"),
        "keep-entries = 6 # environment variable RKV_KEEP_ENTRIES".to_owned(),
        "log = \"debug\" # flag".to_owned(),
        "data-dir = \"rkv-data/7\" # default, from id".to_owned(),
        "raft-advertise-addr = \"127.0.0.1:10001\" # default, from raft-addr".to_owned(),
        "heartbeat-ms = 100 # default".to_owned(),
    ] {
        assert!(
            first.lines().any(|printed| printed == line),
            "no '{line}' in:\n{first}"
        );
    }
    let again = described(&write(folder.path(), &first)).await;
    assert_eq!(values(&again), values(&first));
    assert_eq!(again.matches(" # file ").count(), values(&first).len());
}

async fn refused(file: &Path, words: &[&str]) {
    let data_dir = file.with_file_name("data");
    let node: [&OsStr; 4] = [
        "--config".as_ref(),
        file.as_ref(),
        "--data-dir".as_ref(),
        data_dir.as_ref(),
    ];
    let mut config: Vec<&OsStr> = vec!["config".as_ref()];
    config.extend(node);
    for arguments in [&node[..], &config] {
        let exit = rkvd(arguments, &[]).await;
        assert_eq!(exit.status.code(), USAGE_ERROR, "{}", exit.log);
        assert_eq!(exit.log.lines().count(), 1, "{}", exit.log);
        for word in words {
            assert!(exit.refusal().contains(word), "no '{word}' in {}", exit.log);
        }
        assert!(!data_dir.exists(), "something was started");
    }
}

#[tokio::test]
async fn an_invalid_file_is_refused_with_the_line_and_nothing_is_started() {
    let folder = tempfile::tempdir().expect("a folder");
    for (text, words) in [
        ("id = 1\nport = 7", ["rkvd.toml:2: ", "'port'"]),
        ("id = 1\nraft-addr = 7", ["rkvd.toml:2: ", "takes a string"]),
        ("id = 1\nkeep-entries = -1", ["rkvd.toml:2: ", "below 0"]),
        (
            "id = 1\n\nlog-format = 'x'",
            ["rkvd.toml:3: ", "auto, human, json"],
        ),
        ("id = 1\nid", ["rkvd.toml:2: ", "not TOML"]),
        ("id = 0", ["--id 0", "rkvd.toml\", line 1"]),
        (
            "id = 1\nheartbeat-ms = 400",
            ["a fifth", "rkvd.toml\", line 2"],
        ),
        (
            "id = 1\nraft-addr = '[::]:7'",
            ["--raft-advertise-addr", "line 2"],
        ),
    ] {
        refused(&write(folder.path(), text), &words).await;
    }
    let missing = folder.path().join("missing.toml");
    refused(&missing, &["missing.toml", "No such file"]).await;
}

#[tokio::test]
async fn tools_read_the_settings_that_they_need_from_the_file_of_a_node() {
    let cluster = Cluster::start(1).await;
    let spec = cluster.node(1).spec();
    let text = format!(
        "id = 1\ndata-dir = {:?}\nserver-addr = \"{}\"\nsnapshot-entries = 7\n",
        spec.data_dir, spec.http_addr
    );
    let file = write(cluster.folder(), &text);
    let run = async |tool: &str| -> Exit { rkvd(&[tool], &[("RKV_CONFIG", file.as_ref())]).await };
    let health = run("health").await;
    assert!(health.status.success(), "{}", health.log);
    // These tools refuse because the node is running.
    for tool in ["verify", "recover"] {
        let exit = run(tool).await;
        assert_eq!(exit.status.code(), Some(2), "{}", exit.log);
        let folder = spec.data_dir.display().to_string();
        assert_contains!(exit.log, &folder);
    }
    // `fsm check` needs no settings of a node, so it does not read the file.
    fs::write(&file, "nonsense").expect("write");
    let module = cluster.folder().join("module.wasm");
    let arguments: [&OsStr; 3] = ["fsm".as_ref(), "check".as_ref(), module.as_ref()];
    let exit = rkvd(&arguments, &[("RKV_CONFIG", file.as_ref())]).await;
    assert_contains!(exit.log, "module.wasm");
    assert!(run("health").await.log.contains("rkvd.toml:1: "));
}

/// Compose files and charts set unused variables to nothing.
#[tokio::test]
async fn an_empty_environment_variable_is_treated_as_unset() {
    let environment = [
        "RKV_JOIN",
        "RKV_DATA_DIR",
        "RKV_MAX_KEY_BYTES",
        "RKV_CONFIG",
    ];
    let environment = environment.map(|name| (name, OsStr::new("")));
    let exit = rkvd(&["config", "--id", "1"], &environment).await;
    assert!(exit.status.success(), "{}", exit.log);
    assert_contains!(exit.log, "data-dir = \"rkv-data/1\" # default");
}
