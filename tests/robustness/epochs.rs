//! Starts and checks epochs: periods in which clients use the same keys.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use reqwest::Method;
use rkv_tests::key_path;
use rkv_tests::wait::TIMEOUT;
use serde::Deserialize;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use crate::caller::Caller;
use crate::checker::{check_changes, check_revisions};
use crate::grpc_watcher;
use crate::history::{History, Revisions};
use crate::keys;
use crate::run::Run;
use crate::validate::{validate, validate_keys};
use crate::watcher::watch;

/// How long clients use the same keys. That is some thousands of operations.
const EPOCH: Duration = Duration::from_secs(10);

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The watchers of an epoch, by HTTP and by gRPC.
const WATCHERS: u32 = 3;
const GRPC_WATCHERS: u32 = 2;

/// The revision of an empty store.
const FIRST_REVISION: i64 = 1;

/// `GET /history`.
#[derive(Debug, Deserialize)]
struct Status {
    revision: i64,
}

/// An epoch that is not checked yet.
struct Open {
    epoch: u64,
    watchers: JoinSet<()>,
}

/// Starts a new epoch every [`EPOCH`], and checks each one when all clients have left it.
pub(crate) async fn run_epochs(run: Arc<Run>, history: Arc<History>, seed: u64) {
    let mut caller = Caller::new(&run, &history, seed);
    let mut root = caller.fork_root();
    let mut begun = Instant::now();
    let mut open = VecDeque::from([Open::new(&mut caller, FIRST_REVISION)]);
    while !run.has_failed() {
        sleep(CHECK_INTERVAL).await;
        if begun.elapsed() >= EPOCH && !run.is_over() {
            let status = root.insist("status", Method::GET, "/history", &[], "");
            let Some(status) = status.await else { return };
            let status = status.success().map(|answer| answer.json::<Status>());
            run.next_epoch();
            begun = Instant::now();
            let revision = status.map_or(FIRST_REVISION, |status| status.revision);
            open.push_back(Open::new(&mut caller, revision));
        }
        let is_due = |first: &mut Open| history.is_complete(first.epoch) && !run.has_failed();
        while let Some(first) = open.pop_front_if(is_due) {
            let epoch = first.epoch;
            first.end(&mut caller).await;
            check_operations(&run, &history, epoch).await;
            let revisions = history.take_revisions(epoch);
            check(&run, epoch, move || check_all_revisions(&revisions)).await;
        }
        if open.is_empty() {
            return;
        }
    }
    // Another check has stopped the run. Porcupine still judges what the clients saw until then.
    for Open { epoch, watchers } in open {
        drop(watchers);
        let clients_have_left = async {
            while !history.is_complete(epoch) {
                sleep(CHECK_INTERVAL).await;
            }
        };
        // A client that has panicked never leaves.
        if timeout(TIMEOUT, clients_have_left).await.is_ok() {
            let operations = history.of_epoch(epoch);
            check(&run, epoch, move || validate_keys(&operations)).await;
        }
    }
}

impl Open {
    /// Starts the watchers of the current epoch, whose changes all follow the revision `after`.
    fn new(caller: &mut Caller, after: i64) -> Self {
        let epoch = caller.run.epoch();
        let mut watchers = JoinSet::new();
        for watcher in 0..WATCHERS {
            watchers.spawn(watch(caller.fork(), epoch, watcher, after));
        }
        for watcher in WATCHERS..WATCHERS + GRPC_WATCHERS {
            watchers.spawn(grpc_watcher::watch(caller.fork(), epoch, watcher, after));
        }
        Self { epoch, watchers }
    }

    /// Writes the epoch's last key, and waits until all watchers have received it.
    async fn end(mut self, caller: &mut Caller) {
        let path = key_path(&keys::end(self.epoch));
        caller.insist("put", Method::PUT, &path, &[], "").await;
        let all_know = async {
            while let Some(ended) = self.watchers.join_next().await {
                if let Err(panic) = ended {
                    caller.run.violation(format!("a watcher panicked: {panic}"));
                }
            }
        };
        if timeout(TIMEOUT, all_know).await.is_err() {
            let epoch = self.epoch;
            let violation = format!("a watcher of epoch {epoch} misses its end for {TIMEOUT:?}");
            caller.run.violation(violation);
        }
    }
}

fn check_all_revisions(revisions: &Revisions) -> Result<(), String> {
    check_revisions(&revisions.moments)?;
    check_changes(&revisions.spans, &revisions.writes)
}

/// Checks the operations on the keys of an epoch.
pub(crate) async fn check_operations(run: &Run, history: &History, epoch: u64) {
    let operations = history.of_epoch(epoch);
    check(run, epoch, move || validate(&operations)).await;
}

async fn check(run: &Run, epoch: u64, check: impl FnOnce() -> Result<(), String> + Send + 'static) {
    match spawn_blocking(check).await {
        Ok(Ok(())) => {}
        Ok(Err(found)) => run.violation(format!("epoch {epoch}: {found}")),
        Err(panic) => run.violation(format!("epoch {epoch} cannot be checked: {panic}")),
    }
}
