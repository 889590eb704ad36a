//! The one reader of the log: the steps of a state machine after its part of a snapshot, as it got them the first time.

use rkv_types::LogIndex;
use rkv_wire::LogId;

use super::{Contents, LogSuffixReader, SnapshotCatalog};
use crate::cluster::{ClusterState, MachineEntry, Router};
use crate::error::MachineError;

/// The steps of a state machine up to an entry. A clone continues at the same place.
#[derive(Debug, Clone)]
pub(crate) struct EntryReader {
    catalog: SnapshotCatalog,
    since: LogIndex,
    /// The first entry that is not read.
    end: LogIndex,
    log_suffix: Option<LogSuffixReader>,
    /// The cluster after the last entry that was read.
    router: Router,
    /// Steps that were given back.
    unread: Vec<MachineEntry>,
    /// The last entry that is left out.
    after: Option<LogIndex>,
}

impl EntryReader {
    /// For the machine that was added at `since`, from its part of `base`, or from the beginning of the log.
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

    /// Leaves out the steps up to an entry.
    #[must_use]
    pub(crate) fn after(mut self, entry: Option<LogId>) -> Self {
        self.after = entry.map(|id| id.index);
        self
    }

    /// The log version of the cluster, as far as it has read.
    pub(crate) fn log_version(&self) -> u32 {
        self.router.cluster.log_version
    }

    /// The next steps, at least one. `None` at the end.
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

    /// Makes the rest of the last steps the next ones.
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
