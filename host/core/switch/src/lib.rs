//! Changes what a machine runs.
//!
//! A *switch* adds, activates, resets, rolls back, restores or removes. It is one entry in the log, so every node changes
//! the module between the same two commands, and no write is lost or applied twice. The leader takes every switch through
//! the same four steps, whichever client has asked for it.
//!
//! # The path of a switch
//!
//! Follow `rkv machine ship NAME FILE`. It first sends the module to `POST /fsm/modules`, and [`Modules::upload`] puts the module
//! into the log in pieces. Each node stores the module and compiles it in the background. Nothing runs it yet.
//!
//! Then comes `POST /machines/NAME/activate`. A follower passes that request to the leader, where `rkv_server`'s
//! `http::machines::activation` makes a [`Request`] of it, and calls [`Switches::switch`]:
//!
//! 1. **Plan** (`plan`). Compute once what will run, with which limits, and on which state. A plan that changes nothing ends
//!    here with success, so a repeated request is harmless. An impossible one is a [`Conflict`]. `voters` waits until a
//!    majority has the module ready.
//! 2. **Try** (`trial`) exactly that plan, within one deadline. `rkv_trial` lets the module take over a copy of the state, and
//!    compares its results for recent commands with those of the active module. Findings that the client has not confirmed
//!    end the switch as [`Objected`]. No lock is held meanwhile, so a rollback never waits for the trial of another request.
//! 3. **Commit** (`commit`) one entry, once `keeping` has found room for what the switch replaces. The node must have led
//!    since the plan. If another switch has come in between, the request begins again at step 1. *Until this entry, a
//!    failure has changed nothing.* The entry travels like any [write](rkv_raft#the-path-of-a-write).
//! 4. **Set aside.** On every node, `Machine::activate` of `rkv_machine` starts the new module, and gives it the map, or the
//!    snapshot of the old instance. If the module refuses the state or traps, it does so on every node: the old module stays
//!    active, and the client gets [`Refused`]. Otherwise, what the switch would discard becomes a
//!    [kept state](rkv_machine::KeptState) of the machine, as of the entry's own index. So no write that arrives during the
//!    first three steps is lost. `kept` lists these states, and ends them.
//!
//! A rollback takes the same path with the previous module. Only `force` lets a switch go on without keeping a state. `rules`
//! takes the changes of the rules on keys through the same steps.

mod commit;
mod error;
mod from_snapshot;
mod keeping;
mod kept;
mod limits;
mod modules;
mod plan;
mod request;
mod rules;
mod switches;
mod trial;
mod voters;

pub use error::{Conflict, Objected, Refused, Relation, SwitchError};
pub use kept::{Which, kept_states};
pub use limits::{QUOTA_FLAG, largest_quota, quota_for_memory};
pub use modules::{ModuleInfo, Modules};
pub use request::{Checks, REPLAYED_COMMANDS, Request, Switch, WantedLimits};
pub use rules::{Grants, RuleError, RuleModule, RuleRequest, RuleSwitch};
pub use switches::Switches;
