//! Code that only memory machines need. A stored machine hands its map to the next module, and is
//! never replayed.

mod from_snapshot;
