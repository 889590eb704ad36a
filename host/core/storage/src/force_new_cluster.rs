//! Starts a new cluster from the log of one node, after the other members were lost.

use super::files::sync_dir;
use super::log::{encode_entry, last_entry, open_file, to_wal_id, to_wal_vote};
use super::{DataDir, Database, StorageError};
use rkv_types::ClusterId;
use rkv_types::failpoint;
use rkv_wal::{Frame, Wal};
use rkv_wire::{Entry, LogId, Vote};

/// The changes that turn the log of the old cluster into that of the new one.
#[derive(Debug)]
pub struct NewCluster {
    /// The node's vote for itself, in a new term.
    pub vote: Vote,
    /// The last entry that the newest snapshot covers, if the log ends before it.
    pub purge: Option<LogId>,
    /// The entry to append. It sets the new membership.
    pub entry: Entry,
}

/// Turns the node in `dir` into a cluster of its own, with a new cluster id. Durable on return. Can
/// be repeated if it was interrupted.
///
/// # Errors
/// [`StorageError::Refused`] if the node has not joined a cluster, or an I/O error.
pub fn force_new_cluster(dir: &DataDir, new: &NewCluster) -> Result<ClusterId, StorageError> {
    // The id must change first. With the new id and the old members, the node is refused by all
    // peers and gets no majority. With the old id and the new membership, there would be two
    // clusters with one id.
    let cluster = Database::open_in(&*dir.files, &dir.database())?.renew_cluster_id()?;
    failpoint::crash_at("recover-before-log");
    append(dir, new)?;
    failpoint::crash_at("recover-after-log");
    Ok(cluster)
}

/// Writes all changes in one frame, so that they are atomic.
fn append(dir: &DataDir, new: &NewCluster) -> Result<(), StorageError> {
    let path = dir.log();
    sync_dir(&*dir.files, dir.path())?;
    let mut wal = Wal::open(Box::new(open_file(&path)?), path)?;
    let last = last_entry(&wal.reader().lock())?;
    let position = last.map_or(0, |(_, end)| end);
    let mut frame = Frame::default();
    frame.save_vote(to_wal_vote(&new.vote));
    if let Some(purge) = &new.purge {
        frame.purge(to_wal_id(purge));
    }
    frame.append(new.entry.log_id.index, |buffer| {
        encode_entry(&new.entry, position, buffer);
    })?;
    wal.commit(&mut frame)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;

    use super::super::log::create_log;
    use super::super::{Identity, Inspection, Origin};
    use super::*;

    fn node(entries: u64) -> (tempfile::TempDir, DataDir, Identity) {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::open(temp.path()).unwrap();
        let mut frame = Frame::default();
        for index in 0..entries {
            let entry = Entry::new_blank(LogId::new_term_index(2, index));
            let encode = |buffer: &mut Vec<u8>| encode_entry(&entry, 64 * index, buffer);
            frame.append(index, encode).unwrap();
        }
        create_log(&*dir.files, &dir.log(), Some(&mut frame)).unwrap();
        let database = Database::open(dir.database()).unwrap();
        database.create_identity(3, Origin::Join).unwrap();
        let identity = database.adopt_cluster(ClusterId([9; 16])).unwrap();
        (temp, dir, identity)
    }

    fn new_cluster(index: u64, purge: Option<LogId>) -> NewCluster {
        NewCluster {
            vote: Vote::new(4, 3),
            purge,
            entry: Entry::new_blank(LogId::new_term_index(4, index)),
        }
    }

    #[test]
    fn the_log_continues_under_a_new_cluster_id() {
        let (temp, dir, before) = node(5);
        let new = new_cluster(5, None);
        let cluster = force_new_cluster(&dir, &new).unwrap();
        drop(dir);
        let old = before.cluster.unwrap();
        assert_ne!(cluster, old);
        assert_eq!(cluster.lineage(), old.lineage());
        let inspection = Inspection::open(temp.path()).unwrap();
        let (identity, _) = inspection.identity().unwrap();
        let expected = Identity {
            cluster: Some(cluster),
            ..before
        };
        assert_eq!(identity, Some(expected));
        let mut entries = Vec::new();
        let log = inspection
            .log(|entry| entries.push(entry.log_id.index))
            .unwrap();
        assert_eq!(entries, [0, 1, 2, 3, 4, 5]);
        assert_eq!(log.vote, Some(Vote::new(4, 3)));
        assert_eq!(log.last, Some(new.entry.log_id));
        assert!(!log.is_torn);
    }

    #[test]
    fn the_log_continues_after_a_snapshot_that_is_ahead_of_it() {
        let (temp, dir, _) = node(5);
        let covered = LogId::new_term_index(3, 8);
        force_new_cluster(&dir, &new_cluster(9, Some(covered))).unwrap();
        drop(dir);
        let mut entries = Vec::new();
        let inspection = Inspection::open(temp.path()).unwrap();
        let log = inspection
            .log(|entry| entries.push(entry.log_id.index))
            .unwrap();
        assert_eq!((entries, log.purged), (vec![9], Some(covered)));
    }

    #[test]
    fn a_gap_in_the_log_is_an_error() {
        let (temp, dir, _) = node(5);
        force_new_cluster(&dir, &new_cluster(9, None)).unwrap();
        drop(dir);
        let inspection = Inspection::open(temp.path()).unwrap();
        let error = inspection.log(|_| ()).unwrap_err();
        assert!(error.to_string().contains("does not follow"), "{error}");
    }
}
