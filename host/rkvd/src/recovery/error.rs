//! Errors of the recovery tools.

use std::io;
use std::path::{Path, PathBuf};

use super::majority::NoMajority;
use rkv_machine::{BackupError, Mismatch};
use rkv_storage::StorageError;
use rkv_types::{LogIndex, NodeId};
use rkv_wasm::EngineError;
use rkv_wire::versions::PREVIOUS_RELEASE;

/// Why a tool failed. Nothing was changed, unless the error says so.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecoveryError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The file of a map cannot be read.
    #[error(transparent)]
    Map(#[from] rkv_map::MapError),
    /// The file is not a valid backup.
    #[error(
        "{0}; nothing was written: try another copy of the backup, or an archive (docs/operating/undo.md)"
    )]
    Backup(BackupError),
    /// The path does not name a file that could be a backup.
    #[error("cannot use {}: {advice}; nothing was written", path.display())]
    NoBackup {
        path: PathBuf,
        /// The cause, and the way out.
        advice: String,
    },
    /// The data directory has data of etcd that cannot be compared with the snapshot.
    #[error(
        "cannot open {}, which may be newer than the snapshot: {source}; nothing was written: run the restore as the \
         owner of that path, or mount its volume if the path is a link. To give up its data instead, move that path away, or \
         else etcd's folder `member`",
        path.display()
    )]
    UnreadableEtcd {
        /// The database of etcd.
        path: PathBuf,
        source: io::Error,
    },
    /// The data directory has data of etcd that the snapshot lacks.
    #[error(
        "the snapshot {lack} of {}; nothing was written: stop etcd and run `rkvd restore` with that database file of etcd \
         instead of the snapshot, or move the folder `member` away to give up the newer writes",
        path.display()
    )]
    OlderThanEtcd {
        /// The database of etcd.
        path: PathBuf,
        /// The change that is missing from the snapshot, as part of the message.
        lack: String,
    },
    /// The database of etcd in the data directory has another history than the snapshot, or is from another member.
    #[error(
        "the snapshot has other keys or users than {}; nothing was written: start etcd again, take a new snapshot from this \
         member and stop etcd, or move the folder `member` away to give up its data",
        .0.display()
    )]
    OtherThanEtcd(PathBuf),
    /// rkv has written the file, and the data directory has other data of etcd. Either can be the newer one.
    #[error(
        "this backup of rkv may lack data that etcd has in {}; nothing was written: to keep the writes to rkv, move the \
         folder `member` away. To keep the writes to etcd instead, restore a new snapshot of etcd",
        .0.display()
    )]
    BesideEtcd(PathBuf),
    /// The log of etcd has writes that neither its database nor the snapshot has.
    #[error(
        "the snapshot may lack writes that {} has from entry {index} on, as after a crash of etcd; nothing was written: start \
         etcd again, disarm its alarms, put any key, take a new snapshot and stop etcd, or move the files of that folder away \
         to give up these writes",
        path.display()
    )]
    OlderThanEtcdLog {
        /// The folder of etcd's log.
        path: PathBuf,
        /// The first entry that is missing from the snapshot.
        index: u64,
    },
    /// The log of etcd has writes, and no database tells which of them the snapshot has.
    #[error(
        "the database of etcd is missing, damaged or empty, so the writes in {} cannot be compared with the snapshot; nothing was \
         written: take a new snapshot from another member if one is left, since this member would serve only the writes of \
         its log. Then move the files of that folder away, which gives up any writes that the snapshot lacks",
        .0.display()
    )]
    OnlyEtcdLog(PathBuf),
    /// The data directory has a database of etcd, but not the log that may have later writes.
    #[error(
        "the log of etcd is not in {}, and may have writes that the snapshot lacks; nothing was written: make that path a \
         link to etcd's --wal-dir. To restore without the log, make that path an empty folder without subfolders",
        .0.display()
    )]
    NoEtcdLog(PathBuf),
    /// etcd still uses the data directory, so its later writes would be lost.
    #[error("a running etcd has locked {}; nothing was written: stop etcd first", .0.display())]
    RunningEtcd(PathBuf),
    /// The file is in etcd's format, but cannot be used.
    #[error(
        "cannot use {}: {error}; nothing was written: take a new file with `etcdctl snapshot save`",
        path.display()
    )]
    Etcd {
        path: PathBuf,
        error: rkv_etcd_file::Error,
    },
    /// A file of etcd was not imported completely.
    #[error(
        "the import failed: {0}; no node starts from this directory: fix the cause and run the same command again"
    )]
    Import(String),
    /// The files of the data directory do not belong together.
    #[error("{0}; nothing was changed: {remedy}", remedy = .0.remedy())]
    Files(Mismatch),
    /// `rkvd verify` got neither a directory nor a backup.
    #[error("one of --data-dir <DIR> and --backup <FILE> is required")]
    NothingToVerify,
    /// A backup does not fit the disk.
    #[error(transparent)]
    Room(#[from] rkv_map::Shortage),
    /// The node never joined a cluster.
    #[error("the node in {} has not joined a cluster yet: there is nothing to recover", dir.display())]
    NoCluster { dir: PathBuf },
    /// The node was removed from its cluster.
    #[error(
        "node {id} is not a member of its cluster according to its log (members {members:?}), so its state may \
         be old: recover the data directory of a member"
    )]
    NotMember { id: NodeId, members: Vec<NodeId> },
    /// Log entries are missing between the newest valid snapshot and the log.
    #[error(
        "the log begins after entry {purged}, and no valid snapshot covers the entries before: recover another \
         member, or restore a backup"
    )]
    Uncovered {
        /// The last entry that was purged.
        purged: u64,
    },
    /// The log cannot be replayed.
    #[error(
        "cannot compute the state at the end of the log: {0}; nothing was changed. Try the version of rkvd \
         that the node ran last, or recover another member. Otherwise use --keep-log, which computes nothing, \
         but then log indexes, event ids and fencing tokens may be used a second time"
    )]
    State(String),
    /// `--keep-log` would leave a log that this release does not run.
    #[error(
        "this rkvd does not run log version {0}, and cannot upgrade the log with --keep-log; nothing was changed: repeat the \
         command without that flag, or with rkvd {PREVIOUS_RELEASE}"
    )]
    OldLog(u32),
    /// A data directory cannot take part in a migration.
    #[error("cannot use {}: {reason}; no old directory was changed: {advice}", dir.display())]
    Source {
        dir: PathBuf,
        reason: String,
        /// The way out.
        advice: &'static str,
    },
    /// The data directories of a migration may lack acknowledged writes.
    #[error(transparent)]
    Majority(#[from] NoMajority),
    /// The node has a new cluster id, but the new log is not complete.
    #[error("the recovery is not finished: {0}; fix the cause and run the same command again")]
    Unfinished(io::Error),
    /// The entry cannot be skipped.
    #[error("log entry {index} cannot be left out: {reason}")]
    NotSkipped { index: LogIndex, reason: String },
    /// The rows of a service cannot be read from a backup.
    #[error("{0}")]
    NotExported(String),
    /// A state of the past cannot be computed, or is not the one that the cluster had.
    #[error("{0}")]
    Past(String),
    /// The WebAssembly engine does not work on this machine.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The output cannot be written, or a thread cannot be started.
    #[error("system error: {0}")]
    System(#[from] io::Error),
}

impl RecoveryError {
    pub(super) fn etcd(path: &Path) -> impl Fn(rkv_etcd_file::Error) -> Self {
        |error| Self::Etcd {
            path: path.to_owned(),
            error,
        }
    }

    pub(super) fn import(reason: impl ToString) -> Self {
        Self::Import(reason.to_string())
    }

    pub(super) fn state(reason: impl ToString) -> Self {
        Self::State(reason.to_string())
    }
}
