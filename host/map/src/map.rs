//! A map that is written.

mod gaps;
mod journal;
#[cfg(test)]
mod tests;

use std::fmt;
use std::ops::Bound::{Excluded, Included};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use gaps::Gaps;
use journal::Journal;

use crate::stats::{MAX_ROLLBACK_BYTES, MAX_ROLLBACK_PAIRS, ROLLBACK, live_key, rollback_key};
use crate::view::{Layer, memory_of};
use crate::{
    Data, EncodeMeta, FlushPoint, MapError, MapFile, RollbackState, Span, Stats, Undo, View,
};

/// The memory of writes from which a cut is due. Results depend on where cuts are, so a change needs a log version.
const FLUSH_POINT_BYTES: u64 = 32 << 20;

/// A map with one writer. Without a file, its writes stay in memory.
#[derive(Debug, Default)]
pub struct Map {
    below: Below,
    /// The writes since the last cut.
    top: Layer,
    /// What those count towards the next cut, including the ones that were replaced or undone.
    written_bytes: u64,
    /// Takes them back for a dry run.
    undo: Undo,
    /// Takes back those since the last mark.
    journal: Option<Journal>,
    stats: Stats,
    gaps: Gaps,
    replaced_bytes: u64,
    is_bounded: bool,
    /// The last key that was read from below, since it is mostly written next.
    last_read: Option<Note>,
}

#[derive(Debug)]
enum Below {
    File(Arc<MapFile>),
    Fixed(Arc<View>),
}

impl Default for Below {
    fn default() -> Self {
        Self::Fixed(Arc::default())
    }
}

/// A key of the file, and what it was.
struct Note(Data, Option<Data>);

/// Without the content, which is user data.
impl fmt::Debug for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Note")
    }
}

/// The beginning of a transaction.
#[derive(Debug, Clone, Copy)]
pub struct Mark {
    notes: usize,
    stats: Stats,
}

impl From<View> for Map {
    /// A map of its own that begins as this view.
    fn from(view: View) -> Self {
        Self::above(view.stats, Below::Fixed(Arc::new(view)))
    }
}

impl Map {
    /// Continues after the last cut of a file. No other map may write that.
    pub(crate) fn of(file: Arc<MapFile>) -> Self {
        Self::above(file.view().stats, Below::File(file))
    }

    fn above(stats: Stats, below: Below) -> Self {
        Self {
            below,
            stats,
            undo: Undo::after(stats),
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

    /// What it has beside its pairs.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Whether so much was written since the last cut that the next one is due. The same for the same writes.
    pub fn needs_flush_point(&self) -> bool {
        self.written_bytes >= FLUSH_POINT_BYTES
    }

    /// Notes the time that commands have taken. It limits how far flushes may fall behind, and decides no result.
    pub fn add_apply_time(&mut self, time: Duration) {
        self.top.apply_time += time;
    }

    /// Sets whether the limits of log version 10 apply from now on.
    pub fn set_bounded(&mut self, is_bounded: bool) {
        self.is_bounded = is_bounded;
    }

    /// Whether the limits of log version 10 apply.
    pub fn is_bounded(&self) -> bool {
        self.is_bounded
    }

    /// The memory of the keys that were changed since the last mark, with their new values. Does not include the former
    /// state. The same for the same writes.
    pub fn held_bytes(&self) -> u64 {
        self.journal.as_ref().map_or(0, |it| it.held_bytes)
    }

    /// A running total of the old values that [`Self::set`] had to read, in bytes. Grows alike for the same writes.
    pub fn replaced_bytes(&self) -> u64 {
        self.replaced_bytes
    }

    /// Asked anew each time: a map that is not used must not keep an old commit.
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

    /// As [`Self::get`], for a reader that writes nothing.
    pub fn peek(&self, key: &[u8]) -> Result<Option<Data>, MapError> {
        let key = live_key(key);
        match self.top.writes.get(&key[..]) {
            Some(value) => Ok(value.clone()),
            None => self.below().get(&key),
        }
    }

    fn read(&mut self, key: &[u8]) -> Result<Option<Data>, MapError> {
        if let Some(Note(_, value)) = self.last_read.as_ref().filter(|it| *it.0 == *key) {
            return Ok(value.clone());
        }
        if let Some(value) = self.top.writes.get(key) {
            return Ok(value.clone());
        }
        let value = self.below().get(key)?;
        self.last_read = Some(Note(key.into(), value.clone()));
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

    /// Sets or deletes a key, and returns what it was.
    pub fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<Option<Data>, MapError> {
        let old = self.write(&live_key(key), value)?;
        self.replaced_bytes += old.as_ref().map_or(0, |old| old.len() as u64);
        if let Some(rollback) = self.stats.rollback.filter(|_| old.as_deref() != value) {
            let key = rollback_key(rollback.since, key);
            let first = self.read(&key)?;
            self.replaced_bytes += first.as_ref().map_or(0, |first| first.len() as u64);
            match &first {
                None => self.write(&key, Some(&tagged(old.as_deref())))?,
                // So keys that come and go, as those of a queue, cost nothing.
                Some(first) if untagged(first) == value => self.write(&key, None)?,
                Some(_) => None,
            };
            // A former state that had more keys before the map was bounded is not given up for that.
            let is_one_too_many =
                self.is_bounded && first.is_none() && rollback.tally.pairs == MAX_ROLLBACK_PAIRS;
            let is_large = |it: &mut RollbackState| it.tally.used_bytes() > MAX_ROLLBACK_BYTES;
            (self.stats.rollback).take_if(|it| is_one_too_many || is_large(it));
        }
        Ok(old)
    }

    /// Writes a key of the file.
    pub(crate) fn write(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<Data>, MapError> {
        let old = self.read(key)?;
        if old.as_deref() != value {
            if let Some(tally) = self.stats.tally_of(key) {
                tally.replace(key, old.as_deref(), value);
            }
            self.undo.note(key, old.as_deref());
            self.written_bytes += memory_of(key, value);
            if old.is_none() {
                self.gaps.fill(key);
            }
            let known = self.last_read.take_if(|it| *it.0 == *key);
            let key = known.map_or_else(|| key.into(), |Note(key, _)| key);
            match &mut self.journal {
                Some(journal) => journal.write(&mut self.top, key, old.as_deref(), value),
                None => drop(self.top.write(key, value.map(Data::from))),
            }
            self.publish_unfrozen_bytes();
        }
        Ok(old)
    }

    fn publish_unfrozen_bytes(&self) {
        if let Some(file) = self.file() {
            file.unfrozen_bytes.store(self.top.bytes, Ordering::Relaxed);
        }
    }

    /// Sets when the module wants to run next.
    pub fn wake_at(&mut self, steady_ms: Option<u64>) {
        self.stats.wake_ms = steady_ms;
    }

    /// Sets the time at which the module's clock stands still.
    pub fn pause_clock(&mut self, steady_ms: Option<u64>) {
        self.stats.paused_ms = steady_ms;
    }

    pub(crate) fn set_stats(&mut self, stats: Stats) {
        self.stats = stats;
    }

    /// Begins a transaction, which lasts until the next mark or cut.
    pub fn mark(&mut self) -> Mark {
        self.journal = Some(Journal::default());
        Mark {
            notes: self.undo.count(),
            stats: self.stats,
        }
    }

    /// Takes back the present transaction, which has begun at `mark`.
    pub fn undo(&mut self, mark: Mark) {
        let journal = self.journal.take().expect("a transaction has begun");
        self.written_bytes += journal.undo_bytes;
        journal.undo(&mut self.top, |key| self.gaps.fill(key));
        self.publish_unfrozen_bytes();
        self.undo.truncate(mark.notes);
        (self.stats, self.last_read) = (mark.stats, None);
    }

    /// Takes back the writes between the last two cuts.
    pub fn take_back(&mut self, undo: &Undo) {
        for (key, old) in undo.newest_first() {
            self.top.write(key.into(), old.map(Data::from));
        }
        self.gaps.clear();
        (self.stats, self.last_read) = (undo.before, None);
    }

    /// From now on keeps the present state as the former one, for the activation at the log index `since`.
    pub fn keep_rollback_state(&mut self, since: u64) {
        self.stats.rollback = Some(RollbackState {
            since,
            wake_ms: self.stats.wake_ms,
            ..RollbackState::default()
        });
    }

    /// Gives up the former state once `max_ms` have passed since the first call of this.
    pub fn age_rollback_state(&mut self, steady_ms: u64, max_ms: u64) {
        self.stats.rollback.take_if(|rollback| {
            let first_ms = *rollback.steady_ms.get_or_insert(steady_ms);
            steady_ms.saturating_sub(first_ms) >= max_ms
        });
    }

    /// Gives up the former state. The file deletes it in the background.
    pub fn drop_rollback_state(&mut self) {
        self.stats.rollback = None;
    }

    /// Returns to a former state that this map had until just now.
    pub fn go_back(&mut self, rollback: RollbackState) -> Result<(), MapError> {
        let (start, mut result) = (rollback_key(rollback.since, &[]), Ok(None));
        let end = match rollback.since.checked_add(1) {
            Some(next) => rollback_key(next, &[]),
            None => vec![ROLLBACK + 1],
        };
        let bounds = (Included(&start[..]), Excluded(&end[..]));
        self.view().scan_file(None, bounds, false, |key, first| {
            result = self.set(&key[start.len()..], untagged(first));
            result.is_ok()
        })?;
        self.stats.wake_ms = rollback.wake_ms;
        result.map(drop)
    }

    /// The present state. Copies the writes since the last cut.
    pub fn view(&self) -> View {
        let mut view = View::clone(&self.below());
        if !self.top.writes.is_empty() {
            view.layers.push(Arc::new(self.top.clone()));
        }
        view.stats = self.stats;
        view
    }

    /// The file's last cut, if there is a file.
    pub fn last_flush_point(&self) -> Option<FlushPoint> {
        self.file().map(MapFile::last_flush_point)
    }

    /// Hands the writes since the last cut to the file. Without a head, the file cannot be opened again until a later cut
    /// has one. Waits only if too much is not flushed yet.
    ///
    /// Returns what takes the writes back, unless they have replaced too much to keep that in memory.
    pub fn add_flush_point(&mut self, meta: Option<EncodeMeta>) -> Result<Option<Undo>, MapError> {
        let undo = std::mem::replace(&mut self.undo, Undo::after(self.stats));
        (self.written_bytes, self.journal) = (0, None);
        self.gaps.clear();
        if let Below::File(file) = &self.below {
            file.add(std::mem::take(&mut self.top), self.stats, meta)?;
        }
        Ok(undo.is_complete().then_some(undo))
    }
}

/// A value or its absence, as a value.
fn tagged(value: Option<&[u8]>) -> Vec<u8> {
    value.map_or(vec![0], |value| [&[1], value].concat())
}

fn untagged(tagged: &[u8]) -> Option<&[u8]> {
    tagged.strip_prefix(&[1])
}
