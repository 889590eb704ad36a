//! Runs modules outside a live machine. Nothing here changes the state of a cluster.
//!
//! ```text
//! past/      the machines of a backup, which apply an archive's log
//! switch/    tries a switch in a node, with one deadline: the dry run and the check
//! dry_run/   compares a module with the active one, on copies of the state
//! check/     finds results that depend on batches, restarts or snapshots. Needs no cluster
//! store/     the script for a key-value store
//! rollback   reads the rollback state, and compares it with the present one
//! rule       runs a rule over the existing keys
//! sandbox    a module on a copy of a state
//! stop       the time limits of steps, and the end of work that nobody waits for
//! ```
//!
//! Each module uses only the modules listed below it.

pub mod check;
mod dry_run;
mod excerpt;
pub mod past;
mod rollback;
mod rule;
mod sandbox;
mod stop;
mod store;
mod switch;

pub use check::Check;
pub use dry_run::{Cause, DryRun};
pub use rkv_api::switch::Ground;
pub use rollback::{RollbackReader, rollback_plan};
pub use rule::{Survey, start_rule};
pub use switch::{Candidate, Extent, Options, TryError, try_switch};
