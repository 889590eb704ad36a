//! Errors at the start, and settings from environment variables.

use std::net::TcpListener;

use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, NodeSpec, assert_contains, assert_exit};

#[tokio::test]
async fn a_port_in_use_is_reported_with_its_address() {
    let mut cluster = Cluster::electing(&[]);
    let id = cluster.prepare();
    let spec = cluster.node(id).spec().clone();
    for address in [spec.raft_addr, spec.http_addr] {
        let _taken = TcpListener::bind(address).expect("free until now");
        let exit = cluster.node_mut(id).run_to_exit().await;
        assert_contains!(exit.refusal(), &address.to_string());
    }
    cluster.restart(id).await;
}

#[tokio::test]
async fn an_invalid_state_machine_is_reported_with_its_path() {
    let mut cluster = Cluster::electing(&[]);
    let id = cluster.prepare();
    let file = cluster.folder().join("machine.wasm");
    let path = file.display().to_string();
    cluster.node_mut(id).spec_mut().flags = vec!["--fsm".to_owned(), path.clone()];

    let exit = cluster.node_mut(id).run_to_exit().await;
    assert_contains!(exit.refusal(), &path);

    std::fs::write(&file, "not a component").expect("write");
    let exit = cluster.node_mut(id).run_to_exit().await;
    assert_contains!(exit.refusal(), &path);
    assert_contains!(exit.log, "shutting down");
}

#[tokio::test]
async fn a_signal_shuts_down_a_node_that_waits_to_join() {
    let mut cluster = Cluster::electing(&[]);
    let (_never_started, id) = (cluster.prepare(), cluster.prepare());
    let node = cluster.node_mut(id);
    node.start();
    node.wait_for_log("not admitted yet").await;
    assert_exit(&node.stop().await, 0, &["shutting down", "stopped"]);
}

#[tokio::test]
async fn contradictory_settings_are_refused() {
    let contradictions = [
        [
            "--election-timeout-min-ms=500",
            "--election-timeout-max-ms=400",
        ],
        ["--election-timeout-min-ms=500", "--heartbeat-ms=600"],
    ];
    for flags in contradictions {
        let mut cluster = Cluster::electing(&flags);
        let id = cluster.prepare();
        let exit = cluster.node_mut(id).run_to_exit().await;
        exit.refusal();
    }
}

#[tokio::test]
async fn settings_can_come_from_environment_variables() {
    let mut cluster = Cluster::electing(&[]);
    let id = cluster.prepare();
    let spec = cluster.node(id).spec();
    let mut command = NodeSpec::bare_command();
    command
        .env("RKV_ID", "42")
        .env("RKV_DATA_DIR", &spec.data_dir)
        .env("RKV_RAFT_ADDR", spec.raft_addr.to_string())
        .env("RKV_SERVER_ADDR", spec.http_addr.to_string())
        .env("RKV_MAX_VALUE_BYTES", "4");
    let process = cluster.spawn(command, "environment.log");
    let node = Client::new(spec.http_addr);
    eventually("the node serves", async || {
        let written = node
            .try_send(reqwest::Method::POST, "/keys/env?val=four", "")
            .await;
        let written = written.map_err(|error| format!("{error}\n{}", process.log()))?;
        written.has_status(200)
    })
    .await;
    assert_eq!(node.stats().await.id, 42);
    assert_eq!(
        node.post("/keys/env?val=fives", "")
            .await
            .problem(413)
            .limit,
        Some(4)
    );
    assert!(spec.data_dir.is_dir());
}

#[tokio::test]
async fn the_default_data_directory_is_in_the_current_folder() {
    let mut cluster = Cluster::electing(&[]);
    let id = cluster.prepare();
    let spec = cluster.node(id).spec();
    let mut command = NodeSpec::bare_command();
    command.current_dir(cluster.folder()).args(["--id", "7"]);
    command.args(["--raft-addr", &spec.raft_addr.to_string()]);
    command.args(["--server-addr", &spec.http_addr.to_string()]);
    let process = cluster.spawn(command, "default.log");
    let directory = cluster.folder().join("rkv-data/7");
    eventually("the data directory is there", async || {
        check(directory.is_dir(), || process.log())
    })
    .await;
}
