//! The status and health of this node and of the cluster.

mod condition;
mod contacts;
mod etcd_metrics;
mod health;
mod metrics;
mod outage;
mod service_metrics;

use std::fmt::Debug;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::join_all;

use crate::base::{ClusterStatus, ClusterView, NodeStatus, ServerStatus, Serving, SetBack};
use crate::members::promotion;
use crate::node::{Disk, RaftNode};
use rkv_machine::{MachineHandle, MachineStatus};
use rkv_metrics::{Page, Resources};
use rkv_types::{NodeId, NodeInfo, clock};
use rkv_wire::LogId;
use rkv_wire::versions;

pub use condition::Condition;
use contacts::Contacts;
pub use health::Check;
use metrics::lag;
pub use outage::Outage;

/// Committed entries that may wait to be applied. etcd refuses requests above the same number.
const MAX_APPLY_LAG: u64 = 5_000;

/// How long a commit of the log may take before a restart is worth trying. A restart does not help a slow
/// disk, and the node would have to read its state from it again.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// A call into the machine `main` that takes longer than this counts as stuck. The limit allows for
/// loading a large state.
const LONGEST_CALL: Duration = Duration::from_secs(10 * 60);

/// How long a peer may take to report its time. A login waits for the answer.
const TIME_DEADLINE: Duration = Duration::from_millis(300);

/// Reports the status of this node and of the cluster.
#[derive(Debug, Clone)]
pub struct Status {
    pub(crate) node: Arc<RaftNode>,
    pub(crate) contacts: Arc<Contacts>,
    pub(crate) server: Arc<OnceLock<Box<dyn ServerReport>>>,
}

/// Lets the HTTP server, which is in a higher layer, contribute to the node's status.
pub trait ServerReport: Debug + Send + Sync {
    /// The server's part of the status.
    fn report(&self) -> Serving;
}

impl Status {
    /// Adds the server to the status from now on. Only the first call has an effect.
    pub fn include(&self, server: Box<dyn ServerReport>) {
        self.server.get_or_init(|| server);
    }

    /// The status of this node.
    pub fn node(&self) -> NodeStatus {
        let view = self.node.view();
        let metrics = &view.metrics;
        let index = |id: &Option<LogId>| id.as_ref().map(|id| id.index);
        let cluster = self.node.cluster();
        let ca_steps = self.node.local.security.lock().steps;
        let others = cluster.machines.iter().filter(|(name, _)| !name.is_main());
        NodeStatus {
            id: metrics.id,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            time_ms: Some(clock::now_ms()),
            log_version: self.node.log_version(),
            newest_log_version: versions::newest_log(),
            state: view.role(),
            term: metrics.current_term,
            leader: view.leader_with_quorum(),
            last_log_index: metrics.last_log_index,
            committed_index: index(&metrics.local_committed),
            applied_index: self.main().applied(),
            snapshot_index: index(&metrics.snapshot),
            purged_index: index(&metrics.purged),
            voters: view.voters(),
            learners: view.membership().non_write_voter_ids().collect(),
            stopped: self.node.stopped(),
            fsm: MachineStatus::of(self.main()),
            machines: others
                .map(|(name, handle)| (name.clone(), MachineStatus::of(handle)))
                .collect(),
            ca_steps,
            warnings: self.warnings(),
            log: self.node.log.stats().into(),
            checks: self.condition().by_name(),
            data_dir: self.data_dir(),
            snapshot_bytes: self.node.snapshots.sizes().pop(),
            receiving: *self.node.receiving.lock(),
            resources: Some(Resources::of(self.node.snapshots.path())),
            disk_room_bytes: self.node.disk().map(|disk| disk.room),
            disk_foreign_bytes: Some(self.node.own_disk().foreign),
            replaceable_bytes: Some(
                self.node.machines.replaceable_bytes() + self.node.snapshots.partial_bytes(),
            ),
            store_flags: Some(self.node.store_flags).filter(|it| *it != Default::default()),
            kept_backups: self.kept_backups(),
            server: self.server.get().map(|server| server.report()),
        }
    }

    fn kept_backups(&self) -> Vec<crate::base::KeptStatus> {
        let all = self.node.kept.list().into_iter();
        all.map(|it| crate::base::KeptStatus {
            file: it.name,
            machine: it.machine,
            bytes: it.bytes,
            until_ms: it.until_ms,
        })
        .collect()
    }

    fn data_dir(&self) -> Option<String> {
        let dir = std::path::absolute(self.node.snapshots.path().parent()?).ok()?;
        Some(dir.display().to_string())
    }

    fn main(&self) -> &MachineHandle {
        self.node.machines.main()
    }

    /// Problems of this node as a whole that do not keep it from serving requests.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = self.node.local.security.lock().warnings.clone();
        warnings.extend_from_slice(&self.node.local.lost_files.lock());
        warnings.extend(
            self.memory_warning()
                .into_iter()
                .chain(self.node.claim_warning()),
        );
        warnings.extend(self.node.disk_warnings());
        warnings.extend(self.node.set_back_warnings());
        if !self.node.cluster().alarms.is_empty() {
            warnings.push("alarm: a client has raised NOSPACE, so puts are refused until `etcdctl alarm disarm`".to_owned());
        }
        let view = self.node.view();
        let rival = self.node.rival_warning();
        let of_members = [self.why_learner(&view), shared_address(&view), rival];
        warnings.extend(
            of_members
                .iter()
                .flatten()
                .map(|reason| format!("members: {reason}")),
        );
        warnings
    }

    /// What keeps this node from becoming a voter, if it is a learner and knows a reason.
    fn why_learner(&self, view: &ClusterView) -> Option<String> {
        let id = self.node.local.id;
        view.membership()
            .non_write_voter_ids()
            .find(|it| *it == id)?;
        let machines = self.node.machines.all();
        let of_machine = |handle: &MachineHandle| {
            promotion::obstacle_in(handle.name(), &MachineStatus::of(handle))
        };
        let shortage = self.node.disk().and_then(Disk::shortage);
        let obstacle = shortage.or_else(|| machines.iter().find_map(of_machine))?;
        Some(promotion::stays_learner(id, &obstacle))
    }

    /// A warning, if the state machines may together use more memory than this node has.
    pub fn memory_warning(&self) -> Option<String> {
        let all = self.node.machines.all();
        let limits = all
            .iter()
            .filter_map(|handle| Some(handle.active()?.limits.memory_bytes));
        let (sum, total) = (limits.sum::<u64>(), self.main().registry().memory().total);
        (sum > total).then(|| {
            format!(
                "memory: the limits of the state machines add up to {} MiB, and node {} has {} MiB for them. If they \
                 grow that far, the system ends the process: activate some with a lower memory_mb",
                sum >> 20,
                self.node.local.id,
                total >> 20
            )
        })
    }

    /// The status of every member.
    pub async fn cluster(&self) -> Vec<ClusterStatus> {
        let view = self.node.view();
        let members = view.membership().nodes();
        let ask = members.map(async |(id, node)| {
            let stats = if *id == self.node.local.id {
                Some(self.node())
            } else {
                self.node.peer_status(*id, node).await.ok()
            };
            ClusterStatus {
                id: *id,
                reachable: stats.is_some(),
                stats,
            }
        });
        join_all(ask).await
    }

    /// The loss of the majority, if the result of [`Self::cluster`] shows one.
    pub fn outage(&self, nodes: &[ClusterStatus]) -> Option<Outage> {
        let view = self.node.view();
        let members = view.membership().nodes();
        let addrs = members.map(|(id, node)| (*id, node.http_addr.clone()));
        Outage::of(self.node.local.id, nodes, &addrs.collect())
    }

    /// The time that the wall clocks of a majority of the voters have reached, in ms since 1970.
    /// `None` if too few voters answer.
    pub async fn time_of_majority(&self) -> Option<u64> {
        let view = self.node.view();
        let voters = view.voters();
        let ask = voters.iter().map(async |id| {
            if *id == self.node.local.id {
                return Some(clock::now_ms());
            }
            let asked = self.node.peer_status(*id, view.membership().get_node(id)?);
            tokio::time::timeout(TIME_DEADLINE, asked)
                .await
                .ok()?
                .ok()?
                .time_ms
        });
        let mut times = join_all(ask).await;
        times.sort_unstable();
        times.into_iter().rev().nth(voters.len() / 2)?
    }

    /// Every member, and whether it answers this node.
    pub async fn servers(&self) -> Vec<ServerStatus> {
        let view = self.node.view();
        let contacts = self.contacts.get(&self.node, &view).await;
        let voters = view.voters();
        let leader = view.leader_with_quorum();
        let server = |(id, node): (&NodeId, &NodeInfo)| {
            let contact = contacts.get(id);
            let is_voter = voters.contains(id);
            ServerStatus {
                id: *id,
                name: node.name.to_string(),
                addr: node.raft_addr.clone(),
                http_addr: node.http_addr.clone(),
                role: if is_voter { "voter" } else { "learner" }.to_owned(),
                leader: leader == Some(*id),
                reachable: contact.is_some_and(|contact| contact.is_reachable),
                last_contact_ms: contact
                    .and_then(|contact| contact.age)
                    .map(|age| age.as_millis() as u64),
            }
        };
        view.membership().nodes().map(server).collect()
    }

    /// Writes the metrics of this node, except those of its HTTP server. Reads the sizes of the
    /// snapshots from disk.
    pub fn write_metrics(&self, page: &mut Page) {
        let status = self.node();
        metrics::write(&self.node, self.main(), &status, page);
        etcd_metrics::write(&self.node, self.main(), &status, page);
    }

    /// Runs all checks.
    pub fn condition(&self) -> Condition {
        let failure = |check: &Check| Some((*check, self.check(*check).err()?));
        let (view, id) = (self.node.view(), self.node.local.id);
        let member = view.membership().get_node(&id);
        Condition {
            failures: Check::READY.iter().filter_map(failure).collect(),
            refuses_puts: self.is_full() || !self.node.cluster().alarms.is_empty(),
            awaits_promotion: member.is_some_and(|it| it.awaits_promotion)
                && !view.voters().contains(&id)
                && self.node.removal().is_none(),
        }
    }

    /// Whether writes that grow the store are refused, because the store or a disk is full.
    pub fn is_full(&self) -> bool {
        self.main().view().is_full() || self.node.is_disk_short()
    }

    /// Whether there is a leader that can commit.
    pub fn has_leader(&self) -> bool {
        self.node.view().leader_with_quorum().is_some()
    }

    /// Checks a condition. It uses only what this node knows already, neither the disk nor a peer, because
    /// probes are frequent.
    ///
    /// # Errors
    /// Why the condition does not hold, in one line.
    pub fn check(&self, check: Check) -> Result<(), String> {
        match check {
            Check::Running => self.node.stopped().map_or(Ok(()), Err),
            Check::MachineThread if self.main().busy_for() > LONGEST_CALL => Err(format!(
                "a call of the state machine has not ended within {} minutes",
                LONGEST_CALL.as_secs() / 60
            )),
            Check::MachineThread if self.main().is_alive() => Ok(()),
            Check::MachineThread => Err("the state machine has shut down".to_owned()),
            // A restart frees no disk space.
            Check::LogWriter if self.node.machines.maps().is_node_waiting() => Ok(()),
            Check::LogWriter => self.expect_commits_within(STUCK_AFTER),
            Check::Leader => match self.node.view().leader() {
                Some(_) => Ok(()),
                None => Err("no leader is known".to_owned()),
            },
            Check::Quorum => self.expect_contact(&self.node.view()),
            Check::Applied => self.expect_applied(&self.node.view()),
            Check::Disk => match self.node.log.failure() {
                Some(first) => Err(format!("the log cannot be written any more: {first}")),
                None => (self.expect_commits_within(self.node.quorum_deadline))
                    .and_then(|()| self.expect_flushes()),
            },
            Check::Module => self.expect_modules(),
            Check::Digest => match self.main().quarantine() {
                Some(quarantine) => Err(quarantine.reason),
                None => Ok(()),
            },
            Check::Voter => self.expect_vote(&self.node.view()),
        }
    }

    fn expect_modules(&self) -> Result<(), String> {
        // Read this first: catching up may add a machine that is still loading. Without a leader,
        // another check fails.
        let is_behind = !self.node.has_caught_up() && self.node.view().leader().is_some();
        if let Some(loading) = self
            .node
            .machines
            .all()
            .iter()
            .find(|handle| handle.is_loading())
        {
            return Err(format!(
                "the state machine {} is loading its state",
                loading.name()
            ));
        }
        match self.main().active() {
            Some(_) if !is_behind => Ok(()),
            Some(_) => Err("this node has not caught up with its cluster yet".to_owned()),
            None => Err(
                "no module is active yet, which takes some seconds at the first start".to_owned(),
            ),
        }
    }

    fn expect_flushes(&self) -> Result<(), String> {
        let machines = self.node.machines.all();
        let stall = machines.iter().find_map(|it| it.view().flush_stall());
        stall.map_or(Ok(()), Err)
    }

    fn expect_commits_within(&self, limit: Duration) -> Result<(), String> {
        match self.node.log.running() {
            Some(running) if running > limit => Err(format!(
                "a commit of the log has been waiting for the disk for {} ms",
                running.as_millis()
            )),
            _ => Ok(()),
        }
    }

    fn expect_contact(&self, view: &ClusterView) -> Result<(), String> {
        if view.is_leader() {
            return match view.has_quorum() {
                true => Ok(()),
                false => Err("this node leads and no quorum answers it".to_owned()),
            };
        }
        let age = self.node.leader_contact_age();
        if age <= self.node.quorum_deadline {
            return Ok(());
        }
        let ms = age.as_millis();
        Err(format!("no leader has been heard of for {ms} ms"))
    }

    fn expect_applied(&self, view: &ClusterView) -> Result<(), String> {
        let committed = view
            .metrics
            .cluster_committed
            .max(view.metrics.local_committed);
        let lag = lag(committed.map(|id| id.index), self.main().applied());
        if lag > MAX_APPLY_LAG {
            return Err(format!("{lag} committed entries are not applied here yet"));
        }
        if self.node.absences.is_catching_up() {
            return Err(
                "this node has lost contact with its leader for a while, and is catching up"
                    .to_owned(),
            );
        }
        Ok(())
    }

    fn expect_vote(&self, view: &ClusterView) -> Result<(), String> {
        if let Some(reason) = self.node.removal() {
            return Err(reason);
        }
        if self.node.set_back() == Some(SetBack::Node) {
            return Err(SetBack::Node.reason(self.node.local.id));
        }
        if view.voters().contains(&self.node.local.id) {
            self.node.expect_no_rival()?;
            return self.node.why_forming().map_or(Ok(()), Err);
        }
        Err("this node does not vote: it was not promoted yet, or is no member".to_owned())
    }
}

/// A warning if a node has taken over the address of another member, which then counts as a voter but cannot answer.
fn shared_address(view: &ClusterView) -> Option<String> {
    let mut seen = std::collections::BTreeMap::new();
    view.membership().nodes().find_map(|(id, node)| {
        let other = seen.insert(&node.raft_addr, id)?;
        Some(format!(
            "nodes {other} and {id} have the same address: if one of them is gone for good, remove it with `rkv node rm`"
        ))
    })
}
