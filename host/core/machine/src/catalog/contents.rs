//! Reads the sections of a snapshot file.

use std::fmt::Display;
use std::io;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use rkv_state::Saved;
use rkv_storage::{Chunks, SnapshotFile, StorageError};
use rkv_types::{Description, LogIndex, ModuleId};
use rkv_wire::{LogId, Wire};

use super::{Kind, Label, MapName};
use crate::cluster::{ClusterState, MAIN};
use crate::meta::{Header, MachineMeta};
use crate::registry::Registry;

/// A snapshot file, and where its sections are. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Contents {
    pub(crate) file: SnapshotFile,
    sections: Arc<[Section]>,
    /// Caches the modules in the header, because the snapshot policy asks for them several times a second.
    listed_modules: Arc<OnceLock<Vec<ModuleId>>>,
}

/// A section of a snapshot file, as an iterator over its unread pieces.
#[derive(Debug, Clone)]
pub(crate) struct Section {
    pub(crate) label: Label,
    /// The total size of all pieces of the section.
    pub(crate) bytes: u64,
    chunks: Chunks,
    left: usize,
    label_bytes: usize,
}

impl Iterator for Section {
    type Item = Result<Bytes, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let piece = |chunk| Bytes::from(chunk).slice(self.label_bytes..);
        Some(self.chunks.next()?.map(piece))
    }
}

impl Section {
    pub(crate) fn read_all(self) -> Result<Vec<u8>, StorageError> {
        let mut bytes = Vec::new();
        for piece in self {
            bytes.extend_from_slice(&piece?);
        }
        Ok(bytes)
    }
}

/// The state of one machine in a file.
#[derive(Debug, Default)]
pub(crate) struct Part {
    pub(crate) meta: MachineMeta,
    /// `None` without a module, and if the state is in `map`.
    pub(crate) state: Option<Saved>,
    pub(crate) map: Option<MapName>,
}

impl Contents {
    /// Finds the sections, without reading them.
    pub(crate) fn of(file: SnapshotFile) -> Result<Self, StorageError> {
        let mut sections: Vec<Section> = Vec::new();
        let mut chunks = file.chunks();
        loop {
            let from = chunks.clone();
            let Some((beginning, size)) = chunks.skim(Label::MAX_BYTES)? else {
                return Ok(Self {
                    file,
                    sections: sections.into(),
                    listed_modules: Arc::default(),
                });
            };
            let decoded = Label::decode(&beginning);
            let (label, rest) =
                decoded.ok_or_else(|| damaged(&file, "it has an unknown section"))?;
            let label_bytes = beginning.len() - rest.len();
            let bytes = (size - label_bytes) as u64;
            match sections.last_mut() {
                Some(last) if last.label == label => {
                    last.bytes += bytes;
                    last.left += 1;
                }
                _ => sections.push(Section {
                    label,
                    bytes,
                    chunks: from,
                    left: 1,
                    label_bytes,
                }),
            }
        }
    }

    /// The last entry that the snapshot covers.
    pub(crate) fn covered(&self) -> Option<LogId> {
        self.file.meta().last_log_id
    }

    /// All sections, in their order.
    pub(crate) fn sections(&self) -> impl Iterator<Item = Section> {
        self.sections.iter().cloned()
    }

    /// The labels of all sections, in their order.
    pub(crate) fn labels(&self) -> Vec<Label> {
        self.sections.iter().map(|section| section.label).collect()
    }

    /// A section of the machine that was added at `since`.
    pub(crate) fn section(&self, since: LogIndex, kind: Kind) -> Option<Section> {
        let is_wanted = |label: Label| label.kind == kind && label.machine.unwrap_or(MAIN) == since;
        let mut sections = self.sections.iter();
        sections.find(|section| is_wanted(section.label)).cloned()
    }

    pub(crate) fn header(&self) -> Result<Header, StorageError> {
        let mut header: Header = self.decode(self.file.head().clone())?;
        header.cluster.applied = self.covered();
        header.cluster.membership = self.file.meta().last_membership.clone();
        Ok(header)
    }

    pub(crate) fn cluster(&self) -> Result<ClusterState, StorageError> {
        let mut cluster = self.header()?.cluster;
        for section in self.sections() {
            if let Kind::Upload(module) = section.label.kind {
                cluster.uploads.insert(module, section.read_all()?);
            }
        }
        Ok(cluster)
    }

    /// The modules of the cluster at the snapshot's last entry. Empty if the header is damaged.
    pub(crate) fn listed_modules(&self) -> &[ModuleId] {
        self.listed_modules.get_or_init(|| {
            let header = self.header().unwrap_or_default();
            header.cluster.modules.keys().copied().collect()
        })
    }

    /// Stores all modules of the file in the registry.
    pub(crate) fn store_modules(&self, registry: &Registry) -> Result<(), StorageError> {
        let index = self.covered().map_or(0, |id| id.index);
        for section in self.sections() {
            if let Kind::Module(_) = section.label.kind {
                registry.store(&section.read_all()?, index)?;
            }
        }
        Ok(())
    }

    /// The last entry that a machine's metadata and state in this file reflect.
    pub(crate) fn part_at(&self, since: LogIndex) -> Result<Option<LogId>, StorageError> {
        let Some(suffix_start) = self.section(since, Kind::SuffixStart) else {
            return Ok(self.covered());
        };
        let id = suffix_start.read_all()?;
        (!id.is_empty()).then(|| self.decode(id.into())).transpose()
    }

    /// Like `part_at`, but if the file refers to a map, returns the index of the map's flush point. The
    /// machine had no command between these two entries.
    pub(crate) fn last_entry(&self, since: LogIndex) -> Result<Option<LogIndex>, StorageError> {
        Ok(match self.section(since, Kind::Map) {
            Some(section) => Some(self.map_name(section)?.flush_point),
            None => self.part_at(since)?.map(|id| id.index),
        })
    }

    /// The state of a machine, without its log suffix. A machine that was added after the snapshot has an
    /// empty state.
    pub(crate) fn part(&self, since: LogIndex) -> Result<Part, StorageError> {
        let mut meta = match self.section(since, Kind::Meta) {
            Some(stored_meta) => self.decode(stored_meta.read_all()?.into())?,
            None if since == MAIN => self.header()?.main,
            None => MachineMeta::default(),
        };
        meta.applied = self.part_at(since)?;
        let active = meta.active.as_deref();
        let map = self.section(since, Kind::Map);
        let map = map.map(|section| self.map_name(section)).transpose()?;
        let active = active.filter(|_| map.is_none());
        Ok(Part {
            map,
            state: active.map(|active| self.saved(since, Kind::State, &active.description)),
            meta,
        })
    }

    /// The maps of this node that the snapshot refers to.
    pub(crate) fn maps(&self) -> Result<Vec<MapName>, StorageError> {
        let is_map = |section: &Section| section.label.kind == Kind::Map;
        let sections = self.sections().filter(is_map);
        sections.map(|section| self.map_name(section)).collect()
    }

    /// As [`Self::maps`], followed by the retired maps.
    pub(crate) fn all_maps(&self) -> Result<Vec<MapName>, StorageError> {
        let mut names = self.maps()?;
        for section in self.sections() {
            if let Kind::KeptMap(_) = section.label.kind {
                names.push(self.map_name(section)?);
            }
        }
        Ok(names)
    }

    pub(super) fn map_name(&self, section: Section) -> Result<MapName, StorageError> {
        let name = MapName::decode(&section.read_all()?);
        name.ok_or_else(|| damaged(&self.file, "the name of a map cannot be read"))
    }

    /// The saved state in a section. `writer` describes the module that wrote it. An empty state has no
    /// section.
    pub(crate) fn saved(&self, since: LogIndex, kind: Kind, writer: &Description) -> Saved {
        let section = self.section(since, kind);
        let bytes = section.as_ref().map_or(0, |section| section.bytes);
        Saved::new(writer.clone(), bytes, move || {
            let pieces = section.clone().into_iter().flatten();
            Box::new(pieces.map(|piece| piece.map_err(io::Error::from)))
        })
    }

    fn decode<T: Wire>(&self, bytes: Bytes) -> Result<T, StorageError> {
        T::read(bytes).map_err(|error| damaged(&self.file, error))
    }
}

/// The maps without which a snapshot is incomplete.
pub fn maps_of(file: &SnapshotFile) -> Result<Vec<MapName>, StorageError> {
    Contents::of(file.clone())?.all_maps()
}

pub(super) fn damaged(file: &SnapshotFile, reason: impl Display) -> StorageError {
    StorageError::Damaged {
        what: file.path().display().to_string(),
        reason: reason.to_string(),
    }
}
