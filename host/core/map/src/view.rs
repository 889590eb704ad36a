//! A map at one moment: layers of writes in memory, above a commit of the tree.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

use crate::key::{Key, Write};
use crate::stats::{LIVE, ROLLBACK};
use crate::tree::{Bounds, Reader};
use crate::{Data, MapError, Stats};

/// The memory of a write in a layer in addition to its key and its value, in bytes.
const WRITE_BYTES: u64 = 100;

/// Keys of the module, from `start` to before `end`.
#[derive(Debug, Clone, Copy, Default)]
pub struct Span<'a> {
    /// The first key.
    pub start: &'a [u8],
    /// `None`: to the last key.
    pub end: Option<&'a [u8]>,
    /// Whether the keys are read in descending order.
    pub backwards: bool,
}

impl Span<'_> {
    /// The start and the end as file keys.
    pub(crate) fn file_keys(&self) -> (Vec<u8>, Vec<u8>) {
        let in_file = |key: &[u8]| [&[LIVE], key].concat();
        (
            in_file(self.start),
            self.end.map_or(vec![ROLLBACK], in_file),
        )
    }
}

/// The result of a scan at one key.
pub(crate) enum Found<'a> {
    Value(&'a [u8]),
    /// A layer deletes the key. The tree may still have a value of `old_bytes`.
    Deleted {
        old_bytes: usize,
    },
}

/// The memory of a write in a layer. The positions of flush points depend on it, so a change needs
/// a new log version.
pub(crate) fn memory_of(key: &[u8], value: Option<&[u8]>) -> u64 {
    (key.len() + value.map_or(0, <[u8]>::len)) as u64 + WRITE_BYTES
}

/// Writes that the tree does not have yet. `None` deletes a key.
#[derive(Clone, Default)]
pub(crate) struct Layer {
    pub(crate) writes: BTreeMap<Key, Option<Data>>,
    /// The memory of the writes.
    pub(crate) bytes: u64,
    /// How long the layer's commands took on this node. A replay after a crash takes as long.
    pub(crate) apply_time: Duration,
}

impl Layer {
    /// The number of changed keys.
    pub(crate) fn keys(&self) -> u64 {
        self.writes.len() as u64
    }

    /// Returns the earlier write to the key.
    pub(crate) fn write(&mut self, key: Key, value: Option<Data>) -> Option<Option<Data>> {
        self.bytes += memory_of(&key, value.as_deref());
        let earlier = self.writes.insert(key.clone(), value)?;
        self.bytes -= memory_of(&key, earlier.as_deref());
        Some(earlier)
    }

    /// Restores the earlier write that [`Self::write`] returned.
    pub(crate) fn restore(&mut self, key: Key, earlier: Option<Option<Data>>) {
        if let Some(value) = earlier {
            self.write(key, value);
        } else if let Some(value) = self.writes.remove(&key) {
            self.bytes -= memory_of(&key, value.as_deref());
        }
    }
}

/// Omits the content, which is user data.
impl fmt::Debug for Layer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} writes", self.writes.len())
    }
}

/// A map at one moment. Cheap to clone. Do not keep a view for long: while it exists, the file
/// cannot reuse pages and grows with every flush.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// `None` if the whole map is in memory.
    pub(crate) tree: Option<Arc<Reader>>,
    /// The oldest first.
    pub(crate) layers: Vec<Arc<Layer>>,
    pub(crate) stats: Stats,
}

impl View {
    /// The map's size, hash, timer and rollback state.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The same view without the rollback states.
    #[must_use]
    pub fn without_rollback_states(mut self) -> Self {
        self.stats.rollbacks.clear();
        self
    }

    /// Calls `visit` with pairs of the module for as long as it returns true.
    pub fn scan(
        &self,
        span: Span<'_>,
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), MapError> {
        let (start, end) = span.file_keys();
        if start >= end {
            return Ok(());
        }
        let bounds = (Included(&start[..]), Excluded(&end[..]));
        self.scan_file(None, bounds, span.backwards, |key, value| {
            visit(&key[1..], value)
        })
    }

    pub(crate) fn get(&self, key: &Key) -> Result<Option<Data>, MapError> {
        let mut newest_first = self.layers.iter().rev();
        match (
            newest_first.find_map(|layer| layer.writes.get(key)),
            &self.tree,
        ) {
            (Some(value), _) => Ok(value.clone()),
            (None, Some(tree)) => tree.get(key),
            (None, None) => Ok(None),
        }
    }

    /// Scans file keys, which include the prefix byte and the rollback state.
    pub(crate) fn scan_file(
        &self,
        top: Option<&Layer>,
        bounds: Bounds<'_>,
        backwards: bool,
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), MapError> {
        self.scan_all(top, bounds, backwards, |key, found| match found {
            Found::Value(value) => visit(key, value),
            Found::Deleted { .. } => true,
        })
    }

    /// As [`Self::scan_file`], but also visits the keys that layers delete.
    pub(crate) fn scan_all(
        &self,
        top: Option<&Layer>,
        bounds: Bounds<'_>,
        backwards: bool,
        mut visit: impl FnMut(&[u8], Found<'_>) -> bool,
    ) -> Result<(), MapError> {
        let mut visit = |key: &[u8], value: Option<&[u8]>, old_bytes: usize| {
            visit(
                key,
                value.map_or(Found::Deleted { old_bytes }, Found::Value),
            )
        };
        let layers = self.layers.iter().map(|layer| &**layer).chain(top);
        let mut writes = merged(layers, bounds, backwards).peekable();
        let mut beneath = |key: &[u8], value: &[u8]| {
            let is_earlier = |(written, _): &Write<'_>| precedes(written, key, backwards);
            while let Some((written, value)) = writes.next_if(is_earlier) {
                if !visit(written, value, 0) {
                    return false;
                }
            }
            let replaced = writes.next_if(|(written, _)| *written == key);
            visit(
                key,
                replaced.map_or(Some(value), |(_, new)| new),
                value.len(),
            )
        };
        let goes_on = match &self.tree {
            Some(tree) => tree.scan(bounds, backwards, &mut beneath)?,
            None => true,
        };
        if goes_on {
            writes.all(|(key, value)| visit(key, value, 0));
        }
        Ok(())
    }
}

fn precedes(key: &[u8], other: &[u8], backwards: bool) -> bool {
    if backwards { key > other } else { key < other }
}

/// The last write to each key, in the order of the keys. The layers are given oldest first.
pub(crate) fn merged<'a>(
    layers: impl Iterator<Item = &'a Layer>,
    bounds: Bounds<'_>,
    backwards: bool,
) -> impl Iterator<Item = Write<'a>> {
    let bounds = (bounds.0.map(Key::from), bounds.1.map(Key::from));
    // Search only for the near bound: most scans end long before the far one.
    let near = if backwards {
        (Unbounded, bounds.1.as_ref())
    } else {
        (bounds.0.as_ref(), Unbounded)
    };
    let writes_of = |layer: &'a Layer| {
        let (mut range, bounds) = (layer.writes.range::<Key, _>(near), bounds.clone());
        let writes = std::iter::from_fn(move || {
            if backwards {
                range.next_back()
            } else {
                range.next()
            }
        });
        writes
            .take_while(move |(key, _)| bounds.contains(*key))
            .map(|(key, value)| (&key[..], value.as_deref()))
            .peekable()
    };
    let mut layers: Vec<_> = layers.map(writes_of).collect();
    std::iter::from_fn(move || {
        let next = layers.iter_mut().filter_map(|layer| layer.peek().copied());
        let first = next.reduce(|older, newer| {
            if precedes(older.0, newer.0, backwards) {
                older
            } else {
                newer
            }
        })?;
        for layer in &mut layers {
            layer.next_if(|(key, _)| *key == first.0);
        }
        Some(first)
    })
}
