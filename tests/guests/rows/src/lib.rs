//! A state machine for tests: a table of rows, with answers that reveal a lost, doubled or reordered command. It is an
//! ordinary [`JsonMachine`](rkv_fsm::json::JsonMachine), so its snapshots cost the memory and fuel that those of users do.
//!
//! | command | effect |
//! | --- | --- |
//! | `"note"` | is only counted |
//! | `{"add":{"rows":N}}` | adds N rows with values of 8 bytes. The default fuel suffices for 100,000 |
//! | `{"add":{"rows":N,"bytes":B}}` | the same with values of B bytes, which fills the memory faster |
//! | `{"remove":{"rows":N}}` | removes the N oldest rows, or all |
//! | `{"answer":{"bytes":N}}` | the reply also has `"padding"`, a text of N bytes |
//! | `{"timer":{"in_ms":N}}` | starts a timer of N ms of steady time |
//! | `{"break_writing":true}` | writing a snapshot traps, until the same with `false` |
//! | `{"break_reading":true}` | the snapshots that it writes cannot be read, until the same with `false` |
//! | `"refuse"` | is refused with the code [`REFUSED`] |
//! | `"panic"` | is counted, then traps; the host must undo that |
//! | `"eat"` | is counted, then allocates memory until that fails |
//!
//! The reply to a command, and the answer to the query `"summary"`, is `{"count":3,"hash":123,"rows":0,"fired":0}`:
//! the number of commands that took effect, a running hash, the number of rows, and that of timers that have fired. The
//! hash takes in the index, seed, steady time and caller of each such command, and the time of each timer that fires.
//! The query `"panic"` traps.

mod rows;
pub mod rules;
mod switches;

pub use rows::{Command, Query, Rows};
pub use rules::{REFUSED, Summary};

#[cfg(feature = "component")]
rkv_fsm::export!(Rows);
