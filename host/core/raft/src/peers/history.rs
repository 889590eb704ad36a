//! The changes of the term in this node's history. A snapshot hides the entries that it replaces, so a leader sends these
//! changes with it. The receiver can then tell whether its own committed entries belong to that history.

use std::sync::Arc;

use parking_lot::Mutex;
use rkv_storage::{Database, StorageError, TermChanges};
use rkv_types::LogIndex;
use rkv_wire::LogId;

/// Two ids for each of the last 500 changes.
const MAX_IDS: usize = 1_000;

/// The term changes of this node. Clones share them.
#[derive(Debug, Clone)]
pub struct History {
    database: Database,
    /// Locked while the changes are stored.
    known: Arc<tokio::sync::Mutex<TermChanges>>,
    /// The ids that came with an installed snapshot, until the next update.
    received: Arc<Mutex<Vec<LogId>>>,
}

impl History {
    /// Reads the stored changes.
    ///
    /// # Errors
    /// If the database cannot be read.
    pub fn open(database: Database) -> Result<Self, StorageError> {
        Ok(Self {
            known: Arc::new(database.term_changes()?.into()),
            received: Arc::default(),
            database,
        })
    }

    pub(crate) async fn ids(&self) -> Vec<LogId> {
        self.known.lock().await.0.iter().copied().collect()
    }

    /// Adds the ids that came with an installed snapshot.
    pub(crate) fn receive(&self, ids: &[LogId]) {
        *self.received.lock() = ids.to_vec();
    }

    /// Replaces all ids after the purged index by those that the log has now, and stores the result if it differs.
    /// `read_log` returns both. It runs under the lock, so that an older reading cannot replace a newer one.
    pub(crate) async fn update(
        &self,
        read_log: impl Future<Output = Option<(Option<LogIndex>, Vec<LogId>)>>,
    ) {
        let mut known = self.known.lock().await;
        let Some((purged, in_log)) = read_log.await else {
            return;
        };
        let mut next = known.clone();
        let is_purged = |id: &LogId| Some(id.index) <= purged;
        next.0.retain(is_purged);
        let received: Vec<_> = (self.received.lock().extract_if(.., |id| is_purged(id))).collect();
        next.0.extend(received.into_iter().chain(in_log));
        while next.0.len() > MAX_IDS {
            next.0.pop_first();
        }
        if next == *known {
            return;
        }
        known.clone_from(&next);
        let database = self.database.clone();
        let stored = tokio::task::spawn_blocking(move || database.set_term_changes(&next));
        if let Ok(Err(error)) = stored.await {
            tracing::warn!(%error, "cannot store the changes of the term");
        }
    }
}

/// The ids before and after each change of the term from entry `first` to entry `last`. `get` returns the id at an index.
pub(crate) fn term_changes(
    first: LogIndex,
    last: LogIndex,
    get: impl Fn(LogIndex) -> Option<LogId>,
) -> Vec<LogId> {
    let (mut changes, mut ranges) = (Vec::new(), vec![(first, last)]);
    while let Some((from, to)) = ranges.pop() {
        let ends = get(from).zip(get(to));
        match ends.filter(|(from, to)| from.committed_leader_id() < to.committed_leader_id()) {
            Some(ends) if to - from == 1 => changes.extend(<[LogId; 2]>::from(ends)),
            Some(_) => ranges.extend([(from.midpoint(to), to), (from, from.midpoint(to))]),
            None => {}
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(pairs: &[(u64, u64)]) -> Vec<LogId> {
        let ids = pairs.iter();
        ids.map(|&(term, index)| LogId::new_term_index(term, index))
            .collect()
    }

    #[test]
    fn each_change_of_the_term_is_found() {
        let terms = [1, 1, 1, 2, 5, 5, 5, 5, 6];
        let get = |index: u64| Some(LogId::new_term_index(*terms.get(index as usize)?, index));
        let expected = ids(&[(1, 2), (2, 3), (2, 3), (5, 4), (5, 7), (6, 8)]);
        assert_eq!(term_changes(0, 8, get), expected);
        assert_eq!(term_changes(4, 7, get), []);
        assert_eq!(term_changes(8, 2, get), []);
    }

    #[tokio::test]
    async fn the_term_history_keeps_purged_entries_and_follows_rewrites_of_the_remaining_log() {
        let folder = tempfile::tempdir().unwrap();
        let database = Database::open(folder.path().join("node.redb")).unwrap();
        let history = History::open(database.clone()).unwrap();
        let in_log = ids(&[(2, 9), (3, 10), (3, 19), (4, 20)]);
        history.update(async { Some((None, in_log)) }).await;
        history.receive(&ids(&[(1, 4), (2, 5), (7, 90)]));
        let in_log = ids(&[(3, 14), (6, 15)]);
        history.update(async { Some((Some(12), in_log)) }).await;
        let expected = ids(&[(1, 4), (2, 5), (2, 9), (3, 10), (3, 14), (6, 15)]);
        assert_eq!(History::open(database).unwrap().ids().await, expected);
    }
}
