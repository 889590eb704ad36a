//! Converts between the snapshot files of etcd and the snapshots of the store (`rkv_kv_api::snapshot`). Both directions
//! stream, and sort in temporary files.
//!
//! ```text
//! import, export   the conversion of keys, history and leases
//! file             recognises a file, and checks all of it
//! wal              finds writes in etcd's log that its database lacks
//! users            the conversion of users and roles
//! envelope         the parts of a file after the database: rkv's own backup, and the checksum
//! schema           etcd's buckets, keys and messages
//! bolt/            the pages of a bbolt database
//! sorter           an ordered map in a temporary file
//! ```

mod bolt;
mod envelope;
mod error;
mod export;
mod file;
#[doc(hidden)]
pub mod fuzz;
mod import;
mod schema;
mod sorter;
#[cfg(test)]
mod tests;
mod users;
mod wal;

pub use bolt::Source;
pub use error::Error;
pub use export::{Export, Now};
pub use file::{Checked, EtcdFile};
pub use import::{Counts, Import};
pub use users::without_bcrypt;
pub use wal::{ETCD_LOG, first_write_after};

/// The folder that has all files of etcd in its data directory. Only its owner can look into it.
pub const ETCD_FOLDER: &str = "member";

/// The path of the database in [`ETCD_FOLDER`].
pub const ETCD_DATABASE: &str = "snap/db";
