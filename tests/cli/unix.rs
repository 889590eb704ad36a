//! Pipes, `-`, signals and the environment.

use std::io::{self, Read};

use super::*;

/// A pipe whose reader has ended.
fn unread() -> io::PipeWriter {
    io::pipe().expect("a pipe").1
}

#[tokio::test]
async fn a_closed_pipe_ends_the_program_without_a_message() {
    let cluster = Cluster::start(1).await;
    said(&cluster, "put a 1", 0).await;
    for arguments in [
        &["ls"][..],
        &["get", "a"],
        &["export"],
        &["backup", "-"],
        &["api", "GET", "/keys/a"],
        &["completion", "bash"],
        // These have nothing to print yet.
        &["watch", "none"],
        &["machine", "events", "main", "none"],
    ] {
        let output = command(&cluster, arguments).stdout(unread()).output();
        assert_eq!(texts(output.expect("it runs"), 141).1, "", "{arguments:?}");
    }
    let missing = command(&cluster, "get b").stderr(unread()).status();
    assert_eq!(missing.expect("it runs").code(), Some(3));

    let full = fs::File::options().write(true).open("/dev/full");
    let mut api = command(&cluster, "api GET /keys/a");
    let output = api.stdout(full.expect("a device")).output();
    texts(output.expect("it runs"), 1);
}

#[tokio::test]
async fn commands_accept_pipes_in_place_of_files() {
    let cluster = Cluster::start(1).await;
    let folder = TempDir::new().expect("a folder");
    fs::write(folder.path().join("module"), guest("rkv-example-ledger")).expect("writes");
    let script = r#"
        rkv backup - | cat > piped; rkvd restore piped --data-dir one --id 1 >&2
        rkv backup >(cat > substituted) >&2; wait $!; rkvd restore substituted --data-dir two --id 1 >&2
        rkv module check - -- --count 1 < module >&2
        cat module | rkv machine ship bank - -- --count 1 >&2
        echo '{"open":{"account":"alice"}}' | rkv machine call bank --file -
        echo '"total"' | rkv machine query bank --file -
        echo; ls"#;
    let printed = run_program(shell(&addresses(&cluster), script, folder.path())).await;
    assert_eq!(
        printed,
        "{\"alice\":0}0\nmodule\none\npiped\nsubstituted\ntwo\n"
    );
}

#[tokio::test]
async fn an_empty_environment_variable_is_treated_as_unset() {
    let cluster = Cluster::start(1).await;
    let mut put = command(&cluster, "put a 1");
    for name in ["RKV_CACERT", "RKV_CERT", "RKV_KEY", "RKV_USER", "RKV_TOKEN"] {
        put.env(name, "");
    }
    run_program(put).await;
    let told = warned(&cluster, "get a --cert a.crt", 2).await;
    assert_contains!(told, "--key");
}

#[test]
fn ctrl_c_at_the_password_prompt_restores_the_terminal_settings() {
    let folder = TempDir::new().expect("a folder");
    let line = "trap : INT; stty -g; rkv login ann; echo; stty -g";
    let script = format!("SHELL=/bin/sh script --quiet --command '{line}' /dev/null");
    let nobody = ["127.0.0.1:1".parse().expect("an address")];
    let mut shell = shell(&nobody, &script, folder.path());
    let child = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut child = child.expect("it starts");
    let mut stdin = child.stdin.take().expect("a pipe");
    let mut stdout = child.stdout.take().expect("a pipe");
    let mut shown = String::new();
    while !shown.ends_with("password of ann: ") {
        let mut byte = [0];
        stdout.read_exact(&mut byte).expect(&shown);
        shown.push(byte[0].into());
    }
    stdin.write_all(b"sec\x03").expect("it reads");
    stdout.read_to_string(&mut shown).expect("text");
    child.wait().expect("it ends");
    assert_eq!(shown.lines().next(), shown.lines().last(), "{shown}");
    assert!(!shown.contains("not available"), "{shown}");
}

/// Regression: the node of `dev` kept running, and its folder was never removed.
#[tokio::test]
#[ignore = "needs much time"]
async fn module_dev_exits_and_removes_its_temporary_files_on_sighup() {
    let folder = TempDir::new().expect("a folder");
    fs::write(folder.path().join("module"), guest("rkv-example-ledger")).expect("writes");
    // The tests themselves may run under `nohup`.
    let script = "mkdir tmp; echo $$ > pid; TMPDIR=$PWD/tmp exec env --default-signal=HUP rkv module dev module";
    let developing = shell(&[], script, folder.path());
    let mut developing = Process::spawn(developing, &folder.path().join("log")).expect("it starts");
    developing
        .wait_for_log("RKV_ENDPOINTS=", COMPILE_TIMEOUT)
        .await;
    run_program(shell(&[], "kill -HUP $(cat pid)", folder.path())).await;
    let exit = developing.exit(TIMEOUT).await;
    assert!(exit.status.success(), "{}", exit.log);
    let left = fs::read_dir(folder.path().join("tmp")).expect("a list");
    assert_eq!(left.count(), 0);
}
