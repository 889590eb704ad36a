//! A lock and its program end together.

use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use futures::future::join_all;
use rkv_client::Client;

use super::*;

const BRIEF: [&str; 3] = ["lock", "--ttl", "3s"];

/// A lock whose TTL is longer than any test.
const LASTING: [&str; 3] = ["lock", "--ttl", "1h"];

#[tokio::test]
async fn a_partitioned_lock_holder_is_terminated_before_the_next_holder_starts() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let cut_off = async |verb| {
        let (job, cable) = (Job::new(), Cable::to(&nodes).await);
        let words = [verb, "--ttl", "3s"];
        let mut owner = job.start(cable.addresses(), &words, STUBBORN).await;
        cable.cut();
        job.assert_gone_before_the_next(&nodes).await;
        assert_exit(&owner.exit(TIMEOUT).await, 124, &["the lock is lost"]);
    };
    join_all(["lock", "elect"].map(cut_off)).await;
}

#[tokio::test]
async fn a_program_that_loses_its_lock_gets_the_grace_period_to_clean_up() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let (job, cable) = (Job::new(), Cable::to(&nodes).await);
    // Longer than the default grace period.
    let script =
        r#"trap 'sleep 1.6; echo clean; exit' TERM; echo $PPID $$ > "$0"; sleep 100 & wait"#;
    let words = ["lock", "--ttl", "6s", "--grace", "3s"];
    let mut owner = job.start(cable.addresses(), &words, script).await;
    cable.cut();
    assert_exit(&owner.exit(TIMEOUT).await, 124, &["clean\n"]);
    said(&nodes, "lock a --grace 6s -- true", 2).await;
}

#[tokio::test]
async fn a_lock_is_held_beyond_its_ttl_while_being_renewed() {
    let cluster = Cluster::start(1).await;
    let arguments = "lock a --ttl 3s --grace 1ms -- sleep 4";
    said(&cluster, arguments, 0).await;
}

#[tokio::test]
async fn the_program_is_terminated_whichever_signal_kills_rkv() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let signalled = async |signal: Signal| {
        let job = Job::new();
        let words = ["lock", "--ttl", "4s", "--grace", "1s"];
        let mut owner = job.start(&nodes, &words, STUBBORN).await;
        let ended = end_by(signal, &mut owner);
        tokio::join!(ended, job.assert_gone_before_the_next(&nodes));
        let status = owner.exit(TIMEOUT).await.status;
        let in_a_shell = status.code().or(status.signal().map(|signal| 128 + signal));
        let is_request = [Signal::INT, Signal::TERM].contains(&signal);
        let expected = if is_request {
            124
        } else {
            128 + signal.as_raw()
        };
        assert_eq!(in_a_shell, Some(expected), "{signal:?}");
    };
    // The other signals behave like one of these. `contenders.rs` sends all of them.
    let signals = [
        Signal::HUP,
        Signal::INT,
        Signal::QUIT,
        Signal::ABORT,
        Signal::KILL,
        Signal::SEGV,
        Signal::TERM,
    ];
    join_all(signals.map(signalled)).await;
}

#[tokio::test]
async fn the_program_is_terminated_when_the_lock_expires_while_rkv_is_suspended() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let job = Job::new();
    let mut owner = job.start(&nodes, &BRIEF, STUBBORN).await;
    owner.pause();
    job.assert_gone_before_the_next(&nodes).await;
    owner.resume();
    assert_exit(&owner.exit(TIMEOUT).await, 124, &["the lock is lost"]);
}

#[tokio::test]
async fn rkv_terminates_the_program_if_the_guard_process_is_killed_or_suspended() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let hit = async |(signal, words): (Signal, [&str; 3])| {
        let (job, cable) = (Job::new(), Cable::to(&nodes).await);
        let mut owner = job.start(cable.addresses(), &words, STUBBORN).await;
        kill_process(job.ids().await[0], signal).expect("the guard runs");
        if signal == Signal::STOP {
            cable.cut();
        }
        job.assert_gone_before_the_next(&nodes).await;
        assert_exit(&owner.exit(TIMEOUT).await, 124, &["was ended"]);
    };
    join_all([(Signal::KILL, LASTING), (Signal::STOP, BRIEF)].map(hit)).await;
}

#[tokio::test]
async fn the_program_is_terminated_if_both_rkv_and_the_guard_process_are_killed() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let job = Job::new();
    let script = r#"echo $PPID $$ > "$0"; exec sleep 100"#;
    let mut owner = job.start(&nodes, &BRIEF, script).await;
    owner.pause();
    kill_process(job.ids().await[0], Signal::KILL).expect("the guard runs");
    owner.kill9();
    job.assert_gone_before_the_next(&nodes).await;
}

#[tokio::test]
async fn leftover_child_processes_are_terminated_before_the_lock_is_released() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let job = Job::new();
    let script = STUBBORN.replace("; wait", "; exit 7");
    let mut owner = job.start(&nodes, &LASTING, &script).await;
    job.assert_gone_before_the_next(&nodes).await;
    assert_exit(&owner.exit(TIMEOUT).await, 7, &[]);
}

#[tokio::test]
async fn the_program_is_terminated_if_the_lock_key_is_deleted_or_overwritten() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    for (verb, reason) in [("del", "deleted"), ("put", "overwritten")] {
        let job = Job::new();
        let mut owner = job.start(&nodes, &LASTING, STUBBORN).await;
        crate::texts(run(&nodes, &[verb, job.name()], b"value").await, 0);
        assert_exit(&owner.exit(TIMEOUT).await, 124, &[reason]);
        run(&nodes, &["del", job.name()], b"").await;
        job.assert_gone_before_the_next(&nodes).await;
    }
}

#[tokio::test]
async fn a_waiter_does_not_overlap_with_the_old_holder_when_the_lock_key_is_deleted() {
    let cluster = Cluster::start(1).await;
    let nodes = addresses(&cluster);
    let (job, cable) = (Job::new(), Cable::to(&nodes).await);
    let _owner = job.start(cable.addresses(), &BRIEF, STUBBORN).await;
    // Only the owner has read the key with its value so far.
    let reads = async || {
        let metrics = cluster.client(1).get("/metrics").await;
        let mut lines = metrics.text().lines();
        let line = lines.find(|line| line.contains(r#"route="/keys",method="GET",code="200""#));
        line.map(str::to_owned)
    };
    let before = reads().await;
    let mut next = job.next_owner(&nodes);
    eventually("the next one has seen the owner", async || {
        check(reads().await != before, || format!("{before:?}"))
    })
    .await;
    cable.cut();
    said(&nodes, &["del", job.name()], 0).await;
    assert_no_survivors(&next.exit(TIMEOUT).await);
}

#[tokio::test]
async fn a_client_library_lock_reports_its_loss_when_its_key_is_deleted() {
    let cluster = Cluster::start(1).await;
    let client = Client::connect(&addresses(&cluster)[0].to_string()).expect("an address");
    let lock = client.lock("a", "me", Duration::from_secs(3_600)).await;
    let lock = lock.expect("it is free");
    client.delete("a").await.expect("a write");
    let lost = tokio::time::timeout(TIMEOUT, lock.lost()).await;
    lost.expect("it is lost");
    assert!(lock.tenure().until <= std::time::Instant::now());
}

#[tokio::test]
async fn a_killed_or_missing_program_gives_the_expected_exit_code_and_releases_the_lock() {
    let cluster = Cluster::start(1).await;
    for (program, code) in [
        (&["sh", "-c", "ulimit -c 0; kill -SEGV $$"][..], 139),
        (&["sh", "-c", "kill -KILL $$"], 137),
        // That is its own group.
        (&["sh", "-c", "kill 0"], 143),
        (&["no-such-program"], 1),
    ] {
        said(
            &cluster,
            &[&LASTING[..], &["a", "--"], program].concat(),
            code,
        )
        .await;
        said(&cluster, "get a", 3).await;
    }
}

/// The logger of `2> >(logger)` is such a child.
#[tokio::test]
async fn ignored_signals_stay_ignored_and_inherited_child_processes_are_not_killed() {
    let cluster = Cluster::start(1).await;
    let rkv = command(&cluster, &[]);
    let script = r#"trap '' HUP; export RKV_PID=$$
        exec "$0" lock a -- sh -c 'kill -HUP $RKV_PID $PPID $$; sleep 0.2; echo done' > >(sort)"#;
    let mut shell = Command::new("bash");
    shell.args(["-c", script]).arg(rkv.get_program());
    shell.env("RKV_ENDPOINTS", addresses(&cluster)[0].to_string());
    assert_eq!(rkv_tests::run_program(shell).await, "done\n");
}
