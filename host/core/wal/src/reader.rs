use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard};

use super::Error;
use super::frame::{Record, SealedFrame};
use super::index::{FrameEntries, Index};
use super::storage::LogFile;

/// Reads entries. Clones read the same log.
#[derive(Debug, Clone)]
pub struct WalReader {
    pub(super) file: Arc<LogFile>,
    pub(super) index: Arc<RwLock<Index>>,
}

/// The log at one moment. Commits wait until it is dropped.
#[derive(Debug)]
pub struct ReadGuard<'w> {
    file: &'w LogFile,
    index: RwLockReadGuard<'w, Index>,
}

impl WalReader {
    /// Locks the log for reading.
    pub fn lock(&self) -> ReadGuard<'_> {
        ReadGuard {
            file: &self.file,
            index: self.index.read(),
        }
    }
}

impl ReadGuard<'_> {
    /// The last entry, with its index.
    pub fn last(&self) -> Result<Option<(u64, Bytes)>, Error> {
        let last = self.index.last().map(|frame| self.read_frame(&frame));
        Ok(last.transpose()?.and_then(|mut entries| entries.pop()))
    }

    /// The entries at or after `from`, with their indexes. Reads one frame at a time. Ends after an
    /// error.
    pub fn entries(&self, from: u64) -> impl Iterator<Item = Result<(u64, Bytes), Error>> {
        let mut frames = self.index.from(from);
        let mut entries = Vec::new().into_iter();
        std::iter::from_fn(move || {
            loop {
                match entries.next() {
                    Some((index, _)) if index < from => {}
                    Some(entry) => return Some(Ok(entry)),
                    None => match self.read_frame(frames.next()?) {
                        Ok(read) => entries = read.into_iter(),
                        Err(error) => {
                            frames = self.index.from(u64::MAX);
                            return Some(Err(error));
                        }
                    },
                }
            }
        })
    }

    /// The entries of a frame that are neither truncated nor purged.
    fn read_frame(&self, frame: &FrameEntries) -> Result<Vec<(u64, Bytes)>, Error> {
        let mut bytes = vec![0; frame.size as usize];
        self.file.read(frame.offset, &mut bytes)?;
        let bytes = Bytes::from(bytes);
        let what = || format!("log entries {} to {}", frame.first, frame.last);
        let sealed = SealedFrame::read(&self.file.superblock.id, &bytes)
            .ok_or_else(|| Error::damaged(what(), "their checksum does not match"))?;
        let mut entries = Vec::new();
        for record in sealed.records() {
            match record? {
                Record::Entry {
                    index,
                    bytes: entry,
                } => {
                    entries.push((index, bytes.slice_ref(entry)));
                }
                Record::Truncation { from } => entries.retain(|(index, _)| *index < from),
                Record::Vote(_) | Record::Committed(_) | Record::Purged(_) => {}
            }
        }
        entries.retain(|(index, _)| (frame.first..=frame.last).contains(index));
        if entries.len() as u64 != frame.last - frame.first + 1 {
            let reason = format!("only {} of them were found", entries.len());
            return Err(Error::damaged(what(), reason));
        }
        Ok(entries)
    }
}
