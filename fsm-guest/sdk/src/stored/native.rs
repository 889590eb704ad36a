//! An in-memory map that behaves like the host's map, for native tests.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use super::{Page, Space, Span};

/// The bytes that a pair counts towards the quota in addition to its key and value.
const PAIR_BYTES: u64 = 32;
const MAX_PAIR_BYTES: usize = 64 << 20;
const WRITABLE_BYTES: u64 = 1 << 30;

#[derive(Debug, Default, Clone)]
pub(super) struct Backend {
    pairs: BTreeMap<Vec<u8>, Vec<u8>>,
    used_bytes: u64,
    pub(super) quota_bytes: Option<u64>,
    pub(super) wake_ms: Option<u64>,
    pub(super) calls: Cell<u64>,
    /// The undo log of the current transaction: each written key with its previous value, oldest first.
    undo: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    written_bytes: u64,
}

impl Backend {
    pub(super) fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.count_call();
        self.pairs.get(key).cloned()
    }

    pub(super) fn set(&mut self, key: &[u8], value: &[u8]) {
        let bytes = key.len() + value.len();
        assert!(bytes <= MAX_PAIR_BYTES, "a pair of {bytes} bytes");
        self.write(key, Some(value.to_vec()));
    }

    pub(super) fn delete(&mut self, key: &[u8]) {
        self.write(key, None);
    }

    pub(super) fn scan(
        &self,
        keys: &Span,
        backwards: bool,
        max_pairs: u32,
        max_bytes: u32,
    ) -> Page {
        self.count_call();
        let mut rest = self.range(keys);
        let mut pairs = Vec::new();
        let mut bytes = 0;
        while let Some((key, value)) = if backwards {
            rest.next_back()
        } else {
            rest.next()
        } {
            bytes += key.len() + value.len();
            let is_full = pairs.len() >= max_pairs as usize || bytes > max_bytes as usize;
            if is_full && !pairs.is_empty() {
                return Page { pairs, more: true };
            }
            pairs.push((key.clone(), value.clone()));
        }
        Page { pairs, more: false }
    }

    pub(super) fn count(&self, keys: &Span, at_most: u64) -> u64 {
        self.count_call();
        let at_most = usize::try_from(at_most).unwrap_or(usize::MAX);
        self.range(keys).take(at_most).count() as u64
    }

    pub(super) fn usage(&self) -> Space {
        self.count_call();
        Space {
            used_bytes: self.used_bytes,
            quota_bytes: self.quota_bytes.unwrap_or(u64::MAX),
            writable_bytes: WRITABLE_BYTES.saturating_sub(self.written_bytes),
        }
    }

    pub(super) fn wake_at(&mut self, steady_ms: Option<u64>) {
        self.count_call();
        self.wake_ms = steady_ms;
    }

    /// Ends a transaction and keeps its writes.
    pub(super) fn commit(&mut self) {
        self.undo.clear();
        self.written_bytes = 0;
    }

    /// Ends a transaction and puts back the pairs that it has replaced.
    pub(super) fn roll_back(&mut self) {
        while let Some((key, before)) = self.undo.pop() {
            self.replace(&key, before);
        }
        self.written_bytes = 0;
    }

    fn count_call(&self) {
        self.calls.set(self.calls.get() + 1);
    }

    fn range(&self, keys: &Span) -> impl DoubleEndedIterator<Item = (&Vec<u8>, &Vec<u8>)> {
        let start = &keys.start[..];
        let end = keys
            .end
            .as_deref()
            .map_or(Unbounded, |end| Excluded(end.max(start)));
        self.pairs.range::<[u8], _>((Included(start), end))
    }

    fn write(&mut self, key: &[u8], value: Option<Vec<u8>>) {
        self.count_call();
        self.written_bytes += size(key, value.as_deref());
        let before = self.replace(key, value);
        self.written_bytes += size(key, before.as_deref());
        self.undo.push((key.to_vec(), before));
        assert!(
            self.written_bytes <= WRITABLE_BYTES,
            "the call writes too much"
        );
    }

    fn replace(&mut self, key: &[u8], value: Option<Vec<u8>>) -> Option<Vec<u8>> {
        self.used_bytes += size(key, value.as_deref());
        let before = match value {
            Some(value) => self.pairs.insert(key.to_vec(), value),
            None => self.pairs.remove(key),
        };
        self.used_bytes -= size(key, before.as_deref());
        before
    }
}

fn size(key: &[u8], value: Option<&[u8]>) -> u64 {
    value.map_or(0, |value| (key.len() + value.len()) as u64 + PAIR_BYTES)
}
