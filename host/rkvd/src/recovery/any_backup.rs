//! Recognises the files that the tools accept as a backup.

use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rkv_etcd_file::EtcdFile;
use rkv_machine::BackupError;
use rkv_storage::SnapshotFile;

use super::error::RecoveryError;

/// The first bytes of gzip, zip, zstd and xz.
const PACKED: [&[u8]; 4] = [
    b"\x1f\x8b\x08",
    b"PK\x03\x04",
    b"\x28\xb5\x2f\xfd",
    b"\xfd7zX",
];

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
        let file = open_unpacked(path).map_err(|advice| RecoveryError::NoBackup {
            path: path.to_owned(),
            advice,
        })?;
        let Some(file) = EtcdFile::open(file).map_err(&unusable)? else {
            return backup_at(0..u64::MAX).map(Self::OfRkv);
        };
        Ok(match file.backup().map_err(unusable)? {
            Some(part) => Self::ForEtcd(file, backup_at(part)?),
            None => Self::OfEtcd(file),
        })
    }
}

/// Opens a regular file that is neither in use nor compressed. The error has the cause and the way out.
fn open_unpacked(path: &Path) -> Result<File, String> {
    let unreadable = |error: io::Error| format!("{error}: check its path and its permissions");
    // Before opening it, which would wait for the writer of a pipe.
    let kind = path.metadata().map_err(unreadable)?.file_type();
    if kind.is_dir() {
        return Err("it is a folder: name a backup, or etcd's file member/snap/db".to_owned());
    }
    if !kind.is_file() {
        return Err(
            "it is not a regular file, and must be read several times: save it to a file"
                .to_owned(),
        );
    }
    let file = File::open(path).map_err(unreadable)?;
    if is_in_use(&file) {
        return Err(
            "a running program has locked it: stop etcd first, or use `etcdctl snapshot save`"
                .to_owned(),
        );
    }
    let mut first = [0; 4];
    let is_whole = file.read_exact_at(&mut first, 0).is_ok();
    if is_whole && PACKED.iter().any(|magic| first.starts_with(magic)) {
        return Err("it is compressed: unpack it first".to_owned());
    }
    Ok(file)
}

/// Whether etcd runs on a database. Its pages then change while they are read, and its later writes would be lost.
pub(super) fn is_in_use(file: &File) -> bool {
    matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
}
