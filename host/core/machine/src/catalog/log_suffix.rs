//! The log suffix of a machine in a snapshot file. Each entry is prefixed with its size as a little-endian u32, and may
//! span chunks.

use bytes::{Buf, BufMut, BytesMut};
use rkv_state::CHUNK_BYTES;
use rkv_storage::{SnapshotFile, SnapshotWriter, StorageError};
use rkv_types::LogIndex;
use rkv_wire::Wire;

use super::contents::{Contents, Section, damaged};
use super::{Kind, Label};
use crate::cluster::MachineEntry;

const SIZE_BYTES: usize = 4;

/// Reads the entries of a log suffix, about one chunk at a time.
#[derive(Debug, Clone)]
pub(crate) struct LogSuffixReader {
    file: SnapshotFile,
    section: Option<Section>,
    unread: BytesMut,
}

impl Contents {
    /// The log suffix of a machine: its entries after [`Self::part_at`], up to the snapshot's last entry.
    pub(crate) fn log_suffix(&self, since: LogIndex) -> LogSuffixReader {
        LogSuffixReader {
            file: self.file.clone(),
            section: self.section(since, Kind::LogSuffix),
            unread: BytesMut::new(),
        }
    }
}

impl LogSuffixReader {
    /// The next entries. Empty at the end.
    pub(crate) fn next(&mut self) -> Result<Vec<MachineEntry>, StorageError> {
        let mut entries = Vec::new();
        while entries.is_empty()
            && let Some(piece) = self.section.as_mut().and_then(Iterator::next)
        {
            self.unread.extend_from_slice(&piece?);
            while let Some((size, rest)) = self.unread.split_first_chunk::<SIZE_BYTES>()
                && let size = u32::from_le_bytes(*size) as usize
                && size <= rest.len()
            {
                self.unread.advance(SIZE_BYTES);
                let entry = MachineEntry::read(self.unread.split_to(size).freeze());
                entries.push(entry.map_err(|error| damaged(&self.file, error))?);
            }
        }
        if entries.is_empty() && !self.unread.is_empty() {
            let reason = "the steps of a state machine are cut off";
            return Err(damaged(&self.file, reason));
        }
        Ok(entries)
    }
}

/// Writes a log suffix.
#[derive(Debug)]
pub(crate) struct LogSuffixWriter<'a> {
    writer: &'a mut SnapshotWriter,
    label: Label,
    unwritten: Vec<u8>,
}

impl<'a> LogSuffixWriter<'a> {
    /// For the machine that was added at `since`.
    pub(crate) fn new(writer: &'a mut SnapshotWriter, since: LogIndex) -> Self {
        Self {
            writer,
            label: Label::of(since, Kind::LogSuffix),
            unwritten: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, entry: &MachineEntry) -> Result<(), StorageError> {
        let entry = entry.to_wire();
        // A log entry is far smaller than 4 GiB.
        self.unwritten.put_u32_le(entry.len() as u32);
        self.unwritten.put_slice(&entry);
        if self.unwritten.len() >= CHUNK_BYTES as usize {
            self.label.write(self.writer, &self.unwritten)?;
            self.unwritten.clear();
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<(), StorageError> {
        self.label.write(self.writer, &self.unwritten)
    }
}
