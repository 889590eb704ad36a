//! Injects faults, ends them, and checks that the cluster recovers.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use rkv_tests::views::Stats;
use rkv_tests::wait::{TIMEOUT, check, try_until};
use rkv_tests::{Answer, Client, Cluster, Links, Outcome, SmallDisk};
use tokio::time::{Instant, sleep, timeout};

use super::Fault;
use crate::checker::Timestamp;
use crate::observer::stats;
use crate::run::Run;

/// After all faults have ended and a majority has started, a write must succeed within this time. A start has [`TIMEOUT`],
/// because it replays the log, with migrations whose duration depends on the state and on the processors.
pub(super) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout of one attempt of that write.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause between two attempts.
pub(super) const PAUSE: Duration = Duration::from_millis(20);

/// Duration of a fault in milliseconds: from less than an election timeout to several.
const LONG_PAUSE_MS: std::ops::Range<u64> = 300..2_500;

/// Duration of a stall in milliseconds.
const STALL_MS: std::ops::Range<u64> = 1_800..4_500;

/// Time without faults between two of them, in milliseconds.
const RECOVERY_PAUSE_MS: std::ops::Range<u64> = 50..600;

/// A fault and its duration.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Window {
    pub(crate) fault: Fault,
    pub(crate) from: Timestamp,
    pub(crate) to: Timestamp,
}

/// Totals of a run, for the report.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Tally {
    pub(crate) kills: usize,
    pub(crate) partitions: usize,
    pub(crate) membership_changes: usize,
    pub(crate) activations: usize,
    pub(crate) revocations: usize,
    pub(crate) deleted_modules: usize,
    /// The longest time from the end of a fault to the first write.
    pub(crate) slowest_recovery: Duration,
}

impl Tally {
    /// Adds the totals of another run.
    pub(crate) fn add(&mut self, other: Self) {
        self.kills += other.kills;
        self.partitions += other.partitions;
        self.membership_changes += other.membership_changes;
        self.activations += other.activations;
        self.revocations += other.revocations;
        self.deleted_modules += other.deleted_modules;
        self.slowest_recovery = self.slowest_recovery.max(other.slowest_recovery);
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} kills, {} partitions, {} membership changes, {} activations, {} revocations, \
             {} deleted modules; the longest recovery took {:.1?}",
            self.kills,
            self.partitions,
            self.membership_changes,
            self.activations,
            self.revocations,
            self.deleted_modules,
            self.slowest_recovery
        )
    }
}

/// A write that does not affect the checks. The argument is a counter.
pub(crate) type Probe = fn(u64) -> (&'static str, Bytes);

/// A cluster with all means to inject faults.
#[derive(Debug)]
pub(crate) struct Nemesis {
    // Before `disk`, so that the processes end first.
    pub(crate) cluster: Cluster,
    pub(super) links: Links,
    pub(super) run: Arc<Run>,
    pub(super) random: fastrand::Rng,
    pub(super) tally: Tally,
    /// The modules to switch to, whose states are compatible.
    pub(super) modules: Vec<Bytes>,
    /// The node with a small disk, and that disk.
    pub(super) disk: Option<(u64, SmallDisk)>,
    /// Nodes that were stopped on purpose.
    down: BTreeSet<u64>,
    /// Failpoints that are always enabled in all nodes.
    pub(super) failpoints: Option<String>,
    probe: Probe,
    probes: u64,
}

impl Nemesis {
    pub(crate) fn new(
        cluster: Cluster,
        links: Links,
        run: Arc<Run>,
        random: fastrand::Rng,
        probe: Probe,
    ) -> Self {
        let nemesis = Self {
            cluster,
            links,
            run,
            random,
            tally: Tally::default(),
            modules: Vec::new(),
            disk: None,
            down: BTreeSet::new(),
            failpoints: None,
            probe,
            probes: 0,
        };
        for id in nemesis.cluster.ids() {
            nemesis.run.note_start(id);
        }
        nemesis.publish_members();
        nemesis
    }

    pub(crate) fn with_modules(mut self, modules: Vec<Bytes>) -> Self {
        self.modules = modules;
        self
    }

    pub(crate) fn with_disk(mut self, disk: Option<(u64, SmallDisk)>) -> Self {
        self.disk = disk;
        self
    }

    pub(crate) fn with_failpoints(mut self, failpoints: Option<String>) -> Self {
        self.failpoints = failpoints;
        self
    }

    pub(crate) fn tally(&self) -> Tally {
        self.tally
    }

    /// Injects a fault, ends it and waits until the cluster has recovered. `None` if the fault is
    /// not possible here.
    pub(crate) async fn inject(&mut self, fault: Fault) -> Option<Window> {
        let from = self.run.now();
        let happened = match fault {
            Fault::IsolateLeader => self.isolate_leader().await,
            Fault::IsolateFollower => self.isolate_follower().await,
            Fault::TwoGroups => self.two_groups().await,
            Fault::OneWay => self.one_way().await,
            Fault::ClosedPort => self.closed_port().await,
            Fault::StalledDisk => self.stalled_disk().await,
            Fault::Bridge => self.bridge().await,
            Fault::Delay => self.delay().await,
            Fault::Throttle => self.throttle().await,
            Fault::Reset => self.reset().await,
            Fault::KillLeader => self.kill_leader().await,
            Fault::KillFollower => self.kill_follower().await,
            Fault::KillMajority => self.kill_majority().await,
            Fault::KillAll => self.kill_all().await,
            Fault::IsolateAndKill => self.isolate_and_kill().await,
            Fault::Failpoint => self.failpoint().await,
            Fault::PauseLeader => self.pause_leader().await,
            Fault::PauseFollower => self.pause_follower().await,
            Fault::RestartFollower => self.restart_follower().await,
            Fault::TerminateLeader => self.terminate_leader().await,
            Fault::AddNode => self.add_node().await,
            Fault::RemoveNode => self.remove_node().await,
            Fault::ReplaceNode => self.replace_node().await,
            Fault::Upgrade => self.upgrade().await,
            Fault::Restore => self.restore().await,
            Fault::SwitchModule => self.switch_module().await,
            Fault::TroubleMachine => self.trouble_machine().await,
            Fault::ChangeRights => self.change_rights(false).await,
            Fault::RightsAndReplay => self.change_rights(true).await,
            Fault::DeleteModules => self.delete_modules().await,
            Fault::FullDisk => self.full_disk().await,
            Fault::ClockAhead => self.clock_ahead().await,
        };
        let recovery = self.recover().await;
        if happened {
            let (from, name) = (Duration::from_nanos(from).as_secs_f64(), fault.name());
            println!("{from:7.1} s  {name}; recovered in {recovery:.1?}");
        }
        happened.then(|| Window {
            fault,
            from,
            to: self.run.now(),
        })
    }

    /// Ends all network faults, starts stopped nodes, and checks that a write succeeds within
    /// [`RECOVERY_TIMEOUT`]. Returns how long that took.
    pub(crate) async fn recover(&mut self) -> Duration {
        self.links.heal();
        for id in std::mem::take(&mut self.down) {
            self.start(id);
        }
        let (ordered, mut started) = (Instant::now(), None);
        loop {
            self.check_processes();
            if self.run.is_over() || self.write_probe().await {
                break;
            }
            if started.is_none() && 2 * self.all_stats().await.len() > self.run.members().len() {
                started = Some(Instant::now());
            }
            if Instant::now() > started.map_or(ordered + TIMEOUT, |at| at + RECOVERY_TIMEOUT) {
                let seen = self.all_stats().await;
                self.run.violation(format!(
                    "no write succeeded within {RECOVERY_TIMEOUT:?} after all faults had ended: {seen:#?}"
                ));
                break;
            }
            sleep(PAUSE).await;
        }
        let took = ordered.elapsed();
        self.tally.slowest_recovery = self.tally.slowest_recovery.max(took);
        let peace = self.random.u64(RECOVERY_PAUSE_MS);
        sleep(Duration::from_millis(peace)).await;
        took
    }

    /// Waits for a condition that must become true. A timeout is a violation.
    pub(super) async fn expect<T>(
        &mut self,
        what: &str,
        probe: impl AsyncFnMut(&mut Self) -> Result<T, String>,
    ) -> Option<T> {
        self.expect_within(what, TIMEOUT, probe).await
    }

    /// As [`Self::expect`], with another timeout.
    pub(super) async fn expect_within<T>(
        &mut self,
        what: &str,
        timeout: Duration,
        mut probe: impl AsyncFnMut(&mut Self) -> Result<T, String>,
    ) -> Option<T> {
        let run = Arc::clone(&self.run);
        let result = try_until(what, timeout, async || {
            // The run was stopped for another reason.
            if run.is_over() {
                return Ok(None);
            }
            probe(self).await.map(Some)
        });
        result.await.unwrap_or_else(|timeout| {
            run.violation(timeout);
            None
        })
    }

    /// Sends a request to random members, until one answers with one of `statuses`.
    pub(super) async fn insist_on(
        &mut self,
        method: Method,
        target: &str,
        statuses: &[u16],
    ) -> Option<Answer> {
        self.expect(&format!("{method} {target}"), async |nemesis| {
            let client = nemesis.random_client();
            let answer = client.try_follow(method.clone(), target, "").await?;
            check(statuses.contains(&answer.status), || answer.to_string())?;
            Ok(answer)
        })
        .await
    }

    /// Whether this is the key-value scenario, in which `main` is the store and other machines run
    /// beside it. Only that scenario has modules to switch to.
    pub(super) fn has_store(&self) -> bool {
        !self.modules.is_empty()
    }

    /// Waits until shortly before or after a stalled leader hands over.
    pub(super) async fn stall_pause(&mut self) {
        sleep(Duration::from_millis(self.random.u64(STALL_MS))).await;
    }

    /// Waits for the duration of a fault.
    pub(super) async fn long_pause(&mut self) {
        let hold = self.random_long_pause();
        sleep(hold).await;
    }

    /// A random duration of a fault.
    pub(super) fn random_long_pause(&mut self) -> Duration {
        Duration::from_millis(self.random.u64(LONG_PAUSE_MS))
    }

    pub(super) fn ids(&self) -> BTreeSet<u64> {
        self.cluster.ids().into_iter().collect()
    }

    pub(super) fn random_of(&mut self, ids: &BTreeSet<u64>) -> u64 {
        let nth = self.random.usize(..ids.len().max(1));
        *ids.iter().nth(nth).expect("a cluster has nodes")
    }

    /// A random group of nodes, at least one and not all.
    pub(super) fn random_group(&mut self) -> BTreeSet<u64> {
        let mut ids: Vec<_> = self.ids().into_iter().collect();
        self.random.shuffle(&mut ids);
        let count = self.random.usize(1..ids.len().max(2));
        ids.into_iter().take(count).collect()
    }

    pub(super) fn all_except(&self, ids: &BTreeSet<u64>) -> BTreeSet<u64> {
        self.ids().difference(ids).copied().collect()
    }

    /// The node that claims to lead, or any node if there is none.
    pub(super) async fn leader(&mut self) -> u64 {
        let leaders = self.all_stats().await.into_iter().filter(|stats| {
            // An old leader may not know yet that it was replaced, so the highest term counts.
            stats.state == "Leader"
        });
        match leaders.max_by_key(|stats| stats.term) {
            Some(stats) => stats.id,
            None => self.random_of(&self.ids()),
        }
    }

    pub(super) async fn follower(&mut self) -> u64 {
        let leader = BTreeSet::from([self.leader().await]);
        self.random_of(&self.all_except(&leader))
    }

    /// The statistics of all members that answer.
    pub(super) async fn all_stats(&self) -> Vec<Stats> {
        let mut all_stats = Vec::new();
        for address in self.run.members().into_values() {
            all_stats.extend(stats(&self.run.users.root.at(address)).await);
        }
        all_stats
    }

    pub(super) fn kill(&mut self, id: u64) {
        self.kill_together(&[id]);
    }

    pub(super) fn kill_together(&mut self, ids: &[u64]) {
        self.cluster.kill_together(ids);
        self.tally.kills += ids.len();
        self.down.extend(ids);
        ids.iter().for_each(|&id| self.run.note_kill(id));
    }

    /// Records that a node was stopped on purpose and has to be started again.
    pub(super) fn note_down(&mut self, id: u64) {
        self.down.insert(id);
    }

    pub(super) fn start(&mut self, id: u64) {
        self.start_armed(id, self.failpoints.clone());
    }

    /// Starts a node with failpoints that may end it. The caller must call `kill_armed`.
    pub(super) fn start_armed(&mut self, id: u64, failpoints: Option<String>) {
        self.down.remove(&id);
        self.run.note_start(id);
        let node = self.cluster.node_mut(id);
        node.spec_mut().failpoints = failpoints;
        node.start();
    }

    /// Kills a node and removes it from the known members.
    pub(super) fn forget(&mut self, id: u64) {
        self.down.remove(&id);
        self.cluster.forget(id);
        self.publish_members();
    }

    pub(super) fn publish_members(&self) {
        let ids = self.cluster.ids().into_iter();
        let members = ids.map(|id| (id, self.cluster.node(id).spec().http_addr));
        self.run.set_members(members.collect());
    }

    /// A client of a random member, as root.
    pub(super) fn random_client(&mut self) -> Client {
        let address = self.run.random_member(&mut self.random);
        self.run.users.root.at(address)
    }

    /// Reports nodes that have exited by themselves.
    fn check_processes(&mut self) {
        for id in self.cluster.ids() {
            if !self.down.contains(&id) && !self.cluster.node_mut(id).is_running() {
                self.down.insert(id);
                let log = self.cluster.node(id).log();
                let panic = log.lines().skip_while(|line| !line.contains("panicked at"));
                let why = panic.skip(1).take(1).chain(log.lines().last()).next();
                let why = why.unwrap_or_default();
                self.run
                    .violation(format!("node {id} has exited by itself: {why}"));
            }
        }
    }

    pub(super) async fn write_probe(&mut self) -> bool {
        self.probes += 1;
        let (path, body) = (self.probe)(self.probes);
        let client = self.random_client();
        let answer = timeout(PROBE_TIMEOUT, client.try_follow(Method::POST, path, body));
        answer
            .await
            .is_ok_and(|answer| Outcome::of(&answer) == Outcome::Acknowledged)
    }
}
