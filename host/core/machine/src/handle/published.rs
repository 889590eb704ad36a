//! The data of a state machine that other tasks can read without locking the machine.

use std::sync::Arc;

use rkv_metrics::MachineMetrics;
use tokio::sync::watch;

use super::counters::Counters;
use super::view::{Divergence, Subject, View};
use crate::apply::{LeaderDigest, Machine};
use crate::events::Events;
use crate::live::Live;

/// Where the results of calls are published.
#[derive(Debug, Default)]
pub(crate) struct Published {
    pub(super) views: watch::Sender<Arc<View>>,
    pub(super) divergences: watch::Sender<Option<Divergence>>,
    pub(super) events: Events,
    pub(super) live: Arc<Live>,
    pub(super) has_ended: watch::Sender<bool>,
    pub(super) metrics: MachineMetrics,
    pub(crate) counters: Counters,
}

impl Published {
    /// Publishes the machine's state after a call.
    pub(super) fn publish(&self, machine: &mut Machine) {
        let is_new_module = {
            let view = self.views.borrow();
            if view.is_current(machine) {
                return;
            }
            if let Some(applied) = machine.meta.applied.filter(|_| view.loads != machine.loads) {
                // This node has not seen the events before the snapshot.
                self.events.jump(applied.index);
            }
            view.active.as_ref().map(|active| active.since)
                != machine.meta.active.as_ref().map(|active| active.since)
        };
        if is_new_module {
            check_memory(machine);
        }
        self.views
            .send_modify(|view| *view = Arc::new(view.next(machine)));
        self.live.note_change();
        // Compare after publishing the view, because the view has this node's digests.
        for digest in std::mem::take(&mut machine.leader_digests) {
            self.compare(digest);
        }
    }

    fn compare(&self, digest: LeaderDigest) {
        let view = Arc::clone(&self.views.borrow());
        let (subject, index) = match digest {
            LeaderDigest::Outcomes(theirs) => (Subject::Outcomes, theirs.index),
            LeaderDigest::State(theirs) => match view.snapshot_digest(theirs.index) {
                Some(ours) if ours != theirs.digest => (Subject::State, theirs.index),
                _ => return,
            },
        };
        // A quarantined node would log this at every checkpoint.
        if view.quarantine().is_none() {
            tracing::error!(
                ?subject,
                index,
                "the results of this node differ from the leader's"
            );
        }
        let divergence = Divergence { subject, index };
        self.divergences.send_replace(Some(divergence));
    }
}

fn check_memory(machine: &Machine) {
    let available = machine.context.catalog.stores.registry.memory().each;
    if let Some(active) = &machine.meta.active
        && active.limits.memory_bytes > available
    {
        tracing::warn!(
            limit = active.limits.memory_bytes,
            available,
            "the active module may use more memory than this node has for it: give the node more, or \
             activate the module again with a smaller memory_mb"
        );
    }
}
