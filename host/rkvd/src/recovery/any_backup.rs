//! Recognises the files that the tools accept as a backup.

use std::fs::File;
use std::path::Path;

use rkv_etcd_file::EtcdFile;
use rkv_machine::BackupError;
use rkv_storage::SnapshotFile;

use super::error::RecoveryError;

/// A file whose header was read.
#[derive(Debug)]
pub(super) enum AnyBackup {
    /// A file of `rkv backup`.
    OfRkv(SnapshotFile),
    /// A file that etcd has written.
    OfEtcd(EtcdFile),
    /// A file that rkv has written for `etcdctl snapshot save`, and the backup in it.
    ForEtcd(EtcdFile, SnapshotFile),
}

impl AnyBackup {
    pub(super) fn open(path: &Path) -> Result<Self, RecoveryError> {
        let unusable = RecoveryError::etcd(path);
        let backup_at = |part| {
            let file = SnapshotFile::open_part(path, part);
            file.map_err(|error| RecoveryError::Backup(BackupError::from(error)))
        };
        // If the file cannot be opened, `SnapshotFile` says why.
        let database = File::open(path).ok().filter(|_| path.is_file());
        let Some(file) = database
            .map_or(Ok(None), EtcdFile::open)
            .map_err(&unusable)?
        else {
            return backup_at(0..u64::MAX).map(Self::OfRkv);
        };
        Ok(match file.backup().map_err(unusable)? {
            Some(part) => Self::ForEtcd(file, backup_at(part)?),
            None => Self::OfEtcd(file),
        })
    }
}
