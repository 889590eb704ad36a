//! A writable map, with transactions and a rollback state.

mod counts;
mod ends;
mod gaps;
mod journal;
mod old_values;
mod retired;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

pub use counts::Count;
use counts::Counts;
use ends::Ends;
use gaps::Gaps;
use journal::Journal;
pub use retired::Retired;

use crate::key::Key;
use crate::stats::{LIVE, live_key};
use crate::view::{Layer, memory_of};
use crate::{
    Change, Changes, Data, EncodeMeta, FlushPoint, MapError, MapFile, Span, Stats, Undo, View,
};

/// A flush point is due after this many bytes of writes. Results depend on where flush points are,
/// so changing this value needs a new log version.
const FLUSH_POINT_BYTES: u64 = 32 << 20;

/// A map stops watching changes that take more memory than this.
const MAX_WATCHED_BYTES: usize = 4 << 20;

/// A map with one writer. Without a file, its writes stay in memory.
#[derive(Debug, Default)]
pub struct Map {
    below: Below,
    /// The writes since the last flush point.
    top: Layer,
    /// The bytes that count towards the next flush point, including overwritten and undone writes.
    written_bytes: u64,
    /// Reverts the writes since the last flush point, for a dry run.
    undo: Undo,
    /// Reverts the writes since the last mark.
    journal: Option<Journal>,
    /// The changes since [`Self::watch`].
    watched: Option<Changes>,
    stats: Stats,
    gaps: Gaps,
    ends: Ends,
    counts: Counts,
    replaced_bytes: u64,
    is_bounded: bool,
    /// Caches the last key read from `below`, because that key is usually written next. Valid until the next
    /// flush point.
    last_read: Option<Note>,
}

#[derive(Debug, Clone)]
enum Below {
    File(Arc<MapFile>),
    Fixed(Arc<View>),
}

impl Default for Below {
    fn default() -> Self {
        Self::Fixed(Arc::default())
    }
}

/// A file key and its value.
struct Note(Key, Option<Data>);

/// Omits the content, which is user data.
impl fmt::Debug for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Note")
    }
}

/// The beginning of a transaction.
#[derive(Debug)]
pub struct Mark {
    notes: usize,
    stats: Stats,
}

impl From<View> for Map {
    /// Creates an independent in-memory map that starts with the view's state.
    fn from(view: View) -> Self {
        Self::above(view.stats.clone(), Below::Fixed(Arc::new(view)))
    }
}

impl Map {
    /// Continues from the last flush point of `file`. No other map may write to that file.
    pub(crate) fn of(file: Arc<MapFile>) -> Self {
        Self::above(file.view().stats.clone(), Below::File(file))
    }

    fn above(stats: Stats, below: Below) -> Self {
        Self {
            below,
            undo: Undo::after(stats.clone()),
            stats,
            ..Self::default()
        }
    }

    /// The file, if it has one.
    pub fn file(&self) -> Option<&Arc<MapFile>> {
        match &self.below {
            Below::File(file) => Some(file),
            Below::Fixed(_) => None,
        }
    }

    /// The map's size, hash, timer and rollback state.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Whether enough was written for the next flush point to be due. Depends only on the writes,
    /// so all nodes agree.
    pub fn needs_flush_point(&self) -> bool {
        self.written_bytes >= FLUSH_POINT_BYTES
    }

    /// Records how long commands took to apply. This limits how far flushes may fall behind, and
    /// affects no result.
    pub fn add_apply_time(&mut self, time: Duration) {
        self.top.apply_time += time;
    }

    /// Pauses briefly if the commands since the last call came faster than the flushes can follow. A writer that calls this
    /// after its commands seldom has to wait for a whole flush in [`Self::add_flush_point`]. Affects no result.
    pub fn keep_pace(&self) {
        if let Some(file) = self.file() {
            file.keep_pace(&self.top);
        }
    }

    /// Sets whether the limits of log version 10 apply from now on.
    pub fn set_bounded(&mut self, is_bounded: bool) {
        self.is_bounded = is_bounded;
    }

    /// Whether the limits of log version 10 apply.
    pub fn is_bounded(&self) -> bool {
        self.is_bounded
    }

    /// The memory of the keys that were changed since the last mark, with their new values.
    /// Excludes the rollback state. Depends only on the writes, so all nodes agree.
    pub fn held_bytes(&self) -> u64 {
        self.journal
            .as_ref()
            .map_or(0, |journal| journal.held_bytes)
    }

    /// A running total of the old values that [`Self::set`] had to read, in bytes. The same writes
    /// add the same amount on every node.
    pub fn replaced_bytes(&self) -> u64 {
        self.replaced_bytes
    }

    /// The state below the top layer. Not cached, because an idle map must not keep an old redb
    /// commit alive.
    fn below(&self) -> Arc<View> {
        match &self.below {
            Below::File(file) => file.view(),
            Below::Fixed(view) => Arc::clone(view),
        }
    }

    /// The value of a key.
    pub fn get(&mut self, key: &[u8]) -> Result<Option<Data>, MapError> {
        self.read(&live_key(key))
    }

    /// Like [`Self::get`], but does not cache the value for a later write.
    pub fn peek(&self, key: &[u8]) -> Result<Option<Data>, MapError> {
        let key = live_key(key);
        match self.top.writes.get(&key) {
            Some(value) => Ok(value.clone()),
            None => self.below().get(&key),
        }
    }

    fn read(&mut self, key: &Key) -> Result<Option<Data>, MapError> {
        match self.top.writes.get(key) {
            Some(value) => Ok(value.clone()),
            None => self.read_below(key),
        }
    }

    fn read_below(&mut self, key: &Key) -> Result<Option<Data>, MapError> {
        if let Some(Note(_, value)) = self.last_read.as_ref().filter(|note| note.0 == *key) {
            return Ok(value.clone());
        }
        if self.ends.is_after_end(key) {
            return Ok(None);
        }
        let below = self.below();
        let value = below.get(key)?;
        if value.is_none() {
            self.ends.learn(key, &below)?;
        }
        self.last_read = Some(Note(key.clone(), value.clone()));
        Ok(value)
    }

    /// Calls `visit` with pairs for as long as it returns true.
    pub fn scan(
        &self,
        span: Span<'_>,
        visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), MapError> {
        self.gaps.scan((&self.below(), &self.top), span, visit)
    }

    /// Counts the pairs of a span in ascending order, up to and including the first pair after which `goes_on` is false.
    /// `goes_on` must stay false for all larger counts.
    pub fn count(
        &mut self,
        span: Span<'_>,
        goes_on: impl Fn(Count) -> bool,
    ) -> Result<Count, MapError> {
        let layers = (&*self.below(), &self.top);
        (self.counts).count(span, goes_on, |part, visit| {
            self.gaps.scan(layers, part, visit)
        })
    }

    /// Sets or deletes a key, and returns its old value.
    pub fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<Option<Data>, MapError> {
        let old = self.write(&live_key(key), value)?;
        self.replaced_bytes += old.as_ref().map_or(0, |old| old.len() as u64);
        let bytes = value.map_or(0, <[u8]>::len);
        (self.watched).take_if(|watched| watched.bytes() + bytes > MAX_WATCHED_BYTES);
        if let Some(watched) = self.watched.as_mut().filter(|_| old.as_deref() != value) {
            let (old, new) = (old.clone(), value.map(Data::from));
            watched.add(key, Change { old, new });
        }
        if !self.stats.rollbacks.is_empty() && old.as_deref() != value {
            self.record(key, old.as_deref(), value)?;
        }
        Ok(old)
    }

    /// Begins to collect the changes of [`Self::set`]. An undo does not remove them.
    pub fn watch(&mut self) {
        self.watched = Some(Changes::default());
    }

    /// The changes since [`Self::watch`], unless they took too much memory. Ends the watch.
    pub fn take_changes(&mut self) -> Option<Changes> {
        self.watched.take()
    }

    /// Writes a file key, which includes the prefix byte. Returns the old value.
    pub(crate) fn write(
        &mut self,
        key: &Key,
        value: Option<&[u8]>,
    ) -> Result<Option<Data>, MapError> {
        // Write first, so that one search in the layer also finds the old value.
        let earlier = self.top.write(key.clone(), value.map(Data::from));
        let old = match &earlier {
            Some(old) => Ok(old.clone()),
            None => self.read_below(key),
        };
        let old = match old {
            Ok(old) if old.as_deref() != value => old,
            unchanged => {
                self.top.restore(key.clone(), earlier);
                return unchanged;
            }
        };
        if let Some(tally) = self.stats.tally_of(key) {
            tally.replace(key, old.as_deref(), value);
        }
        self.undo.note(key, old.as_deref());
        self.written_bytes += memory_of(key, value);
        if old.is_none() {
            self.gaps.fill(key);
        }
        if let Some(key) = key.strip_prefix(&[LIVE]) {
            self.counts.replace(key, old.as_deref(), value);
        }
        if let Some(journal) = &mut self.journal {
            journal.note(&mut self.top, (key, earlier), old.as_deref(), value);
        }
        self.publish_unfrozen();
        Ok(old)
    }

    fn publish_unfrozen(&self) {
        if let Some(file) = self.file() {
            file.set_unfrozen(&self.top);
        }
    }

    /// Sets when the module wants to run next.
    pub fn wake_at(&mut self, steady_ms: Option<u64>) {
        self.stats.wake_ms = steady_ms;
    }

    /// Pauses the module's clock at the given steady time, or resumes it with `None`.
    pub fn pause_clock(&mut self, steady_ms: Option<u64>) {
        self.stats.paused_ms = steady_ms;
    }

    pub(crate) fn set_stats(&mut self, stats: Stats) {
        self.stats = stats;
    }

    /// Begins a transaction, which lasts until the next mark or flush point.
    pub fn mark(&mut self) -> Mark {
        self.journal = Some(Journal::default());
        Mark {
            notes: self.undo.count(),
            stats: self.stats.clone(),
        }
    }

    /// Reverts the current transaction, which began at `mark`.
    pub fn undo(&mut self, mark: Mark) {
        let journal = self.journal.take().expect("a transaction has begun");
        self.written_bytes += journal.undo_bytes;
        journal.undo(&mut self.top, |key, had_value| {
            if had_value {
                self.gaps.fill(key);
            }
            if let Some(key) = key.strip_prefix(&[LIVE]) {
                self.counts.forget(key);
            }
        });
        self.publish_unfrozen();
        self.undo.truncate(mark.notes);
        self.stats = mark.stats;
    }

    /// Reverts the writes between two flush points, as recorded in `undo`.
    pub fn take_back(&mut self, undo: &Undo) {
        for (key, old) in undo.newest_first() {
            self.top.write(key.into(), old.map(Data::from));
        }
        self.gaps.clear();
        self.counts = Counts::default();
        self.stats.clone_from(&undo.before);
    }

    /// The current state. Copies the writes since the last flush point.
    pub fn view(&self) -> View {
        let mut view = View::clone(&self.below());
        if !self.top.writes.is_empty() {
            view.layers.push(Arc::new(self.top.clone()));
        }
        view.stats.clone_from(&self.stats);
        view
    }

    /// The last flush point, if the map has a file.
    pub fn last_flush_point(&self) -> Option<FlushPoint> {
        self.file().map(MapFile::last_flush_point)
    }

    /// Freezes the writes since the last flush point and queues them for the file. Without `meta`,
    /// the file cannot be reopened until a later flush point has metadata. Blocks only if too much
    /// is unflushed.
    ///
    /// Returns the undo record of the writes, unless the old values were too large to keep in
    /// memory.
    pub fn add_flush_point(&mut self, meta: Option<EncodeMeta>) -> Result<Option<Undo>, MapError> {
        let undo = std::mem::replace(&mut self.undo, Undo::after(self.stats.clone()));
        (self.written_bytes, self.journal) = (0, None);
        self.gaps.clear();
        (self.ends, self.last_read) = (Ends::default(), None);
        if let Below::File(file) = &self.below {
            file.add(std::mem::take(&mut self.top), self.stats.clone(), meta)?;
        }
        Ok(undo.is_complete().then_some(undo))
    }
}
