//! Five contenders for one lock, under faults. `RKV_LOCK_SECONDS` sets for how long, and `RKV_SEED` their order.

use std::env;
use std::time::{Duration, Instant};

use super::*;

const CONTENDERS: usize = 5;

/// The leader is killed once in this many faults.
const FAULTS_PER_LEADER: usize = 3;

/// A script that keeps appending its fencing token and its contender number `$1` to the file `$0`, as does an orphan
/// that it starts. Both ignore SIGTERM, and run much longer than a TTL.
const PROGRAM: &str = r#"trap '' TERM
    work='for i in $(seq 200); do echo $RKV_FENCING_TOKEN $1 >> "$0" || exit; sleep 0.05; done'
    (setsid sh -c "$work" "$0" "$1" &); eval "$work""#;

#[derive(Debug, Clone, Copy)]
enum Fault {
    CutOff,
    Stopped,
    Signal(Signal),
}

struct Contender {
    cable: Cable,
    rkv: Process,
}

/// All signals with a name that end a process.
fn deadly_signals() -> Vec<Signal> {
    let harmless = [
        Signal::CHILD,
        Signal::CONT,
        Signal::STOP,
        Signal::TSTP,
        Signal::TTIN,
        Signal::TTOU,
        Signal::URG,
        Signal::WINCH,
        // Programs in Rust ignore it.
        Signal::PIPE,
    ];
    let named = (1..32).filter_map(Signal::from_named_raw);
    named.filter(|signal| !harmless.contains(signal)).collect()
}

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{variable} is no number")),
    )
}

fn contend(job: &Job, cable: &Cable, number: usize) -> Process {
    let mut rkv = job.command(cable.addresses(), &["lock", "--ttl", "2s"], PROGRAM);
    rkv.arg(number.to_string());
    Process::spawn(rkv, &job.file(&format!("contender-{number}"))).expect("it starts")
}

/// The token and the contender of each owner. Fails if one has written after the next one had begun.
fn owners(job: &Job) -> Vec<(u64, usize)> {
    let text = fs::read_to_string(job.file("ids")).unwrap_or_default();
    let lines = text
        .split_inclusive('\n')
        .filter(|line| line.ends_with('\n'));
    let mut owners = Vec::<(u64, usize)>::new();
    for (number, line) in lines.enumerate() {
        let (token, contender) = line.trim().split_once(' ').expect("two numbers");
        let owner = (
            token.parse().expect("a token"),
            contender.parse().expect("a number"),
        );
        match owners.last() {
            Some(last) if *last == owner => {}
            Some(last) if last.0 >= owner.0 => {
                panic!(
                    "an overlap in line {}: {owner:?} after {last:?}",
                    number + 1
                )
            }
            _ => owners.push(owner),
        }
    }
    owners
}

/// Waits for an owner with a higher token than this one, and restarts the contenders that have exited.
async fn next_owner(job: &Job, all: &mut [Contender], after: u64) -> (u64, usize) {
    eventually("the lock has a new owner", async || {
        for (number, contender) in all.iter_mut().enumerate() {
            if !contender.rkv.is_running() {
                contender.rkv = contend(job, &contender.cable, number);
            }
        }
        let newest = owners(job).pop().filter(|(token, _)| *token > after);
        newest.ok_or_else(|| {
            all.iter()
                .map(|contender| contender.rkv.log())
                .collect::<String>()
        })
    })
    .await
}

#[tokio::test]
async fn five_contenders_never_hold_the_lock_at_the_same_time_under_faults() {
    let length = Duration::from_secs(number("RKV_LOCK_SECONDS").unwrap_or(10));
    let seed = number("RKV_SEED").unwrap_or_else(|| fastrand::u64(..));
    println!("RKV_SEED={seed}");
    let mut random = fastrand::Rng::with_seed(seed);
    let mut signals = deadly_signals();
    random.shuffle(&mut signals);
    // Every other fault is a signal. Even the shortest run includes a network partition, SIGKILL and SIGSTOP.
    let others = [Fault::CutOff, Fault::Stopped, Fault::CutOff]
        .into_iter()
        .cycle();
    let signalled = [Signal::KILL].iter().chain(signals.iter().cycle());
    let faults = others.zip(signalled);
    let faults = faults.flat_map(|(other, signal)| [other, Fault::Signal(*signal)]);

    let mut cluster = Cluster::start_electing(3, &[]).await;
    let job = Job::new();
    let mut all = Vec::new();
    for number in 0..CONTENDERS {
        let cable = Cable::to(&addresses(&cluster)).await;
        let rkv = contend(&job, &cable, number);
        all.push(Contender { cable, rkv });
    }
    let (began, mut token) = (Instant::now(), 0);
    for (round, fault) in faults.enumerate() {
        if round >= 3 && began.elapsed() >= length {
            break;
        }
        let leader = match round % FAULTS_PER_LEADER {
            1 => Some(cluster.leader().await),
            _ => None,
        };
        let owner;
        (token, owner) = next_owner(&job, &mut all, token).await;
        println!(
            "{:.1?}: {fault:?} for token {token}, and the leader {leader:?}",
            began.elapsed()
        );
        match fault {
            Fault::CutOff => all[owner].cable.cut(),
            Fault::Stopped => all[owner].rkv.pause(),
            Fault::Signal(_) => {}
        }
        if let Some(leader) = leader {
            cluster.node_mut(leader).kill9();
        }
        if let Fault::Signal(signal) = fault {
            end_by(signal, &mut all[owner].rkv).await;
        }
        // Also hit another contender, while it waits or just as it takes the lock.
        let other = (owner + random.usize(1..CONTENDERS)) % CONTENDERS;
        end_by(signals[random.usize(..signals.len())], &mut all[other].rkv).await;

        next_owner(&job, &mut all, token).await;
        all[owner].cable.mend();
        if all[owner].rkv.is_running() {
            all[owner].rkv.resume();
        }
        if let Some(leader) = leader {
            cluster.node_mut(leader).start();
        }
    }
    // The last owner comes when all others are gone.
    drop(all);
    let last = job.command(&addresses(&cluster), &["lock"], "true");
    rkv_tests::run_program(last).await;
    println!("{} owners, and no overlap", owners(&job).len());
}
