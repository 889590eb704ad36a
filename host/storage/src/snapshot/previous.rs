//! The state of the previous module. It is kept when a module is activated, for a rollback. The
//! file has the format of a snapshot, with an empty header. It is part of the replicated state, so
//! snapshots contain a copy.

use std::path::{Path, PathBuf};

use super::store::Folder;
use super::writer::Kind;
use super::{SnapshotFile, SnapshotStore, SnapshotWriter};
use crate::StorageError;
use crate::files::{remove, sync_dir};
use rkv_types::LogIndex;
use rkv_wire::SnapshotMeta;

const PREVIOUS_EXTENSION: &str = "previous";

impl SnapshotStore {
    /// Starts writing the state that the activation at `until` replaces. When it is finished, an
    /// older one is deleted.
    pub fn begin_previous(&self, until: LogIndex) -> Result<SnapshotWriter, StorageError> {
        let name = self.folder.previous_path(until);
        let meta = SnapshotMeta::default();
        SnapshotWriter::begin(&self.folder, Kind::Previous, name, meta, Vec::new())
    }

    /// The state that the activation at `until` replaced, if it is stored. Checks the header and
    /// the trailer.
    pub fn previous(&self, until: LogIndex) -> Result<Option<SnapshotFile>, StorageError> {
        let path = self.folder.previous_path(until);
        match SnapshotFile::open(&path) {
            Ok(file) => Ok(Some(file)),
            // Asked afterwards: the next activation, or the removal of the machine, may delete it at any time.
            Err(_) if !path.exists() => Ok(None),
            Err(error @ StorageError::Damaged { .. }) => {
                tracing::error!(%error, "the stored state of the previous module is damaged");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Deletes the stored state, if there is one. Durable on return.
    pub fn drop_previous(&self) -> Result<(), StorageError> {
        self.folder.remove_previous_except(Path::new(""))?;
        sync_dir(&*self.folder.files, &self.folder.path)
    }
}

impl Folder {
    pub(super) fn previous_path(&self, until: LogIndex) -> PathBuf {
        self.path(&format!("{until:020}"), PREVIOUS_EXTENSION)
    }

    pub(super) fn remove_previous_except(&self, kept: &Path) -> Result<(), StorageError> {
        for path in self.with_extension(PREVIOUS_EXTENSION)? {
            if path != kept {
                remove(&*self.files, &path)?;
            }
        }
        Ok(())
    }
}
