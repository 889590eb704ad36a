//! Log entries and snapshot metadata for tests.

use openraft::entry::RaftEntry;
use rkv_types::LogIndex;
use rkv_wire::{Command, Entry, LogId, Proposal, SnapshotMeta};

/// An entry with a command.
pub(crate) fn command(id: LogId, wall_ms: u64, bytes: Vec<u8>) -> Entry {
    let command = Command {
        wall_ms,
        bytes: bytes.into(),
        ..Command::default()
    };
    Entry::new_normal(id, Proposal::Command(command).into())
}

/// The metadata of a snapshot that covers the entry at `index` of term 1.
pub(crate) fn meta(index: LogIndex) -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: Some(LogId::new_term_index(1, index)),
        ..SnapshotMeta::default()
    }
}
