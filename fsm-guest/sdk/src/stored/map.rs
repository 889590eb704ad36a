//! The handle of a machine's map.

#[cfg(target_arch = "wasm32")]
use super::imported::Backend;
#[cfg(not(target_arch = "wasm32"))]
use super::native::Backend;
use super::{Page, Scan, Space, Span};

/// The state of a stored machine: keys and values, ordered by the bytes of the keys.
///
/// Commands get `&mut Map` and see their own writes. Queries get `&Map`, so they cannot write. Each
/// method is a call of the host, which takes a few microseconds.
#[derive(Debug)]
pub struct Map(pub(super) Backend);

impl Map {
    #[cfg(not(target_arch = "wasm32"))]
    pub(crate) fn in_memory() -> Self {
        Self(Backend::default())
    }

    /// The value of a key.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.0.get(key)
    }

    /// Sets a key. Traps if key and value together have more than 64 MiB.
    pub fn set(&mut self, key: &[u8], value: &[u8]) {
        self.0.set(key, value);
    }

    /// Deletes a key, if it exists.
    pub fn delete(&mut self, key: &[u8]) {
        self.0.delete(key);
    }

    /// The pairs of a span in ascending order, read as they are needed. To write while going through
    /// them, collect some first.
    ///
    /// Passing over keys that were deleted a short while ago takes time. So where the first keys are
    /// deleted all the time, as in a queue, remember a position and begin there.
    pub fn scan(&self, keys: Span) -> Scan<'_> {
        Scan::new(self, keys, false)
    }

    /// As [`scan`](Self::scan), in descending order.
    pub fn scan_back(&self, keys: Span) -> Scan<'_> {
        Scan::new(self, keys, true)
    }

    /// The first pairs of a span, or the last ones in descending order: at least one if there is any,
    /// and otherwise within both limits.
    #[must_use]
    pub fn page(&self, keys: &Span, backwards: bool, max_pairs: u32, max_bytes: u32) -> Page {
        self.0.scan(keys, backwards, max_pairs, max_bytes)
    }

    /// The number of keys in a span, up to `at_most`. Takes time and fuel for each.
    #[must_use]
    pub fn count(&self, keys: &Span, at_most: u64) -> u64 {
        self.0.count(keys, at_most)
    }

    /// What the map uses and may use.
    #[must_use]
    pub fn usage(&self) -> Space {
        self.0.usage()
    }

    /// Sets when [`wake`](super::StoredMachine::wake) runs next, in steady time. A machine has one such
    /// time. It is cleared when `wake` begins.
    pub fn wake_at(&mut self, steady_ms: Option<u64>) {
        self.0.wake_at(steady_ms);
    }
}

impl Span {
    /// All keys.
    #[must_use]
    pub fn all() -> Self {
        Self::prefix([])
    }

    /// The keys from `start` to before `end`.
    #[must_use]
    pub fn between(start: impl Into<Vec<u8>>, end: impl Into<Vec<u8>>) -> Self {
        Self {
            start: start.into(),
            end: Some(end.into()),
        }
    }

    /// The keys that begin with `prefix`.
    #[must_use]
    pub fn prefix(prefix: impl Into<Vec<u8>>) -> Self {
        let start = prefix.into();
        let end = start.iter().rposition(|&byte| byte < 0xff).map(|last| {
            let mut end = start[..=last].to_vec();
            end[last] += 1;
            end
        });
        Self { start, end }
    }

    /// The part of the span from `key` on.
    #[must_use]
    pub fn starting_at(self, key: impl Into<Vec<u8>>) -> Self {
        Self {
            start: self.start.max(key.into()),
            end: self.end,
        }
    }

    /// The part of the span behind `key`.
    #[must_use]
    pub fn after(self, key: &[u8]) -> Self {
        self.starting_at([key, &[0]].concat())
    }
}
