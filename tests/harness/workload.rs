//! Clients that write in the background.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use reqwest::Method;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::client::{Client, key_path};
use crate::cluster::Cluster;
use crate::history::{History, Outcome, Write};
use crate::wait::{self, TIMEOUT, check};

/// Limits a workload that is never stopped, and the time to verify it.
const MAX_WRITES_PER_TASK: usize = 4000;

/// Pause after a failed write. Without it, retries during an election would use up the limit above.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(25);

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    acknowledged: AtomicUsize,
}

/// Tasks that write new keys through all nodes in turn, without pauses.
#[derive(Debug)]
pub struct Workload {
    shared: Arc<Shared>,
    tasks: JoinSet<Vec<Write>>,
}

impl Workload {
    /// Starts `tasks` writers against all nodes of `cluster`. Keys begin with `name`.
    pub fn start(cluster: &Cluster, name: &str, tasks: usize) -> Self {
        let clients = cluster.ids().into_iter().map(|id| cluster.client(id));
        Self::through(clients.collect(), name, tasks)
    }

    /// Starts `tasks` writers that use these nodes. Keys begin with `name`.
    pub fn through(clients: Vec<Client>, name: &str, tasks: usize) -> Self {
        let shared = Arc::new(Shared::default());
        let mut set = JoinSet::new();
        for task in 0..tasks {
            set.spawn(write(
                Arc::clone(&shared),
                clients.clone(),
                name.to_owned(),
                task,
            ));
        }
        Self { shared, tasks: set }
    }

    /// The number of acknowledged writes.
    pub fn acknowledged(&self) -> usize {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until `more` further writes are acknowledged.
    ///
    /// # Panics
    ///
    /// If that takes longer than [`TIMEOUT`].
    pub async fn progress(&self, more: usize) {
        let goal = self.acknowledged() + more;
        let what = format!("{more} more writes are acknowledged");
        wait::until(&what, TIMEOUT, async || {
            let now = self.acknowledged();
            check(now >= goal, || format!("{now} of {goal}"))
        })
        .await;
    }

    /// Stops the writers and returns their writes.
    ///
    /// # Panics
    ///
    /// If a writer got an answer that breaks the contract.
    pub async fn stop(self) -> History {
        self.shared.stop.store(true, Ordering::Relaxed);
        History::new(self.tasks.join_all().await.into_iter().flatten().collect())
    }
}

async fn write(shared: Arc<Shared>, clients: Vec<Client>, name: String, task: usize) -> Vec<Write> {
    let mut writes = Vec::new();
    for number in 0..MAX_WRITES_PER_TASK {
        if shared.stop.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("{name}-{task}-{number}");
        let value = format!("value of {key}");
        let client = &clients[(task + number) % clients.len()];
        let answer = client
            .try_follow(Method::POST, &key_path(&key), value.clone())
            .await;
        let outcome = Outcome::of(&answer);
        writes.push(Write {
            key,
            value,
            outcome,
        });
        if outcome == Outcome::Acknowledged {
            shared.acknowledged.fetch_add(1, Ordering::Relaxed);
        } else {
            sleep(PAUSE_AFTER_FAILURE).await;
        }
    }
    writes
}
