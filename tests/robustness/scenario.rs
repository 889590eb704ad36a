//! Runs a cluster with clients and faults.

use std::sync::Arc;
use std::time::Duration;

use rkv_tests::{Cluster, Incidents, Links, SmallDisk};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::Instant;

use crate::failover::Failovers;
use crate::history::Request;
use crate::nemesis::{Fault, Nemesis, Probe, Tally, Window};
use crate::observer::observe;
use crate::run::{Run, Violation};
use crate::users::Users;

/// Number of nodes at the start.
pub(crate) const NODES: u64 = 3;

/// Early purges, and a request timeout below that of the clients.
const FLAGS: [&str; 4] = ["--keep-entries", "20", "--request-timeout-ms", "2000"];

/// The minimum number of entries between two snapshots. A longer run uses its duration in seconds
/// instead, because its state grows, and each snapshot costs more.
const MIN_SNAPSHOT_ENTRIES: u64 = 200;

/// Size of the small disk. The fault fills what the node leaves free.
pub(crate) const DISK_MIB: u32 = 384;

/// The settings of a run.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    pub(crate) seed: u64,
    pub(crate) duration: Duration,
    pub(crate) clients: u32,
    /// Failpoints that are always enabled in all nodes.
    pub(crate) failpoints: Option<String>,
    /// Inject only these faults, in turn. Empty: all, in random order.
    pub(crate) only: Vec<Fault>,
    /// Never inject these faults.
    pub(crate) without: Vec<Fault>,
}

impl Options {
    fn has(&self, fault: Fault) -> bool {
        (self.only.is_empty() || self.only.contains(&fault)) && !self.without.contains(&fault)
    }
}

/// The result of a run.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) windows: Vec<Window>,
    pub(crate) requests: Vec<Request>,
    pub(crate) violations: Vec<Violation>,
    pub(crate) tally: Tally,
    pub(crate) failovers: Failovers,
    /// Keeps logs and data. `None` after a panic, which has already printed them.
    pub(crate) cluster: Option<Cluster>,
}

impl Report {
    /// The report of a run that panicked.
    fn of_panic(message: String) -> Self {
        Self {
            windows: Vec::new(),
            requests: Vec::new(),
            violations: vec![Violation {
                at: 0,
                what: message,
            }],
            tally: Tally::default(),
            failovers: Failovers::default(),
            cluster: None,
        }
    }

    /// Prints command lines and logs, and keeps the files.
    pub(crate) fn print(self) {
        if let Some(mut cluster) = self.cluster {
            cluster.keep_files();
            cluster.report();
        }
    }
}

/// Runs a scenario. A panic becomes a violation, because the harness panics at a timeout.
pub(crate) async fn run_scenario(scenario: impl Future<Output = Report> + 'static) -> Report {
    let thread = LocalSet::new();
    let played = thread.spawn_local(scenario);
    let report = thread.run_until(played).await;
    report.unwrap_or_else(|panic| Report::of_panic(panic.to_string()))
}

/// A new cluster with proxies, TLS and users.
pub(crate) struct Setup {
    pub(crate) cluster: Cluster,
    links: Links,
    disk: Option<(u64, SmallDisk)>,
    users: Users,
}

impl Setup {
    /// Starts all nodes but the last. The last one gets a small disk if the run includes
    /// `Fault::FullDisk`.
    pub(crate) async fn start(options: &Options, flags: &[&str]) -> Self {
        let links = Links::default();
        let entries = MIN_SNAPSHOT_ENTRIES
            .max(options.duration.as_secs())
            .to_string();
        let flags = [&FLAGS[..], &["--snapshot-entries", &entries], flags].concat();
        let mut cluster = Cluster::with_links(links.clone(), &flags);
        cluster.set_failpoints(options.failpoints.clone());
        let mount = || SmallDisk::mount(&cluster.data_dir(NODES), DISK_MIB);
        let disk = options.has(Fault::FullDisk).then(mount);
        cluster.found_secure().await;
        cluster.grow_to(NODES - 1).await;
        Self {
            users: Users::add(&mut cluster).await,
            cluster,
            links,
            disk: disk.map(|disk| (NODES, disk)),
        }
    }

    /// Starts the last node, which has to replay what the scenario has set up, and then begins the
    /// run.
    pub(crate) async fn finish(mut self, options: &Options, probe: Probe) -> (Arc<Run>, Nemesis) {
        self.cluster.grow_to(NODES).await;
        let incidents = Incidents::in_folder(self.cluster.folder());
        let run = Arc::new(Run::new(self.users, incidents));
        let random = fastrand::Rng::with_seed(options.seed);
        let nemesis = Nemesis::new(self.cluster, self.links, Arc::clone(&run), random, probe);
        let nemesis = nemesis.with_failpoints(options.failpoints.clone());
        (run, nemesis.with_disk(self.disk))
    }
}

/// Injects one fault after the other while `tasks` run, until the time is up. Then stops all tasks
/// and waits for them.
pub(crate) async fn run_faults(
    nemesis: &mut Nemesis,
    run: &Arc<Run>,
    options: &Options,
    mut tasks: JoinSet<()>,
) -> Vec<Window> {
    tasks.spawn(observe(Arc::clone(run)));
    let mut order = fastrand::Rng::with_seed(options.seed);
    let end = Instant::now() + options.duration;
    let mut windows = Vec::new();
    let mut round = Vec::new();
    while Instant::now() < end && !run.is_over() {
        let Some(fault) = round.pop() else {
            round = match &options.only[..] {
                [] => Fault::round(&mut order),
                only => only.iter().rev().copied().collect(),
            };
            round.retain(|fault| options.has(*fault));
            assert!(!round.is_empty(), "every fault is left out");
            continue;
        };
        windows.extend(nemesis.inject(fault).await);
        // A task only ends early if it panicked.
        while let Some(ended) = tasks.try_join_next() {
            if let Err(panic) = ended {
                run.violation(format!("a client or observer panicked: {panic}"));
            }
        }
    }
    nemesis.recover().await;
    run.stop();
    while let Some(ended) = tasks.join_next().await {
        if let Err(panic) = ended {
            run.violation(format!("a client or observer panicked: {panic}"));
        }
    }
    windows
}
