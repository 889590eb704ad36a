//! The findings of a recovery in a data directory, and the entries with which the new cluster begins.

use std::collections::BTreeMap;
use std::io::{self, Write};

use openraft::entry::RaftEntry;
use openraft::{EntryPayload, LogIdOptionExt, Membership};

use super::error::RecoveryError;
use super::first_index::first_index_after;
use super::report::line;
use crate::progress;
use rkv_machine::{Backup, Mismatch, NodeFiles};
use rkv_storage::{Inspection, LogSummary, NewCluster, SnapshotFile, StorageError};
use rkv_types::{ClusterId, InstanceId, LogIndex, NodeId, NodeInfo};
use rkv_wire::{Entry, LogId, StoredMembership, Vote};

/// The facts that are needed to make a node the only member of a cluster.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) id: NodeId,
    pub(super) cluster: ClusterId,
    pub(super) instance: InstanceId,
    /// The newest membership that the node knows of.
    pub(super) membership: StoredMembership,
    info: NodeInfo,
    log: LogSummary,
    /// The last entry that the newest valid snapshot covers.
    covered: Option<LogId>,
    /// The last entry that another file covers, if the log is older than that file.
    pub(super) ahead: Option<LogId>,
    /// Time of the latest command, in ms since 1970.
    pub(super) written_ms: u64,
}

impl Plan {
    pub(super) fn of(inspection: &Inspection) -> Result<Self, RecoveryError> {
        let dir = inspection.path();
        let (identity, _) = inspection.identity()?;
        let identity = identity.ok_or(StorageError::NoNode { dir: dir.into() })?;
        let no_cluster = || RecoveryError::NoCluster { dir: dir.into() };
        let cluster = identity.cluster.ok_or_else(no_cluster)?;
        let mut membership = StoredMembership::default();
        let mut written_ms = 0;
        let log = inspection.log(|entry| match &entry.payload {
            EntryPayload::Membership(found) => {
                membership = StoredMembership::new(Some(entry.log_id), found.clone());
            }
            EntryPayload::Normal(content) => {
                let time_ms = content
                    .proposal()
                    .command()
                    .map_or(0, |command| command.wall_ms);
                written_ms = written_ms.max(time_ms);
            }
            EntryPayload::Blank => {}
        })?;
        let snapshot = newest_valid_snapshot(inspection)?;
        let covered = snapshot.as_ref().map(Backup::covered);
        if let Some(purged) = log.purged.filter(|purged| covered < Some(*purged)) {
            let purged = purged.index;
            return Err(RecoveryError::Uncovered { purged });
        }
        if let Some(snapshot) = &snapshot {
            written_ms = written_ms.max(snapshot.written_ms());
            let covered = &snapshot.file().meta().last_membership;
            if covered.log_id() >= membership.log_id() {
                membership = covered.clone();
            }
        }
        let members: Vec<NodeId> = membership.nodes().map(|(id, _)| *id).collect();
        if members.is_empty() {
            return Err(no_cluster());
        }
        let id = identity.node_id;
        let info = membership.membership().get_node(&id);
        let known = [InstanceId::default(), identity.instance];
        let info = info.filter(|node| known.contains(&node.instance));
        let info = info
            .cloned()
            .ok_or(RecoveryError::NotMember { id, members })?;
        let ahead = match compare_files(inspection, snapshot.as_ref().map(Backup::file)) {
            Ok(()) => None,
            Err(Mismatch::LogBehind { reached, .. }) => Some(reached),
            Err(mismatch) => return Err(RecoveryError::Files(mismatch)),
        };
        Ok(Self {
            id,
            cluster,
            instance: identity.instance,
            info,
            ahead,
            membership,
            log,
            covered,
            written_ms,
        })
    }

    fn members(&self) -> Vec<NodeId> {
        self.membership.nodes().map(|(id, _)| *id).collect()
    }

    fn is_voter(&self) -> bool {
        self.membership.voter_ids().any(|voter| voter == self.id)
    }

    /// Whether the node is the only member already, and its log is complete.
    pub(super) fn is_alone(&self) -> bool {
        let is_complete =
            self.log.last >= self.covered && self.ahead.is_none() && !self.log.has_lost_commit;
        self.is_voter() && self.members() == [self.id] && is_complete
    }

    /// The last entry that the node has, in its log or in a snapshot.
    pub(super) fn last(&self) -> Option<LogId> {
        self.log.last.max(self.covered)
    }

    /// Whether a map has entries that neither the log nor a snapshot has.
    pub(super) fn has_gap(&self) -> bool {
        self.ahead > self.covered
    }

    /// Whether the last write to the log is damaged.
    pub(super) fn has_lost_commit(&self) -> bool {
        self.log.has_lost_commit
    }

    /// A vote in a new term, and the entry at `index` that makes the node the only member.
    fn alone_at(&self, index: LogIndex) -> (Vote, Entry) {
        let id = self.id;
        let terms = [self.log.last, self.covered, self.ahead]
            .into_iter()
            .flatten();
        let terms = terms.map(|id| **id.committed_leader_id());
        let voted = self.log.vote.map_or(0, |vote| vote.leader_id().term);
        let term = terms.fold(voted, u64::max) + 1;
        // The operator has given up the other nodes, so the cluster must not wait for them.
        let node = NodeInfo {
            is_forming: false,
            ..self.info.clone()
        };
        let nodes = BTreeMap::from([(id, node)]);
        let log_id = LogId::new_term_index(term, index);
        let alone = Entry::new_membership(log_id, Membership::from(nodes));
        (Vote::new(term, id), alone)
    }

    /// The vote and the first entry of the new cluster. The entry's index is above any that the old
    /// cluster can have used.
    pub(super) fn founding(&self, now_ms: u64) -> (Vote, Entry) {
        let last = self.last().max(self.ahead);
        let last = last.map_or(0, |last| last.index);
        self.alone_at(first_index_after(last, self.written_ms, now_ms))
    }

    /// The vote and the first entry of the new cluster, for a node that keeps its log: the entry
    /// has the next index.
    pub(super) fn new_cluster(&self) -> NewCluster {
        // A snapshot from the leader can be ahead of the log, if the node stopped before it purged
        // the log.
        let ahead = self
            .covered
            .filter(|covered| self.log.last < Some(*covered));
        let (vote, entry) = self.alone_at(self.last().next_index());
        NewCluster {
            vote,
            purge: ahead,
            entry,
        }
    }

    pub(super) fn print(&self, out: &mut impl Write) -> io::Result<()> {
        let role = if self.is_voter() {
            "a voter"
        } else {
            "a LEARNER"
        };
        let (id, cluster, members) = (self.id, &self.cluster, self.members());
        line(
            out,
            "node",
            format_args!("{id}, {role} in cluster {cluster} with members {members:?}"),
        )?;
        let last = self.last();
        let committed = self.log.committed.max(self.covered);
        let index =
            |id: Option<LogId>| id.map_or_else(|| "none".to_owned(), |id| id.index.to_string());
        let entries = format!(
            "last entry {}; known to be committed up to {}",
            index(last),
            index(committed)
        );
        line(out, "log", entries)?;
        let open = last.next_index().saturating_sub(committed.next_index());
        let all = if self.has_lost_commit() {
            "every entry that can be read"
        } else {
            "every entry"
        };
        let kept = match open {
            0 => all.to_owned(),
            open => format!(
                "{all}, including the last {open}, which may or may not have been acknowledged"
            ),
        };
        line(out, "keeps", kept)?;
        if self.has_gap() {
            let gap = format!(
                "a map has entries up to {}, which the log lacks. Each stored machine keeps what its map has; users, \
                 modules and all other machines stay as they were at the end of the log",
                index(self.ahead)
            );
            line(out, "gap", gap)?;
        }
        if self.log.has_lost_commit {
            let lost = "at least the last write to the log, which is damaged and may have had acknowledged commands. If other \
                        members still work, replace this node instead";
            line(out, "loses", lost)?;
        }
        if self.is_voter() && self.members() == [self.id] {
            return Ok(());
        }
        let lost = if self.is_voter() {
            "writes that other members acknowledged and this one never received; this node cannot know \
             whether there are any"
        } else {
            "any write may be missing, because writes are acknowledged without learners. If the data of a \
             voter is left, recover that"
        };
        line(out, "loses", lost)
    }
}

/// Checks that the files belong together, as a start does. `snapshot` is the newest valid one.
pub(super) fn compare_files(
    inspection: &Inspection,
    snapshot: Option<&SnapshotFile>,
) -> Result<(), Mismatch> {
    let (database, log) = inspection.stores()?;
    let files = NodeFiles {
        database: &database,
        log: &log,
        snapshot,
    };
    let compared = files.check(|id| {
        let path = inspection.maps().join(id.file_name());
        Some(rkv_map::inspect(&path, false).ok()?.1)
    });
    compared.map(drop)
}

/// The newest snapshot that is not damaged.
pub(super) fn newest_valid_snapshot(
    inspection: &Inspection,
) -> Result<Option<Backup>, StorageError> {
    let mut found: Vec<SnapshotFile> = Vec::new();
    for path in inspection.snapshots()? {
        if path.extension().is_none_or(|extension| extension != "snap") {
            continue;
        }
        match SnapshotFile::open(&path) {
            Ok(file) => found.push(file),
            Err(StorageError::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    found.sort_by_key(|file| file.meta().last_log_id);
    for file in found.into_iter().rev() {
        let progress = progress::bytes("reading", file.size() * Backup::PASSES);
        if let Ok(valid) = Backup::verify(file, |bytes| progress.inc(bytes)) {
            return Ok(Some(valid));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tempfile::TempDir;

    use super::*;
    use rkv_machine::Header;
    use rkv_storage::{Restoration, force_new_cluster};
    use rkv_wire::SnapshotMeta;
    use rkv_wire::Wire;

    fn membership(voters: &[NodeId], all: &[NodeId]) -> Membership<NodeId, NodeInfo> {
        let voters = voters.iter().copied().collect();
        Membership::new_with_defaults(vec![voters], all.iter().copied())
    }

    /// Node 3 of three, with a snapshot up to entry 40 of term 7 and an empty log.
    fn node(voters: &[NodeId]) -> TempDir {
        let (temp, members) = (TempDir::new().unwrap(), membership(voters, &[1, 2, 3]));
        let restoration = Restoration::begin(temp.path(), 3).unwrap();
        let covered = Some(LogId::new_term_index(7, 40));
        let meta = SnapshotMeta {
            last_log_id: covered,
            last_membership: StoredMembership::new(covered, members),
        };
        let head = Header::default().to_wire();
        let writer = restoration.snapshots().begin(meta, head).unwrap();
        restoration.finish(&writer.finish().unwrap()).unwrap();
        temp
    }

    fn plan(path: &Path) -> Result<(Plan, String), RecoveryError> {
        let plan = Plan::of(&Inspection::open(path)?)?;
        let mut text = Vec::new();
        plan.print(&mut text).unwrap();
        Ok((plan, String::from_utf8(text).unwrap()))
    }

    #[test]
    fn recovery_of_a_voter_appends_after_its_last_entry_in_a_higher_term() {
        let temp = node(&[1, 2, 3]);
        let (plan, text) = plan(temp.path()).unwrap();
        assert!(
            text.contains("a voter") && text.contains("[1, 2, 3]"),
            "{text}"
        );
        let new = plan.new_cluster();
        assert_eq!(new.entry.log_id, LogId::new_term_index(8, 41));
        assert_eq!((new.vote, new.purge), (Vote::new(8, 3), None));
        assert!(!plan.is_alone());
        force_new_cluster(&Inspection::open(temp.path()).unwrap().into_dir(), &new).unwrap();
        assert!(self::plan(temp.path()).unwrap().0.is_alone());
    }

    #[test]
    fn the_recovery_plan_for_a_learner_warns_that_any_write_may_be_missing() {
        let temp = node(&[1, 2]);
        let (plan, text) = plan(temp.path()).unwrap();
        assert!(
            text.contains("LEARNER") && text.contains("any write may be missing"),
            "{text}"
        );
        assert!(!plan.is_alone());
    }

    #[test]
    fn a_node_that_was_removed_is_refused() {
        let temp = node(&[1, 2, 3]);
        let removal = NewCluster {
            vote: Vote::new(8, 1),
            purge: None,
            entry: Entry::new_membership(
                LogId::new_term_index(8, 41),
                membership(&[1, 2], &[1, 2]),
            ),
        };
        force_new_cluster(&Inspection::open(temp.path()).unwrap().into_dir(), &removal).unwrap();
        let error = plan(temp.path()).unwrap_err();
        assert!(error.to_string().contains("not a member"), "{error}");
    }

    #[test]
    fn a_gap_between_snapshot_and_log_is_refused() {
        let temp = node(&[1, 2, 3]);
        for snapshot in Inspection::open(temp.path()).unwrap().snapshots().unwrap() {
            std::fs::remove_file(snapshot).unwrap();
        }
        let error = plan(temp.path()).unwrap_err();
        assert!(
            matches!(error, RecoveryError::Uncovered { purged: 40 }),
            "{error}"
        );
    }
}
