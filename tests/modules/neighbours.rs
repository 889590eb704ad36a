//! What state machines share, while one of them is in trouble: snapshots, repairs, rights and the process.

use futures::future::join_all;
use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, assert_contains};
use serde_json::{Value, json};

use crate::deadly::{POISON, supervise};
use crate::guests::{faulty, jobs};
use crate::machines::start;

const ROOT: [(&str, &str); 1] = [("authorization", "Basic cm9vdDpzZWNyZXQ=")];

/// One node with a counter beside the store.
async fn start_one(name: &str, flags: &[&str]) -> (Cluster, Client) {
    let (cluster, client) = Cluster::single(flags).await;
    client.add_machine(name, faulty(), "").await;
    (cluster, client)
}

/// Makes the leader ask for a snapshot, as it does after each activation in the main machine. Waits until it is written.
pub(crate) async fn take_snapshot(client: &Client) {
    let overview: Value = client.get_json("/fsm").await;
    let module = overview["active"]["module"].as_str().expect("a module");
    let fuel = overview["active"]["limits"]["fuel_per_entry"]
        .as_u64()
        .expect("a limit");
    let target = format!("/fsm/activate?module={module}&fuel={}", fuel + 1);
    let switched: Value = client.post_ok(&target, "").await.json();
    let index = switched["index"].as_u64().expect("an index");
    client.wait_for_snapshot(index).await;
}

async fn require_users(client: &Client) {
    client.post("/users/root", "secret").await.expect(200);
    client.enable_auth().await;
}

/// The snapshot listed the machine and did not have its state, so the node never started again.
#[tokio::test]
async fn a_follower_restarts_after_a_machine_is_removed_between_a_checkpoint_and_its_snapshot() {
    let (mut cluster, client) = start(&["stays", "goes"], &["--snapshot-entries", "40"]).await;
    let id = cluster.follower().await;
    // So it gets both entries at once.
    cluster.node_mut(id).kill9();
    for _ in 0..40 {
        client.command("stays", "add").await;
    }
    client.wait_for_snapshot(1).await;
    client.delete("/machines/goes").await.expect(200);
    cluster.restart(id).await;
    let follower = cluster.client(id);
    follower.wait_for_snapshot(1).await;
    cluster.restart_with(id, None).await;
    assert_eq!(follower.query("stays", "get").await, "40");
}

/// Each trap replaced the instance from which the state was being read.
#[tokio::test]
#[ignore = "needs much time"]
async fn snapshots_succeed_while_queries_of_a_large_machine_keep_trapping() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    // The query also exceeds the tenfold fuel of its last attempt.
    client.add_machine("jobs", jobs(), "&fuel=2000000").await;
    let job = json!({ "add": { "task": "x".repeat(100_000) } }).to_string();
    for _ in 0..40 {
        client.command("jobs", &job).await;
    }
    let too_long = " ".repeat(4_000_000) + "\"open\"";
    let traps = (0..4).map(async |_| {
        loop {
            let answer = client.post("/machines/jobs/query?consistency=stale", too_long.clone());
            assert_eq!(answer.await.problem(422).code, "trapped");
        }
    });
    let snapshots = async {
        take_snapshot(&client).await;
        client.get("/backup").await.expect(200);
    };
    tokio::select! {
        _ = join_all(traps) => {}
        () = snapshots => {}
    }
    cluster.restart_with(1, None).await;
    assert_eq!(client.command("jobs", &job).await, "41");
}

/// Its snapshot does not fit beside its state.
#[tokio::test]
#[ignore = "needs much time"]
async fn a_machine_using_over_half_its_memory_can_be_snapshotted_and_given_more_memory() {
    let (_cluster, client) = Cluster::single(&[]).await;
    client.add_machine("jobs", jobs(), "&memory_mb=16").await;
    take_snapshot(&client).await;
    let job = json!({ "add": { "task": "x".repeat(100_000) } }).to_string();
    for _ in 0..100 {
        client.command("jobs", &job).await;
    }
    take_snapshot(&client).await;
    assert_eq!(client.get("/readyz").await.text(), "ok\n");

    let module = client.module_of("jobs").await;
    let more = format!("/machines/jobs/activate?module={module}&memory_mb=128");
    client.post_ok(&more, "").await;
    assert_eq!(client.command("jobs", &job).await, "101");
}

/// The wrong state stayed in the node's snapshots, and was back after a restart.
#[tokio::test]
async fn a_repaired_machine_keeps_the_correct_state_after_a_restart() {
    // The snapshot comes before the difference is found.
    let (mut cluster, client) = start(&["one", "two"], &["--checkpoint-interval-ms", "2000"]).await;
    let id = cluster.follower().await;
    cluster
        .restart_with(id, Some("command-garbled=1*return->off"))
        .await;
    let wrong = cluster.client(id);
    client.command("one", "add").await;
    take_snapshot(&client).await;
    client.command("two", "add").await;
    eventually("the machine was repaired", async || {
        let one = &wrong.stats().await.machines["one"];
        check(one.repairs > 0 && one.quarantine.is_none(), || {
            format!("{one:?}")
        })
    })
    .await;
    assert_eq!(wrong.query("one", "get").await, "1");
    cluster.restart_with(id, None).await;
    for machine in ["one", "two"] {
        assert_eq!(wrong.query(machine, "get").await, "1");
    }
    cluster.assert_equal_digests().await;
}

/// Each start deleted the crash record of a machine that its snapshot did not have.
#[tokio::test]
async fn a_command_that_crashes_the_node_is_skipped_in_a_new_machine() {
    let (mut cluster, client) = start_one("old", &["--checkpoint-interval-ms", "200"]).await;
    take_snapshot(&client).await;
    cluster.restart_with(1, Some(POISON)).await;
    client.add_machine("new", faulty(), "").await;
    client.command("new", "add").await;
    let sent = client.try_send(Method::POST, "/machines/new/apply", "add poison");
    assert!(sent.await.is_err());
    eventually("the machine serves again", async || {
        supervise(&mut cluster);
        let asked = client.try_send(Method::POST, "/machines/new/query", "get");
        let answer = asked.await.map_err(|error| error.to_string())?;
        check(answer.text() == "1", || answer.to_string())
    })
    .await;
}

#[tokio::test]
async fn a_spinning_main_machine_blocks_neither_role_changes_nor_other_machines() {
    let (mut cluster, client) = start_one("good", &["--request-timeout-ms", "3000"]).await;
    let module = client.module_of("good").await;
    let slow = format!("/fsm/activate?module={module}&state=reset&fuel=100000000000");
    client.post_ok(&slow, "").await;
    require_users(&client).await;
    let post = async |path, body| client.send_with(Method::POST, path, &ROOT, body).await;
    post("/fsm/apply", "spin").await.expect(504);
    post("/roles/new", "").await.expect(200);
    assert_eq!(
        post("/machines/good/apply", "add").await.expect(200).text(),
        "1"
    );
    cluster.node_mut(1).kill9();
}

#[tokio::test]
async fn a_quarantine_ends_the_streams_of_its_machine_and_no_other() {
    let (mut cluster, client) = start_one("bad", &[]).await;
    client.add_machine("good", faulty(), "").await;
    cluster
        .restart_with(1, Some("apply-fails=2*return->off"))
        .await;
    let listen = async |path: &str| client.listen(&format!("{path}/events"), None).await;
    client.query("good", "get").await;
    let mut good = listen("/machines/good").await.expect("a stream");
    for machine in ["/machines/bad", "/fsm"] {
        let mut events = listen(machine).await.expect("a stream");
        client
            .post(&format!("{machine}/apply"), "add")
            .await
            .problem(504);
        assert_eq!(events.next().await.event, "failed");
        assert_eq!(
            listen(machine).await.err().map(|answer| answer.status),
            Some(503)
        );
        let ready = client.get("/readyz").await;
        assert_contains!(ready.text(), "[!]machine bad: quarantine");
    }
    cluster.node(1).wait_for_log("has halted").await;
    let log = cluster.node(1).log();
    let halted = log.lines().find(|line| line.contains("has halted"));
    assert!(
        halted.expect("a line").contains(r#""machine":"bad""#),
        "{log}"
    );
    client.command("good", "emit 1").await;
    assert_eq!(good.next().await.json().key, "emitted");
    listen("/machines/good").await.expect("a stream");
}

#[tokio::test]
async fn an_event_stream_ends_when_its_machine_is_removed_or_access_is_lost() {
    let (_cluster, client) = start_one("goes", &[]).await;
    client.add_machine("stays", faulty(), "").await;
    let listen = async |path| client.stream(path).await;
    let mut goes = listen("/machines/goes/events").await;
    let mut stays = listen("/machines/stays/events").await;
    client.delete("/machines/goes").await.expect(200);
    // The position of the removal may arrive first.
    let mut last = goes.next().await;
    while last.event != "failed" {
        last = goes.next().await;
    }
    assert!(last.data.contains("was removed"), "{last:?}");
    require_users(&client).await;
    let emitted = client.send_with(Method::POST, "/machines/stays/apply", &ROOT, "emit 1");
    emitted.await.expect(200);
    assert_eq!(stays.next().await.event, "failed");
}

/// Each machine kept its own connections to the leader. After two busy ones, the leader accepted no more from that node.
#[tokio::test]
async fn a_follower_forwards_a_burst_of_concurrent_commands_to_each_of_six_machines() {
    const CLIENTS: usize = 64;
    let names = ["one", "two", "three", "four", "five", "six"];
    let (mut cluster, _) = start(&names, &["--request-timeout-ms", "20000"]).await;
    let follower = cluster.follower().await;
    let client = cluster.client(follower);
    for name in names {
        let target = format!("/machines/{name}/apply");
        let commands = (0..CLIENTS).map(|_| client.send(Method::POST, &target, "add"));
        for answer in join_all(commands).await {
            answer.expect(200);
        }
        assert_eq!(client.query(name, "get").await, CLIENTS.to_string());
    }
    client.send(Method::PUT, "/keys/a", "1").await.expect(200);
}
