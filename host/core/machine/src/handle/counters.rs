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
        let is_command = |reply: &&Reply| !matches!(reply, Reply::Done | Reply::Unapplied(_));
        let is_trap = |reply: &&Reply| matches!(reply, Reply::Trapped(_));
        add(&self.commands, replies.iter().filter(is_command).count());
        add(&self.batches, 1);
        add(&self.traps, replies.iter().filter(is_trap).count());
    }
}

pub(super) fn add(counter: &AtomicU64, count: usize) {
    counter.fetch_add(count as u64, Ordering::Relaxed);
}
