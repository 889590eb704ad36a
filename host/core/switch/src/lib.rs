//! Changes what a machine runs.
//!
//! A *switch* adds, activates, resets, rolls back, restores or removes. The leader takes every switch through the same
//! four steps, whichever client has asked for it:
//!
//! 1. **Plan** (`plan`). Compute once what will run, with which limits, and on which state. A plan that changes nothing ends
//!    here with success, so a repeated request is harmless.
//! 2. **Try** (`trial`) exactly that plan, on copies, within one deadline. No lock is held meanwhile, so a rollback never
//!    waits for the trial of another request.
//! 3. **Commit** (`commit`) one entry, if this node has led since the plan, and no other switch has come in between. Before
//!    that, `keeping` makes sure that there is room for what the switch replaces.
//! 4. **Set aside.** Every node applies the entry, and what the switch would discard becomes a
//!    [kept state](rkv_machine::KeptState) of the machine, as of the entry's own index. So no write that arrives during
//!    the first three steps is lost. `kept` lists these states, and ends them.
//!
//! Only `force` lets a switch go on without keeping a state.

mod commit;
mod error;
mod from_snapshot;
mod keeping;
mod kept;
mod limits;
mod modules;
mod plan;
mod request;
mod switches;
mod trial;
mod voters;

pub use error::{Conflict, Objected, Refused, Relation, SwitchError};
pub use kept::{Which, kept_states};
pub use limits::{QUOTA_FLAG, largest_quota, quota_for_memory};
pub use modules::{ModuleInfo, Modules};
pub use request::{Checks, REPLAYED_COMMANDS, Request, Switch, WantedLimits};
pub use switches::Switches;
