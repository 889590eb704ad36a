//! Contexts, leases, the shell, and long-running commands.

use std::collections::BTreeMap;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;

#[tokio::test]
async fn a_saved_context_supplies_the_endpoints_until_removed() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster)[0].to_string();
    let home = TempDir::new().expect("a folder");
    let rkv = |arguments: &[&str]| {
        // Without nodes in the environment.
        let mut command = command(&[], arguments);
        command.env("XDG_CONFIG_HOME", home.path());
        command.output().expect("it runs")
    };
    assert!(rkv(&["context", "add", "here", &nodes]).status.success());
    assert_eq!(
        rkv(&["context", "add", "x", "nonsense"]).status.code(),
        Some(2)
    );
    assert!(
        rkv(&["put", "a", "1", "--context", "here"])
            .status
            .success()
    );
    assert!(rkv(&["context", "use", "here"]).status.success());
    assert_eq!(rkv(&["get", "a"]).stdout, b"1");
    let list = format!("here\t{nodes}\t*\n");
    assert_eq!(rkv(&["context", "ls"]).stdout, list.as_bytes());
    assert!(rkv(&["context", "rm", "here"]).status.success());
    let unknown = rkv(&["get", "a", "--context", "here"]);
    assert_eq!(unknown.status.code(), Some(1), "{unknown:?}");
}

#[tokio::test]
async fn ending_a_lease_deletes_its_keys() {
    let cluster = Cluster::start(1).await;
    let id = said(&cluster, "lease new 1h", 0).await;
    let id = id.trim();
    said(&cluster, &["put", "a", "1", "--lease", id], 0).await;
    said(&cluster, &["lease", "renew", id], 0).await;
    let shown = said(&cluster, &["lease", "show", id], 0).await;
    assert!(shown.ends_with(" s\na\n"), "{shown}");
    assert_eq!(said(&cluster, "lease ls", 0).await, format!("{id}\n"));
    said(&cluster, &["lease", "end", id], 0).await;
    said(&cluster, "get a", 3).await;
    said(&cluster, &["lease", "renew", id], 1).await;
}

#[tokio::test]
async fn importing_directly_from_another_cluster_copies_all_its_keys() {
    let old = Cluster::start(1).await;
    let client = old.client(1);
    let new = Cluster::start(1).await;
    for part in 0..11 {
        let keys = (0..100).map(|number| (format!("k/{part}/{number}"), format!("{part}")));
        let keys = serde_json::json!(keys.collect::<BTreeMap<_, _>>());
        client.post("/keys", keys.to_string()).await.expect(200);
    }
    client
        .post("/keys/%C3%BC%20b", &b"\xff\0"[..])
        .await
        .expect(200);
    let (old, new) = (addresses(&old), addresses(&new));
    let from = old[0].to_string();
    let copied = said(&new, &["import", "--from", &from], 0).await;
    assert_eq!(copied, "1101 keys\n");
    assert_eq!(run(&new, &["get", "ü b"], b"").await.stdout, b"\xff\0");
    assert_eq!(said(&new, "get k/10/99", 0).await, "10");
}

/// The first release listed all keys at once and unordered, and ignored the parameters of the request.
#[tokio::test]
async fn importing_directly_from_a_server_that_lacks_pagination_copies_its_keys() {
    let new = Cluster::start(1).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let from = listener.local_addr().expect("an address").to_string();
    let serve = async {
        loop {
            let (mut stream, _) = listener.accept().await.expect("a client");
            let mut request = [0; 1_024];
            let length = stream.read(&mut request).await.expect("a request");
            let request = String::from_utf8_lossy(&request[..length]).into_owned();
            let body = match request.split(' ').nth(1) {
                Some(path) if path.starts_with("/keys?") => r#"["b","a"]"#,
                Some("/keys/a") => "1",
                Some("/keys/b") => "2",
                _ => "[]",
            };
            let length = body.len();
            let head = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}");
            let answer = format!("{head}\r\n\r\n{body}");
            stream.write_all(answer.as_bytes()).await.expect("it reads");
        }
    };
    let new = addresses(&new);
    let import = ["import", "--from", &from];
    tokio::select! {
        () = serve => {}
        copied = said(&new, &import, 0) => assert_eq!(copied, "2 keys\n"),
    }
    assert_eq!(said(&new, "ls --values", 0).await, "a\t1\nb\t2\n");
}

#[tokio::test]
async fn bench_and_top_print_statistics_and_bench_deletes_its_keys() {
    let cluster = Cluster::start(1).await;
    for kind in [
        &["bench", "--time", "200ms"][..],
        &["bench", "--time", "200ms", "--reads"],
    ] {
        let text = said(&cluster, kind, 0).await;
        assert_contains!(text, "a second");
    }
    assert_eq!(said(&cluster, "ls", 0).await, "", "it deletes its keys");
    let top = said(&cluster, "top --times 2 --every 100ms", 0).await;
    assert_eq!(top.matches("Leader").count(), 2, "{top}");
}

/// `script` gives it a terminal.
#[tokio::test]
async fn rkv_without_arguments_starts_an_interactive_shell_only_on_a_terminal() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let home = TempDir::new().expect("a folder");
    let program = command(&nodes, &[]).get_program().to_owned();
    let program = program.to_str().expect("a path");
    let mut script = Command::new("script");
    script
        .args(["--quiet", "--command"])
        // `script` does not always return the exit code of its command.
        .arg(format!("'{program}'; echo ended with $?"))
        .arg("/dev/null")
        .env("RKV_ENDPOINTS", nodes[0].to_string())
        .env("XDG_STATE_HOME", home.path())
        // Turns off line editing, which could discard input that arrives early.
        .env("TERM", "dumb")
        // Colours would depend on the environment: clap also writes them where `CI` is set.
        .env("NO_COLOR", "1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = script.spawn().expect("it starts");
    let mut stdin = child.stdin.take().expect("a pipe");
    let lines = b"put 'a b' \"1 2\"\nnonsense\nget 'a b' -o json\nexit\n";
    stdin.write_all(lines).expect("it reads");
    let ended = tokio::task::spawn_blocking(|| child.wait_with_output());
    let output = ended.await.expect("a thread").expect("it ends");
    drop(stdin);
    let text = String::from_utf8_lossy(&output.stdout);
    assert_contains!(text, "ended with 0", "\"value\":\"1 2\"");
    assert_contains!(text, "unrecognized subcommand 'nonsense'");
    // Without a terminal, a missing command is a usage error.
    said(&nodes, &[], 2).await;
}

#[tokio::test]
#[ignore = "needs much time"]
async fn module_dev_reloads_the_module_when_its_file_changes() {
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("machine.wasm");
    fs::write(&file, guest("rkv-example-ledger")).expect("writes");
    let developing = command(&[], &["module", "dev", file.to_str().expect("a path")]);
    let mut developing = Process::spawn(developing, &folder.path().join("log")).expect("it starts");
    let node = until("the node is ready", COMPILE_TIMEOUT, async || {
        let log = developing.log();
        let address = log.split_once("RKV_ENDPOINTS=").map(|(_, rest)| rest);
        let address = address.and_then(|rest| rest.lines().next()?.parse::<SocketAddr>().ok());
        address.ok_or(log)
    });
    let nodes = [node.await];
    let open = ["machine", "call", "ledger", "--raw", OPEN];
    assert_eq!(said(&nodes, &open, 0).await, r#"{"alice":0}"#);
    said(&nodes, "put beside 1", 0).await;
    fs::write(&file, b"half of a file").expect("writes");
    let expect = async |text: &str| {
        developing.wait_for_log(text, COMPILE_TIMEOUT).await;
    };
    expect("rkv: ").await;
    fs::write(&file, guest("rkv-example-lock")).expect("writes");
    expect("begins with an empty one").await;
    expect("is active").await;
    let machines = said(&nodes, "machine ls", 0).await;
    assert_contains!(machines, "\tlock ");
    let exit = developing.stop().await;
    assert!(exit.status.success(), "{}", exit.log);
    said(&nodes, "status --timeout 1s", 1).await;
}

/// The log includes the text of a panic, which the response to the command omits.
#[tokio::test]
async fn machine_logs_shows_the_panic_message_of_a_module() {
    let cluster = Cluster::start(1).await;
    let file = &component(&cluster, "rkv-faulty");
    let line = format!("module check {file} -- --count 10");
    said(&cluster, &line, 0).await;
    let no_module = &cluster.write_file("log", "x");
    said(&cluster, &["module", "check", no_module], 1).await;
    said(&cluster, &["machine", "ship", "main", file, "--reset"], 0).await;
    let trapped = run(&cluster, "machine call main --raw panic", b"").await;
    assert_eq!(trapped.status.code(), Some(1), "{trapped:?}");
    let log = said(&cluster, "machine logs main", 0).await;
    assert_contains!(log, "\terror\t", "panicked at");
    let json = said(&cluster, "machine logs main -o json", 0).await;
    let last: Value = serde_json::from_str(json.lines().last().expect("a line")).expect("JSON");
    let after = format!("/fsm/log?after={}", last["id"]);
    assert_eq!(said(&cluster, &["api", "GET", &after], 0).await, "[]");
}

/// Regression: only the shell was terminated, and its child kept running without the lock.
#[tokio::test]
async fn stopping_rkv_lock_terminates_all_child_processes_and_releases_the_lock() {
    let cluster = Cluster::start(1).await;
    let folder = TempDir::new().expect("a folder");
    let script = "echo begins; sleep 1000; echo goes on";
    let holding = command(&cluster, &["lock", "job", "--", "sh", "-c", script]);
    let mut holding = Process::spawn(holding, &folder.path().join("log")).expect("it starts");
    holding.wait_for_log("begins", TIMEOUT).await;
    let exit = holding.stop().await;
    assert_eq!((exit.status.code(), &exit.log[..]), (Some(124), "begins\n"));
    // The lock is free, and no `sleep` has the log file open any more.
    said(&cluster, "lock job -- true", 0).await;
    let log = folder.path().join("log");
    let mut find = Command::new("sh");
    find.arg("-c")
        .arg("ls -l /proc/[0-9]*/fd 2>/dev/null | grep -F \"$0\" || true")
        .arg(&log);
    assert_eq!(run_program(find).await, "");
}
