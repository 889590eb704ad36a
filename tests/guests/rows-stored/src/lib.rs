//! A stored machine for tests: that of [`rkv_rows`], with each row as a pair of the host's map. It has the same name,
//! commands, replies, hash, events and snapshots, so the two can replace each other.
//!
//! `"refuse"`, `"panic"` and `"eat"` first count the command and add a row, which the host must undo. `break_writing`
//! and `break_reading` make the transfer fail. These exist only here, and count as commands like the others:
//!
//! | command | effect |
//! | --- | --- |
//! | `"hidden"` | increments a global of the instance and mixes it into the hash, as no machine may |
//! | `{"bad_timer":{"in_ms":N,"traps":T}}` | a timer on which `wake` writes and then panics while its `traps` < T |
//! | `{"refuse_adopt":true}` | `adopt` adds a row and refuses with [`REFUSED`](rkv_rows::REFUSED), until the same with `false` |
//!
//! The query `"write"` tries to set a key, which must trap. In a snapshot, a bad timer is an ordinary one, and
//! `refuse_adopt` is left out.
//!
//! | key | value |
//! | --- | --- |
//! | `customers/europe/orders/0000000000` | a row |
//! | `state` | the counts, the hash and the switches, as JSON |
//! | `timers/00000000000000001500` | a timer by its time: how often it traps, as JSON |

mod machine;
mod state;
mod transfer;

pub use machine::StoredRows;

rkv_fsm::export_portable!(StoredRows);
