//! Counters for `/stats`.

use std::sync::atomic::{AtomicU64, Ordering};

use rkv_wire::Reply;

/// Counts since the process started.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) commands: AtomicU64,
    pub(crate) batches: AtomicU64,
    pub(crate) traps: AtomicU64,
    pub(crate) queries: AtomicU64,
    pub(crate) repairs: AtomicU64,
}

impl Counters {
    pub(crate) fn count_batch(&self, replies: &[Reply]) {
        let commands = replies
            .iter()
            .filter(|reply| !matches!(reply, Reply::Done | Reply::Unapplied(_)));
        let traps = replies
            .iter()
            .filter(|reply| matches!(reply, Reply::Trapped(_)));
        add(&self.commands, commands.count());
        add(&self.batches, 1);
        add(&self.traps, traps.count());
    }

    pub(crate) fn count_queries(&self, queries: usize) {
        add(&self.queries, queries);
    }

    pub(crate) fn count_repair(&self) {
        add(&self.repairs, 1);
    }
}

fn add(counter: &AtomicU64, count: usize) {
    counter.fetch_add(count as u64, Ordering::Relaxed);
}
