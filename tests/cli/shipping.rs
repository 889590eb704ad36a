//! `ship` and its guard, for the store and for plain modules.

use std::cell::Cell;

use super::*;

/// The quota chooses the mistake of `tests/guests/slips`, and a dry run has the quota of the active module.
async fn choose_slip(nodes: &[SocketAddr], quota_mb: &str) {
    let status = said(nodes, "machine status main -o json", 0).await;
    let status: Value = serde_json::from_str(&status).expect("JSON");
    let store = status["active"]["module"].as_str().expect("an id");
    let activate = ["machine", "activate", "main", store, "--quota-mb", quota_mb];
    said(nodes, &activate, 0).await;
}

/// Ships with a guard while `call` is repeated, and returns what `ship` says when it has switched back.
async fn switched_back(nodes: &[SocketAddr], [name, file]: [&str; 2], call: &[&str]) -> String {
    let ship = ["machine", "ship", name, file];
    let ship = [&ship[..], &["--unchecked", "--yes", "--guard", "5m"]].concat();
    let has_ended = Cell::new(false);
    let shipping = async {
        let told = warned(nodes, &ship, 1).await;
        has_ended.set(true);
        told
    };
    let calls = async {
        while !has_ended.get() {
            run(nodes, call, b"").await;
        }
    };
    let (told, ()) = tokio::join!(shipping, calls);
    assert_contains!(told, "the guard has switched back");
    told
}

#[tokio::test]
async fn a_correct_module_that_extends_the_key_value_store_is_deployed_without_a_warning() {
    let cluster = Cluster::start(1).await;
    let file = component(&cluster, "rkv-quota");
    let ship = ["machine", "ship", "main", &file, "--", "--count", "10"];
    let strict = ["machine", "ship", "main", &file, "--strict", "--unchecked"];
    assert_contains!(
        warned(&cluster, &strict, 1).await,
        "nothing was changed",
        "Without --strict"
    );
    let told = warned(&cluster, &ship, 0).await;
    assert_contains!(told, "ok      works as a store", "a plain rollback works");
    for doubt in ["warning", "WARNING", "UNTRIED", "not all"] {
        assert!(!told.contains(doubt), "{told}");
    }
}

#[tokio::test]
async fn a_store_wrapper_that_never_expires_leases_fails_the_check_and_the_dry_run() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let file = component(&cluster, "rkv-slips");
    let ship = ["machine", "ship", "main", &file];
    let told = warned(&nodes, &[&ship[..], &["--", "--count", "10"]].concat(), 1).await;
    assert_contains!(told, "FAILED  works as a store", "a lease never ends");

    choose_slip(&nodes, "113").await;
    let told = warned(&nodes, &[&ship[..], &["--unchecked"]].concat(), 1).await;
    assert_contains!(told, "nothing was changed", "a lease never ends", "--yes");
    let strict = [&ship[..], &["--unchecked", "--yes", "--strict"]].concat();
    assert_contains!(warned(&nodes, &strict, 1).await, "nothing was changed");
}

#[tokio::test]
async fn deploying_a_module_that_always_throws_is_refused_even_if_rkvd_is_not_installed() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let (folder, alone) = (cluster.folder(), cluster.folder().join("rkv"));
    let program = command(&nodes, &[]).get_program().to_owned();
    fs::hard_link(&program, &alone)
        .or_else(|_| fs::copy(&program, &alone).map(drop))
        .expect("a copy");
    for (file, body) in [("good.ts", "1"), ("bad.ts", "missing()")] {
        let source = format!(
            "import {{ command, service }} from 'rkv';
            export default service({{ name: 'one', commands: {{ run: command({{}}, () => {{ {body}; }}) }} }});"
        );
        fs::write(folder.join(file), source).expect("writes");
    }
    let refused = async |line: &str| {
        run_program(shell(&nodes, &format!("! PATH= ./rkv {line} 2>&1"), folder)).await
    };
    assert_contains!(
        refused("machine add one bad.ts").await,
        "ReferenceError",
        "--yes"
    );
    assert_contains!(
        refused("machine ship one good.ts -- --count 1").await,
        "cannot run rkvd"
    );
    run_program(shell(
        &nodes,
        "PATH= ./rkv machine ship one good.ts",
        folder,
    ))
    .await;
    let id = run_program(shell(&nodes, "rkv module upload bad.ts", folder)).await;
    for line in [
        "machine ship one bad.ts".to_owned(),
        format!("machine activate one {}", id.trim()),
    ] {
        assert_contains!(
            refused(&line).await,
            "nothing was changed",
            "ReferenceError"
        );
    }
    said(&nodes, "machine call one run", 0).await;
    said(&nodes, &["machine", "add", "two", id.trim(), "--yes"], 0).await;
}

#[tokio::test]
async fn a_newly_deployed_store_module_is_rolled_back_automatically_if_its_reads_or_timers_trap() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let file = component(&cluster, "rkv-slips");
    said(&nodes, "put a 1", 0).await;
    choose_slip(&nodes, "118").await;
    let told = switched_back(&nodes, ["main", &file], &["get", "a"]).await;
    assert_contains!(told, "(queries) threw or trapped", "no reads");
    assert_eq!(said(&nodes, "get a", 0).await, "1");

    choose_slip(&nodes, "114").await;
    let lease = ["api", "POST", "/leases?ttl=1"];
    let told = switched_back(&nodes, ["main", &file], &lease).await;
    assert_contains!(told, "(timers and jobs) threw or trapped");
}

#[tokio::test]
async fn a_shipped_memory_machine_is_rolled_back_automatically_if_its_queries_trap() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let old = component(&cluster, "rkv-faulty");
    said(&nodes, &["machine", "ship", "jobs", &old, "--unchecked"], 0).await;
    let new = component(&cluster, "rkv-faulty-next");
    let query = ["machine", "query", "jobs", "--raw", "who"];
    let told = switched_back(&nodes, ["jobs", &new], &query).await;
    assert_contains!(told, "(queries) threw or trapped");
}
