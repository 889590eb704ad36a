//! Clients that read and write while the nodes of a cluster are replaced one by one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use reqwest::Method;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::answer::Answer;
use crate::client::{Client, key_path};
use crate::cluster::Cluster;
use crate::history::{History, Outcome, Write};
use crate::node::NodeSpec;
use crate::wait::{TIMEOUT, check, until};

/// Pause of a client before it tries the next node.
const PAUSE: Duration = Duration::from_millis(10);

/// Writes that must succeed between two replacements.
const PROGRESS: usize = 200;

#[derive(Debug)]
struct Shared {
    /// The beginning of all keys.
    name: String,
    nodes: Vec<Client>,
    stop: AtomicBool,
    acknowledged: AtomicUsize,
    /// For each writer, the number of writes up to its newest acknowledged one.
    newest: Vec<AtomicUsize>,
    reads: AtomicUsize,
}

impl Shared {
    fn is_over(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn key(&self, writer: usize, number: usize) -> String {
        format!("{}-{writer}-{number}", self.name)
    }

    fn writes(&self) -> usize {
        self.acknowledged.load(Ordering::Relaxed)
    }
}

/// Writers and readers that use all nodes in turn.
#[derive(Debug)]
pub struct Clients {
    shared: Arc<Shared>,
    writers: JoinSet<(Vec<Write>, Duration)>,
    readers: JoinSet<()>,
}

/// The result of a run.
#[derive(Debug)]
pub struct ClientReport {
    /// All writes.
    pub history: History,
    /// The longest time without an acknowledged write, over all writers.
    pub longest_gap: Duration,
    /// The number of successful reads.
    pub reads: usize,
}

impl Clients {
    /// Starts `each` writers and `each` readers. They panic if an error is not marked as retryable.
    pub fn start(cluster: &Cluster, each: usize) -> Self {
        Self::start_named(cluster, "rolling", each)
    }

    /// [`Self::start`] with keys that begin with `name`.
    pub fn start_named(cluster: &Cluster, name: &str, each: usize) -> Self {
        let nodes = cluster.ids().into_iter().map(|id| cluster.client(id));
        let shared = Arc::new(Shared {
            name: name.to_owned(),
            nodes: nodes.collect(),
            stop: AtomicBool::new(false),
            acknowledged: AtomicUsize::new(0),
            newest: (0..each).map(|_| AtomicUsize::new(0)).collect(),
            reads: AtomicUsize::new(0),
        });
        let (mut writers, mut readers) = (JoinSet::new(), JoinSet::new());
        for client in 0..each {
            writers.spawn(write(Arc::clone(&shared), client));
            readers.spawn(read(Arc::clone(&shared), client));
        }
        Self {
            shared,
            writers,
            readers,
        }
    }

    /// Waits until `PROGRESS` more writes are acknowledged.
    pub async fn progress(&self) {
        let goal = self.shared.writes() + PROGRESS;
        until("more writes are acknowledged", TIMEOUT, async || {
            let now = self.shared.writes();
            check(now >= goal, || format!("{now} of {goal}"))
        })
        .await;
    }

    /// Restarts each node with changed settings, one after the other, as in a rolling upgrade.
    ///
    /// # Panics
    ///
    /// If a node does not stop cleanly or does not become ready again.
    pub async fn replace_nodes(&self, cluster: &mut Cluster, change: impl Fn(&mut NodeSpec)) {
        for id in cluster.ids() {
            self.progress().await;
            cluster.replace(id, &change).await;
        }
        self.progress().await;
    }

    /// Stops the clients.
    ///
    /// # Panics
    ///
    /// If a client got an answer that breaks the contract.
    pub async fn stop(mut self) -> ClientReport {
        self.shared.stop.store(true, Ordering::Relaxed);
        let (mut writes, mut longest_gap) = (Vec::new(), Duration::ZERO);
        while let Some(writer) = self.writers.join_next().await {
            let (written, gap) = writer.expect("writers do not panic");
            writes.extend(written);
            longest_gap = longest_gap.max(gap);
        }
        while let Some(reader) = self.readers.join_next().await {
            reader.expect("readers do not panic");
        }
        ClientReport {
            history: History::new(writes),
            longest_gap,
            reads: self.shared.reads.load(Ordering::Relaxed),
        }
    }
}

impl Cluster {
    /// Stops a node with SIGTERM, starts it with changed settings, and waits for its `/readyz`.
    ///
    /// # Panics
    ///
    /// If it does not stop cleanly or does not become ready again.
    pub async fn replace(&mut self, id: u64, change: impl FnOnce(&mut NodeSpec)) {
        let exit = self.node_mut(id).stop().await;
        assert_eq!(exit.status.code(), Some(0), "node {id}:\n{}", exit.log);
        change(self.node_mut(id).spec_mut());
        self.node_mut(id).start();
        self.client(id).wait_for("/readyz?verbose").await;
    }
}

fn expect_retryable(answer: &Answer) {
    let can_retry = answer.status == 307 || answer.problem(answer.status).retryable;
    assert!(can_retry, "a client cannot repeat after {answer}");
}

/// Writes new keys. Tries each write on one node after the other, until it is acknowledged or its
/// outcome is unknown.
async fn write(shared: Arc<Shared>, writer: usize) -> (Vec<Write>, Duration) {
    let mut writes = Vec::new();
    let (mut last, mut longest_gap) = (Instant::now(), Duration::ZERO);
    let mut turn = writer;
    while !shared.is_over() {
        let key = shared.key(writer, writes.len());
        let value = format!("value of {key}");
        let outcome = loop {
            let node = &shared.nodes[turn % shared.nodes.len()];
            let answer = node
                .try_follow(Method::POST, &key_path(&key), value.clone())
                .await;
            let outcome = Outcome::of(&answer);
            if let Ok(answer) = &answer
                && outcome != Outcome::Acknowledged
                && answer.status != 504
            {
                expect_retryable(answer);
            }
            if outcome != Outcome::Refused || shared.is_over() {
                break outcome;
            }
            turn += 1;
            sleep(PAUSE).await;
        };
        writes.push(Write {
            key,
            value,
            outcome,
        });
        if outcome == Outcome::Acknowledged {
            longest_gap = longest_gap.max(last.elapsed());
            last = Instant::now();
            shared.acknowledged.fetch_add(1, Ordering::Relaxed);
            shared.newest[writer].store(writes.len(), Ordering::Relaxed);
        }
    }
    (writes, longest_gap)
}

/// Reads the newest acknowledged key of each writer through all nodes in turn. It must exist on
/// every node.
async fn read(shared: Arc<Shared>, reader: usize) {
    let mut turn = reader;
    while !shared.is_over() {
        turn += 1;
        let node = &shared.nodes[turn % shared.nodes.len()];
        let writer = turn % shared.newest.len();
        let Some(number) = shared.newest[writer].load(Ordering::Relaxed).checked_sub(1) else {
            sleep(PAUSE).await;
            continue;
        };
        let key = shared.key(writer, number);
        let answer = node.try_send(Method::GET, &key_path(&key), "").await;
        if let Ok(answer) = &answer
            && answer.status == 200
        {
            shared.reads.fetch_add(1, Ordering::Relaxed);
            continue;
        }
        if let Ok(answer) = &answer {
            assert_ne!(
                answer.status, 404,
                "{key} was acknowledged and is not there"
            );
            expect_retryable(answer);
        }
        sleep(PAUSE).await;
    }
}
