//! Reads a machine's entries after its part of a snapshot, exactly as the machine first received them. All replays read
//! the log through this module.

use rkv_types::LogIndex;
use rkv_wire::LogId;

use super::{Contents, LogSuffixReader, SnapshotCatalog};
use crate::cluster::{ClusterState, MachineEntry, Router};
use crate::error::MachineError;

/// Reads a machine's entries up to a given index. A clone continues from the same position.
#[derive(Debug, Clone)]
pub(crate) struct EntryReader {
    catalog: SnapshotCatalog,
    since: LogIndex,
    /// The first entry that is not read.
    end: LogIndex,
    log_suffix: Option<LogSuffixReader>,
    /// Tracks the cluster state after the last entry that was read.
    router: Router,
    /// Entries that were returned with `give_back`.
    unread: Vec<MachineEntry>,
    /// Entries up to and including this index are skipped.
    after: Option<LogIndex>,
}

impl EntryReader {
    /// Opens a reader for the machine that was added at `since`. Starts after the machine's part of `base`, or else at
    /// the beginning of the log.
    pub(crate) fn open(
        catalog: &SnapshotCatalog,
        since: LogIndex,
        base: Option<&Contents>,
        end: LogIndex,
    ) -> Result<Self, MachineError> {
        let cluster = base.map_or_else(|| Ok(ClusterState::default()), Contents::cluster)?;
        Ok(Self {
            catalog: catalog.clone(),
            since,
            end,
            log_suffix: base.map(|base| base.log_suffix(since)),
            router: catalog.router(cluster),
            unread: Vec::new(),
            after: None,
        })
    }

    /// Skips all entries up to and including `entry`.
    #[must_use]
    pub(crate) fn after(mut self, entry: Option<LogId>) -> Self {
        self.after = entry.map(|id| id.index);
        self
    }

    /// The cluster's log version at the reader's current position.
    pub(crate) fn log_version(&self) -> u32 {
        self.router.cluster.log_version
    }

    /// The next entries, at least one. `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<Vec<MachineEntry>>, MachineError> {
        let mut machine_entries = std::mem::take(&mut self.unread);
        while machine_entries.is_empty() {
            let next = self.router.cluster.applied.map_or(0, |id| id.index + 1);
            match &mut self.log_suffix {
                Some(log_suffix) => {
                    machine_entries = log_suffix.next()?;
                    machine_entries.retain(|machine_entry| machine_entry.index() < self.end);
                    self.log_suffix.take_if(|_| machine_entries.is_empty());
                }
                None if next < self.end => machine_entries = self.read(next)?,
                None => return Ok(None),
            }
            machine_entries.retain(|machine_entry| Some(machine_entry.index()) > self.after);
        }
        Ok(Some(machine_entries))
    }

    /// Returns the unused rest of the last batch to the reader, so that `next` yields it again.
    pub(crate) fn give_back(&mut self, machine_entries: Vec<MachineEntry>) {
        self.unread = machine_entries;
    }

    fn read(&mut self, next: LogIndex) -> Result<Vec<MachineEntry>, MachineError> {
        let stores = &self.catalog.stores;
        let entries = stores.log.read_blocking(next, self.end)?;
        if entries
            .first()
            .is_none_or(|first| first.log_id.index != next)
        {
            return Err(MachineError::MissingEntry(next));
        }
        let mut machine_entries = Vec::new();
        for entry in entries {
            let index = entry.log_id.index;
            let routed = self.router.route(entry)?;
            if let Some(module) = &routed.upload {
                stores.registry.store(module, index)?;
            }
            match routed.addressee() {
                Some(since) if since == self.since => machine_entries.push(routed.into_entry()),
                _ => machine_entries.extend(routed.entry_for(self.since)),
            }
        }
        Ok(machine_entries)
    }
}
