//! The bundled state machine: a key-value store with etcd's data model, and a few additions.
//!
//! - One **revision** for the whole store. It grows by one with each command that changes something, and
//!   all changes of a command have the same one.
//! - **Transactions** compare, and then do one list of operations or the other.
//! - **Leases** delete their keys when they are not renewed in time.
//! - The **history** of the last revisions answers watches and reads of older states. It is limited.
//! - Each change emits an **event** with its key and no data.
//!
//! The rules exist once, over a trait of the data. [`Store`] has the data in the module's heap, and is what
//! this package exports. [`StoredStore`] has them in the host's map, and `rkv-kv-stored` exports it.
//!
//! To add rules of its own, a module implements [`Rules`], as `examples/quota` does, or wraps either store by hand. It
//! disables the feature `component`, because a component has only one state machine.

mod answer_size;
mod change;
mod commands;
mod data;
mod deletes;
mod expiry;
mod heap;
mod history;
mod key;
mod key_range;
mod lease;
mod pace;
mod protocol;
mod queries;
mod range;
mod record;
mod restore;
mod snapshot;
mod stored;
mod txn;
mod txn_check;
mod varint;
mod watch;
mod writes;

pub use heap::{Store, StoreRecords, StoreRestore};
pub use key::Key;
pub use protocol::SCHEMA;
pub use stored::{KeyChange, MapRestore, MapSnapshot, Rules, StoreWith, StoredStore};
// A store with rules needs no other dependency.
pub use {rkv_fsm as sdk, rkv_kv_api as api};

#[cfg(feature = "component")]
rkv_fsm::export!(Store);
