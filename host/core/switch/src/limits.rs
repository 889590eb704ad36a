//! The limits with which the leader activates a module.

use std::iter::once;

use rkv_machine::Space;
use rkv_raft::{EARLIER_DISK_SHARE, NodeStatus};
use rkv_types::{Description, Limits};

use crate::plan::Aim;
use crate::switches::Target;
use crate::{Conflict, Request, Switch, SwitchError, WantedLimits};

/// The quota if no node knows its disk, in bytes.
const FALLBACK_QUOTA_BYTES: u64 = 8 << 30;

/// The memory for the cache and the unflushed writes of a large map. If a node has less memory
/// available for a module, the default quota is at most half of what is available.
const MAP_MEMORY_BYTES: u64 = 256 << 20;

/// Stands for the user in an activation whose quota comes from that flag.
pub const QUOTA_FLAG: &str = "--quota-bytes";

impl Target<'_> {
    /// This node's `--quota-bytes`, if the request is for the first module of a new cluster.
    pub(crate) fn first_quota(&self, request: &Request) -> Option<u64> {
        let is_first = matches!(request.switch, Switch::Add(_)) && self.handle.name().is_main();
        let flag = self.node.store_flags.quota_bytes;
        flag.filter(|_| is_first && request.limits.quota_bytes.is_none())
    }

    /// The limits for an activation. Unless forced, the memory limit is at most what every member
    /// can provide. A machine other than `main` starts with an eighth of that, so that several
    /// machines fit on a node.
    pub(crate) async fn limits_for(
        &self,
        aim: &Aim,
        description: &Description,
        request: &Request,
    ) -> Result<Limits, SwitchError> {
        let active = self.handle.active().map(|active| active.limits.clone());
        let known = aim.earlier_limits.clone().or(active);
        let is_beside = known.is_none() && !self.handle.name().is_main();
        let mut limits = known.unwrap_or(Limits::DEFAULT);
        let WantedLimits {
            memory_bytes,
            fuel_per_entry,
            ..
        } = request.limits;
        limits.fuel_per_entry = fuel_per_entry.unwrap_or(limits.fuel_per_entry);
        let members = self.members().await;
        limits.quota_bytes = match (description.stored, request.limits.quota_bytes) {
            (true, Some(wanted)) => wanted,
            (true, None) => self.usual_quota(request, &limits, &members),
            (false, Some(_)) => return Err(Conflict::QuotaOfMemoryMachine.into()),
            (false, None) => 0,
        };
        let available = members
            .iter()
            .map(|member| (member.fsm.memory_available_bytes, member.id))
            .min();
        let (available, smallest) = available.unwrap_or((u64::MAX, self.node.local.id));
        match memory_bytes {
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

    /// The quota of a stored machine if the request names none.
    fn usual_quota(&self, request: &Request, known: &Limits, members: &[NodeStatus]) -> u64 {
        // A memory machine has no quota, so use that of the newest activation that had one.
        let view = self.handle.view();
        let earlier = view.history.iter().rev().map(|earlier| &earlier.limits);
        let mut quotas = once(known).chain(earlier).map(|limits| limits.quota_bytes);
        let first = self
            .first_quota(request)
            .map(|bytes| bytes.min(largest_quota(members)));
        let chosen = quotas.find(|bytes| *bytes > 0).or(first);
        chosen.unwrap_or_else(|| default_quota(members, view.usage.memory_bytes))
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
    let memories = members
        .iter()
        .map(|member| member.fsm.memory_available_bytes);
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
