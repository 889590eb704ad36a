//! The machines that run beside the store: a ledger in TypeScript and a queue, both with clients, and a machine
//! whose commands trap.

use std::sync::Arc;

use bytes::Bytes;
use rkv_tests::Cluster;
use tokio::task::JoinSet;

use crate::guests;
use crate::history::Request;
use crate::jobs::Jobs;
use crate::ledger::Ledger;
use crate::nemesis::{LIMITS, TROUBLED};
use crate::run::Run;

/// The paths of the ledger and of the queue.
pub(crate) const BOOKS: &str = "/machines/books";
pub(crate) const JOBS: &str = "/machines/jobs";

/// Clients of the ledger.
const TELLERS: u32 = 6;

/// The machines that have clients.
pub(crate) struct Beside {
    ledger: Ledger,
    jobs: Jobs,
}

impl Beside {
    /// Adds the machines. Must be called before the first fault.
    pub(crate) async fn add(cluster: &mut Cluster) -> Self {
        add(cluster, "books", guests::script_ledger(), "").await;
        add(cluster, "jobs", guests::queue(), "").await;
        add(cluster, TROUBLED, guests::faulty(), LIMITS).await;
        Self {
            ledger: Ledger::open(cluster, BOOKS, TELLERS).await,
            jobs: Jobs::new(JOBS),
        }
    }

    pub(crate) fn start_clients(&self, run: &Arc<Run>, seed: u64, tasks: &mut JoinSet<()>) {
        self.ledger.start_tellers(run, seed, tasks);
        self.jobs.start_clients(run, seed, tasks);
    }

    /// Checks the histories and the final state.
    pub(crate) async fn check(&self, run: &Run, cluster: &mut Cluster) {
        self.ledger.check(run, cluster).await;
        self.jobs.check(run, cluster).await;
    }

    /// All requests, for the table of the report.
    pub(crate) fn requests(&self) -> Vec<Request> {
        [self.ledger.requests(), self.jobs.requests()].concat()
    }
}

async fn add(cluster: &mut Cluster, name: &str, module: Bytes, limits: &str) {
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    client.add_machine(name, module, limits).await;
}
