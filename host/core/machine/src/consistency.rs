//! Checks that the files of a data directory belong together. A start, `rkvd verify` and `rkvd recover` share these rules.
//!
//! | file | belongs to | evidence |
//! | --- | --- | --- |
//! | log | `node.redb` | `node.redb` has the random id of the log's file |
//! | snapshot | this cluster | its members have the random ids of their data directories |
//! | snapshot | the log | the index and term of its last entry |
//! | map | the snapshot | the snapshot has the random name that the map contains (`rkv-map`) |
//! | map | the log | the index and term of its last entry |
//!
//! A map that is damaged or behind its snapshot only halts its machine, which a peer can repair. All other mismatches mean
//! that the node may have forgotten votes or acknowledged entries, so it must not start.

use openraft::storage::RaftLogStorage;
use openraft::{EntryPayload, Membership};
use rkv_map::MapId;
use rkv_storage::{Database, Identity, LogStore, Origin, SnapshotFile, StorageError};
use rkv_types::{InstanceId, LogIndex, NodeId, NodeInfo};
use rkv_wire::LogId;

use crate::apply::meta_of_map;
use crate::catalog::{Contents, Stores};

const REPLACE_NODE: &str = "remove this node from its cluster and replace it by a new one, with a new --id and an \
                            empty --data-dir";

/// Why the files of a data directory cannot be used together.
#[derive(Debug, thiserror::Error)]
pub enum Mismatch {
    /// The log ends before an entry that another file has.
    #[error(
        "log.wal is older than {file}: {evidence}. This can happen if the data directory was copied file by file while the node was running"
    )]
    LogBehind {
        /// The other file.
        file: String,
        /// How the two files disagree.
        evidence: String,
        /// The last entry that any file has.
        reached: LogId,
    },
    /// Entries are missing between the newest valid snapshot and the log.
    #[error(
        "the log entries up to {purged} were purged, and no valid snapshot covers all of those entries"
    )]
    Uncovered {
        /// The last entry that was purged.
        purged: LogIndex,
    },
    /// A file is from another node, cluster or log.
    #[error("{file} does not belong to this node: {evidence}")]
    Foreign {
        /// The file.
        file: String,
        /// How it differs.
        evidence: String,
    },
    /// A file cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl Mismatch {
    /// What the operator can do.
    pub fn remedy(&self) -> String {
        match self {
            Self::LogBehind { .. } => format!(
                "{REPLACE_NODE}. If no intact member is left, restore a backup, or run `rkvd recover`, which founds a \
                 new cluster with what these files have"
            ),
            Self::Uncovered { .. } | Self::Foreign { .. } | Self::Storage(_) => format!(
                "put this node's own file back, or {REPLACE_NODE}. If no intact member is left, restore a backup"
            ),
        }
    }
}

/// The files of a node.
#[derive(Debug, Clone, Copy)]
pub struct NodeFiles<'a> {
    /// `node.redb`.
    pub database: &'a Database,
    /// The log, as it was opened.
    pub log: &'a LogStore,
    /// The newest snapshot that is not damaged.
    pub snapshot: Option<&'a SnapshotFile>,
}

impl NodeFiles<'_> {
    /// Compares the files with each other, without changing them. `meta_of` reads the machine metadata in a map, and
    /// returns `None` if the map is damaged. Returns the last entry in any map that is ahead of the snapshot.
    ///
    /// # Errors
    /// The first mismatch.
    pub fn check(
        &self,
        meta_of: impl FnMut(MapId) -> Option<Vec<u8>>,
    ) -> Result<Option<LogId>, Mismatch> {
        let own_log = self.database.log_file_id()?;
        if own_log.is_some_and(|id| id != self.log.file_id()) {
            return Err(Mismatch::Foreign {
                file: "log.wal".to_owned(),
                evidence: "node.redb was used with another log".to_owned(),
            });
        }
        let covered = self.snapshot.and_then(|file| file.meta().last_log_id);
        // First, because a snapshot of another cluster may also fail the checks below, which would hide the cause.
        let file = self.snapshot.filter(|_| covered.is_some());
        let contents = file.cloned().map(Contents::of).transpose()?;
        if let Some(contents) = &contents
            && let Some(identity) = self.database.identity()?
        {
            self.check_members(contents, &identity)?;
        }
        if let Some(purged) = index(self.log.purged())
            && Some(purged) > index(covered)
        {
            return Err(Mismatch::Uncovered { purged });
        }
        if let Some(committed) = self.log.committed()
            && Some(committed.index) > index(self.log.last()).max(index(covered))
        {
            let reason = "entries that were committed are missing".to_owned();
            let what = "log.wal".to_owned();
            return Err(StorageError::Damaged { what, reason }.into());
        }
        let (Some(file), Some(covered), Some(contents)) = (self.snapshot, covered, contents) else {
            return Ok(None);
        };

        // The leader's snapshot may contradict entries that were never committed.
        if Some(covered.index) <= index(self.log.committed()).max(index(self.log.purged())) {
            self.compare_entry(snapshot_name(file), covered)?;
        }
        let flushed = self.check_maps(&contents, covered, meta_of)?;
        // A node stores a leader's term before it accepts anything from that leader.
        let voted = self.log.vote().map(|vote| vote.leader_id().term);
        if voted < Some(term(covered)) {
            let evidence = match voted {
                Some(voted) => format!(
                    "its last vote is in term {voted}, before {}",
                    entry(covered)
                ),
                None => "it is empty".to_owned(),
            };
            return Err(Mismatch::LogBehind {
                file: snapshot_name(file),
                evidence,
                reached: covered,
            });
        }
        Ok(flushed)
    }

    fn check_members(&self, snapshot: &Contents, identity: &Identity) -> Result<(), Mismatch> {
        let (id, file) = (identity.node_id, &snapshot.file);
        let members = file.meta().last_membership.membership();
        let is_ours = match members.get_node(&id) {
            Some(node) => may_be_equal(node.instance, identity.instance),
            None if snapshot.header()?.cluster.retired.contains(&id) => true,
            // A node that joins gets a snapshot from before it became a member.
            None => identity.origin == Origin::Join && self.log_agrees_with(members)?,
        };
        if is_ours {
            return Ok(());
        }
        Err(Mismatch::Foreign {
            file: snapshot_name(file),
            evidence: "its members are those of another cluster".to_owned(),
        })
    }

    /// Whether no membership in the log gives one of these node ids to another data directory.
    fn log_agrees_with(
        &self,
        members: &Membership<NodeId, NodeInfo>,
    ) -> Result<bool, StorageError> {
        let agrees = |(id, node): (&NodeId, &NodeInfo)| {
            let known = members.get_node(id);
            known.is_none_or(|known| may_be_equal(known.instance, node.instance))
        };
        let mut next = self.log.purged().map_or(0, |purged| purged.index + 1);
        loop {
            let entries = self.log.read_blocking(next, LogIndex::MAX)?;
            let Some(last) = entries.last() else {
                return Ok(true);
            };
            next = last.log_id.index + 1;
            for entry in &entries {
                if let EntryPayload::Membership(logged) = &entry.payload
                    && !logged.nodes().all(agrees)
                {
                    return Ok(false);
                }
            }
        }
    }

    fn check_maps(
        &self,
        snapshot: &Contents,
        covered: LogId,
        mut meta_of: impl FnMut(MapId) -> Option<Vec<u8>>,
    ) -> Result<Option<LogId>, Mismatch> {
        let mut furthest: Option<(LogId, String)> = None;
        for name in snapshot.maps()? {
            let applied =
                meta_of(name.id).and_then(|stored_meta| meta_of_map(stored_meta).ok()?.applied);
            let Some(applied) = applied.filter(|applied| applied.index > covered.index) else {
                continue;
            };
            let file = format!("maps/{}", name.id.file_name());
            self.compare_entry(file.clone(), applied)?;
            furthest = furthest.max(Some((applied, file)));
        }
        match furthest {
            // A flush waits until the log is durable up to the flush point, so a map is never ahead of its own log.
            Some((reached, file)) if Some(reached.index) > index(self.log.last()) => {
                let last = self.log.last().map_or("no entry".to_owned(), entry);
                Err(Mismatch::LogBehind {
                    file,
                    evidence: format!("the log ends at {last}, and the map at {}", entry(reached)),
                    reached,
                })
            }
            furthest => Ok(furthest.map(|(reached, _)| reached)),
        }
    }

    /// Fails if the log has a different entry at the index of `expected`, the last entry of `file`.
    fn compare_entry(&self, file: String, expected: LogId) -> Result<(), Mismatch> {
        match self.log.id_at(expected.index)? {
            Some(found) if found != expected => Err(Mismatch::Foreign {
                file,
                evidence: format!(
                    "it ends at {}, and log.wal has {}",
                    entry(expected),
                    entry(found)
                ),
            }),
            _ => Ok(()),
        }
    }
}

impl Stores {
    /// Checks the files of a node that starts, before its machines or Raft use them. Blocks on the disk.
    ///
    /// # Errors
    /// Why the node must not start.
    pub fn check_files(&self) -> Result<(), Mismatch> {
        let snapshot = self.snapshots.newest_good()?;
        let files = NodeFiles {
            database: &self.database,
            log: &self.log,
            snapshot: snapshot.as_ref(),
        };
        let flushed = files.check(|id| Some(self.maps.read(id).ok()?.1))?;
        if flushed > self.log.committed() {
            // A machine skips the entries that its map has, so no leader may replace them in the log.
            let mut log = self.log.clone();
            let saved = futures::executor::block_on(log.save_committed(flushed));
            saved.map_err(|error| StorageError::Refused(error.to_string()))?;
        }
        Ok(self.database.adopt_log(self.log.file_id())?)
    }
}

/// The default id matches any id, because members that joined before instance ids existed have the default.
fn may_be_equal(left: InstanceId, right: InstanceId) -> bool {
    left == right || [left, right].contains(&InstanceId::default())
}

fn index(id: Option<LogId>) -> Option<LogIndex> {
    id.map(|id| id.index)
}

fn term(id: LogId) -> u64 {
    **id.committed_leader_id()
}

fn entry(id: LogId) -> String {
    format!("entry {} of term {}", id.index, term(id))
}

fn snapshot_name(file: &SnapshotFile) -> String {
    let name = file.path().file_name().unwrap_or_default();
    format!("snapshots/{}", name.display())
}
