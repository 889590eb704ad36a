//! What leaves a node to be restored later: backups, snapshots for etcd, and pages of the log for an archive.

mod committed;
mod file;

pub use committed::{LogPage, PageError, Position};
pub use file::{BackupError, BackupFile, Backups};
