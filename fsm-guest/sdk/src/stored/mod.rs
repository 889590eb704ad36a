//! Stored machines: state machines whose state is an ordered [`Map`] that the host keeps on disk.
//!
//! Each call is a transaction, which a [`Failure`](crate::Failure) or a panic undoes. The state can be
//! larger than memory, and needs no code for snapshots.
//!
//! ```
//! use rkv_fsm::stored::testing::Host;
//! use rkv_fsm::stored::{Map, StoredMachine};
//! use rkv_fsm::{Context, Description, Events, Failure, testing};
//!
//! /// Registers names. Each can be registered once.
//! struct Names;
//!
//! impl StoredMachine for Names {
//!     fn describe() -> Description {
//!         Description {
//!             name: "names".to_owned(),
//!             version: env!("CARGO_PKG_VERSION").to_owned(),
//!             schema: 1,
//!             reads_schemas: vec![1],
//!             protocols: vec![],
//!         }
//!     }
//!
//!     fn apply(map: &mut Map, now: &Context, name: Vec<u8>, _: &mut Events) -> Result<Vec<u8>, Failure> {
//!         if map.get(&name).is_some() {
//!             return Err(Failure { code: 10, message: "the name is taken".to_owned() });
//!         }
//!         map.set(&name, now.index.to_string().as_bytes());
//!         Ok(Vec::new())
//!     }
//!
//!     fn query(map: &Map, _: &Context, name: Vec<u8>) -> Result<Vec<u8>, Failure> {
//!         Ok(map.get(&name).unwrap_or_default())
//!     }
//! }
//!
//! rkv_fsm::export_stored!(Names);
//!
//! let mut host = Host::<Names>::new();
//! assert!(host.apply(testing::context(1), "ann").response.is_ok());
//! assert!(host.apply(testing::context(2), "ann").response.is_err());
//! assert_eq!(host.query(&testing::context(2), "ann").unwrap(), b"1");
//! ```
//!
//! - [`testing`] runs a stored machine in native tests, as the host would.
//! - With the feature `serde`, `json` provides JSON commands.
//! - A [`Portable`] machine can take turns with one that keeps its state in memory.
//! - A [`Migration`] rewrites a large map in steps.

#[cfg(target_arch = "wasm32")]
mod imported;
mod machine;
mod map;
mod migration;
#[cfg(not(target_arch = "wasm32"))]
mod native;
mod scan;
mod transfer;

#[doc(hidden)]
pub mod bindings;
#[doc(hidden)]
#[cfg(target_arch = "wasm32")]
pub mod export;
#[cfg(feature = "serde")]
pub mod json;
#[cfg(not(target_arch = "wasm32"))]
pub mod testing;

pub use bindings::rkv::stored::state::{Page, Space, Span};
pub use machine::{StoredMachine, check_adoptable};
pub use map::Map;
pub use migration::Migration;
pub use scan::Scan;
pub use transfer::{Portable, Restore, Snapshot};
