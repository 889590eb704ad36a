//! Commands, queries and snapshots of the state machine.

use std::time::Instant;

use prometheus::{Histogram, IntCounter};

use super::{Page, counter, disk_buckets, doubling, histogram};

/// Metrics of one machine. Clones share the values.
#[derive(Debug, Clone)]
pub struct MachineMetrics {
    apply: Histogram,
    batch: Histogram,
    query: Histogram,
    fuel: IntCounter,
    snapshot: Histogram,
}

impl Default for MachineMetrics {
    fn default() -> Self {
        Self {
            apply: histogram(
                "rkv_fsm_apply_seconds",
                "Time to apply a batch of entries.",
                disk_buckets(),
            ),
            batch: histogram(
                "rkv_fsm_batch_entries",
                "Entries in a batch that was applied.",
                doubling(1.0, 11),
            ),
            query: histogram(
                "rkv_fsm_query_seconds",
                "Time to answer a batch of queries, waiting left out.",
                disk_buckets(),
            ),
            fuel: counter(
                "rkv_fsm_fuel_total",
                "Fuel that commands burnt, about one for each WebAssembly operator.",
            ),
            snapshot: histogram(
                "rkv_snapshot_write_seconds",
                "Time to write a snapshot, while entries go on being applied.",
                doubling(1.0 / 64.0, 16),
            ),
        }
    }
}

impl MachineMetrics {
    /// Records an applied batch of entries.
    pub fn applied(&self, entries: usize, started: Instant) {
        self.apply.observe(started.elapsed().as_secs_f64());
        self.batch.observe(entries as f64);
    }

    /// Records an answered batch of queries.
    pub fn answered(&self, started: Instant) {
        self.query.observe(started.elapsed().as_secs_f64());
    }

    /// Records fuel that commands used.
    pub fn burnt(&self, fuel: u64) {
        self.fuel.inc_by(fuel);
    }

    /// Records a written snapshot.
    pub fn wrote_snapshot(&self, started: Instant) {
        self.snapshot.observe(started.elapsed().as_secs_f64());
    }

    /// Adds everything recorded about commands and queries to `page`.
    pub fn write(&self, page: &mut Page) {
        page.record(&self.apply);
        page.record(&self.batch);
        page.record(&self.query);
        page.record(&self.fuel);
    }

    /// Adds everything recorded about snapshots to `page`.
    pub fn write_snapshots(&self, page: &mut Page) {
        page.record(&self.snapshot);
    }
}
