//! Scenario with the bundled key-value store, and other state machines beside it.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use bytes::Bytes;
use reqwest::Method;
use rkv_tests::Cluster;
use rkv_tests::wait::{TIMEOUT, check, until};
use tokio::task::JoinSet;

use crate::beside::Beside;
use crate::caller::{Caller, Reply};
use crate::epochs::{check_operations, run_epochs};
use crate::failover::Failovers;
use crate::guests;
use crate::history::{Action, History, Operation};
use crate::lease_holder::hold_leases;
use crate::library;
use crate::observer::observe_last;
use crate::run::Run;
use crate::scenario::{Options, Report, Setup, run_faults};
use crate::traffic::{
    BUCKETS, COUNTERS, REGISTERS, bucket_path, client, counted, counter_path, listed,
    register_path, register_read,
};

/// The number of `rkv-client` tasks that count, and also of those that lock.
const LIBRARY_USERS: u32 = 2;

/// One lease holder runs for this many clients.
const CLIENTS_PER_HOLDER: u32 = 3;

pub(crate) async fn run(options: Options, failovers: usize) -> Report {
    let modules = guests::stores();
    let mut setup = Setup::start(&options, &[]).await;
    let beside = Beside::add(&mut setup.cluster).await;
    let history = Arc::new(History::default());
    let probe = |_| ("/keys/probe", Bytes::from_static(b"x"));
    let (run, nemesis) = setup.finish(&options, probe).await;
    let mut nemesis = nemesis.with_modules(modules);
    let mut tasks = start_clients(&run, &history, &options);
    beside.start_clients(&run, options.seed, &mut tasks);
    let windows = run_faults(&mut nemesis, &run, &options, tasks).await;
    let tally = nemesis.tally();
    let mut cluster = nemesis.cluster;
    let mut measured = Failovers::default();
    if run.violations().is_empty() {
        cluster.ready().await;
        read_everything(&run, &history).await;
        for epoch in history.epochs() {
            check_operations(&run, &history, epoch).await;
        }
        beside.check(&run, &mut cluster).await;
        wait_for_leases(&cluster).await;
        cluster.assert_same_state().await;
        cluster.assert_equal_digests().await;
        observe_last(&run, &mut cluster).await;
    }
    if run.violations().is_empty() {
        measured = Failovers::measure(&mut cluster, failovers).await;
        observe_last(&run, &mut cluster).await;
    }
    cluster.kill_together(&cluster.ids());
    Report {
        windows,
        requests: [history.take_requests(), beside.requests()].concat(),
        violations: run.violations(),
        tally,
        failovers: measured,
        cluster: Some(cluster),
    }
}

fn start_clients(run: &Arc<Run>, history: &Arc<History>, options: &Options) -> JoinSet<()> {
    let mut random = fastrand::Rng::with_seed(options.seed);
    let mut tasks = JoinSet::new();
    let shared = || (Arc::clone(run), Arc::clone(history));
    for number in 0..options.clients {
        // Register the client before the first check, or the epoch could look complete.
        history.enter(number, run.epoch());
        let (run, history) = shared();
        tasks.spawn(client(run, history, number, random.u64(..)));
    }
    for holder in 0..options.clients.div_ceil(CLIENTS_PER_HOLDER) {
        let (run, history) = shared();
        tasks.spawn(hold_leases(run, history, holder, random.u64(..)));
    }
    for number in 0..LIBRARY_USERS {
        let (run, history) = shared();
        tasks.spawn(library::count(run, history, number));
    }
    let newest_token = Arc::new(AtomicI64::new(0));
    for _ in 0..LIBRARY_USERS {
        let (run, history) = shared();
        tasks.spawn(library::lock(run, history, Arc::clone(&newest_token)));
    }
    let (run, history) = shared();
    tasks.spawn(library::watch(run, history));
    let (run, history) = shared();
    tasks.spawn(run_epochs(run, history, random.u64(..)));
    tasks
}

/// Reads every key again at the end: no acknowledged write may be lost.
async fn read_everything(run: &Arc<Run>, history: &Arc<History>) {
    let mut caller = Caller::new(run, history, 0);
    for epoch in history.epochs() {
        for register in 0..REGISTERS {
            let path = register_path(epoch, register);
            read(&mut caller, epoch, &path, |reply| {
                register_read(register, reply)
            })
            .await;
        }
        for bucket in 0..BUCKETS {
            let path = bucket_path(epoch, bucket);
            read(&mut caller, epoch, &path, |reply| {
                listed(epoch, bucket, reply)
            })
            .await;
        }
        for counter in 0..COUNTERS {
            let path = counter_path(epoch, counter);
            read(&mut caller, epoch, &path, |reply| {
                counted(counter, 0, reply)
            })
            .await;
        }
    }
}

/// Waits until all leases have expired, because their keys would disappear during a comparison.
async fn wait_for_leases(cluster: &Cluster) {
    let client = cluster.client(cluster.ids()[0]);
    until("all leases have ended", TIMEOUT, async || {
        let leases = client.get("/leases").await;
        check(leases.status == 200 && leases.body == "[]", || {
            leases.to_string()
        })
    })
    .await;
}

async fn read(
    caller: &mut Caller,
    epoch: u64,
    path: &str,
    action: impl FnOnce(&Reply) -> Option<Action>,
) {
    let reply = caller.insist("last read", Method::GET, path, &[], "").await;
    let Some(reply) = reply else { return };
    if let Some(action) = action(&reply) {
        let operation = Operation {
            invoked: reply.invoked,
            returned: Some(reply.returned),
            action,
        };
        caller.history.record(epoch, operation);
    }
}
