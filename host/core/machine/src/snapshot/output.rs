//! The file that a snapshot is written to.

use std::collections::BTreeSet;
use std::time::Duration;

use rkv_map::Export;
use rkv_state::{CHUNK_BYTES, StateError};
use rkv_storage::{SnapshotWriter, StorageError};
use rkv_types::{LogIndex, ModuleId};
use rkv_wire::Wire;

use crate::catalog::{Data, KeptData, Kind, Label, MapName};
use crate::cluster::ClusterState;
use crate::error::MachineError;
use crate::meta::MachineMeta;
use crate::registry::Registry;

/// The result of one step in writing the part of a machine.
pub(super) enum Stepped {
    Pending,
    Done,
    Outdated,
}

/// The file of a job.
#[derive(Debug, Default)]
pub(super) struct Output {
    pub(super) cluster: ClusterState,
    /// `None` before the first step and after the last.
    pub(super) writer: Option<SnapshotWriter>,
    pub(super) modules: BTreeSet<ModuleId>,
    /// Whether the file may refer to the files of retired maps.
    pub(super) refers_to_maps: bool,
    /// How long the last step may have blocked commands.
    pub(super) busy: Duration,
}

impl Output {
    pub(super) fn writer(&mut self) -> Result<&mut SnapshotWriter, MachineError> {
        self.writer.as_mut().ok_or(MachineError::Ended)
    }

    /// Adds `bytes` to a section of the machine that was added at `since`.
    pub(super) fn write(
        &mut self,
        since: LogIndex,
        kind: Kind,
        bytes: &[u8],
    ) -> Result<(), MachineError> {
        Ok(Label::of(since, kind).write(self.writer()?, bytes)?)
    }

    /// Adds a module, unless the file has it.
    pub(super) fn add_module(
        &mut self,
        registry: &Registry,
        module: ModuleId,
    ) -> Result<(), MachineError> {
        if self.modules.insert(module) {
            let missing = || StorageError::Refused(format!("module {module} is not on disk"));
            let bytes = registry.bytes(module)?.ok_or_else(missing)?;
            Label::from(Kind::Module(module)).write(self.writer()?, &bytes)?;
        }
        Ok(())
    }

    /// Writes a machine's metadata, and then the data of its kept states, except for damaged maps.
    pub(super) fn write_meta(
        &mut self,
        since: LogIndex,
        meta: &MachineMeta,
        kept: &KeptData,
    ) -> Result<(), MachineError> {
        self.write(since, Kind::Meta, &meta.to_wire())?;
        for (&id, data) in kept {
            if !meta.needs_data(id) || !data.is_sound() {
                continue;
            }
            let from = self.writer()?.position();
            match self.write_kept(since, id, data) {
                Err(MachineError::Damaged(reason)) => {
                    tracing::error!(id, reason, "a snapshot lacks a kept state");
                    self.writer()?.rewind(from)?;
                }
                written => written?,
            }
        }
        Ok(())
    }

    fn write_kept(
        &mut self,
        since: LogIndex,
        id: LogIndex,
        data: &Data,
    ) -> Result<(), MachineError> {
        let kind = if self.cluster.rules().keeps_states {
            Kind::Kept(id)
        } else {
            Kind::Previous
        };
        match data {
            Data::Saved(saved) => {
                for chunk in saved.chunks() {
                    self.write(since, kind, &chunk.map_err(StateError::from)?)?;
                }
            }
            Data::Map(map) => {
                if self.refers_to_maps
                    && let Some(file) = map.flushed()?
                {
                    let name = MapName {
                        id: file,
                        flush_point: 0,
                    };
                    return self.write(since, Kind::KeptMap(id), &name.encode());
                }
                let mut export = Export::new(map.view());
                while let Some(chunk) = export.read(CHUNK_BYTES as usize)? {
                    self.write(since, kind, &chunk)?;
                }
            }
        }
        Ok(())
    }
}
