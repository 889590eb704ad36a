//! The chunks of a snapshot file: a label, then at most [`CHUNK_BYTES`] of a section. The chunks of a section are
//! consecutive.
//!
//! ```text
//! Provenance                       in a backup
//! Module, Upload                   for each module, and each unfinished upload
//! Meta, Kept, State                for each machine, the main one first; a node's own snapshots have
//!                                  KeptMap and Map instead for the maps of a stored machine
//! SuffixStart, LogSuffix, Module   after the sections of a machine that lags; Module for each module
//!                                  that only this machine still needs
//! ```
//!
//! A file for a peer has the log suffixes of its stored machines before all `Meta` sections.
//!
//! A file of format 1 or 2 has the main machine's metadata in the header, and the labels of that machine's sections name
//! no machine.

use rkv_state::CHUNK_BYTES;
use rkv_storage::{SnapshotWriter, StorageError};
use rkv_types::{LogIndex, ModuleId};

const MODULE: u8 = 1;
const UPLOAD: u8 = 2;
const STATE: u8 = 3;
const PREVIOUS: u8 = 4;
const PROVENANCE: u8 = 5;
const MACHINE: u8 = 6;
const META: u8 = 7;
const SUFFIX_START: u8 = 8;
const LOG_SUFFIX: u8 = 9;
const MAP: u8 = 10;
const KEPT: u8 = 11;
const KEPT_MAP: u8 = 12;

/// What a section contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Module(ModuleId),
    /// An unfinished upload.
    Upload(ModuleId),
    /// The origin of a backup.
    Provenance,
    /// The machine metadata.
    Meta,
    /// The rollback state, before log version 13.
    Previous,
    /// A saved state or the pairs of a retired map, with its key in [`KeptData`](super::KeptData).
    Kept(LogIndex),
    /// Like `Kept`, as a reference to this node's file of a retired map.
    KeptMap(LogIndex),
    /// The snapshot of a memory machine, or the pairs of a stored one.
    State,
    /// A reference to this node's map file, which has the pairs of a stored machine.
    Map,
    /// The id of the last entry that the machine's metadata and state reflect, if they lag behind the snapshot. Empty
    /// if they reflect no entry.
    SuffixStart,
    /// The machine's entries after `SuffixStart`.
    LogSuffix,
}

/// Names a section.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Label {
    /// The machine that the section belongs to, identified by the index of the entry that added it.
    pub(crate) machine: Option<LogIndex>,
    pub(crate) kind: Kind,
}

impl From<Kind> for Label {
    fn from(kind: Kind) -> Self {
        let machine = None;
        Self { machine, kind }
    }
}

impl Label {
    pub(crate) const MAX_BYTES: usize = 1 + 8 + 1 + 32;

    /// A section of the machine that was added at `since`.
    pub(crate) fn of(since: LogIndex, kind: Kind) -> Self {
        let machine = Some(since);
        Self { machine, kind }
    }

    /// A chunk of this section.
    pub(crate) fn encode(self, bytes: &[u8]) -> Vec<u8> {
        let mut chunk = Vec::with_capacity(Self::MAX_BYTES + bytes.len());
        if let Some(since) = self.machine {
            chunk.push(MACHINE);
            chunk.extend(since.to_le_bytes());
        }
        let (tag, module) = match self.kind {
            Kind::Module(module) => (MODULE, Some(module)),
            Kind::Upload(module) => (UPLOAD, Some(module)),
            Kind::Provenance => (PROVENANCE, None),
            Kind::Meta => (META, None),
            Kind::Previous => (PREVIOUS, None),
            Kind::State => (STATE, None),
            Kind::SuffixStart => (SUFFIX_START, None),
            Kind::LogSuffix => (LOG_SUFFIX, None),
            Kind::Map => (MAP, None),
            Kind::Kept(_) => (KEPT, None),
            Kind::KeptMap(_) => (KEPT_MAP, None),
        };
        chunk.push(tag);
        chunk.extend(module.iter().flat_map(|module| module.0));
        if let Kind::Kept(id) | Kind::KeptMap(id) = self.kind {
            chunk.extend(id.to_le_bytes());
        }
        chunk.extend_from_slice(bytes);
        chunk
    }

    /// The label of a chunk, and the rest. `None` if the tag is unknown or the chunk too short.
    pub(crate) fn decode(chunk: &[u8]) -> Option<(Self, &[u8])> {
        let (machine, chunk) = match chunk.split_first()? {
            (&MACHINE, rest) => {
                let (since, rest) = rest.split_first_chunk()?;
                (Some(LogIndex::from_le_bytes(*since)), rest)
            }
            _ => (None, chunk),
        };
        let (tag, rest) = chunk.split_first()?;
        let of_module = |kind: fn(ModuleId) -> Kind| {
            let (module, bytes) = rest.split_first_chunk()?;
            Some((kind(ModuleId(*module)), bytes))
        };
        let of_kept = |kind: fn(LogIndex) -> Kind| {
            let (id, bytes) = rest.split_first_chunk()?;
            Some((kind(LogIndex::from_le_bytes(*id)), bytes))
        };
        let (kind, bytes) = match *tag {
            MODULE => of_module(Kind::Module)?,
            UPLOAD => of_module(Kind::Upload)?,
            PROVENANCE => (Kind::Provenance, rest),
            META => (Kind::Meta, rest),
            PREVIOUS => (Kind::Previous, rest),
            STATE => (Kind::State, rest),
            SUFFIX_START => (Kind::SuffixStart, rest),
            LOG_SUFFIX => (Kind::LogSuffix, rest),
            MAP => (Kind::Map, rest),
            KEPT => of_kept(Kind::Kept)?,
            KEPT_MAP => of_kept(Kind::KeptMap)?,
            _ => return None,
        };
        Some((Self { machine, kind }, bytes))
    }

    /// Adds `bytes` to this section, in at least one chunk.
    pub(crate) fn write(
        self,
        writer: &mut SnapshotWriter,
        bytes: &[u8],
    ) -> Result<(), StorageError> {
        if bytes.is_empty() {
            return writer.write_chunk(&self.encode(bytes));
        }
        let mut pieces = bytes.chunks(CHUNK_BYTES as usize);
        pieces.try_for_each(|piece| writer.write_chunk(&self.encode(piece)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_chunk_headers_round_trip_and_damaged_headers_are_refused() {
        let module = ModuleId([7; 32]);
        let kinds = [
            Kind::Module(module),
            Kind::Upload(module),
            Kind::Provenance,
            Kind::Meta,
            Kind::Previous,
            Kind::State,
            Kind::SuffixStart,
            Kind::LogSuffix,
            Kind::Map,
        ];
        for (kind, machine) in kinds
            .into_iter()
            .flat_map(|kind| [(kind, None), (kind, Some(7))])
        {
            let label = Label { machine, kind };
            let chunk = label.encode(b"xyz");
            assert!(chunk.len() <= Label::MAX_BYTES + 3);
            assert_eq!(Label::decode(&chunk), Some((label, &b"xyz"[..])));
        }
        for damaged in [&[MODULE, 1, 2][..], &[MACHINE, 1, 2], &[99], &[]] {
            assert_eq!(Label::decode(damaged), None);
        }
    }
}
