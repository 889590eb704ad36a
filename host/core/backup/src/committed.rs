//! Reads committed entries for an archiver. The node keeps the log for that reader while it has room, and never waits for it.

use rkv_types::{ClusterId, LogIndex, clock};
use rkv_wire::{Entry, time_of, write_page};
use sha2::{Digest, Sha256};

use crate::file::Backups;
use rkv_raft::{RaftNode, ReadError};

/// A page ends with the first read that reaches this size.
const PAGE_BYTES: usize = 4 << 20;

/// Why no entries were read.
#[derive(Debug, thiserror::Error)]
pub enum PageError {
    /// This node cannot catch up, or cannot read its log.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The entry after this one is not in this node's log any more.
    #[error(
        "this node has purged the log entry after entry {0}: ask another node, or take a new backup and read the log from that \
        backup's index"
    )]
    Purged(LogIndex),
    /// The log ends at this entry, before the reader's position.
    #[error(
        "the requested position is past the end of this cluster's log, which ends at entry {0}: take a new backup and read the log \
        from that backup's index"
    )]
    Shorter(LogIndex),
}

/// A place in the history of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// The same for a cluster and for all clusters that were restored or recovered from it.
    pub family: u64,
    /// The cluster.
    pub cluster: ClusterId,
    /// The last entry.
    pub index: LogIndex,
    /// A time at which that entry existed, in ms since 1970, or 0 if none is known.
    pub time_ms: u64,
}

/// Consecutive committed entries.
#[derive(Debug)]
pub struct LogPage {
    /// The end of the page. Without `has_more`, no later entry was acknowledged before its time.
    pub end: Position,
    /// Whether further entries are committed.
    pub has_more: bool,
    /// The start of the SHA-256 of a page that has only the entry before this page. `None` if that entry is purged. The reader learns
    /// from it whether this is still the log that it has read: after a copy of a data directory, even the terms can repeat.
    pub before: Option<u64>,
    /// See [`write_page`].
    pub bytes: Vec<u8>,
}

impl Backups {
    /// The position of the entry at `index`, now.
    ///
    /// # Errors
    /// If this node has no cluster, or has not applied its first entries.
    pub fn position(&self, index: LogIndex) -> Result<Position, ReadError> {
        Ok(Position {
            family: self.node.cluster().family.ok_or(ReadError::NoModule)?,
            cluster: self.node.local.cluster().ok_or(ReadError::NoModule)?,
            index,
            time_ms: clock::now_ms(),
        })
    }

    /// The first committed entries after `after`. Without it, an empty page at the end of the log. With `holds`,
    /// the node keeps the entries after `after` for the next request.
    ///
    /// # Errors
    /// Why no entries were read.
    pub async fn log_after(
        &self,
        after: Option<LogIndex>,
        holds: bool,
    ) -> Result<LogPage, PageError> {
        let holds = holds && after.is_some();
        let asked_ms = clock::now_ms();
        self.consensus.catch_up().await?;
        let committed = self.node.machines.dispatched().unwrap_or_default();
        let (after, now) = (after.unwrap_or(committed), self.position(committed)?);
        if after > committed {
            return Err(PageError::Shorter(committed));
        }
        let node = std::sync::Arc::clone(&self.node);
        let read = move || {
            let entries = read(&node, after, committed)?;
            let index = entries.last().map_or(after, |entry| entry.log_id.index);
            let newest_ms = entries.iter().filter_map(time_of).max().unwrap_or_default();
            let has_more = index < committed;
            let time_ms = if has_more {
                newest_ms
            } else {
                newest_ms.max(asked_ms)
            };
            let before = node.log.read_blocking(after, after + 1).unwrap_or_default();
            let is_kept = before
                .first()
                .is_some_and(|entry| entry.log_id.index == after);
            if holds {
                let archived = before.first().filter(|_| is_kept).map(|entry| entry.log_id);
                node.log
                    .hold_after(archived)
                    .map_err(|error| ReadError::Stopped(error.to_string()))?;
            }
            Ok(LogPage {
                before: is_kept.then(|| start_of(&Sha256::digest(write_page(&before)))),
                end: Position {
                    index,
                    time_ms,
                    ..now
                },
                has_more,
                bytes: write_page(&entries),
            })
        };
        let read = tokio::task::spawn_blocking(read).await;
        read.map_err(|panic| ReadError::Stopped(panic.to_string()))?
    }
}

fn start_of(digest: &[u8]) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|at| digest[at]))
}

/// Blocks on the disk.
fn read(node: &RaftNode, after: LogIndex, committed: LogIndex) -> Result<Vec<Entry>, PageError> {
    let (mut entries, mut bytes, mut last) = (Vec::new(), 0, after);
    while last < committed && bytes < PAGE_BYTES {
        let more = node.log.read_blocking(last + 1, committed + 1);
        let more = more.map_err(|error| ReadError::Stopped(error.to_string()))?;
        if more
            .first()
            .is_none_or(|entry| entry.log_id.index != last + 1)
        {
            return Err(PageError::Purged(last));
        }
        bytes += more.iter().map(rkv_storage::weight).sum::<u64>() as usize;
        last += more.len() as u64;
        entries.extend(more);
    }
    // The time of a page must not be earlier than its last entry, which may have no time of its own.
    let timed = entries.iter().rposition(|entry| time_of(entry).is_some());
    if let Some(timed) = timed.filter(|_| last < committed) {
        entries.truncate(timed + 1);
    }
    Ok(entries)
}
