//! Runs the live queries of a machine, within their share of its time.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rkv_types::LogIndex;
use tokio::time::timeout_at;

use super::MachineHandle;
use crate::apply::{Machine, QueryError};
use crate::live::{LiveError, LiveQuery, LiveTotals, Source};

/// The pause after a slice is this many times as long as the slice. So reruns take at most a fifth of the machine's time.
const PAUSE_FACTOR: u32 = 4;

/// The shortest pause. The writes of this time are matched together.
const MIN_PAUSE: Duration = Duration::from_millis(2);

impl MachineHandle {
    /// Runs a query of a service on the current state, and again whenever a key that it has read is written. `payer` is
    /// the id of an end user or a visitor.
    ///
    /// # Errors
    /// If the query has no answer, or exceeds a limit of live queries.
    pub async fn subscribe(
        &self,
        source: Source,
        payer: Option<Arc<str>>,
    ) -> Result<LiveQuery, LiveError> {
        if let Some(quarantine) = self.quarantine() {
            return Err(QueryError::Quarantined(quarantine.reason).into());
        }
        let live = &self.0.published.live;
        live.expect_room()?;
        let subscribed =
            self.call(|machine| Ok(live.subscribe(machine, self.index_of(machine), source, payer)));
        subscribed
            .await
            .map_err(|error| QueryError::Stopped(error.to_string()))?
    }

    /// The number and the cost of the live queries on this node.
    pub fn live_totals(&self) -> LiveTotals {
        self.0.published.live.totals()
    }

    /// The log index of the state. Includes the entries of other machines, so that a node that has caught up never reports
    /// a lower index than another node has reported before.
    fn index_of(&self, machine: &Machine) -> LogIndex {
        let own = machine.meta.applied.map(|id| id.index);
        own.max(self.applied()).unwrap_or_default()
    }

    pub(super) async fn rerun_live_queries(&self) -> Infallible {
        let live = &self.0.published.live;
        loop {
            match live.due_at() {
                Some(due_at) => drop(timeout_at(due_at.into(), live.wake.notified()).await),
                None => live.wake.notified().await,
            }
            // A state that differs from the majority's must not be shown. Its streams end by the health checks.
            if self.0.published.views.borrow().diverged().is_some() {
                live.wake.notified().await;
                continue;
            }
            let slice = self.call(|machine| {
                let started = Instant::now();
                live.rerun(machine, self.index_of(machine));
                Ok(started.elapsed())
            });
            // Fails only for a machine that has ended.
            let slice = slice.await.unwrap_or_default();
            tokio::time::sleep(MIN_PAUSE.max(slice * PAUSE_FACTOR)).await;
        }
    }
}
