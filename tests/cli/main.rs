//! `rkv`, as people and scripts use it.

mod answers;
mod archive;
mod browse;
mod debugging;
mod documents;
mod end_users;
mod flags;
mod kept;
mod lines;
mod machine_verbs;
mod machines;
mod promises;
mod rules;
mod secrets;
mod shipping;
mod slips;
mod switches;
mod tools;
mod transfer;
mod unix;
mod users;

use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;
use std::{env, fs};

use rkv_tests::command_line::{addresses, command, run, said, warned};
use rkv_tests::wait::{TIMEOUT, check, eventually, until};
use rkv_tests::{Cluster, Process, assert_contains, guest, rkvd, run_program};
use serde_json::Value;
use tempfile::TempDir;

/// The flags for root, in the folder `client` of a secure node.
const ROOT_FILES: [&str; 6] = [
    "--cacert", "ca.crt", "--cert", "root.crt", "--key", "root.key",
];

/// How long to wait for the node of `dev`. It has no precompiled modules, and a debug build needs 20 s of CPU time to
/// compile them, which it shares with the other tests.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(600);

/// A command of the example `ledger`.
const OPEN: &str = r#"{"open":{"account":"alice"}}"#;

/// Writes the component of a package to a file, and returns the file's path.
fn component(cluster: &Cluster, package: &str) -> String {
    cluster.write_file(&format!("{package}.wasm"), guest(package))
}

/// Runs a command that streams until its output contains `text`. Calls `cause` before each look at the output.
async fn streams(command: Command, text: &str, cause: impl AsyncFn()) {
    let folder = TempDir::new().expect("a folder");
    let process = Process::spawn(command, &folder.path().join("log")).expect("it starts");
    eventually("the text is printed", async || {
        cause().await;
        check(process.log().contains(text), || process.log())
    })
    .await;
}

/// Runs `dev` until its node is ready, and then terminates it.
async fn develops(dev: Command) {
    let folder = TempDir::new().expect("a folder");
    let mut process = Process::spawn(dev, &folder.path().join("log")).expect("it starts");
    process
        .wait_for_log("RKV_ENDPOINTS=", COMPILE_TIMEOUT)
        .await;
    let exit = process.stop().await;
    assert!(exit.status.success(), "{}", exit.log);
}

/// A folder in which the module `name` can be created, with the `target` of earlier runs. Its path is fixed, because cargo
/// reuses its build cache only for the same path.
fn place_with_build_cache(name: &str) -> PathBuf {
    let place = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    if place.join(name).exists() {
        fs::remove_dir_all(place.join(name)).expect("the folder of the last run is removed");
    }
    rkv_tests::share_macros(&place.join("target"));
    place
}

/// Standard output and error. Fails unless the program has ended with this code.
fn texts(output: Output, code: i32) -> (String, String) {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (text(output.stdout), text(output.stderr))
}

/// A script that finds `rkv` and `rkvd`, and ends at the first failure. `rkv` keeps its own files in the folder.
fn shell(nodes: &[SocketAddr], script: &str, folder: &Path) -> Command {
    let programs = rkvd().parent().expect("a folder").display().to_string();
    let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let mut shell = Command::new("bash");
    shell
        .args(["-e", "-o", "pipefail", "-c", script])
        .current_dir(folder)
        .env(
            "PATH",
            format!("{programs}:{}", env::var("PATH").expect("a path")),
        )
        .env("RKV_ENDPOINTS", nodes.join(","))
        .env("XDG_CONFIG_HOME", folder)
        .env("XDG_STATE_HOME", folder)
        // Turns off line editing, which could discard input that arrives early.
        .env("TERM", "dumb");
    shell
}

#[tokio::test]
async fn binary_values_and_keys_with_special_characters_round_trip() {
    let cluster = Cluster::start(1).await;
    let value = b"\xff\0 line\nbreak";
    for key in ["a", "a/b c", "ü\n", "-dash", "%2F?&#"] {
        let put = run(&cluster, &["put", "--", key], value).await;
        assert!(put.status.success(), "{put:?}");
        let got = run(&cluster, &["get", "--", key], b"").await;
        assert_eq!(got.stdout, value, "{key:?}");
        assert!(
            said(&cluster, &["del", "--", key], 0)
                .await
                .starts_with('1')
        );
        said(&cluster, &["get", "--", key], 3).await;
    }
    said(&cluster, &["put", "ü\n", "x"], 0).await;
    assert_eq!(said(&cluster, "ls", 0).await, "ü\\n\n");
}

#[tokio::test]
async fn failed_conditions_counter_overflow_and_usage_errors_have_distinct_exit_codes() {
    let cluster = Cluster::start(1).await;
    let revision = said(&cluster, "put a 1 --if-absent", 0).await;
    said(&cluster, "put a 2 --if-absent", 4).await;
    let revision = revision.trim();
    said(&cluster, &["put", "a", "2", "--if-revision", revision], 0).await;
    said(&cluster, &["put", "a", "3", "--if-revision", revision], 4).await;
    assert_eq!(said(&cluster, "incr a 5", 0).await, "7\n");
    let json = said(&cluster, "get a -o json", 0).await;
    let json: Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!((&json["value"], &json["version"]), (&"7".into(), &3.into()));
    let failed = warned(&cluster, "incr a 9223372036854775807 -o json", 1).await;
    let error: Value = serde_json::from_str(&failed).expect("JSON");
    assert!(error["error"].is_string(), "{error}");
    said(&cluster, "get", 2).await;
}

#[tokio::test]
async fn exported_keys_can_be_imported_again_after_a_prefix_delete() {
    let cluster = Cluster::start(1).await;
    run(&cluster, "put from/a", b"\xff").await;
    said(&cluster, "put from/b 2", 0).await;
    let lines = said(&cluster, "export from/", 0).await;
    assert_eq!(lines.lines().count(), 2, "{lines}");
    // Without a terminal, the deletion cannot be confirmed.
    said(&cluster, "del --prefix from/", 1).await;
    assert_eq!(said(&cluster, "del --prefix from/ --yes", 0).await, "2\n");
    let wrong = run(&cluster, "import", format!("{lines}nonsense\n").as_bytes()).await;
    assert_eq!(wrong.status.code(), Some(1), "{wrong:?}");
    assert_eq!(
        said(&cluster, "ls", 0).await,
        "",
        "nothing of a wrong file is written"
    );
    let imported = run(&cluster, "import", lines.as_bytes()).await;
    assert!(imported.status.success(), "{imported:?}");
    assert_eq!(run(&cluster, "get from/a", b"").await.stdout, b"\xff");
}

/// Requests and watches fail over to the next node.
#[tokio::test]
async fn put_and_watch_keep_working_after_the_leader_is_killed() {
    let mut cluster = Cluster::start(3).await;
    let nodes = addresses(&cluster);
    let folder = TempDir::new().expect("a folder");
    let watching = command(&nodes, "watch a");
    let watching = Process::spawn(watching, &folder.path().join("watch")).expect("it starts");
    said(&nodes, "put a1 x", 0).await;
    let wait_for = async |line: &str| {
        eventually("the watch prints the change", async || {
            let log = watching.log();
            check(log.lines().any(|printed| printed == line), || log)
        })
        .await;
    };
    wait_for("put\ta1\tx").await;
    let leader = cluster.leader().await;
    cluster.node_mut(leader).kill9();
    said(&nodes, "put a2 y", 0).await;
    wait_for("put\ta2\ty").await;
    let status = said(&nodes, "status", 0).await;
    assert_contains!(status, "silent", "state machine: kv");
}

#[tokio::test]
async fn one_program_at_a_time_holds_a_lock() {
    let cluster = Cluster::start(1).await;
    let folder = TempDir::new().expect("a folder");
    let log = folder.path().join("log");
    let script = format!(
        "echo begin >> {0}; sleep 0.3; echo end >> {0}; echo $RKV_FENCING_TOKEN",
        log.display()
    );
    let arguments = ["lock", "job", "--", "sh", "-c", &script];
    let runs = futures::future::join_all((0..3).map(|_| said(&cluster, &arguments, 0))).await;
    let text = fs::read_to_string(&log).expect("a log");
    assert_eq!(text, "begin\nend\n".repeat(3));
    let mut tokens: Vec<u64> = runs
        .iter()
        .map(|run| run.trim().parse().expect("a number"))
        .collect();
    tokens.sort_unstable();
    tokens.dedup();
    assert_eq!(tokens.len(), 3, "each owner has a token of its own");
    said(&cluster, &["lock", "job", "--", "sh", "-c", "exit 7"], 7).await;
}

#[tokio::test]
async fn a_state_machine_is_shipped_and_rolled_back_with_the_previous_state() {
    let mut cluster = Cluster::start(3).await;
    said(&cluster, "put kept 1", 0).await;
    let file = &component(&cluster, "rkv-example-ledger");
    let refused = warned(&cluster, &["machine", "ship", "main", file], 1).await;
    assert_contains!(refused, "--reset");
    said(&cluster, &["machine", "ship", "main", file, "--reset"], 0).await;
    let open = ["machine", "call", "main", "--raw", OPEN];
    assert_eq!(said(&cluster, &open, 0).await, r#"{"alice":0}"#);
    assert_eq!(
        said(&cluster, r#"machine query main --raw "total""#, 0).await,
        "0"
    );
    said(&cluster, "machine rollback main --previous", 0).await;
    assert_eq!(said(&cluster, "get kept", 0).await, "1");
    cluster.assert_equal_digests().await;
}

#[tokio::test]
#[ignore = "needs a minute to compile"]
async fn a_project_from_module_new_can_be_built_shipped_and_upgraded() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let place = place_with_build_cache("errands");
    let (folder, kept) = (place.join("errands"), place.join("target"));
    let folder = folder.to_str().expect("a path");
    said(&nodes, &["module", "new", folder, "--memory"], 0).await;
    said(&nodes, &["module", "new", folder], 1).await;
    let manifest = fs::read_to_string(format!("{folder}/Cargo.toml")).expect("a manifest");
    assert_contains!(manifest, "{ path = \"sdk\",");
    symlink(&kept, format!("{folder}/target")).expect("a link");
    let mut ship = command(&nodes, "machine ship main errands --reset");
    ship.current_dir(&place);
    run_program(ship).await;
    let add = r#"{"add":{"task":"sweep"}}"#;
    assert_eq!(
        said(&nodes, &["machine", "call", "main", "--raw", add], 0).await,
        "1"
    );
    let status = said(&nodes, "status", 0).await;
    assert_contains!(status, "state machine: errands 1.0.0");

    // The file that cargo has built is wrapped into the same component.
    let core = format!("{folder}/target/wasm32-unknown-unknown/release/errands.wasm");
    let id = said(
        &nodes,
        &["module", "upload", &format!("{folder}/errands.wasm")],
        0,
    )
    .await;
    assert_eq!(said(&nodes, &["module", "upload", &core], 0).await, id);
    for add in [
        &["machine", "add", "one", &core][..],
        &["machine", "ship", "two", &core],
    ] {
        assert_eq!(
            said(&nodes, add, 0).await,
            format!("{} is active\n", id.trim())
        );
    }

    let test = async || {
        let mut test = Command::new("cargo");
        test.args(["test", "--quiet", "--manifest-path"])
            .arg(place.join("errands/Cargo.toml"))
            .env("CARGO_TARGET_DIR", &kept);
        rkv_tests::use_shared_macros(&mut test);
        let tested = run_program(test).await;
        assert_contains!(tested, "test result: ok");
    };
    test().await;
    let folder_of = |file: &str| place.join("errands").join(file);
    let first = fs::read_to_string(folder_of("src/lib.rs")).expect("a first version");
    let second = fs::read_to_string(folder_of("version-2.rs")).expect("a second version");
    // A common mistake: the module cannot read its own schema, so a restart would fail.
    let slip = second.replace("vec![1, 2]", "vec![1]");
    fs::write(folder_of("src/lib.rs"), slip).expect("writes");
    for (ship, reason) in [
        (
            &["machine", "ship", "main", folder][..],
            "refuses its own snapshot",
        ),
        (
            &["machine", "ship", "main", folder, "--unchecked"],
            "cannot read the snapshot",
        ),
    ] {
        assert_contains!(warned(&nodes, ship, 1).await, reason);
    }
    fs::write(folder_of("src/lib.rs"), "fn broken(").expect("writes");
    let errors = warned(&nodes, &["machine", "ship", "main", folder], 1).await;
    assert_contains!(errors, "\n1 | fn broken(\n");

    fs::write(folder_of("src/lib.rs"), second).expect("writes");
    // A new version makes the lock file out of date.
    let manifest = fs::read_to_string(folder_of("Cargo.toml")).expect("a manifest");
    fs::write(folder_of("Cargo.toml"), manifest.replace("1.0.0", "2.0.0")).expect("writes");
    said(&nodes, &["module", "build", folder], 0).await;
    test().await;
    said(&nodes, &["machine", "ship", "main", folder], 0).await;
    let query = async |query| said(&nodes, &["machine", "query", "main", "--raw", query], 0).await;
    assert_eq!(query("\"open\"").await, r#"{"1":"sweep"}"#);
    said(&nodes, r#"machine call main --raw {"finish":{"id":1}}"#, 0).await;
    assert_eq!(query("\"finished\"").await, "1");
    slips_are_found_with_the_log(&nodes, folder, &first).await;
}

/// These mistakes show only with real commands from the log, because random bytes are not valid commands. The machines
/// `one` and `two` run the `first` version. Part of the test above, which has compiled the dependencies.
async fn slips_are_found_with_the_log(nodes: &[SocketAddr], folder: &str, first: &str) {
    let signed = first
        .replace("last: u64", "last: i64")
        .replace("(self.last", "(self.last as u64");
    let careless = first.replace(
        "remove(&id)",
        "remove(&id).or_else(|| { self.last += 1; None })",
    );
    let mut told = Vec::new();
    for (machine, source) in [("one", signed), ("two", careless)] {
        for (command, code) in [
            (r#"{"add":{"task":"a"}}"#, 0),
            (r#"{"finish":{"id":7}}"#, 1),
        ] {
            said(nodes, &["machine", "call", machine, "--raw", command], code).await;
        }
        fs::write(format!("{folder}/src/lib.rs"), source).expect("writes");
        let ship = ["machine", "ship", machine, folder, "--unchecked"];
        told.push(warned(nodes, &ship, 0).await);
    }
    assert!(told[0].contains("lead to another state"), "{told:?}");
    assert!(told[1].contains("refuses change its state"), "{told:?}");
}

#[tokio::test]
async fn backup_writes_a_file_and_get_fails_on_an_unreachable_node() {
    let cluster = Cluster::start(1).await;
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("backup.rkv");
    said(&cluster, &["backup", file.to_str().expect("a path")], 0).await;
    assert!(fs::metadata(&file).expect("a file").len() > 1_000);
    let nobody = ["127.0.0.1:1".parse().expect("an address")];
    said(&nobody, &["get", "a", "--timeout", "1s"], 1).await;
}
