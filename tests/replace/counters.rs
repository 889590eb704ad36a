//! Load for the state machines beside the store: counters, with a command that traps now and then.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use reqwest::Method;
use rkv_tests::wait::{TIMEOUT, check, until};
use rkv_tests::{Client, Cluster, Outcome, guest};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Clients of each counter.
const CLIENTS: usize = 2;

/// One of so many commands of a client traps.
const PANIC_EVERY: usize = 25;

/// Between two commands of a client.
const PAUSE: Duration = Duration::from_millis(10);

/// A machine with the module `rkv-faulty`, and what its clients were told.
#[derive(Debug)]
pub(crate) struct Counter {
    name: &'static str,
    /// The responses to acknowledged additions.
    counts: BTreeSet<usize>,
    unknown: usize,
    traps: usize,
}

/// What one client was told.
#[derive(Debug, Default)]
struct Told {
    counts: Vec<usize>,
    unknown: usize,
    traps: usize,
}

/// The clients of a counter.
#[derive(Debug)]
pub(crate) struct Load {
    stop: Arc<AtomicBool>,
    clients: JoinSet<Told>,
}

impl Counter {
    pub(crate) async fn add(cluster: &mut Cluster, name: &'static str) -> Self {
        let leader = cluster.leader().await;
        // A node of 0.4.0 refuses `check=false` here.
        let client = cluster.client(leader).with_trials();
        client
            .add_machine(name, guest("rkv-faulty"), "&memory_mb=16")
            .await;
        Self {
            name,
            counts: BTreeSet::new(),
            unknown: 0,
            traps: 0,
        }
    }

    pub(crate) fn start(&self, cluster: &Cluster) -> Load {
        let (stop, mut clients) = (Arc::default(), JoinSet::new());
        for first in 0..CLIENTS {
            let nodes = cluster.ids().into_iter().map(|id| cluster.client(id));
            clients.spawn(count(nodes.collect(), self.name, first, Arc::clone(&stop)));
        }
        Load { stop, clients }
    }

    pub(crate) async fn stop(&mut self, load: Load) {
        load.stop.store(true, Ordering::Relaxed);
        for told in load.clients.join_all().await {
            for count in told.counts {
                let is_new = self.counts.insert(count);
                assert!(is_new, "{} has counted to {count} twice", self.name);
            }
            self.unknown += told.unknown;
            self.traps += told.traps;
        }
    }

    /// Checks that each node has every acknowledged addition once, and none that was refused or has trapped.
    pub(crate) async fn verify(&self, cluster: &Cluster) {
        let query = format!("/machines/{}/query", self.name);
        for id in cluster.ids() {
            let answer = until("the counter is read", TIMEOUT, async || {
                let answer = cluster.client(id).post(&query, "get").await;
                check(answer.status != 503, || answer.to_string())?;
                Ok(answer.expect(200))
            })
            .await;
            let count: usize = answer.text().parse().expect("a number");
            let least = self.counts.last().copied().unwrap_or_default();
            assert!(
                (least..=self.counts.len() + self.unknown).contains(&count),
                "node {id} has the count {count}, and a client has seen {least}: {}",
                self.summary()
            );
        }
    }

    pub(crate) fn summary(&self) -> String {
        format!(
            "{}: {} additions acknowledged, {} of unknown outcome, {} traps",
            self.name,
            self.counts.len(),
            self.unknown,
            self.traps
        )
    }
}

/// Sends commands to all nodes in turn, beginning with the one at `first`.
async fn count(nodes: Vec<Client>, name: &str, first: usize, stop: Arc<AtomicBool>) -> Told {
    let path = format!("/machines/{name}/apply");
    let mut told = Told::default();
    for turn in (first..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let traps = turn % PANIC_EVERY == PANIC_EVERY / 2;
        let command = if traps { "panic" } else { "add" };
        let node = &nodes[turn % nodes.len()];
        let answer = node.try_follow(Method::POST, &path, command).await;
        match (Outcome::of(&answer), answer) {
            (Outcome::Acknowledged, Ok(answer)) => {
                assert!(!traps, "a panic has succeeded: {answer}");
                told.counts.push(answer.text().parse().expect("a number"));
            }
            (_, Ok(answer)) if traps && answer.status == 422 => told.traps += 1,
            (Outcome::Unknown, _) => told.unknown += usize::from(!traps),
            (_, Ok(answer)) => {
                let can_retry = answer.status == 307 || answer.problem(answer.status).retryable;
                assert!(can_retry, "a client cannot repeat after {answer}");
            }
            (_, Err(_)) => {}
        }
        sleep(PAUSE).await;
    }
    told
}
