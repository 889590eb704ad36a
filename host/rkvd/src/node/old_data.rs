//! Keeps a node from starting on the data of a log version that this release does not run.

use std::path::Path;

use super::error::StartError;
use rkv_machine::Header;
use rkv_storage::{Inspection, SnapshotFile, StorageError};
use rkv_wire::versions::{FIRST_LOG, OLDEST_LOG, SECRET_LOG};
use rkv_wire::{Proposal, Wire, proposal_of};

/// Fails if the data directory `dir` has such data. Changes no file.
pub(super) fn refuse(dir: &Path) -> Result<(), StartError> {
    let inspection = match Inspection::open(dir) {
        Err(StorageError::NoNode { .. }) => return Ok(()),
        opened => opened?,
    };
    match old_version(&inspection)? {
        Some(found) => {
            let dir = dir.display().to_string();
            Err(StartError::OldData { dir, found })
        }
        None => Ok(()),
    }
}

/// The log version of a directory, if this release does not run that version.
pub(crate) fn old_version(inspection: &Inspection) -> Result<Option<u32>, StorageError> {
    if !inspection.may_have_old_log() {
        return Ok(None);
    }
    Ok(log_version(inspection)?.filter(|version| *version < OLDEST_LOG))
}

/// The log version at the end of the log. `None` if the node has no state yet, because its founding or join was interrupted.
fn log_version(inspection: &Inspection) -> Result<Option<u32>, StorageError> {
    // A start skips a damaged snapshot, too.
    let of_snapshot = |path: &Path| {
        let head = SnapshotFile::open(path).ok()?.head().clone();
        Some(Header::read(head).ok()?.cluster.log_version)
    };
    let snapshots = inspection.snapshots()?;
    let mut version = snapshots.iter().filter_map(|path| of_snapshot(path)).max();
    inspection.log(|entry| {
        version = version.max(proposal_of(entry).map(|proposal| match proposal {
            Proposal::RaiseVersion(raised) => *raised,
            Proposal::Secret(_) => SECRET_LOG,
            _ => FIRST_LOG,
        }));
    })?;
    Ok(version)
}

#[cfg(test)]
mod tests {
    use rkv_storage::Restoration;
    use rkv_wire::{LogId, SnapshotMeta};

    use super::*;

    /// As a node that was stopped during its join, after a snapshot from before an upgrade of its cluster.
    #[test]
    fn a_data_directory_created_by_this_release_is_accepted_even_with_the_oldest_log_version() {
        let temp = tempfile::tempdir().unwrap();
        let restoration = Restoration::begin(temp.path(), 1).unwrap();
        let meta = SnapshotMeta {
            last_log_id: Some(LogId::new_term_index(1, 40)),
            ..SnapshotMeta::default()
        };
        let writer = restoration
            .snapshots()
            .begin(meta, Header::default().to_wire());
        restoration
            .finish(&writer.unwrap().finish().unwrap())
            .unwrap();
        let found = log_version(&Inspection::open(temp.path()).unwrap());
        assert_eq!(found.unwrap(), Some(FIRST_LOG));
        refuse(temp.path()).unwrap();
    }
}
