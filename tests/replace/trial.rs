//! A cluster that is changed step by step under load, and checked after each step.

use std::path::Path;
use std::time::Duration;

use rkv_tests::{ClientReport, Clients, Cluster, History, Outcome};

use crate::counters::Counter;

const NODES: u64 = 3;

/// The machines beside the main one, in a secure cluster.
const COUNTERS: [&str; 2] = ["one", "two"];

#[derive(Debug)]
pub(crate) struct Trial {
    pub(crate) cluster: Cluster,
    /// The log version that every node must have after each step.
    pub(crate) log_version: u32,
    /// Writers of keys, and as many readers.
    clients: usize,
    counters: Vec<Counter>,
    steps: usize,
    /// The writes of keys in the phases that have ended.
    histories: Vec<History>,
    /// A report for each step of this phase.
    reports: Vec<ClientReport>,
}

impl Trial {
    /// Starts a cluster of `daemon`. A secure one has users, TLS and three state machines.
    pub(crate) async fn start(daemon: &Path, is_secure: bool, clients: usize) -> Self {
        let mut flags = vec!["--checkpoint-interval-ms", "1000"];
        if is_secure {
            // So that each build starts from snapshots of several machines that the other has written.
            flags.extend(["--snapshot-entries", "1000"]);
        }
        let mut cluster = Cluster::electing(&flags);
        cluster.set_daemon(daemon.to_owned());
        if is_secure {
            cluster.found_secure().await;
        }
        cluster.grow_to(NODES).await;
        let mut counters = Vec::new();
        if is_secure {
            for name in COUNTERS {
                counters.push(Counter::add(&mut cluster, name).await);
            }
        }
        let leader = cluster.leader().await;
        let stats = cluster.client(leader).stats().await;
        Self {
            cluster,
            log_version: stats.log_version,
            clients,
            counters,
            steps: 0,
            histories: Vec::new(),
            reports: Vec::new(),
        }
    }

    /// Does something under load. Then compares the nodes, which needs a cluster at rest.
    pub(crate) async fn step(&mut self, action: impl AsyncFnOnce(&mut Cluster)) {
        self.steps += 1;
        // Keys of its own, or this step would write again what an earlier one has lost.
        let name = format!("step-{}", self.steps);
        let clients = Clients::start_named(&self.cluster, &name, self.clients);
        let counters = self.counters.iter();
        let loads: Vec<_> = counters
            .map(|counter| counter.start(&self.cluster))
            .collect();
        clients.progress().await;
        action(&mut self.cluster).await;
        clients.progress().await;
        self.reports.push(clients.stop().await);
        for (counter, load) in self.counters.iter_mut().zip(loads) {
            counter.stop(load).await;
        }

        self.cluster.wait_until_applied().await;
        for counter in &self.counters {
            counter.verify(&self.cluster).await;
        }
        self.cluster.assert_equal_digests().await;
        self.cluster.assert_no_repairs().await;
        for id in self.cluster.ids() {
            let version = self.cluster.client(id).stats().await.log_version;
            assert_eq!(version, self.log_version, "the log version of node {id}");
        }
    }

    /// Restarts these nodes with `daemon`, each in a step of its own.
    pub(crate) async fn replace(&mut self, ids: &[u64], daemon: &Path) {
        for &id in ids {
            self.step(async |cluster| {
                let daemon = Some(daemon.to_owned());
                cluster.replace(id, |spec| spec.daemon = daemon).await;
            })
            .await;
        }
    }

    /// Prints what the clients saw since the last call, and checks all writes since the start on every node.
    pub(crate) async fn end_phase(&mut self, name: &str) {
        let reports = std::mem::take(&mut self.reports);
        let histories = || reports.iter().map(|report| &report.history);
        let count = |outcome| -> usize { histories().map(|all| all.count(outcome)).sum() };
        let gap = reports.iter().map(|report| report.longest_gap).max();
        println!(
            "{name:<7} {} writes acknowledged, {} of unknown outcome, {} reads; the longest gap of a \
             writer: {} ms",
            count(Outcome::Acknowledged),
            count(Outcome::Unknown),
            reports.iter().map(|report| report.reads).sum::<usize>(),
            gap.as_ref().map_or(0, Duration::as_millis)
        );
        for counter in &self.counters {
            println!("        so far, {}", counter.summary());
        }
        let histories = reports.into_iter().map(|report| report.history);
        self.histories.extend(histories);
        let all = History::concat(&self.histories);
        all.verify_everywhere(&mut self.cluster).await;
    }
}
