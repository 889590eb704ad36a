//! The status of this node and of its cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use rkv_metrics::Page;
use rkv_types::{NodeId, NodeInfo};

use rkv_raft::{ClusterStatus, MachineHandle, NodeStatus, ProposeError, ReadError, Role};

use super::{Error, MAX_CLUSTER_REQUESTS, Service};

/// The ids and term in the header of every etcd response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) cluster: u64,
    pub(crate) node: NodeId,
    pub(crate) term: u64,
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: NodeId,
    pub(crate) node: NodeInfo,
    pub(crate) is_voter: bool,
}

impl Service {
    pub(crate) fn identity(&self) -> Identity {
        let node = &self.consensus.node;
        let cluster = node.local.cluster().map_or([0; 16], |cluster| cluster.0);
        Identity {
            cluster: (u128::from_be_bytes(cluster) >> 64) as u64,
            node: node.local.id,
            term: node.term(),
        }
    }

    /// The members, as far as this node has applied the log.
    pub(crate) fn members(&self) -> Vec<Member> {
        let view = self.consensus.node.view();
        let voters = view.voters();
        let members = view.membership().nodes().map(|(id, node)| Member {
            id: *id,
            node: node.clone(),
            is_voter: voters.contains(id),
        });
        let (mut members, local) = (Vec::from_iter(members), &self.consensus.node.local);
        // Clients would switch to outdated addresses, such as the defaults of a restored node.
        let is_outdated = members.len() == 1 || self.consensus.node.has_outdated_entry(&view);
        if let Some(Member { node, .. }) = members
            .iter_mut()
            .find(|member| is_outdated && member.id == local.id)
        {
            node.name = local.name().into();
            node.raft_addr.clone_from(&local.raft_addr);
            node.http_addr.clone_from(&local.http_addr);
        }
        members
    }

    /// Waits until this node has applied every change that was acknowledged before.
    pub(crate) async fn catch_up(&self) -> Result<(), Error> {
        Ok(self.consensus.catch_up().await?)
    }

    /// The status of every member.
    pub(crate) async fn cluster(&self) -> Result<Vec<ClusterStatus>, Error> {
        self.expect_member()?;
        let permit = self.cluster_requests.try_acquire();
        let _permit = permit.map_err(|_| Error::Overloaded {
            what: "too many requests for the status of the whole cluster at once",
            limit: MAX_CLUSTER_REQUESTS,
        })?;
        Ok(self.consensus.node.member_statuses().await)
    }

    /// Fails on a node that was removed, because its view of the cluster is outdated.
    pub(crate) fn expect_member(&self) -> Result<(), Error> {
        let removal = self.consensus.node.removal();
        removal.map_or(Ok(()), |reason| Err(Error::Removed(reason)))
    }

    pub(crate) fn role(&self) -> Role {
        self.consensus.node.view().role()
    }

    /// Fails if this node is removed or stopped, or its machine `main` is quarantined. Does not depend on other nodes.
    pub(crate) fn health(&self) -> Result<(), Error> {
        self.health_of(&self.consensus.main.handle)
    }

    /// As [`Self::health`], for any state machine.
    pub(crate) fn health_of(&self, handle: &MachineHandle) -> Result<(), Error> {
        self.expect_member()?;
        if let Some(reason) = self.consensus.node.stopped() {
            return Err(ProposeError::Stopped(reason).into());
        }
        match handle.quarantine() {
            None => Ok(()),
            Some(quarantine) => Err(ReadError::Quarantined(quarantine.reason).into()),
        }
    }

    /// Problems of this node and its machines that do not stop it from serving requests.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.status.warnings();
        for machine in self.consensus.machines() {
            let view = machine.handle.view();
            let Some(name) = machine.handle.name().beside_main() else {
                warnings.extend(view.warnings());
                continue;
            };
            let quarantine = view
                .quarantine()
                .map(|quarantine| format!("quarantine: {}", quarantine.reason));
            let own = view.warnings().into_iter().chain(quarantine);
            warnings.extend(own.map(|warning| format!("machine {name}: {warning}")));
        }
        warnings
    }

    /// The size of the store above which writes that grow it are refused, in bytes.
    pub(crate) fn quota(&self) -> u64 {
        self.consensus.main.handle.view().soft_limit()
    }

    /// The members for which a client has raised etcd's alarm `NOSPACE`.
    pub(crate) fn raised_alarms(&self) -> BTreeSet<u64> {
        BTreeSet::clone(&self.consensus.node.cluster().alarms)
    }

    /// Whether nodes connect to this node with TLS.
    pub(crate) fn has_peer_tls(&self) -> bool {
        self.consensus.auth().authorities.is_some() || self.consensus.node.has_join_proof()
    }

    /// Fails unless a linearizable read of the store is possible within `limit`. The checks notice a lost majority
    /// only after an election timeout.
    pub(crate) async fn try_read(&self, limit: Duration) -> Result<(), String> {
        let read = tokio::time::timeout(limit, self.consensus.main.reads.catch_up()).await;
        let read = read.unwrap_or(Err(ReadError::Deadline(limit)));
        read.map_err(|error| error.to_string())
    }

    /// Adds the metrics of consensus and all layers below it.
    pub(crate) fn measure(&self, status: &NodeStatus, page: &mut Page) {
        self.status.write_metrics(status, page);
        let archived_ms = self.archived_ms.load(std::sync::atomic::Ordering::Relaxed);
        if archived_ms > 0 {
            page.gauge(
                "rkv_archive_timestamp_seconds",
                "The newest restorable time that an archiver has reported to this node, in seconds since 1970.",
                archived_ms as f64 / 1e3,
            );
        }
        // The archiver may have moved on to another node.
        if let Some((faults, reported)) = *self.archive_faults.lock()
            && reported.elapsed() < Duration::from_hours(1)
        {
            page.gauge(
                "rkv_archive_faults",
                "The damaged objects and the gaps of the last day that an archiver has reported to this node.",
                faults as f64,
            );
        }
    }
}
