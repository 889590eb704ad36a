//! The entries of the history, and amounts of them and places among them.

use rkv_kv_api::HistoryLimits;

use crate::key::Key;
use crate::record::Record;

/// A change of one key. A revision changes a key at most once.
#[derive(Debug, Clone)]
pub(crate) struct Change<R> {
    pub(crate) revision: u64,
    pub(crate) key: Key,
    pub(crate) before: Option<R>,
    pub(crate) after: Option<R>,
}

impl<R: Record> Change<R> {
    /// Its size, as the limit of the history counts it.
    pub(crate) fn bytes(&self) -> u64 {
        let value = self.after.as_ref().map_or(0, R::value_len);
        (self.key.as_bytes().len() + value) as u64
    }
}

/// An amount of history.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Size {
    pub(crate) changes: u64,
    pub(crate) bytes: u64,
}

impl Size {
    pub(crate) fn is_within(self, limits: HistoryLimits) -> bool {
        self.changes <= limits.changes && self.bytes <= limits.bytes
    }
}

impl std::ops::Sub for Size {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            changes: self.changes - other.changes,
            bytes: self.bytes - other.bytes,
        }
    }
}

/// The first change that has at least this revision and this number. Numbers increase through the history.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) revision: u64,
    pub(crate) number: u64,
}

impl Place {
    pub(crate) fn start_of(revision: u64) -> Self {
        Self {
            revision,
            number: 0,
        }
    }
}
