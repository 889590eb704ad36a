//! The room on the disks of the voters. All fill up together, and a node whose log finds no room stops. So the leader lets
//! stored machines grow only while a majority has a reserve. One full disk does not stop the others.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use rkv_machine::{Operation, Space};
use rkv_types::NodeId;

use super::RaftNode;
use crate::base::ProposeError;

/// The pause between two looks, and that while a disk is about to be full.
const INTERVAL: Duration = Duration::from_secs(1);
const CLOSE_INTERVAL: Duration = Duration::from_millis(100);

/// The room below which a disk is about to be full, in bytes: some seconds of writes.
const CLOSE_BYTES: u64 = 1 << 30;

/// How often a command that waits for room in the log looks again.
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// What an entry takes in the log beside its command, in bytes.
const ENTRY_BYTES: usize = 64;

/// Why a node's disk has no room for more state, if it has none.
pub(crate) fn shortage(id: NodeId, disk: Space) -> Option<String> {
    (disk.free < disk.reserve()).then(|| {
        format!(
            "the disk of node {id} has {} MiB free, less than its reserve of {} MiB: free some space, or delete data and run `rkv compact`",
            disk.free >> 20,
            disk.reserve() >> 20
        )
    })
}

/// The first shortage, unless a majority is known to have room.
fn shortage_of_majority(disks: &[(NodeId, Space)], voters: usize) -> Option<String> {
    let shortages = disks.iter().filter_map(|(id, disk)| shortage(*id, *disk));
    let shortages: Vec<String> = shortages.collect();
    let with_room = disks.len() - shortages.len();
    shortages
        .into_iter()
        .next()
        .filter(|_| with_room <= voters / 2)
}

impl RaftNode {
    /// The disk of this node, less the writes that wait for it.
    pub(crate) fn disk(&self) -> Option<Space> {
        self.machines.maps().space_after_flushes().ok()
    }

    /// Whether any state machine has its state on disk.
    pub(crate) fn has_maps(&self) -> bool {
        self.machines.all().iter().any(|fsm| fsm.view().is_stored())
    }

    /// What is wrong with the disk of this node, in one line each.
    pub(crate) fn disk_warnings(&self) -> impl Iterator<Item = String> {
        let id = self.local.id;
        let disk = self.disk().filter(|disk| disk.total > 0 && self.has_maps());
        let warning = disk.and_then(|disk| {
            shortage(id, disk).or_else(|| {
                let size = self.machines.copy_bytes();
                let shortage = disk.check(Operation::Send { size }).err()?;
                Some(format!(
                    "node {id} could neither write a backup nor help another node to catch up, because {shortage}"
                ))
            })
        });
        let warnings = warning.into_iter().chain(self.network.copies.refusal());
        warnings.map(|warning| format!("disk: {warning}"))
    }

    /// Waits until the log has room for a command of so many bytes. On a small disk, this slows clients down to the pace at
    /// which snapshots free the log.
    pub(crate) async fn wait_for_log_room(
        &self,
        bytes: usize,
        timeout: Duration,
    ) -> Result<(), ProposeError> {
        let has_room = || self.machines.log_room().take(bytes + ENTRY_BYTES);
        if has_room() {
            return Ok(());
        }
        let wait = async {
            while !has_room() {
                tokio::time::sleep(LOG_POLL_INTERVAL).await;
            }
        };
        // Boxed, or every write would have room for this future.
        let waited = Box::pin(tokio::time::timeout(timeout, wait)).await;
        waited.map_err(|_| {
            ProposeError::NoRoom(format!(
                "the log of node {} has filled its share of the disk, and is freed by the next snapshots: try again. \
                 If this lasts, `rkv status` tells why there are no snapshots",
                self.local.id
            ))
        })
    }

    /// Why this leader refuses commands that can grow a stored machine, if it does.
    pub fn disk_shortage(&self) -> Option<String> {
        self.disk_shortage.lock().clone()
    }

    /// Looks at the disks for as long as this node runs.
    pub(crate) async fn watch_disks(self: Arc<Self>) {
        let (mut pause, mut seen) = (CLOSE_INTERVAL, None);
        loop {
            tokio::time::sleep(pause).await;
            let applied = self.machines.dispatched();
            let is_idle = std::mem::replace(&mut seen, applied) == applied;
            let own = self.disk();
            let is_short = own.is_some_and(|disk| shortage(self.local.id, disk).is_some())
                || self.disk_shortage().is_some();
            let disks = match self.expect_leader().is_ok() && self.has_maps() {
                true => self.disks(own, !is_idle || is_short).await,
                false => Vec::new(),
            };
            let found = shortage_of_majority(&disks, self.view().voters().len());
            match (
                std::mem::replace(&mut *self.disk_shortage.lock(), found.clone()),
                found,
            ) {
                (None, Some(reason)) => {
                    tracing::error!(reason, "commands that can grow the state are refused")
                }
                (Some(_), None) => {
                    tracing::info!("commands that can grow the state are no longer refused")
                }
                _ => {}
            }
            let mut all = disks.iter().map(|(_, disk)| disk).chain(&own);
            pause = match all.any(|disk| disk.free < CLOSE_BYTES) {
                true => CLOSE_INTERVAL,
                false => INTERVAL,
            };
        }
    }

    /// The disk of this node, and if it `asks`, those of the voters that answer.
    async fn disks(&self, own: Option<Space>, asks: bool) -> Vec<(NodeId, Space)> {
        let view = self.view();
        let voters = view.voters().into_iter();
        let others = voters.filter(|id| asks && *id != self.local.id);
        let others = join_all(others.map(async |id| {
            let status = self.peer_status(id, view.membership().get_node(&id)?).await;
            Some((id, status.ok()?.disk()?))
        }));
        let mut disks = others.await;
        disks.insert(0, own.map(|disk| (self.local.id, disk)));
        disks.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_is_refused_unless_a_majority_has_room() {
        let is_refused = |free: &[u64], voters| {
            let disks = free.iter().map(|&free| Space { total: 80, free });
            shortage_of_majority(&(1..).zip(disks).collect::<Vec<_>>(), voters).is_some()
        };
        assert!(!is_refused(&[0, 40, 40], 3));
        assert!(is_refused(&[0, 9, 40], 3));
        assert!(is_refused(&[0, 40], 3), "the third does not answer");
        assert!(is_refused(&[0], 1));
        assert!(!is_refused(&[40], 3), "an idle leader asks nobody");
    }
}
