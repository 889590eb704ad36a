//! The status and health of this node and of the cluster.

use std::fmt::Debug;
use std::sync::{Arc, OnceLock};

use rkv_api::cluster::Member;
use rkv_machine::{MachineHandle, MachineStatus};
use rkv_metrics::{Page, Resources};
use rkv_raft::{ClusterView, NodeStatus, Serving};
use rkv_raft::{KeptStatus, OwnStatus, RaftNode, why_learner};
use rkv_types::{NodeId, NodeInfo, clock};
use rkv_wire::LogId;
use rkv_wire::versions;

use crate::contacts::Contacts;
use crate::gate::Gate;
use crate::{etcd_metrics, metrics};

/// Reports the status of this node and of the cluster.
#[derive(Debug)]
pub struct Status {
    pub(crate) node: Arc<RaftNode>,
    contacts: Contacts,
    server: OnceLock<Box<dyn ServerReport>>,
    files: Gate<NodeStatus>,
    warnings: Gate<Vec<String>>,
}

impl OwnStatus for Status {
    fn own_status(&self) -> NodeStatus {
        self.node()
    }
}

/// Lets the HTTP server, which is in a higher layer, contribute to the node's status.
pub trait ServerReport: Debug + Send + Sync {
    /// The server's part of the status.
    fn report(&self) -> Serving;
}

impl Status {
    /// From now on, the node also answers its peers with this status.
    pub fn of(node: &Arc<RaftNode>) -> Arc<Self> {
        let status = Arc::new(Self {
            node: Arc::clone(node),
            contacts: Contacts::default(),
            server: OnceLock::new(),
            files: Gate::default(),
            warnings: Gate::default(),
        });
        node.set_own_status(Arc::<Self>::downgrade(&status));
        status
    }

    /// Adds the server to the status from now on. Only the first call has an effect.
    pub fn include(&self, server: Box<dyn ServerReport>) {
        self.server.get_or_init(|| server);
    }

    /// The status of this node. While its volume hangs, the sizes and the machines' status are the last known ones.
    pub fn node(&self) -> NodeStatus {
        let of_files = self.files.run(|| self.measure_files());
        let mut warnings = match of_files {
            Ok(_) => self.warnings(),
            Err(_) => vec![self.hanging_volume()],
        };
        warnings.extend(self.stalls());
        let view = self.node.view();
        let metrics = &view.metrics;
        let index = |id: &Option<LogId>| id.as_ref().map(|id| id.index);
        let ca_steps = self.node.local.security.lock().steps;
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
            ca_steps,
            warnings,
            checks: self.condition().by_name(),
            receiving: self.node.receiving(),
            store_flags: Some(self.node.store_flags).filter(|flags| *flags != Default::default()),
            server: self.server.get().map(|server| server.report()),
            ..of_files.unwrap_or_else(|last| last)
        }
    }

    /// The fields of the status that may wait for the file system.
    fn measure_files(&self) -> NodeStatus {
        let cluster = self.node.cluster();
        let others = cluster.machines.iter().filter(|(name, _)| !name.is_main());
        let mut fsm = MachineStatus::of(self.main());
        // A leader of the previous release invites any node, but promotes none whose machine is quarantined.
        if cluster.log_version < versions::OLDEST_LOG && self.main().active().is_some() {
            fsm.quarantine.get_or_insert(format!(
                "the node has reached only log version {}, which its rkvd does not run. If that is the version of the \
                 cluster, run `rkv upgrade finish`",
                cluster.log_version
            ));
        }
        NodeStatus {
            fsm,
            machines: others
                .map(|(name, handle)| (name.clone(), MachineStatus::of(handle)))
                .collect(),
            log: self.node.log.stats().into(),
            data_dir: self.data_dir(),
            snapshot_bytes: self.node.snapshots.sizes().pop(),
            resources: Some(Resources::of(self.node.snapshots.path())),
            disk_room_bytes: self.node.disk_room(),
            disk_foreign_bytes: Some(self.node.own_disk().foreign),
            replaceable_bytes: Some(
                self.node.machines.replaceable_bytes() + self.node.snapshots.partial_bytes(),
            ),
            kept_backups: self.kept_backups(),
            ..NodeStatus::default()
        }
    }

    fn hanging_volume(&self) -> String {
        let id = self.node.local.id;
        format!(
            "disk: the volume of node {id} does not report its free space: check whether it hangs"
        )
    }

    fn kept_backups(&self) -> Vec<KeptStatus> {
        let all = self.node.kept.list().into_iter();
        all.map(|backup| KeptStatus {
            file: backup.name,
            machine: backup.machine,
            bytes: backup.bytes,
            until_ms: backup.until_ms,
        })
        .collect()
    }

    fn data_dir(&self) -> Option<String> {
        let dir = std::path::absolute(self.node.snapshots.path().parent()?).ok()?;
        Some(dir.display().to_string())
    }

    pub(crate) fn main(&self) -> &MachineHandle {
        self.node.machines.main()
    }

    /// Problems of this node as a whole that do not keep it from serving requests.
    pub fn warnings(&self) -> Vec<String> {
        let warnings = self.warnings.run(|| self.measure_warnings());
        warnings.unwrap_or_else(|last| [last, vec![self.hanging_volume()]].concat())
    }

    fn measure_warnings(&self) -> Vec<String> {
        let mut warnings = self.node.local.security.lock().warnings.clone();
        warnings.extend_from_slice(&self.node.local.lost_files.lock());
        warnings.extend(self.memory_warning());
        warnings.extend(self.node.claim_warning());
        warnings.extend(self.node.disk_warnings());
        warnings.extend(self.node.set_back_warnings());
        warnings.extend(rkv_metrics::stderr::is_losing_lines().then(|| {
            let id = self.node.local.id;
            format!("log: standard error of node {id} is blocked or fails, so lines of its log are late or dropped: check the program or the disk that takes them")
        }));
        if !self.node.cluster().alarms.is_empty() {
            warnings.push("alarm: a client has raised NOSPACE, so puts are refused until `etcdctl alarm disarm`".to_owned());
        }
        let view = self.node.view();
        let rival = self.node.rival_warning();
        let of_members = [why_learner(&self.node, &view), shared_address(&view), rival];
        for reason in of_members.iter().flatten() {
            warnings.push(format!("members: {reason}"));
        }
        warnings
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

    /// Every member, and whether it answers this node.
    pub async fn servers(&self) -> Vec<Member> {
        let view = self.node.view();
        let contacts = self.contacts.get(&self.node, &view).await;
        let voters = view.voters();
        let leader = view.leader_with_quorum();
        let server = |(id, node): (&NodeId, &NodeInfo)| {
            let contact = contacts.get(id);
            let is_voter = voters.contains(id);
            Member {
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

    /// Writes the metrics of this node, except those of its HTTP server. `status` is from [`Self::node`].
    pub fn write_metrics(&self, status: &NodeStatus, page: &mut Page) {
        metrics::write(&self.node, self.main(), status, page);
        self.write_stalls(page);
        etcd_metrics::write(&self.node, self.main(), status, page);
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
