//! Checks that guess what serde does with a type, to refuse a write or an activation that would lose or change a value.
//!
//! **Safety is promised for a closed list:** the types and declarations that TypeScript's `t` can express, and their equivalents in
//! Rust. `host/schema/tests/histories` tests that list. Everything else (`flatten`, `untagged`, `try_from`, `with`, `skip*`, custom keys
//! of maps) is checked as best effort. These checks cannot become complete, because `Deserialize` and `From` are arbitrary code.
//!
//! **They are therefore frozen.** Every refusal stays, and none is added. A further gap is a known limit, not a bug. An old type does not
//! need `#[data]`. The same holds for `heuristics` in the macros, and for `shape::{flattened, skipped}`, which are part of the stored
//! shapes.
//!
//! The checks depend on details of serde and schemars, so a new service gets the lock file with which they were tested.

pub(crate) mod ambiguous;
mod applicable;
pub(crate) mod earlier_maps;
pub(crate) mod flattened_names;
pub(crate) mod flattened_options;
pub(crate) mod flattened_reader;
pub(crate) mod lost;
pub(crate) mod lost_in_conversion;
pub(crate) mod map_keys;
pub(crate) mod notes;
mod passed_over;
pub(crate) mod readers;
pub(crate) mod strict;
pub(crate) mod untagged;
pub(crate) mod watched;
