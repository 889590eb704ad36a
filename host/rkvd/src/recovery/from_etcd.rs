//! `rkvd restore` with a file of etcd: creates a cluster with the bundled store, and with etcd's keys and users.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use indicatif::ProgressBar;
use rkv_etcd_file::{Checked, Counts, ETCD_DATABASE, ETCD_LOG, EtcdFile, Import};
use rkv_kv_api::snapshot::REVISIONS_PER_ENTRY;
use rkv_machine::FirstSnapshot;
use rkv_map::{Flushing, Maps, OsFolder};
use rkv_state::Saved;
use rkv_storage::{Restoration, SnapshotFile};
use rkv_switch::quota_for_memory;
use rkv_types::clock::now_ms;
use rkv_types::config::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use rkv_types::{Limits, NodeId, NodeInfo};
use rkv_wasm::{Engine, MAX_MODULE_BYTES, Module};

use super::any_backup::is_in_use;
use super::error::RecoveryError;
use super::new_cluster::NewCluster;
use super::report::line;
use crate::etcd_folder::{self, Unreadable};
use crate::memory;
use crate::progress;

/// About how much more a version takes in the store than in etcd's file, in bytes.
const BYTES_PER_VERSION: u64 = 150;

/// After its check, the import reads the versions twice: to sort them, and to store them.
const PASSES: u64 = 2;

/// Checks the whole file, and then imports it.
pub(super) fn restore(
    file: &EtcdFile,
    path: &Path,
    data_dir: &Path,
    id: NodeId,
    out: &mut impl Write,
) -> Result<(), RecoveryError> {
    let progress = progress::bytes("checking", path.metadata()?.len() * EtcdFile::PASSES);
    let checked = file.check(|bytes| progress.inc(bytes));
    let checked = checked.map_err(RecoveryError::etcd(path))?;
    drop(progress);
    line(out, "etcd", describe(&checked))?;
    let is_compared = expect_nothing_newer(data_dir, path, || Ok(&checked))?;
    if !is_compared && !checked.has_checksum {
        let note = "etcd's log was not found. After a crash of etcd, this database may lack its last writes: to check that, \
                    restore etcd's own member/snap/db, by its full path, into another --data-dir";
        line(out, "note", note)?;
    }

    let size = checked.bytes + checked.versions * BYTES_PER_VERSION;
    let cluster = NewCluster::begin(data_dir, id, size)?;
    let (snapshot, counts, quota_bytes) = import(&checked, cluster.node(), &cluster.restoration)?;
    report(&checked, counts, quota_bytes, out)?;
    cluster.finish(&snapshot, out)
}

/// Fails if etcd has changed keys or users after the file `snapshot` was taken: in `data_dir`, or in the data directory whose
/// database that file is. Returns whether the snapshot was compared with a log.
pub(super) fn expect_nothing_newer<C: Borrow<Checked>>(
    data_dir: &Path,
    snapshot: &Path,
    of_snapshot: impl FnOnce() -> Result<C, RecoveryError>,
) -> Result<bool, RecoveryError> {
    let folders = [etcd_folder::around(snapshot)?, etcd_folder::find(data_dir)];
    let mut folders = Vec::from_iter(folders.into_iter().flatten());
    folders.dedup_by_key(|folder| std::path::absolute(folder).ok());
    if folders.is_empty() {
        return Ok(false);
    }
    let (own, mut is_compared) = (of_snapshot()?, false);
    for folder in folders {
        // From here on, a file that is not found does not exist.
        etcd_folder::last_write(&folder).map_err(|Unreadable { path, source }| {
            RecoveryError::UnreadableEtcd { path, source }
        })?;
        let applied = if etcd_folder::has_database(&folder, snapshot) {
            Some(own.borrow().applied)
        } else {
            compare(own.borrow(), &folder, data_dir)?
        };
        expect_nothing_in_log(folder.join(ETCD_LOG), applied)?;
        is_compared |= applied.is_some_and(|applied| applied > 0);
    }
    Ok(is_compared)
}

/// Fails unless the database in `folder` is empty, or has the keys and users of the snapshot. Returns the index up to which the
/// snapshot reflects the log in `folder`, or `None` without a database. Temporary files go into `scratch`.
///
/// Revisions and indexes prove nothing, because etcd gives them out again after it was restored from a snapshot.
fn compare(own: &Checked, folder: &Path, scratch: &Path) -> Result<Option<u64>, RecoveryError> {
    let path = folder.join(ETCD_DATABASE);
    let Some(found) = read_database(&path)? else {
        return Ok(None);
    };
    if let Some(lack) = Position::of(own).lack(&Position::of(&found)) {
        return Err(RecoveryError::OlderThanEtcd { path, lack });
    }
    let of = |file: &Checked| {
        file.fingerprint(Some(scratch))
            .map_err(RecoveryError::import)
    };
    if of(own)? == of(&found)? {
        Ok(Some(found.applied))
    } else if found.versions == 0 && found.auth.users.is_empty() && found.auth.roles.is_empty() {
        Ok(Some(0))
    } else {
        Err(RecoveryError::OtherThanEtcd(path))
    }
}

/// Fails if etcd's log may have writes after the index `applied` of the database beside that log.
///
/// etcd 3.4 does not record the index of `auth enable`, or of a write that has changed nothing. Such a write is refused too,
/// because no file proves that etcd has applied it.
fn expect_nothing_in_log(path: PathBuf, applied: Option<u64>) -> Result<(), RecoveryError> {
    match rkv_etcd_file::first_write_after(&path, applied.unwrap_or_default()) {
        Ok(None) => Ok(()),
        Ok(Some(_)) if applied.is_none_or(|applied| applied == 0) => {
            Err(RecoveryError::OnlyEtcdLog(path))
        }
        Ok(Some(index)) => Err(RecoveryError::OlderThanEtcdLog { path, index }),
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(RecoveryError::UnreadableEtcd { path, source })
        }
        // etcd creates the folder of its database also if the log is elsewhere.
        Err(_) if path.with_file_name("snap").exists() => Err(RecoveryError::NoEtcdLog(path)),
        Err(_) => Ok(()),
    }
}

/// `None` if etcd's database is missing or damaged, since that is a reason to restore.
fn read_database(path: &Path) -> Result<Option<Checked>, RecoveryError> {
    let path = path.to_owned();
    let file = match File::open(&path) {
        Ok(file) if is_in_use(&file) => return Err(RecoveryError::RunningEtcd(path)),
        Ok(file) => EtcdFile::open(file).ok().flatten(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(source) => return Err(RecoveryError::UnreadableEtcd { path, source }),
    };
    Ok(file.and_then(|file| file.check(|_| {}).ok()))
}

/// How far the changes in a file go.
struct Position {
    revision: u64,
    /// A change of users does not raise `revision`, and `auth enable` does not even raise this.
    auth_revision: u64,
    is_auth_enabled: bool,
}

impl Position {
    fn of(checked: &Checked) -> Self {
        Self {
            revision: checked.revision_in_etcd,
            auth_revision: checked.auth.revision(),
            is_auth_enabled: checked.auth.enabled,
        }
    }

    /// Describes a change that `other` has and this snapshot lacks, for a message.
    fn lack(&self, other: &Self) -> Option<String> {
        let ends =
            |counter, own, other| format!("ends at {counter} {own}, before {counter} {other}");
        match self.auth_revision.cmp(&other.auth_revision) {
            _ if self.revision < other.revision => {
                Some(ends("revision", self.revision, other.revision))
            }
            Ordering::Less => Some(ends(
                "auth revision",
                self.auth_revision,
                other.auth_revision,
            )),
            Ordering::Equal if other.is_auth_enabled && !self.is_auth_enabled => {
                Some("lacks the `auth enable`".to_owned())
            }
            _ => None,
        }
    }
}

/// The content of a file, on one line.
pub(super) fn describe(checked: &Checked) -> String {
    let (first, revision, auth) = (checked.first, checked.revision, &checked.auth);
    // An operator compares the entry between members. A change of users does not raise the revision.
    let (kind, entry) = if checked.has_checksum {
        ("a snapshot", String::new())
    } else {
        let entry = format!(", up to entry {} of its log", checked.applied);
        ("a database without a checksum", entry)
    };
    format!(
        "{kind}, revisions {first} to {revision}, {} users, {} roles, authentication {}{entry}",
        auth.users.len(),
        auth.roles.len(),
        if auth.enabled { "on" } else { "off" },
    )
}

/// Fills the map, and writes the first snapshot. Also returns the quota.
fn import(
    checked: &Checked,
    node: (NodeId, NodeInfo),
    restoration: &Restoration,
) -> Result<(SnapshotFile, Counts, u64), RecoveryError> {
    let (dir, snapshots) = (restoration.dir(), restoration.snapshots());
    let engine = Engine::new(Some(dir.cache()))?;
    let module = rkv_wasm::on_guest_stack(|| engine.load(rkv_bundled::KV, MAX_MODULE_BYTES))?;
    let module = module.map_err(RecoveryError::import)?;
    let progress = progress::bytes("importing", checked.bytes * PASSES);
    let import = Import::of(checked, Some(snapshots.path()), |bytes| progress.inc(bytes));
    let import = import.map_err(RecoveryError::import)?;
    let (counts, state) = (import.counts(), state_for(&module, import, progress));

    let memory_bytes = memory::for_modules().each;
    let first = FirstSnapshot {
        node,
        // After a rollback, the store continues with a revision that it derives from the log index. That revision must be
        // above the imported ones.
        index: checked.revision / REVISIONS_PER_ENTRY + 1,
        time_ms: now_ms(),
        auth: checked.auth.clone(),
        secret: rkv_storage::random_secret()?,
        module: (module, rkv_bundled::KV),
        fingerprint: engine.fingerprint(),
        limits: Limits {
            memory_bytes: memory_bytes.min(Limits::DEFAULT.memory_bytes),
            ..Limits::DEFAULT
        },
    };
    let maps = Maps::new(Arc::new(OsFolder(dir.maps())), Flushing::ByHand);
    let maps = maps.of_node(dir.contents(), dir.room_wait());
    let for_disk = maps.budget().disk().default_quota();
    let mut quota_bytes = for_disk.min(quota_for_memory(memory_bytes).unwrap_or(u64::MAX));
    let snapshot = first.write(snapshots, maps, state, |used_bytes| {
        // Near its quota, the store would discard the history and refuse puts.
        quota_bytes = quota_bytes.max(used_bytes + used_bytes / 2);
        quota_bytes
    });
    Ok((
        snapshot.map_err(RecoveryError::import)?,
        counts,
        quota_bytes,
    ))
}

/// The import as a snapshot that the store has written in memory. Its size is not known in advance.
fn state_for(module: &Module, import: Import, progress: ProgressBar) -> Saved {
    let (mut description, import) = (module.description().clone(), Arc::new(import));
    description.stored = false;
    Saved::new(description, 0, move || {
        let progress = progress.clone();
        Box::new(Arc::clone(&import).chunks().map(move |chunk| {
            let chunk = Bytes::from(chunk?);
            progress.inc(chunk.len() as u64);
            Ok(chunk)
        }))
    })
}

fn report(checked: &Checked, counts: Counts, quota: u64, out: &mut impl Write) -> io::Result<()> {
    let (keys, leases, quota) = (counts.keys, counts.leases, quota >> 20);
    let state = format!("{keys} keys, {leases} leases; the quota is {quota} MiB");
    line(out, "state", state)?;
    let limits = counts.history_limits();
    let history = format!(
        "{} changes; the store keeps up to {} changes and {} MiB",
        counts.changes,
        limits.changes,
        limits.bytes.div_ceil(1 << 20)
    );
    line(out, "history", history)?;
    for note in &checked.notes {
        line(out, "note", note)?;
    }
    if counts.orphans > 0 {
        let orphans = counts.orphans;
        let note = format!("{orphans} keys named a lease that does not exist, and now have none");
        line(out, "note", note)?;
    }
    for (what, longest, limit) in [
        ("key", counts.longest_key, MAX_KEY_BYTES),
        ("value", counts.longest_value, MAX_VALUE_BYTES),
    ] {
        if longest > limit {
            let note = format!(
                "a {what} has {longest} bytes: to write such a {what}, raise --max-{what}-bytes. Requests of etcd's API \
                 above 2 MiB also need --max-request-bytes"
            );
            line(out, "note", note)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_etcd_snapshot_taken_before_authentication_was_enabled_is_detected_as_stale() {
        let at = |auth_revision, is_auth_enabled| Position {
            revision: 5,
            auth_revision,
            is_auth_enabled,
        };
        assert!(at(4, false).lack(&at(4, true)).is_some());
        assert_eq!(at(5, false).lack(&at(4, true)), None);
        assert_eq!(at(4, true).lack(&at(4, true)), None);
    }
}
