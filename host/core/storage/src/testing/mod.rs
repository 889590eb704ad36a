//! Simulated disks that lose unsynced data, tear writes and fail.

#![cfg_attr(
    not(test),
    allow(dead_code, reason = "only this crate's own tests inject errors")
)]

mod backend;
#[cfg(feature = "testing")]
mod disk;
mod files;
mod maps;
#[cfg(test)]
mod samples;
#[cfg(test)]
mod seeds;

pub(super) use backend::{Fault, TestBackend};
#[cfg(feature = "testing")]
pub use disk::TestDisk;
pub(super) use files::TestFiles;
pub(super) use maps::TestFolder;
#[cfg(test)]
pub(super) use {samples::command, samples::meta, seeds::seeds};

/// Bytes that a disk writes completely or not at all.
const SECTOR: usize = 512;
/// The error numbers for a broken and a full disk.
const EIO: i32 = 5;
const ENOSPC: i32 = 28;
