//! SDK for rkv state machines in Rust.
//!
//! rkv replicates a log of commands and runs a WebAssembly component on it on every node. This
//! crate turns a type that implements [`StateMachine`] into such a component:
//!
//! ```
//! use rkv_fsm::{Context, Description, Events, Failure, Restore, Snapshot, StateMachine};
//!
//! /// Counts its commands.
//! #[derive(Default)]
//! struct Counter(u64);
//!
//! impl StateMachine for Counter {
//!     type Snapshot = Unread;
//!     type Restore = Bytes;
//!
//!     fn describe() -> Description {
//!         Description {
//!             name: "counter".to_owned(),
//!             version: env!("CARGO_PKG_VERSION").to_owned(),
//!             schema: 1,
//!             reads_schemas: vec![1],
//!             protocols: vec![],
//!         }
//!     }
//!
//!     fn apply(&mut self, _: &Context, _: Vec<u8>, _: &mut Events) -> Result<Vec<u8>, Failure> {
//!         self.0 += 1;
//!         Ok(self.0.to_le_bytes().to_vec())
//!     }
//!
//!     fn query(&self, _: &Context, _: Vec<u8>) -> Result<Vec<u8>, Failure> {
//!         Ok(self.0.to_le_bytes().to_vec())
//!     }
//!
//!     fn freeze(&self) -> Unread {
//!         Unread(self.0.to_le_bytes().to_vec())
//!     }
//!
//!     fn restore(_: Description) -> Result<Bytes, Failure> {
//!         Ok(Bytes::default())
//!     }
//! }
//!
//! struct Unread(Vec<u8>);
//!
//! impl Snapshot for Unread {
//!     fn read(&mut self, max_bytes: usize) -> Vec<u8> {
//!         self.0.drain(..max_bytes.min(self.0.len())).collect()
//!     }
//! }
//!
//! #[derive(Default)]
//! struct Bytes(Vec<u8>);
//!
//! impl Restore for Bytes {
//!     type Machine = Counter;
//!
//!     fn write(&mut self, chunk: &[u8]) -> Result<(), Failure> {
//!         self.0.extend_from_slice(chunk);
//!         Ok(())
//!     }
//!
//!     fn finish(self) -> Result<Counter, Failure> {
//!         match self.0.try_into() {
//!             Ok(bytes) => Ok(Counter(u64::from_le_bytes(bytes))),
//!             Err(_) => Err(Failure { code: 1, message: "not eight bytes".to_owned() }),
//!         }
//!     }
//! }
//!
//! rkv_fsm::export!(Counter);
//!
//! let mut counter = Counter::default();
//! rkv_fsm::testing::apply(&mut counter, rkv_fsm::testing::context(1), b"count").response.unwrap();
//! let bytes = rkv_fsm::testing::snapshot(&counter, 3);
//! let restored: Counter = rkv_fsm::testing::restore(&bytes, 5).unwrap();
//! assert_eq!(restored.0, 1);
//! ```
//!
//! Build the crate as a `cdylib` for `wasm32-unknown-unknown`, and convert it to a component with
//! `wasm-tools component new`.
//!
//! - [`testing`] runs a state machine in native tests, as nodes would.
//! - With the feature `serde`, `serde_state` takes snapshots of any serde type, and `json` provides
//!   JSON commands.
//! - For large states, write [`Records`] and use [`Chunks`] and [`Reassembly`].
//! - A [`rule`] judges the changes of keys in the store.
//! - A [`stored`] machine keeps its state in a map on the host's disk instead of its own memory.

mod chunks;
mod events;
mod machine;
mod settings;
mod words;

#[doc(hidden)]
pub mod bindings;
#[doc(hidden)]
pub mod export;
pub mod failure;
#[cfg(feature = "serde")]
pub mod json;
#[cfg(feature = "serde")]
mod located;
pub mod log;
#[cfg(target_arch = "wasm32")]
#[doc(hidden)]
pub mod random;
pub mod rule;
#[cfg(feature = "serde")]
pub mod serde_state;
pub mod stored;
pub mod testing;

pub use bindings::rkv::fsm::types::{
    Applied, Context, Description, Entry, Event, Failure, Outcome,
};
pub use chunks::{Chunks, Reassembly, Records};
pub use events::Events;
pub use machine::{Restore, Snapshot, StateMachine, check_readable};
pub use settings::setting;
pub use words::is_equal;
