//! A replicated service from tables and functions. `docs/tables.md` of rkv is the manual.
//!
//! ```
//! use rkv_tables::prelude::*;
//!
//! #[table(notes)]
//! pub struct Note {
//!     #[key]
//!     id: u64,
//!     #[index]
//!     author: String,
//!     text: String,
//! }
//!
//! pub struct Notes;
//!
//! #[service(tables(Note))]
//! impl Notes {
//!     /// A command: one transaction, which an error or a panic undoes.
//!     pub fn add(tx: &mut Tx, text: String) -> Result<u64> {
//!         let id = tx.next_id();
//!         tx.insert(&Note { id, author: tx.caller(), text })?;
//!         Ok(id)
//!     }
//!
//!     /// A query.
//!     pub fn mine(db: &Db, after: Option<Cursor>) -> Result<Page<Note>> {
//!         db.find(Note::BY_AUTHOR, db.caller())?.page(after, 100)
//!     }
//! }
//!
//! # fn main() -> Result<()> {
//! let mut test = rkv_tables::Test::<Notes>::new();
//! test.user("ann").run(|tx| Notes::add(tx, "hello".to_owned()))?;
//! assert_eq!(test.read(|db| Notes::mine(db, None))?.items.len(), 1);
//! assert_eq!(test.user("bob").read(|db| Notes::mine(db, None))?.items.len(), 0);
//! # Ok(())
//! # }
//! ```

mod adopt;
mod call;
mod columns;
mod db;
mod definition;
mod jobs;
mod key;
mod layout;
mod machine;
mod row;
mod rows;
mod schema;
mod shape;
#[cfg(not(target_arch = "wasm32"))]
mod testing;
mod timers;
mod tx;
mod values;

pub use db::Db;
pub use definition::{Event, Index, Service, Table};
pub use key::{KeyPart, Like, Parts, Prefix};
pub use machine::Machine;
pub use rkv_fsm::{self, Failure, log};
pub use rkv_tables_macros::{data, service, table};
pub use rows::{Page, Rows};
#[cfg(not(target_arch = "wasm32"))]
pub use testing::Test;
pub use tx::Tx;
pub use values::{Cursor, Finite, Steady};
pub use {schemars, serde, serde_json};

/// What a service needs.
pub mod prelude {
    pub use std::time::Duration;

    pub use crate::{
        Cursor, Db, Failure, Finite, Page, Result, Steady, Tx, data, refuse, service, table,
    };
}

/// The codes of the errors that tables return. Those of a service begin at [`FIRST_OWN`](failure::FIRST_OWN).
pub mod failure {
    pub use rkv_fsm::failure::{FIRST_OWN, FOREIGN_SNAPSHOT, MALFORMED};

    /// Another row has this key, or this value of a unique index.
    pub const DUPLICATE: u32 = 6;
    /// There is no row with this key.
    pub const NOT_FOUND: u32 = 7;
    /// The index is still being built.
    pub const BUILDING: u32 = 8;
    /// A key, or an entry of an index, would have more than 4 KiB.
    pub const TOO_LONG: u32 = 9;
}

/// What the macros write refers to this.
#[doc(hidden)]
pub mod generated {
    pub use crate::call::{Outcome, arguments, reply};
    pub use crate::definition::{
        Call, Definition, Former, IndexInfo, Layout, TableInfo, Timer, inline, referenced,
    };
    pub use crate::key::pack_variant;
}

/// The result of a command or query.
pub type Result<T, E = Failure> = std::result::Result<T, E>;

/// Refuses a command or query. The client gets the code and the message, and the command's writes are undone.
///
/// # Errors
///
/// Always.
pub fn refuse<T>(code: u32, message: impl Into<String>) -> Result<T> {
    let message = message.into();
    Err(Failure { code, message })
}
