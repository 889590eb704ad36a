//! Undoes the writes of one transaction.
//!
//! The journal copies no values. The value that a write has replaced is either still below the top layer, or was in that
//! layer and is shared with the journal. So deleting a large value takes no more memory than deleting a small one.

use std::collections::btree_map::{BTreeMap, Entry};
use std::fmt;

use crate::Data;
use crate::key::Key;
use crate::stats::LIVE;
use crate::view::{Layer, memory_of};

/// The memory of a changed key in addition to the key and its value: entries in the layer and the
/// journal, and allocations. Results depend on this value, so changing it needs a new log version.
const CHANGE_BYTES: u64 = 192;

/// The keys that were written since a mark, each once.
#[derive(Default)]
pub(super) struct Journal {
    keys: BTreeMap<Key, Before>,
    /// See [`Map::held_bytes`](super::Map::held_bytes).
    pub(super) held_bytes: u64,
    /// The bytes that an undo counts towards the next flush point: as many as writing each replaced
    /// value again.
    pub(super) undo_bytes: u64,
}

/// The state of a key at the mark.
struct Before {
    /// The key's entry in the top layer, if it had one.
    entry: Option<Option<Data>>,
    had_value: bool,
}

impl Journal {
    /// Records that a key has changed from `old` to `new`. `entry` is its earlier entry in the top layer.
    pub(super) fn note(
        &mut self,
        top: &mut Layer,
        (key, entry): (&Key, Option<Option<Data>>),
        old: Option<&[u8]>,
        new: Option<&[u8]>,
    ) {
        self.undo_bytes += memory_of(key, old);
        let (is_live, fixed) = (key.starts_with(&[LIVE]), key.len() as u64 + CHANGE_BYTES);
        let held = |value: Option<&[u8]>| fixed + value.map_or(0, <[u8]>::len) as u64;
        let (freed, taken) = match self.keys.entry(key.clone()) {
            Entry::Vacant(first) => {
                let had_value = old.is_some();
                first.insert(Before { entry, had_value });
                (0, held(new))
            }
            // A key that comes and goes within the transaction leaves nothing behind.
            Entry::Occupied(known) if new.is_none() && !known.get().had_value => {
                let (key, before) = known.remove_entry();
                top.restore(key, before.entry);
                (held(old), 0)
            }
            Entry::Occupied(_) => (held(old), held(new)),
        };
        if is_live {
            self.held_bytes = (self.held_bytes + taken).saturating_sub(freed);
        }
    }

    /// Returns the top layer to the mark. Calls `restored` with each written key, and whether the key had a value then.
    pub(super) fn undo(self, top: &mut Layer, mut restored: impl FnMut(&[u8], bool)) {
        for (key, before) in self.keys {
            restored(&key, before.had_value);
            top.restore(key, before.entry);
        }
    }
}

/// Omits the content, which is user data.
impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} keys", self.keys.len())
    }
}
