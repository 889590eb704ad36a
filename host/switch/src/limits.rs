//! The limits with which the leader activates a module.

use std::iter::once;
use std::sync::Arc;

use rkv_machine::Space;
use rkv_raft::{EARLIER_DISK_SHARE, NodeStatus};
use rkv_types::Limits;

use crate::{ActivateRequest, Activations, Conflict, StartWith, SwitchError};

/// The quota if no node knows its disk, in bytes.
const FALLBACK_QUOTA_BYTES: u64 = 8 << 30;

/// The memory for the cache and the unflushed writes of a large map. If a node has less memory
/// available for a module, the default quota is at most half of what is available.
const MAP_MEMORY_BYTES: u64 = 256 << 20;

/// Stands for the user in an activation whose quota comes from that flag.
pub const QUOTA_FLAG: &str = "--quota-bytes";

impl Activations {
    /// This node's `--quota-bytes`, if the request is for the first module of a new cluster.
    pub(crate) fn first_quota(&self, request: &ActivateRequest) -> Option<u64> {
        let is_first = request.start == StartWith::First && self.handle.name().is_main();
        let flag = self.node.store_flags.quota_bytes;
        flag.filter(|_| is_first && request.quota_bytes.is_none())
    }

    /// The limits for an activation. Unless forced, the memory limit is at most what every member
    /// can provide. A machine other than `main` starts with an eighth of that, so that several
    /// machines fit on a node.
    pub(crate) async fn limits_for(
        &self,
        request: &ActivateRequest,
    ) -> Result<Limits, SwitchError> {
        let active = self.handle.active().map(|active| active.limits.clone());
        let known = request.limits.clone().or(active);
        let is_beside = known.is_none() && !self.handle.name().is_main();
        let mut limits = known.unwrap_or(Limits::DEFAULT);
        if let Some(fuel) = request.fuel_per_entry {
            limits.fuel_per_entry = fuel;
        }
        let members = self.status.cluster().await.into_iter();
        let members: Vec<NodeStatus> = members.filter_map(|node| node.stats).collect();
        limits.quota_bytes = self.quota_for(request, &limits, &members)?;
        let available = members
            .iter()
            .map(|it| (it.fsm.memory_available_bytes, it.id))
            .min();
        let (available, smallest) = available.unwrap_or((u64::MAX, self.node.local.id));
        match request.memory_bytes {
            Some(wanted) if wanted > available && !request.force => {
                return Err(Conflict::TooMuchMemory {
                    node: smallest,
                    available,
                    wanted,
                }
                .into());
            }
            Some(wanted) => limits.memory_bytes = wanted,
            None if is_beside => limits.memory_bytes = limits.memory_bytes.min(available / 8),
            None => limits.memory_bytes = limits.memory_bytes.min(available),
        }
        Ok(limits)
    }

    /// The quota of a stored machine, or 0 for a memory machine. This node must have compiled the module.
    fn quota_for(
        &self,
        request: &ActivateRequest,
        known: &Limits,
        members: &[NodeStatus],
    ) -> Result<u64, SwitchError> {
        let description = self.handle.registry().description(request.module);
        let not_ready = || SwitchError::NotReady(vec![self.node.local.id]);
        // A memory machine has no quota, so use that of the newest activation that had one.
        let history = Arc::clone(&self.handle.view().history);
        let earlier = history.iter().rev().map(|it| &it.limits);
        let mut quotas = once(known).chain(earlier).map(|it| it.quota_bytes);
        let last = quotas.find(|bytes| *bytes > 0);
        let description = description.ok_or_else(not_ready)?;
        match (description.stored, request.quota_bytes) {
            (false, None) => Ok(0),
            (false, Some(_)) => Err(Conflict::QuotaOfMemoryMachine.into()),
            (true, Some(wanted)) => Ok(wanted),
            (true, None) => {
                let in_memory = self.handle.view().usage.memory_bytes;
                let first = self.first_quota(request);
                let chosen = last.or(first.map(|bytes| bytes.min(largest_quota(members))));
                Ok(chosen.unwrap_or_else(|| default_quota(members, in_memory)))
            }
        }
    }
}

/// The largest quota that fits the budget of every disk. A state that moves into a map from
/// `in_memory` bytes of module memory gets twice that size, up to the default of earlier releases:
/// otherwise an upgrade could leave a cluster full.
fn default_quota(members: &[NodeStatus], in_memory: u64) -> u64 {
    let quota_of = |disk: Space| {
        let for_state = (2 * in_memory).min(disk.total / EARLIER_DISK_SHARE);
        disk.default_quota().max(for_state)
    };
    let smallest = members
        .iter()
        .filter_map(NodeStatus::disk)
        .map(quota_of)
        .min();
    let memories = members.iter().map(|it| it.fsm.memory_available_bytes);
    let quotas = memories.filter_map(quota_for_memory);
    quotas.fold(smallest.unwrap_or(FALLBACK_QUOTA_BYTES), u64::min)
}

/// The highest quota that `--quota-bytes` can set: above it, nodes warn that their disks are too small.
pub fn largest_quota(members: &[NodeStatus]) -> u64 {
    let disks = members.iter().filter_map(NodeStatus::disk);
    let quotas = disks.map(|disk| disk.total / EARLIER_DISK_SHARE);
    quotas.min().unwrap_or(u64::MAX)
}

/// The highest default quota on a node that can give a module `available` bytes of memory. `None` if that is enough for any
/// map.
pub fn quota_for_memory(available: u64) -> Option<u64> {
    (available < MAP_MEMORY_BYTES).then_some(available / 2)
}
