//! The store in the host's map. [`layout`] says what is where.

mod blocks;
mod data;
mod garbage;
mod header;
mod hidden;
mod layout;
mod machine;
mod numbers;
mod record;
#[cfg(target_arch = "wasm32")]
mod report;
mod room;
mod rules;
mod wrapping;

pub use machine::{MapRestore, MapSnapshot, StoredStore};
pub use rules::{Rules, StoreWith};
pub use wrapping::KeyChange;
