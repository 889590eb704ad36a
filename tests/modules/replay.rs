//! Dry runs also replay the newest commands, with the active module and with the new one.

use reqwest::Method;
use rkv_tests::wait::{check, eventually};
use rkv_tests::{Client, Cluster, assert_contains};
use serde::Deserialize;
use serde_json::Value;

use crate::guests::{faulty, faulty_next, upload};

#[derive(Debug, Deserialize)]
struct Replay {
    from: u64,
    to: u64,
    commands: u64,
    differences: u64,
    first: Vec<Difference>,
    old_ms: Option<u64>,
    new_ms: Option<u64>,
    reason: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Difference {
    index: u64,
    what: String,
    old: String,
    new: String,
}

impl Replay {
    /// What differs, without the log indexes.
    fn found(&self) -> Vec<(&str, &str, &str)> {
        let found = self.first.iter();
        found
            .map(|found| (&found.what[..], &found.old[..], &found.new[..]))
            .collect()
    }
}

/// A cluster and two modules that read each other's state.
struct Versions {
    cluster: Cluster,
    leader: u64,
    /// The active module.
    old: String,
    new: String,
}

impl Versions {
    async fn start(size: u64, flags: &[&str]) -> Self {
        let mut cluster = Cluster::start_with(size, flags).await;
        let old = upload(&mut cluster, faulty()).await;
        let new = upload(&mut cluster, faulty_next()).await;
        let leader = cluster.leader().await;
        let versions = Self {
            cluster,
            leader,
            old,
            new,
        };
        versions.activate(&versions.old, "&state=reset").await;
        versions
    }

    fn client(&self) -> Client {
        self.cluster.client(self.leader)
    }

    async fn activate(&self, module: &str, how: &str) {
        // Endless loops end soon.
        let target = format!("/fsm/activate?module={module}&fuel=50000000&memory_mb=64{how}");
        self.client().post_ok(&target, "").await;
    }
}

/// Sends commands whatever their answers are.
async fn apply_all(client: &Client, machine: &str, commands: &[&str]) {
    for command in commands {
        let target = format!("{machine}/apply");
        let answer = client.post_until_final(&target, command.to_string()).await;
        assert!([200, 422].contains(&answer.status), "{command}: {answer}");
    }
}

async fn dry_run(client: &Client, machine: &str, module: &str, query: &str) -> Value {
    let target = format!("{machine}/modules/{module}/dry-run{query}");
    let answer = client.post(&target, "").await.expect(200).json::<Value>();
    assert_eq!(answer["accepted"], true, "{answer}");
    answer
}

async fn replay(client: &Client, machine: &str, module: &str, query: &str) -> Replay {
    let mut answer = dry_run(client, machine, module, query).await;
    let replay = serde_json::from_value(answer["replay"].take());
    replay.unwrap_or_else(|error| panic!("{error}: {answer}"))
}

const REFUSED: &str = "refused: refused as asked (code 1)";
const PANICKED: &str = "the module panicked or aborted";

#[tokio::test]
async fn a_replay_with_the_same_module_reports_no_differences() {
    let versions = Versions::start(1, &[]).await;
    let client = versions.client();
    let commands = [
        "add", "refuse", "emit 3", "panic", "add", "spin", "who", "add",
    ];
    apply_all(&client, "/fsm", &commands).await;
    for _ in 0..2 {
        let headers = [("idempotency-key", "once")];
        let answer = client
            .send_with(Method::POST, "/fsm/apply", &headers, "add")
            .await;
        assert_eq!(answer.expect(200).text(), "4");
    }
    let replay = replay(&client, "/fsm", &versions.old, "").await;
    assert_eq!((replay.commands, replay.differences), (10, 0), "{replay:?}");
    assert!(
        replay.to - replay.from >= 9 && replay.reason.is_none(),
        "{replay:?}"
    );
    assert!(
        replay.old_ms.is_some() && replay.new_ms.is_some(),
        "{replay:?}"
    );
}

#[tokio::test]
async fn a_replay_with_a_new_version_reports_each_differing_result() {
    let versions = Versions::start(1, &[]).await;
    let client = versions.client();
    let commands = [
        "add", "refuse", "emit 1", "who", "add", "emit 2", "panic", "add",
    ];
    apply_all(&client, "/fsm", &commands).await;
    let forth = replay(&client, "/fsm", &versions.new, "").await;
    let expected = [
        ("answer", REFUSED, "accepted"),
        ("events", "emitted: 0", "emitted: 0, emitted: 1"),
        ("trap", "nobody", PANICKED),
    ];
    assert_eq!(forth.found(), expected, "{forth:?}");
    assert_eq!((forth.commands, forth.differences), (8, 3), "{forth:?}");
    let indexes = forth.first.iter().map(|found| found.index);
    assert!(
        indexes.is_sorted_by(|left, right| left < right),
        "{forth:?}"
    );

    // The state that the activation replaced is kept, so the commands after it can be replayed.
    versions.activate(&versions.new, "").await;
    apply_all(&client, "/fsm", &["add", "refuse", "who"]).await;
    let back = eventually("the replaced state is written", async || {
        // An entry after the last byte makes it usable.
        apply_all(&client, "/fsm", &["add"]).await;
        let back = replay(&client, "/fsm", &versions.old, "").await;
        check(back.reason.is_none(), || format!("{back:?}"))?;
        Ok(back)
    })
    .await;
    let expected = [
        ("answer", "accepted", REFUSED),
        ("trap", PANICKED, "nobody"),
    ];
    assert_eq!(back.found(), expected, "{back:?}");
    assert!(back.from > forth.to, "{back:?}");
}

#[tokio::test]
async fn repeated_traps_abort_the_replay_without_affecting_the_live_state() {
    let versions = Versions::start(1, &[]).await;
    let client = versions.client();
    apply_all(&client, "/fsm", &["add"]).await;
    apply_all(&client, "/fsm", &["who"; 12]).await;
    let replay = replay(&client, "/fsm", &versions.new, "").await;
    assert_eq!(replay.commands, 11, "{replay:?}");
    assert_eq!(replay.differences, 10, "{replay:?}");
    assert!(
        replay
            .found()
            .iter()
            .all(|found| *found == ("trap", "nobody", PANICKED))
    );
    let reason = replay.reason.expect("a reason");
    assert_contains!(reason, "the new module", "trapped");
    assert_eq!(
        client.post("/fsm/query", "get").await.expect(200).text(),
        "1"
    );
}

#[tokio::test]
async fn a_replay_changes_nothing_on_its_node() {
    let flags = ["--snapshot-entries", "20", "--keep-entries", "2"];
    let mut versions = Versions::start(3, &flags).await;
    let client = versions.client();
    apply_all(&client, "/fsm", &["add", "emit 1", "who", "panic", "add"]).await;
    versions.cluster.wait_until_applied().await;
    let node = versions.cluster.follower().await;
    let tried = versions.cluster.client(node);
    let mut events = tried.stream("/fsm/events").await;
    let traps = async || {
        let fsm: Value = tried.get_json("/fsm").await;
        let nodes = fsm["nodes"].as_array().expect("nodes").clone();
        nodes
            .into_iter()
            .map(|node| node["traps"].clone())
            .collect::<Vec<_>>()
    };
    let before = traps().await;
    let replay = replay(&tried, "/fsm", &versions.new, "").await;
    assert!(replay.differences > 0, "{replay:?}");
    assert_eq!(traps().await, before);

    apply_all(&client, "/fsm", &["emit 3"]).await;
    let next = events.take(3).await;
    assert!(
        next.iter().all(|event| event.json().index > replay.to),
        "{next:?}"
    );
    for count in 3..60 {
        let answer = client.apply("add").await;
        assert_eq!(answer.expect(200).text(), count.to_string());
    }
    versions.cluster.assert_equal_digests().await;
}

#[tokio::test]
async fn the_newest_commands_are_replayed_from_a_snapshot() {
    let flags = ["--snapshot-entries", "40", "--keep-entries", "2"];
    let versions = Versions::start(1, &flags).await;
    let client = versions.client();
    apply_all(&client, "/fsm", &["refuse"]).await;
    // The log is kept from the older of two snapshots, and a quick burst of commands leads to only one.
    let mut sent = 1;
    eventually("the log has lost the first commands", async || {
        apply_all(&client, "/fsm", &["add"; 50]).await;
        sent += 50;
        let all = replay(&client, "/fsm", &versions.new, "?commands=100000").await;
        check(all.commands < sent && all.differences == 0, || {
            format!("{all:?}")
        })
    })
    .await;
    apply_all(&client, "/fsm", &["refuse", "add", "refuse", "add"]).await;
    let last = replay(&client, "/fsm", &versions.new, "?commands=3").await;
    assert_eq!((last.commands, last.differences), (3, 1), "{last:?}");
    assert!(
        (last.from + 1..last.to).contains(&last.first[0].index),
        "{last:?}"
    );
}

#[tokio::test]
async fn the_commands_parameter_limits_how_many_commands_a_dry_run_replays() {
    let versions = Versions::start(1, &[]).await;
    let client = versions.client();
    let none = dry_run(&client, "/fsm", &versions.new, "").await;
    assert!(none.get("replay").is_none(), "no command yet: {none}");
    apply_all(&client, "/fsm", &["refuse", "add", "add"]).await;
    let off = dry_run(&client, "/fsm", &versions.new, "?commands=0").await;
    assert!(off.get("replay").is_none(), "{off}");
    for (query, commands, differences) in [("?commands=2", 2, 0), ("?commands=100000", 3, 1)] {
        let replay = replay(&client, "/fsm", &versions.new, query).await;
        assert_eq!(replay.commands, commands, "{replay:?}");
        assert_eq!(replay.differences, differences, "{replay:?}");
    }
    for bad in ["100001", "-1", "many", "", "1.5"] {
        let target = format!("/fsm/modules/{}/dry-run?commands={bad}", versions.new);
        let problem = client.post(&target, "").await.problem(400);
        assert_contains!(problem.detail, "commands");
    }
}

#[tokio::test]
async fn a_dry_run_replays_only_the_commands_of_its_own_state_machine() {
    let versions = Versions::start(1, &[]).await;
    let client = versions.client();
    let target = format!("/machines/second?module={}", versions.old);
    client.send(Method::PUT, &target, "").await.expect(201);
    for _ in 0..3 {
        apply_all(&client, "/fsm", &["refuse", "add"]).await;
        apply_all(&client, "/machines/second", &["add", "emit 1"]).await;
    }
    let second = replay(&client, "/machines/second", &versions.new, "").await;
    assert_eq!((second.commands, second.differences), (6, 3), "{second:?}");
    assert!(
        second.first.iter().all(|found| found.what == "events"),
        "{second:?}"
    );
    let main = replay(&client, "/fsm", &versions.new, "").await;
    assert_eq!((main.commands, main.differences), (6, 3), "{main:?}");
    assert!(
        main.first.iter().all(|found| found.what == "answer"),
        "{main:?}"
    );
}
