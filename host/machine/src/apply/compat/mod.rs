//! Code that only memory machines need. A stored machine hands its map to the next module, and is never
//! replayed.

mod from_snapshot;

pub(crate) use from_snapshot::left_out_after;
