//! Runs modules outside a live machine. Nothing here changes the state of a cluster.
//!
//! ```text
//! past/      the machines of a backup, which apply an archive's log
//! switch/    tries a switch in a node, with one deadline: the dry run and the check
//! replay/    runs one recorded call again, and lists the recent failures
//! dry_run/   compares a module with the active one, on copies of the state
//! check/     finds results that depend on batches, restarts or snapshots. Needs no cluster
//! store/     the script for a key-value store
//! calls_file runs a file of calls and expected answers
//! pairs      exports the raw pairs of a stored machine
//! rollback   reads the rollback state, and compares it with the present one
//! rule       runs a rule over the existing keys
//! sandbox    a module on a copy of a state
//! reservation the memory for modules beside the live machines
//! stop       the time limits of steps, and the end of work that nobody waits for
//! ```
//!
//! Each module uses only the modules listed below it.

pub mod calls_file;
pub mod check;
mod dry_run;
mod excerpt;
mod pairs;
pub mod past;
pub mod replay;
mod reservation;
mod rollback;
mod rule;
mod sandbox;
mod stop;
mod store;
mod switch;
#[cfg(test)]
mod testing;

pub use check::Check;
pub use dry_run::{Cause, DryRun};
pub use pairs::RawPairs;
pub use reservation::TryError;
pub use rkv_api::switch::Ground;
pub use rollback::{RollbackReader, rollback_plan};
pub use rule::{Survey, start_rule};
pub use switch::{Candidate, Extent, Options, try_switch};
