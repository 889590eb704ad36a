//! Estimates the vitals of older builds, which send none.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use rkv_types::NodeId;
use tokio::time::Instant;

use super::rule::delay;
use crate::peers::Vitals;

/// The longest pause between two [reports](crate::node::set_back) of a working peer.
const REPORT_PAUSE: Duration = Duration::from_millis(1_500);

/// When each peer has last sent a report. The oldest builds send none.
#[derive(Debug, Default)]
pub(crate) struct Reports(Mutex<BTreeMap<NodeId, Instant>>);

impl Reports {
    pub(crate) fn note(&self, from: NodeId) {
        self.0.lock().insert(from, Instant::now());
    }

    /// The vitals of the peer `id`. `waits` has the longest recent wait of this leader for each voter to store an entry.
    pub(super) fn estimate(&self, id: NodeId, waits: &BTreeMap<NodeId, Duration>) -> Vitals {
        let disk = waits.get(&id).copied().unwrap_or_default();
        let others = waits.iter().filter(|(other, _)| **other != id);
        let pause = self.0.lock().get(&id).map(Instant::elapsed);
        Vitals {
            disk,
            unanswered: pause.unwrap_or_default().saturating_sub(REPORT_PAUSE),
            delay: delay(disk, others.map(|(_, wait)| *wait)),
        }
    }
}
