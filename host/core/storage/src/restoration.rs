//! Creates the data directory of a new cluster from a backup.
//!
//! A mark is written first, and the database gets its final name last. In between, no node starts
//! from the directory, and another restore may delete its files.

use std::ffi::OsStr;
use std::fs::{self, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::data_dir::{LOCK, create_private};
use super::database::NewDatabase;
use super::files::{Files, OsFiles, remove, sync_dir};
use super::log::{create_log, to_wal_id, to_wal_vote};
use super::markers::{Markers, RESTORING};
use super::own_files::Place;
use super::{DataDir, Identity, Origin, SnapshotFile, SnapshotStore, StorageError, random_bytes};
use rkv_types::failpoint;
use rkv_types::{ClusterId, NodeId};
use rkv_wal::Frame;
use rkv_wire::Vote;

/// A data directory that is being created. If [`Restoration::finish`] was not reached, it can be
/// started again.
#[derive(Debug)]
pub struct Restoration {
    dir: DataDir,
    identity: Identity,
    snapshots: SnapshotStore,
    database: NewDatabase,
}

impl Restoration {
    /// Runs `restore`, and marks `path` first, so that no node starts empty there if the process ends while it checks a
    /// backup. If `restore` fails before [`Self::begin`], the directory is left as it was.
    ///
    /// # Errors
    /// The error of `restore`, or as [`Self::begin`].
    pub fn announced<T, E: From<StorageError>>(
        path: &Path,
        restore: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        leftovers(path)?;
        let new_folders: Vec<&Path> = path
            .ancestors()
            .take_while(|folder| !folder.exists())
            .collect();
        let markers = Markers::new(Arc::new(OsFiles), path);
        let was_marked = markers.is_restoring();
        create_private(&OsFiles, path)?;
        let own = markers.begin_restore()?;
        // Tells a second restore that the mark is in use. Without locks, that restore may remove the mark too early.
        let _ = own.try_lock_shared();
        let result = restore();
        let is_shared = || matches!(own.try_lock(), Err(TryLockError::WouldBlock));
        if result.is_err() && !was_marked && !path.join("node.tmp").exists() && !is_shared() {
            markers.end_restore()?;
            // Fails only for a folder that somebody else has begun to use.
            let _ = new_folders.into_iter().try_for_each(fs::remove_dir);
        }
        result
    }

    /// Creates the data directory of node `node_id` at `path`, with a new cluster id.
    ///
    /// # Errors
    /// [`StorageError::HasNode`] or [`StorageError::NotEmpty`] if it has files of another node, [`StorageError::Locked`], or an I/O
    /// error.
    pub fn begin(path: &Path, node_id: NodeId) -> Result<Self, StorageError> {
        Self::begin_in(Arc::new(OsFiles), path, node_id)
    }

    pub(super) fn begin_in(
        files: Arc<dyn Files>,
        path: &Path,
        node_id: NodeId,
    ) -> Result<Self, StorageError> {
        leftovers(path)?;
        let dir = DataDir::lock(Arc::clone(&files), path)?;
        // Checked again now that the directory is locked.
        let found = leftovers(path)?;
        dir.markers().begin_restore()?;
        for path in found {
            remove(&*files, &path)?;
        }
        dir.create_folders()?;
        let (new_database, database) = NewDatabase::create(&*files, &dir.database())?;
        database.note_log_version(rkv_wire::versions::FOUNDING_LOG)?;
        database.create_identity(node_id, Origin::Bootstrap)?;
        let identity = database.adopt_cluster(ClusterId(random_bytes()?))?;
        drop(database);
        sync_dir(&*files, dir.path())?;
        Ok(Self {
            snapshots: SnapshotStore::open(&dir)?,
            identity,
            database: new_database,
            dir,
        })
    }

    /// The identity of the new node.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The new directory.
    pub fn dir(&self) -> &DataDir {
        &self.dir
    }

    /// The store for the first snapshot.
    pub fn snapshots(&self) -> &SnapshotStore {
        &self.snapshots
    }

    /// Completes the directory. The node will start from `snapshot`, and continue after its last
    /// entry. Durable on return.
    ///
    /// # Errors
    /// [`StorageError::Refused`] if the snapshot covers no entry, or an I/O error.
    pub fn finish(self, snapshot: &SnapshotFile) -> Result<(), StorageError> {
        let covered = snapshot
            .meta()
            .last_log_id
            .ok_or_else(|| StorageError::Refused("the snapshot covers no log entry".into()))?;
        failpoint::crash_at("restore-before-log");
        let term = **covered.committed_leader_id();
        let mut first = Frame::default();
        first.save_vote(to_wal_vote(&Vote::new(term, self.identity.node_id)));
        // If the snapshot is lost later, the node refuses to start instead of starting empty.
        first.purge(to_wal_id(&covered));
        let files = &*self.dir.files;
        create_log(files, &self.dir.log(), Some(&mut first))?;
        failpoint::crash_at("restore-before-name");
        self.database.publish(files)
    }
}

/// The files that an interrupted restore into `path` has left.
fn leftovers(path: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let names = Place::Top.list(path)?;
    let has = |name: &str| {
        names
            .iter()
            .any(|path| path.file_name() == Some(OsStr::new(name)))
    };
    if has("node.redb") {
        return Err(StorageError::HasNode { dir: path.into() });
    }
    let unfinished = has(RESTORING) || has("node.tmp");
    let mut found = Vec::new();
    for entry in &names {
        match entry.file_name().and_then(OsStr::to_str) {
            Some(LOCK) => {}
            Some(RESTORING | "node.tmp") if unfinished => {}
            Some("snapshots") => found.extend(Place::Snapshots.list(entry)?),
            Some("modules") => found.extend(Place::Modules.list(entry)?),
            Some("maps") => found.extend(Place::Maps.list(entry)?),
            // These folders may stay: a node checks their content before it uses it.
            Some("cache" | "machines") => {}
            // The restore may be of one of these backups.
            Some("kept") => {}
            Some("log.wal" | "log.tmp") if unfinished => found.push(entry.clone()),
            _ => return Err(not_empty(path, entry)),
        }
    }
    match found.first() {
        Some(first) if !unfinished => Err(not_empty(path, first)),
        _ => Ok(found),
    }
}

fn not_empty(dir: &Path, found: &Path) -> StorageError {
    let found = found.strip_prefix(dir).unwrap_or(found);
    StorageError::NotEmpty {
        dir: dir.into(),
        found: found.display().to_string(),
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::super::testing::{Fault, TestFiles, seeds};
    use super::super::{Database, LogFile, LogLimits, LogStore};
    use super::*;
    use rkv_wire::{LogId, SnapshotMeta};

    fn covered() -> LogId {
        LogId::new_term_index(7, 40)
    }

    fn restore(files: &TestFiles, path: &Path) -> Result<Identity, StorageError> {
        let restoration = Restoration::begin_in(Arc::new(files.clone()), path, 3)?;
        let meta = SnapshotMeta {
            last_log_id: Some(covered()),
            ..SnapshotMeta::default()
        };
        let mut writer = restoration.snapshots().begin(meta, b"head".to_vec())?;
        writer.write_chunk(&[5; 3_000])?;
        let snapshot = writer.finish()?;
        let identity = restoration.identity().clone();
        restoration.finish(&snapshot)?;
        Ok(identity)
    }

    /// The identity of the node that starts from `path`, or `None` if none does.
    fn found(files: &TestFiles, path: &Path) -> Option<Identity> {
        let dir = DataDir::open_in(Arc::new(files.clone()), path).ok()?;
        let database = Database::open_in(files, &dir.database()).unwrap();
        let identity = database.identity().unwrap()?;
        let snapshots = SnapshotStore::open(&dir).unwrap();
        let newest = snapshots.newest_good().unwrap().unwrap();
        assert_eq!(newest.meta().last_log_id, Some(covered()));
        let log = LogFile::open_in(files, &dir.log(), &database).unwrap();
        let log = LogStore::open(log, LogLimits::DEFAULT).unwrap();
        assert_eq!(log.vote(), Some(Vote::new(7, 3)));
        assert_eq!(log.bytes_after(None).unwrap(), 0);
        Some(identity)
    }

    #[test]
    fn a_directory_with_files_of_a_node_is_refused_and_not_changed() {
        for name in [
            "node.redb",
            "log.wal",
            "maps/00000000000000ab.redb",
            "snapshots/00000000000000000001-00000000000000000001.snap",
        ] {
            let temp = tempfile::tempdir().unwrap();
            let path = temp.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, b"mine").unwrap();
            let error = Restoration::begin(temp.path(), 1).unwrap_err();
            assert!(error.to_string().contains(name), "{error}");
            assert!(!temp.path().join(LOCK).exists());
            assert_eq!(fs::read(&path).unwrap(), b"mine");
        }
    }

    #[test]
    fn a_directory_in_use_is_refused() {
        let temp = tempfile::tempdir().unwrap();
        let _first = Restoration::begin(temp.path(), 1).unwrap();
        let error = Restoration::begin(temp.path(), 1).unwrap_err();
        assert!(matches!(error, StorageError::Locked { .. }), "{error}");
    }

    #[test]
    #[ignore = "needs much time"]
    fn an_interrupted_restore_is_complete_or_can_be_repeated() {
        for fault in [Fault::Power, Fault::Once, Fault::Full] {
            let mut operations = 0;
            let mut complete = 0;
            loop {
                let files = TestFiles::new();
                let path = files.root().join("nodes/3");
                files.arm(operations, fault);
                let restored = restore(&files, &path);
                if files.fired().is_none() {
                    files.repair();
                    assert_eq!(found(&files, &path), Some(restored.unwrap()));
                    break;
                }
                let killed = files.kill();
                let check = |files: &TestFiles, what: &str| {
                    let path = files.root().join("nodes/3");
                    let place = format!("{fault:?} at {operations}, {what}");
                    if path.join("node.redb").exists() {
                        assert!(found(files, &path).is_some(), "{place}");
                        return 1;
                    }
                    let again = restore(files, &path);
                    let again = again.unwrap_or_else(|error| panic!("{place}: {error}"));
                    assert_eq!(found(files, &path), Some(again), "{place}");
                    0
                };
                if fault == Fault::Power {
                    for seed in seeds(4) {
                        let left = killed.power_failure(&mut Rng::with_seed(seed));
                        complete += check(&left, &format!("power, seed {seed}"));
                    }
                }
                complete += check(&killed, "kill");
                operations += 1;
            }
            assert!(operations > 20, "{operations}");
            // The rename is the last operation, and may or may not survive.
            assert!(complete > 0);
        }
    }

    #[test]
    fn a_node_does_not_start_from_an_unfinished_restore() {
        let temp = tempfile::tempdir().unwrap();
        drop(Restoration::begin(temp.path(), 1).unwrap());
        let error = DataDir::open(temp.path()).unwrap_err();
        assert!(matches!(error, StorageError::Unfinished { .. }), "{error}");
        // Earlier releases wrote no mark.
        fs::remove_file(temp.path().join(RESTORING)).unwrap();
        let snapshot = "snapshots/00000000000000000001-00000000000000000001.snap";
        fs::write(temp.path().join(snapshot), b"part").unwrap();
        let error = DataDir::open(temp.path()).unwrap_err();
        assert!(matches!(error, StorageError::Unfinished { .. }), "{error}");
    }

    #[test]
    fn a_refused_restore_removes_the_in_progress_marker_only_if_it_created_the_marker() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("nodes/3");
        let refuse = || {
            let refused = Restoration::announced(&path, || {
                assert!(path.join(RESTORING).exists());
                Err::<(), _>(StorageError::Refused("the file is damaged".into()))
            });
            refused.unwrap_err();
        };
        refuse();
        assert_eq!(fs::read_dir(temp.path()).unwrap().count(), 0);
        fs::create_dir_all(&path).unwrap();
        fs::write(path.join(RESTORING), "").unwrap();
        refuse();
        let error = DataDir::open(&path).unwrap_err();
        assert!(matches!(error, StorageError::Unfinished { .. }), "{error}");
    }
}
