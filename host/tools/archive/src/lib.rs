//! An archive: backups of a cluster, its *bases*, and the committed log after them. `docs/reference/formats.md` has the format.
//!
//! ```text
//! place, s3   read, write, list and delete objects
//! catalog     finds the base and the segments for a moment, among the clusters of a place
//! history     the objects of one cluster: their unbroken spans, and what may be deleted
//! timeline    corrects the times that contradict the order of the log
//! backup      tells which state a backup has
//! segment     finds the last entry of a segment
//! object      the bytes of an object
//! name        the names of objects, which have all that is needed to plan a restore
//! ```
//!
//! This crate applies neither a backup nor a log entry. `rkvd` does.

mod backup;
mod catalog;
mod history;
mod name;
mod object;
mod place;
mod s3;
mod segment;
mod timeline;

pub use backup::BackupState;
pub use catalog::{Catalog, Moment, NoMoment, Way};
pub use history::{End, History, Span};
pub use name::{Base, Name, Origin, PART_BYTES, Point, Segment, time_text};
pub use object::Damage;
pub use place::{Error, Place, now_ms};
pub use segment::last_entry_hash;
