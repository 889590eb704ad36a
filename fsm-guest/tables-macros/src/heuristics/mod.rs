//! Generates the notes and hooks for `heuristics` in `rkv-tables`. Like those checks, this code is best effort and frozen: every
//! refusal stays, none is added, and an old type does not need `#[data]`.

pub(crate) mod flattened;
pub(crate) mod notes;
pub(crate) mod untagged;
