//! The model of the idempotency keys of one machine.

use std::collections::BTreeMap;

use rkv_types::LogIndex;
use rkv_wire::{Reply, StateSource};

use crate::rows::{Context, Op};

/// A key is remembered for at least this long.
const SURE_MS: u64 = 60_000;
/// A key is remembered for at most this long.
pub(crate) const LONGEST_MS: u64 = 600_000;

/// An idempotency key, scoped by its caller.
pub(crate) type Key = (Option<&'static str>, u64);

/// Whether a machine remembers a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Memory {
    Known,
    Forgotten,
    /// The rules allow both, so the key is not sent.
    Uncertain,
}

/// The most recent command with a given key that reached the module.
#[derive(Debug, Clone)]
pub(crate) struct First {
    pub(crate) op: Op,
    pub(crate) index: LogIndex,
    pub(crate) reply: Reply,
    steady_ms: u64,
    memory: Memory,
}

#[derive(Debug, Default)]
pub(crate) struct Keys {
    current: BTreeMap<Key, First>,
    /// The keys of a rollback state that a reset or a rollback has replaced.
    kept: Option<BTreeMap<Key, First>>,
}

impl Keys {
    pub(crate) fn memory(&self, key: Key, steady_ms: u64) -> Memory {
        let Some(first) = self.current.get(&key) else {
            return Memory::Forgotten;
        };
        match (first.memory, steady_ms - first.steady_ms) {
            (_, LONGEST_MS..) => Memory::Forgotten,
            (Memory::Known, SURE_MS..) => Memory::Uncertain,
            (memory, _) => memory,
        }
    }

    pub(crate) fn known(&self, key: Key, steady_ms: u64) -> Option<&First> {
        let first = self.current.get(&key);
        first.filter(|_| self.memory(key, steady_ms) == Memory::Known)
    }

    pub(crate) fn add(&mut self, key: Key, op: Op, context: Context, reply: Reply) {
        let first = First {
            op,
            index: context.index,
            reply,
            steady_ms: context.steady_ms,
            memory: Memory::Known,
        };
        self.current.insert(key, first);
    }

    /// Updates the keys for an activation. For a rollback, `until` is the index of the activation
    /// that replaced the restored state. `keeps` is true if the replaced state is kept with its keys, and
    /// `None` if the rollback state stays.
    pub(crate) fn activate(&mut self, state: StateSource, until: LogIndex, keeps: Option<bool>) {
        let replaced =
            (keeps == Some(true) && state != StateSource::Migrate).then(|| self.current.clone());
        let kept = keeps.and_then(|_| std::mem::replace(&mut self.kept, replaced));
        if let (Some(kept), StateSource::Previous) = (kept, state) {
            self.current = kept;
            return;
        }
        for first in self.current.values_mut() {
            first.memory = match (state, first.memory) {
                (StateSource::Reset, _) => Memory::Forgotten,
                (StateSource::Previous | StateSource::Kept(_), _) if first.index >= until => {
                    Memory::Forgotten
                }
                // The command's effect is restored, but its key is not guaranteed to be.
                (StateSource::Previous, Memory::Forgotten) | (StateSource::Kept(_), _) => {
                    Memory::Uncertain
                }
                // The replay skips a command that trapped, so the new module has not seen it.
                (StateSource::Snapshot(_), _) if matches!(first.reply, Reply::Trapped(_)) => {
                    Memory::Uncertain
                }
                (_, memory) => memory,
            };
        }
    }
}
