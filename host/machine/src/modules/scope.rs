//! Which entries of the log a state machine applies.

use openraft::EntryPayload;
use rkv_storage::{LogStore, StorageError};
use rkv_types::{LogIndex, MachineName};
use rkv_wire::{Checkpoint, Content, Entry, LogId, Proposal, proposal_of};

use crate::state::Section;

/// The state machine that an entry is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The main one, which also applies the entries about the cluster.
    Main,
    /// One beside it. A later machine can have the same name.
    Named {
        name: MachineName,
        /// The entry that added it.
        since: LogIndex,
    },
}

/// What consecutive entries of the log mean for one state machine.
#[derive(Debug)]
pub(crate) struct Portion {
    /// The first entry of the log that it stands for.
    pub(crate) from: LogIndex,
    /// The last one.
    pub(crate) upto: LogId,
    pub(crate) entries: Vec<Entry>,
}

impl Scope {
    pub(crate) fn name(&self) -> Option<&MachineName> {
        match self {
            Self::Main => None,
            Self::Named { name, .. } => Some(name),
        }
    }

    /// The name as a field of a log line. The main one has none.
    pub(crate) fn label(&self) -> Option<&str> {
        self.name().map(MachineName::as_str)
    }

    /// A chunk of this machine's part of a snapshot file.
    pub(crate) fn section(&self, section: &Section<'_>) -> Vec<u8> {
        match self {
            Self::Main => section.encode(),
            Self::Named { since, .. } => Section::Machine(*since, &section.encode()).encode(),
        }
    }

    /// The entry as this machine applies it, `None` if it has nothing to do with it.
    fn entry(&self, entry: Entry) -> Option<Entry> {
        let Self::Named { name, since } = self else {
            let is_for_others = matches!(proposal_of(&entry), Some(Proposal::Machine { .. }));
            return (!is_for_others).then_some(entry);
        };
        match proposal_of(&entry) {
            Some(Proposal::Machine { machine, content }) => {
                let is_own = machine == name && entry.log_id.index > *since;
                is_own.then(|| with_content(&entry, Content::clone(content)))
            }
            _ => shared_entry(&entry),
        }
    }

    /// Reads the next entries of the log before `end`, at most those before a gap. `None` if there are none.
    pub(crate) fn read(
        &self,
        log: &LogStore,
        next: LogIndex,
        end: LogIndex,
    ) -> Result<Option<Portion>, StorageError> {
        let mut entries = log.read_blocking(next, end)?;
        let consecutive = entries
            .chunk_by(|left, right| left.log_id.index + 1 == right.log_id.index)
            .next()
            .map_or(0, <[Entry]>::len);
        entries.truncate(consecutive);
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return Ok(None);
        };
        Ok(Some(Portion {
            from: first.log_id.index,
            upto: last.log_id,
            entries: entries
                .into_iter()
                .filter_map(|entry| self.entry(entry))
                .collect(),
        }))
    }
}

/// An entry with the same id and other content.
pub(crate) fn with_content(entry: &Entry, content: Content) -> Entry {
    Entry {
        log_id: entry.log_id,
        payload: EntryPayload::Normal(content),
    }
}

/// What an entry about the cluster means for the machines beside the main one, if they need it: users and versions, which
/// decide about commands, the membership, which shows a gap in the log, and a snapshot, which has the states of all.
pub(crate) fn shared_entry(entry: &Entry) -> Option<Entry> {
    match proposal_of(entry) {
        Some(Proposal::Auth(_) | Proposal::RaiseVersion(_) | Proposal::Unknown) => {
            Some(entry.clone())
        }
        Some(Proposal::Checkpoint(checkpoint)) if checkpoint.snapshot => {
            // The digests in it are those of the main one.
            let snapshot = Proposal::Checkpoint(Checkpoint {
                snapshot: true,
                ..Checkpoint::default()
            });
            Some(with_content(entry, snapshot.into()))
        }
        None if matches!(entry.payload, EntryPayload::Membership(_)) => Some(entry.clone()),
        _ => None,
    }
}
