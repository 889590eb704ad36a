//! State machines beside the keys: `rkv machine`, and the right to call one of them.

use std::net::SocketAddr;
use std::process::Command;

use rkv_tests::command_line::{addresses, command, run, said, warned};
use rkv_tests::wait::{TIMEOUT, check, eventually};
use rkv_tests::{Cluster, assert_contains, rkvd, run_program};
use serde_json::Value;

use crate::component;

const ADD: &str = r#"{"add":{"queue":"mail","payload":{"to":"ann@example.com"}}}"#;
const QUEUES: &str = r#"{"queues":{}}"#;

/// The lines of `rkv machine ls`.
async fn machines(nodes: &[SocketAddr]) -> Vec<Value> {
    let lines = said(nodes, "machine ls -o json", 0).await;
    let lines = lines.lines().map(serde_json::from_str);
    lines.collect::<Result<_, _>>().expect("JSON")
}

#[tokio::test]
#[ignore = "needs much time"]
async fn adding_and_removing_a_state_machine_does_not_affect_the_key_value_store() {
    let cluster = Cluster::start(3).await;
    let nodes = addresses(&cluster);
    let queue = component(&cluster, "rkv-example-queue");
    said(&nodes, "put kept 1", 0).await;
    let added = said(&nodes, &["machine", "add", "jobs", &queue], 0).await;
    let id = added.strip_suffix(" is active\n").expect("an id");
    let call = ["machine", "call", "jobs", "--raw", ADD];
    let answer = said(&nodes, &call, 0).await;
    assert_contains!(answer, r#""added":true"#);
    // Again, now by the id of the module, it changes nothing.
    assert_eq!(
        said(&nodes, &["machine", "add", "jobs", id], 0).await,
        added
    );

    let queues = said(&nodes, &["machine", "query", "jobs", "--raw", QUEUES], 0).await;
    assert_contains!(queues, r#""ready":1"#);
    let query_main = warned(&nodes, &["machine", "query", "main", "--raw", QUEUES], 1).await;
    assert!(!query_main.contains("ready"), "{query_main}");
    let listed = machines(&nodes).await;
    let names = listed
        .iter()
        .map(|entry| (&entry["machine"], &entry["name"]));
    let expected = [("main", "kv"), ("jobs", "queue")];
    let expected = expected.map(|(machine, name)| (machine.into(), name.into()));
    assert!(
        names.eq(expected.iter().map(|(a, b): &(Value, Value)| (a, b))),
        "{listed:?}"
    );
    assert_eq!(listed[1]["module"], id);

    said(&nodes, "machine rm jobs", 0).await;
    let gone = warned(&nodes, &call, 1).await;
    assert_contains!(gone, "no state machine `jobs`");
    // A repeated removal names the kept state again.
    said(&nodes, "machine rm jobs", 0).await;
    assert_eq!(machines(&nodes).await.len(), 1);
    // A machine that is added again starts empty.
    said(&nodes, &["machine", "add", "jobs", id], 0).await;
    let queues = said(&nodes, &["machine", "query", "jobs", "--raw", QUEUES], 0).await;
    assert_eq!(queues, "{}");
    assert_eq!(said(&nodes, "get kept", 0).await, "1");
}

#[tokio::test]
#[ignore = "needs much time"]
async fn ship_and_rollback_affect_only_the_named_state_machine() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let queue = component(&cluster, "rkv-example-queue");
    let ledger = component(&cluster, "rkv-example-ledger");
    let ship = async |file: &str, options: &[&str]| {
        let arguments = [&["machine", "ship", "jobs", file], options].concat();
        run(&nodes, &arguments, b"").await
    };
    let shipped = ship(&queue, &[]).await;
    assert!(shipped.status.success(), "{shipped:?}");
    said(&nodes, &["machine", "call", "jobs", "--raw", ADD], 0).await;
    let listed = machines(&nodes).await;
    let id = listed[1]["module"].as_str().expect("a module");
    let dry_run = ["machine", "dry-run", "jobs", id];
    said(&nodes, &dry_run, 0).await;
    said(&nodes, &["machine", "dry-run", "main", id], 4).await;

    let other = ship(&ledger, &[]).await;
    assert_eq!(other.status.code(), Some(1), "{other:?}");
    let hint = String::from_utf8_lossy(&other.stderr).into_owned();
    let way_back = "rkv machine rollback jobs --previous";
    assert_contains!(hint, "--reset", way_back);
    let other = warned(&nodes, &["machine", "add", "jobs", &ledger], 1).await;
    assert_contains!(other, "/machines/jobs/activate");

    let reset = ship(&ledger, &["--reset"]).await;
    assert!(reset.status.success(), "{reset:?}");
    let names = async || {
        let listed = machines(&nodes).await;
        let names = listed
            .iter()
            .map(|entry| entry["name"].as_str().map(str::to_owned));
        names.collect::<Option<Vec<_>>>().expect("names").join(" ")
    };
    assert_eq!(names().await, "kv ledger");
    let way_back: Vec<&str> = way_back.split(' ').skip(1).collect();
    said(&nodes, &way_back, 0).await;
    assert_eq!(names().await, "kv queue");
    let queues = said(&nodes, &["machine", "query", "jobs", "--raw", QUEUES], 0).await;
    assert_contains!(queues, r#""ready":1"#);
}

#[tokio::test]
async fn machine_events_and_the_worker_example_work_on_a_named_state_machine() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let queue = component(&cluster, "rkv-example-queue");
    said(&nodes, &["machine", "add", "jobs", &queue], 0).await;
    let events = command(&nodes, "machine events jobs try-");
    let events = cluster.spawn(events, "events");
    let mut tries = 0;
    eventually("an event is printed", async || {
        // The first ones can come before it listens. Each queue has an event for its first job.
        tries += 1;
        let add = format!(r#"{{"add":{{"queue":"try-{tries}","payload":0}}}}"#);
        said(&nodes, &["machine", "call", "jobs", "--raw", &add], 0).await;
        check(events.log().contains("/ready\t"), || events.log())
    })
    .await;

    let mut worker = Command::new(rkvd().with_file_name("examples").join("worker"));
    worker
        .env("RKV_ENDPOINTS", nodes[0].to_string())
        .env("RKV_MACHINE", "jobs");
    let worker = cluster.spawn(worker, "worker");
    said(&nodes, &["machine", "call", "jobs", "--raw", ADD], 0).await;
    worker.wait_for_log("is Done", TIMEOUT).await;
}

#[tokio::test]
async fn invalid_subcommands_flags_and_machine_names_are_refused() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    for wrong in [
        &["fsm", "ls"][..],
        &["machine", "log", "main"],
        &["get", "a", "--machine", "jobs"],
        &["machine", "add", "jobs"],
    ] {
        warned(&nodes, wrong, 2).await;
    }
    let no_module = "0".repeat(64);
    for (wrong, reason) in [
        (
            &["machine", "call", "jobs", "--raw", "c"][..],
            "no state machine `jobs`",
        ),
        (&["machine", "logs", "jobs"], "no state machine `jobs`"),
        (&["machine", "add", "a b", &no_module], "letters, digits"),
        (&["machine", "add", "jobs", &no_module], &no_module),
        (&["machine", "rm", "main"], "every cluster has"),
    ] {
        let error = warned(&nodes, wrong, 1).await;
        assert!(error.contains(reason), "{wrong:?}: {error}");
    }
    assert_eq!(machines(&nodes).await.len(), 1);
}

#[tokio::test]
async fn a_call_permission_for_one_state_machine_does_not_cover_others() {
    let cluster = Cluster::start(1).await;
    let queue = component(&cluster, "rkv-example-queue");
    for machine in ["jobs", "others"] {
        said(&cluster, &["machine", "add", machine, &queue], 0).await;
    }
    said(&cluster, "role add app", 0).await;
    let grant = ["role", "grant", "app", "call", "--machine", "jobs"];
    said(&cluster, &grant, 0).await;
    assert_eq!(
        said(&cluster, "role ls", 0).await,
        "app\tcall --machine jobs\n"
    );
    for (wrong, code) in [
        // It would be the right to call all.
        (&["role", "grant", "app", "call", "jobs"][..], 1),
        (&["role", "grant", "app", "members", "--machine", "jobs"], 1),
        (
            &["role", "grant", "app", "read", "a", "--machine", "jobs"],
            2,
        ),
    ] {
        warned(&cluster, wrong, code).await;
    }
    for (user, role) in [("root", "root"), ("shop", "app")] {
        let mut add = command(&cluster, &["user", "add", user, "--role", role]);
        add.env("RKV_NEW_PASSWORD", "password");
        run_program(add).await;
    }
    said(&cluster, "auth on --user root:password", 0).await;
    let call = async |machine: &str, code| {
        let call = ["machine", "call", machine, "--raw", ADD];
        let arguments = [&call[..], &["--user", "shop:password"]].concat();
        said(&cluster, &arguments, code).await
    };
    assert!(call("jobs", 0).await.contains("added"));
    call("others", 1).await;
    let revoke = ["role", "revoke", "app", "call", "--machine", "jobs"];
    let revoke = [&revoke[..], &["--user", "root:password"]].concat();
    said(&cluster, &revoke, 0).await;
    call("jobs", 1).await;
}

#[tokio::test]
async fn a_truncated_core_module_is_refused_with_its_file_name_in_the_error() {
    let cluster = Cluster::start(1).await;
    let file = &cluster.write_file("half.wasm", b"\0asm\x01\0\0\0\x01\x7f");
    let nodes = addresses(&cluster);
    let reason = warned(&nodes, &["machine", "add", "jobs", file], 1).await;
    assert_contains!(reason, &format!("cannot make a component of {file}"));
    assert_eq!(machines(&nodes).await.len(), 1);
}
