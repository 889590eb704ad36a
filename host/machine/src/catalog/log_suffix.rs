//! The steps of a state machine in a snapshot file: each with its size as a little-endian u32, cut into chunks anywhere.

use bytes::{Buf, BufMut, BytesMut};
use rkv_state::CHUNK_BYTES;
use rkv_storage::{SnapshotFile, SnapshotWriter, StorageError};
use rkv_types::LogIndex;
use rkv_wire::Wire;

use super::contents::{Section, damaged};
use super::{Kind, Label};
use crate::cluster::Step;

const SIZE_BYTES: usize = 4;

/// Reads the steps of a tail, a chunk's worth at a time.
#[derive(Debug, Clone)]
pub(crate) struct TailReader {
    file: SnapshotFile,
    section: Option<Section>,
    unread: BytesMut,
}

impl TailReader {
    pub(super) fn new(file: SnapshotFile, section: Option<Section>) -> Self {
        Self {
            file,
            section,
            unread: BytesMut::new(),
        }
    }

    /// The next steps. None at the end.
    pub(crate) fn next(&mut self) -> Result<Vec<Step>, StorageError> {
        let mut steps = Vec::new();
        while steps.is_empty()
            && let Some(piece) = self.section.as_mut().and_then(Iterator::next)
        {
            self.unread.extend_from_slice(&piece?);
            while let Some((size, rest)) = self.unread.split_first_chunk::<SIZE_BYTES>()
                && let size = u32::from_le_bytes(*size) as usize
                && size <= rest.len()
            {
                self.unread.advance(SIZE_BYTES);
                let step = Step::read(self.unread.split_to(size).freeze());
                steps.push(step.map_err(|error| damaged(&self.file, error))?);
            }
        }
        if steps.is_empty() && !self.unread.is_empty() {
            return Err(damaged(
                &self.file,
                "the steps of a state machine are cut off",
            ));
        }
        Ok(steps)
    }
}

/// Writes a tail.
#[derive(Debug)]
pub(crate) struct TailWriter<'a> {
    writer: &'a mut SnapshotWriter,
    label: Label,
    unwritten: Vec<u8>,
}

impl<'a> TailWriter<'a> {
    /// For the machine that was added at `since`.
    pub(crate) fn new(writer: &'a mut SnapshotWriter, since: LogIndex) -> Self {
        Self {
            writer,
            label: Label {
                machine: Some(since),
                kind: Kind::Tail,
            },
            unwritten: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, step: &Step) -> Result<(), StorageError> {
        let step = step.to_wire();
        // An entry of the log is far smaller.
        self.unwritten.put_u32_le(step.len() as u32);
        self.unwritten.put_slice(&step);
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
