//! Reads entries from memory and from the disk.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use futures::{Stream, stream};
use openraft::{EntryPayload, OptionalSend, RaftLogReader};

use super::store::{Inner, LogStore};
use super::tail::{BytesAfter, Slice};
use super::{decode_entry, weight};
use crate::StorageError;
use rkv_types::LogIndex;
use rkv_wal::ReadGuard;
use rkv_wire::{Entry, TypeConfig, Vote};

impl LogStore {
    /// A reader of the entries before `end`.
    pub fn pages(&self, end: LogIndex) -> Pages {
        Pages {
            log: self.clone(),
            page: Vec::new().into_iter(),
            end,
        }
    }

    /// Runs a read that needs the disk on a thread that may block. Even a short one can take
    /// milliseconds if the page is not cached.
    async fn blocking(
        &self,
        read: impl FnOnce(&Inner) -> Result<Vec<Entry>, StorageError> + Send + 'static,
    ) -> Result<Vec<Entry>, StorageError> {
        let inner: Arc<Inner> = self.inner.clone();
        match tokio::task::spawn_blocking(move || read(&inner)).await {
            Ok(entries) => entries,
            Err(error) if error.is_panic() => {
                Err(StorageError::damaged("log.wal", "reading it panicked"))
            }
            Err(_) => Err(StorageError::Closed),
        }
    }

    async fn read(&self, start: LogIndex, end: LogIndex) -> Result<Vec<Entry>, StorageError> {
        let slice = self.inner.tail.lock().slice(start, end);
        if slice.disk.is_empty() {
            return Ok(slice.recent);
        }
        self.blocking(move |inner| {
            let take = || inner.tail.lock().slice(start, end);
            let (stored, slice) = read_consistent(inner, slice, take, u64::MAX)?;
            join(stored, slice)
        })
        .await
    }

    async fn read_limited(
        &self,
        start: LogIndex,
        end: LogIndex,
    ) -> Result<Vec<Entry>, StorageError> {
        match self.recent_page(start, end) {
            Ok(entries) => Ok(entries),
            Err(slice) => {
                self.blocking(move |inner| read_page(inner, slice, start, end))
                    .await
            }
        }
    }

    /// The first entries of `start..end`, up to [`LogLimits::read_bytes`](super::LogLimits), at
    /// least one if there is any. May block on the disk.
    pub fn read_blocking(
        &self,
        start: LogIndex,
        end: LogIndex,
    ) -> Result<Vec<Entry>, StorageError> {
        match self.recent_page(start, end) {
            Ok(entries) => Ok(entries),
            Err(slice) => rkv_map::blocking(|| read_page(&self.inner, slice, start, end)),
        }
    }

    /// The first entries of `start..end` if they are in memory, otherwise where they are on disk.
    fn recent_page(&self, start: LogIndex, end: LogIndex) -> Result<Vec<Entry>, Slice> {
        let bytes = self.inner.limits.read_bytes;
        let slice = self.inner.tail.lock().slice_limited(start, end, bytes);
        if slice.disk.is_empty() {
            Ok(slice.recent)
        } else {
            Err(slice)
        }
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<LogIndex> + Clone + Debug + OptionalSend,
    {
        let range = half_open(&range);
        Ok(self.read(range.start, range.end).await?)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.vote())
    }

    /// For replication. Bounded, because an AppendEntries message must not take longer than a
    /// heartbeat.
    async fn limited_get_log_entries(
        &mut self,
        start: LogIndex,
        end: LogIndex,
    ) -> Result<Vec<Entry>, io::Error> {
        Ok(self.read_limited(start, end).await?)
    }

    /// For the state machine. A proposal appears as a blank entry, and [`Pages::fill`] reads it: openraft collects
    /// thousands of entries before it applies them, however large they are. Memberships stay, because openraft answers with them.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<LogIndex> + Clone + Debug + OptionalSend,
    {
        let Range { start, end } = half_open(&range);
        stream::try_unfold((self.pages(end), start), async |(mut pages, index)| {
            let Some(mut entry) = pages.first_from(index).await? else {
                return Ok(None);
            };
            if let EntryPayload::Normal(_) = entry.payload {
                entry.payload = EntryPayload::Blank;
            }
            let next = entry.log_id.index + 1;
            Ok(Some((entry, (pages, next))))
        })
    }
}

/// Reads entries in ascending order, and keeps one page of them in memory.
#[derive(Debug)]
pub struct Pages {
    log: LogStore,
    page: std::vec::IntoIter<Entry>,
    end: LogIndex,
}

impl Pages {
    /// Returns a blank entry as it is in the log, and any other entry unchanged.
    pub async fn fill(&mut self, entry: Entry) -> Result<Entry, StorageError> {
        if !matches!(entry.payload, EntryPayload::Blank) {
            return Ok(entry);
        }
        let stored = self.first_from(entry.log_id.index).await?;
        let stored = stored.filter(|stored| stored.log_id == entry.log_id);
        stored.ok_or_else(|| StorageError::damaged("log.wal", "a committed entry is missing"))
    }

    async fn first_from(&mut self, index: LogIndex) -> Result<Option<Entry>, StorageError> {
        let found = self.page.find(|entry| entry.log_id.index >= index);
        if found.is_some() || index >= self.end {
            return Ok(found);
        }
        self.page = self.log.read_limited(index, self.end).await?.into_iter();
        Ok(self.page.next())
    }
}

/// Reads a page that begins on disk.
fn read_page(
    inner: &Inner,
    slice: Slice,
    start: LogIndex,
    end: LogIndex,
) -> Result<Vec<Entry>, StorageError> {
    let bytes = inner.limits.read_bytes;
    let take = || inner.tail.lock().slice_limited(start, end, bytes);
    let (stored, slice) = read_consistent(inner, slice, take, bytes)?;
    // If the log was truncated and written again, the range may be in memory now.
    Ok(if slice.disk.is_empty() {
        slice.recent
    } else {
        stored
    })
}

/// Reads the part of `slice` that is on disk, up to `bytes`. If the log was truncated or purged
/// since `slice` was taken, takes another one and starts again.
pub(super) fn read_consistent(
    inner: &Inner,
    mut slice: Slice,
    take: impl Fn() -> Slice,
    bytes: u64,
) -> Result<(Vec<Entry>, Slice), StorageError> {
    loop {
        // Entries leave memory only after they were written. So all of `slice.disk` is on disk,
        // unless the epoch has changed.
        let log = inner.wal.lock();
        if inner.tail.lock().epoch() == slice.epoch {
            let entries = read_entries(&log, slice.disk.clone(), bytes)?;
            return Ok((entries, slice));
        }
        drop(log);
        slice = take();
    }
}

/// The entries of `range` on disk, up to `bytes`, at least one if there is any.
fn read_entries(
    log: &ReadGuard<'_>,
    range: Range<LogIndex>,
    bytes: u64,
) -> Result<Vec<Entry>, StorageError> {
    let mut entries = Vec::new();
    let mut left = bytes;
    for stored in log.entries(range.start) {
        let (index, stored) = stored?;
        if index >= range.end {
            break;
        }
        let (entry, _) = decode_entry(index, &stored)?;
        let weight = weight(&entry);
        if weight > left && !entries.is_empty() {
            break;
        }
        left = left.saturating_sub(weight);
        entries.push(entry);
    }
    Ok(entries)
}

fn join(mut stored: Vec<Entry>, slice: Slice) -> Result<Vec<Entry>, StorageError> {
    if let (Some(last), Some(next)) = (stored.last(), slice.recent.first())
        && last.log_id.index + 1 != next.log_id.index
    {
        let reason = format!("entries before {} are missing", next.log_id.index);
        return Err(StorageError::damaged("the log", reason));
    }
    stored.extend(slice.recent);
    Ok(stored)
}

/// See [`LogStore::bytes_after`]. Starts again if the log is truncated or purged during the read.
pub(super) fn bytes_after(inner: &Inner, index: Option<LogIndex>) -> Result<u64, StorageError> {
    loop {
        let (epoch, first) = {
            let tail = inner.tail.lock();
            match tail.bytes_after(index) {
                BytesAfter::Known(bytes) => return Ok(bytes),
                BytesAfter::OnDisk(first) => (tail.epoch(), first),
            }
        };
        let read = || inner.wal.lock().entries(first).next().transpose();
        let Some((found, stored)) = rkv_map::blocking(read)? else {
            return Ok(0);
        };
        let (_, position) = decode_entry(found, &stored)?;
        if let Some(bytes) = inner.tail.lock().remember(epoch, first, position) {
            return Ok(bytes);
        }
    }
}

fn half_open(range: &impl RangeBounds<LogIndex>) -> Range<LogIndex> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => LogIndex::MAX,
    };
    start..end
}
