//! Several state machines over one log: each has its own state, module and troubles.

use futures::future::join_all;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, assert_contains};
use serde::Deserialize;
use serde_json::Value;

use crate::guests::{faulty, ledger, upload};

/// Low limits, so that endless loops and allocations end soon.
const LIMITS: &str = "fuel=50000000&memory_mb=64";

#[derive(Debug, Deserialize)]
struct Listed {
    machine: String,
    name: Option<String>,
}

/// Three nodes with these machines beside the main one, each a counter that fails on command.
pub(crate) async fn start(names: &[&str], flags: &[&str]) -> (Cluster, Client) {
    let mut cluster = Cluster::start_with(3, flags).await;
    let module = upload(&mut cluster, faulty()).await;
    let client = cluster.leader_client().await;
    for name in names {
        let added = add(&client, name, &module).await;
        assert_eq!(added, 201, "{name}");
    }
    (cluster, client)
}

async fn add(client: &Client, name: &str, module: &str) -> u16 {
    let target = format!("/machines/{name}?module={module}&{LIMITS}");
    client
        .follow(reqwest::Method::PUT, &target, "")
        .await
        .status
}

async fn listed(client: &Client) -> Vec<Listed> {
    client.get_json("/machines").await
}

#[tokio::test]
async fn machines_have_their_own_states_modules_and_events() {
    let (mut cluster, client) = start(&["one", "two"], &[]).await;
    let books = upload(&mut cluster, ledger()).await;
    assert_eq!(add(&client, "books", &books).await, 201);
    assert_eq!(add(&client, "books", &books).await, 200, "repeated");
    // Each of them would begin with an empty state.
    let together = join_all((0..4).map(|_| add(&client, "together", &books))).await;
    assert_eq!(together.iter().filter(|status| **status == 201).count(), 1);
    let other = listed(&client).await;
    let names: Vec<&str> = other.iter().map(|listed| listed.machine.as_str()).collect();
    assert_eq!(names, ["main", "books", "one", "together", "two"]);
    assert_eq!(other[1].name.as_deref(), Some("ledger"));

    client.put("key", "value").await;
    for expected in ["1", "2"] {
        assert_eq!(client.command("one", "add").await, expected);
    }
    assert_eq!(client.command("two", "add").await, "1");
    for id in cluster.ids() {
        let client = cluster.client(id);
        assert_eq!(client.query("one", "get").await, "2");
        assert_eq!(client.query("two", "get").await, "1");
        client.assert_value("key", "value").await;
    }

    // Also a machine that has had no command for a while.
    eventually("all digests name the same entry", async || {
        let stats = client.stats().await;
        let all = stats.machines.into_values().chain([stats.fsm]);
        let marks: Vec<_> = all
            .map(|machine| machine.digest.expect("a digest"))
            .collect();
        let is_same = marks.iter().all(|mark| mark.index == marks[0].index);
        check(is_same, || format!("{marks:?}"))
    })
    .await;

    let metrics = client.get("/metrics").await.expect(200);
    let info = r#"rkv_fsm_module_info{machine="books",name="ledger","#;
    assert_contains!(metrics.text(), info);

    let mut events = client.stream("/machines/two/events").await;
    client.command("one", "emit 1").await;
    let of_other = client.stats().await.last_log_index;
    client.command("two", "emit 1").await;
    let event = events.next().await.json();
    assert_eq!(event.key, "emitted");
    // The stream of one machine has no events of another, which came first.
    assert!(Some(event.index) > of_other);

    // Each is replaced alone.
    let reset = format!("/machines/one/activate?module={books}&state=reset");
    client.post_ok(&reset, "").await;
    client.post("/machines/one/apply", "add").await.problem(422);
    assert_eq!(client.command("two", "add").await, "2");
    client
        .post_ok("/machines/one/rollback?state=previous", "")
        .await;
    assert_eq!(client.query("one", "get").await, "2");
    cluster.assert_equal_digests().await;
}

/// From the log, from snapshots, and on a node that joins.
#[tokio::test]
#[ignore = "needs much time"]
async fn machines_survive_restarts_and_reach_new_nodes() {
    let flags = ["--snapshot-entries", "30", "--keep-entries", "5"];
    let (mut cluster, client) = start(&["one", "two"], &flags).await;
    let mut counts = [0, 0];
    for round in 0..3 {
        for n in 0..40 {
            let machine = (n + round) % 2;
            counts[machine] += 1;
            let count = client.command(["one", "two"][machine], "add").await;
            assert_eq!(count, counts[machine].to_string());
            client.put(&format!("key-{n}"), round.to_string()).await;
        }
        if round == 1 {
            cluster.grow_to(4).await;
            continue;
        }
        cluster.kill_and_start_all();
        cluster.ready().await;
    }
    for id in cluster.ids() {
        let client = cluster.client(id);
        for (machine, count) in ["one", "two"].into_iter().zip(counts) {
            assert_eq!(client.query(machine, "get").await, count.to_string());
        }
        let purged = client.stats().await.purged_index;
        assert!(purged > Some(30), "{purged:?}");
    }
    cluster.assert_equal_digests().await;
}

/// It was ready as soon as the entries were in the machine's queue.
#[tokio::test]
#[ignore = "needs much time"]
async fn a_new_node_is_ready_only_when_a_slow_machine_has_caught_up() {
    let (mut cluster, client) = Cluster::single(&[]).await;
    // The last attempt of a command gets ten times this fuel.
    client
        .add_machine("slow", faulty(), "&fuel=300000000")
        .await;
    // More than one batch, so that the machine shows its module before it gets to the slow command.
    for _ in 0..22 {
        join_all((0..50).map(|_| client.command("slow", "add"))).await;
    }
    let spun = client.post_until_final("/machines/slow/apply", "spin");
    spun.await.problem(422);
    let id = cluster.start_new_node();
    let new = cluster.client(id);
    new.wait_for("/readyz").await;
    let stats: Value = new.get_json("/stats").await;
    assert_eq!(stats["machines"]["slow"]["traps"], 1, "{stats}");
}

/// The spinning command is still running when the others are answered.
#[tokio::test]
async fn a_trapping_or_spinning_machine_does_not_delay_other_machines() {
    let (mut cluster, client) = start(&["bad", "good"], &[]).await;
    let target = "/machines/bad/apply";
    for trouble in ["panic", "spin", "recurse", "eat"] {
        client.post_until_final(target, trouble).await.problem(422);
        client.command("good", "add").await;
    }
    client.command("bad", "panic-in 1").await;
    client.command("good", "add").await;

    // Enough fuel for minutes.
    let module = listed(&client).await;
    assert!(module.iter().any(|listed| listed.machine == "bad"));
    let module = &client.module_of("bad").await;
    let slow = format!("/machines/bad/activate?module={module}&state=reset&fuel=100000000000");
    client.post_ok(&slow, "").await;
    let mut spinning = Box::pin(client.post(target, "spin"));
    for count in 6..40 {
        client.put("key", "value").await;
        tokio::select! {
            biased;
            answer = &mut spinning => panic!("it has ended: {answer}"),
            answer = client.command("good", "add") => assert_eq!(answer, count.to_string()),
        }
    }
    cluster.kill_each(&cluster.ids());
}

#[tokio::test]
async fn a_removed_machine_returns_404_and_a_forced_removal_deletes_its_files() {
    let (mut cluster, client) = start(&["jobs"], &[]).await;
    let module = client.module_of("jobs").await;
    client.command("jobs", "add").await;
    let uploaded = format!("/fsm/modules/{module}");
    client.delete(&uploaded).await.problem(409);
    client.delete("/machines/main").await.problem(400);
    client.delete("/machines/jobs").await.expect(200);
    let gone = client
        .post("/machines/jobs/apply", "add")
        .await
        .problem(404);
    assert_eq!(gone.code, "no_such_machine");
    client.delete("/machines/jobs").await.expect(200);
    client.delete("/machines/never").await.problem(404);
    assert_eq!(add(&client, "jobs", &module).await, 201);
    assert_eq!(client.command("jobs", "add").await, "1");
    client.delete("/machines/jobs?force=true").await.expect(200);
    client.delete("/kept/jobs").await.expect(200);
    client.delete(&uploaded).await.expect(200);
    cluster.assert_equal_digests().await;
    for id in cluster.ids() {
        let folder = cluster.data_dir(id).join("machines");
        eventually("its files are deleted", async || {
            let left = std::fs::read_dir(&folder).map_or(0, Iterator::count);
            check(left == 0, || format!("{left} folders"))
        })
        .await;
    }
}

/// Each of them has a part in the snapshots and backups that are being written at that time.
#[tokio::test]
#[ignore = "needs much time"]
async fn machines_can_be_added_and_removed_during_snapshots_and_backups() {
    let flags = ["--snapshot-entries", "5", "--keep-entries", "1"];
    let (mut cluster, client) = start(&["stays"], &flags).await;
    let module = &client.module_of("stays").await;
    let backups = async {
        loop {
            let backup = client.get("/backup").await;
            // The node may still be busy with the end of the last one.
            assert!([200, 429].contains(&backup.status), "{backup}");
        }
    };
    let changes = async {
        for count in 1..=30 {
            assert_eq!(add(&client, "goes", module).await, 201);
            for machine in ["goes", "stays"] {
                client.command(machine, "add").await;
            }
            client.put("key", count.to_string()).await;
            client.delete("/machines/goes").await.expect(200);
        }
    };
    tokio::select! {
        () = changes => {}
        () = backups => {}
    }
    assert_eq!(cluster.running().len(), 3, "a node has exited");
    assert_eq!(client.query("stays", "get").await, "30");
    cluster.assert_equal_digests().await;
}

/// A machine that says much does not push out what another has said.
#[tokio::test]
async fn machines_have_their_own_logs() {
    let (_cluster, client) = start(&["one", "two"], &[]).await;
    let texts = async |path: &str| {
        let messages: Vec<Value> = client.get_json(path).await;
        let text = |message: &Value| message["text"].as_str().expect("a text").to_owned();
        messages.iter().map(text).collect::<String>()
    };
    client
        .post_until_final("/machines/one/apply", "panic")
        .await
        .problem(422);
    assert!(texts("/machines/one/log").await.contains("panicked at"));
    assert_eq!(texts("/machines/two/log").await, "");
    assert_eq!(texts("/fsm/log").await, "");
    client.get("/machines/three/log").await.problem(404);
}

#[tokio::test]
async fn invalid_machine_names_and_parameters_are_rejected() {
    let (_cluster, client) = start(&["jobs"], &[]).await;
    let module = "0".repeat(64);
    let put = async |target: String| client.follow(reqwest::Method::PUT, &target, "").await;
    put(format!("/machines/two?module={module}"))
        .await
        .problem(404);
    put("/machines/two".to_owned()).await.problem(400);
    put(format!("/machines/a%20b?module={module}"))
        .await
        .problem(400);
    put(format!("/machines/main?module={module}"))
        .await
        .problem(400);
    put(format!("/machines/two?module={module}&size=1"))
        .await
        .problem(400);
    client.get("/machines/two").await.problem(404);
    client.get("/machines/two/events").await.problem(404);
    assert_eq!(listed(&client).await.len(), 2);
}
