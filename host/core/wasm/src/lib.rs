//! Compiles and runs state machines that are WebAssembly components. Does not depend on Raft,
//! storage or HTTP.
//!
//! ```text
//! bytes --Engine::load--> Module --instantiate--> Instance --apply, query, snapshot, restore
//!                       ModuleError                        Fault
//!                              --instantiate_stored--> StoredInstance --adopt, apply, wake, query, on a map
//!                              --instantiate_rule--> RuleInstance --check, on a part of the store's map
//! ```
//!
//! All nodes must compute the same state from the same log, whatever the module does. `settings.rs`
//! has the settings for that, and [`Fault`] separates errors that happen on every node from those
//! of one node.

mod access;
mod bindings;
mod cache;
mod engine;
mod instance;
mod limits;
mod messages;
mod module;
mod output;
mod precompiled;
mod probation;
mod refusal;
mod rule;
mod script;
mod settings;
mod stack;
mod stored;
mod thread;
mod trace;
mod trap;
mod values;
mod wasi;

pub use access::{Access, MAX_WRITTEN_BYTES};
pub use bindings::INTERFACE;
pub use engine::{Engine, EngineError, compile_input};
pub use instance::{Allowance, Instance, Restore, Snapshot};
pub use limits::MAX_RESPONSE_BYTES;
pub use messages::{Message, Messages};
pub use module::{MAX_MODULE_BYTES, Module};
pub use precompiled::Precompiled;
pub use probation::offer_compiler;
pub use refusal::ModuleError;
pub use rule::{
    Cause, Change, Report, Reports, RuleInstance, Scope, Touch, TouchKind, Touches, Traits,
    Version, Window,
};
pub use settings::WASMTIME_VERSION;
pub use stack::is_frame;
pub use stored::{Called, Halt, Lent, STORED_INTERFACE, StoredInstance, Transferring};
pub use thread::{THREAD_STACK_BYTES, mark_guest_stack, on_guest_stack, with_guest_stack};
pub use trace::{Range, Reads, Written};
pub use trap::Fault;
pub use values::{ApplyEntry, Context, Event, Outcome};
pub use wasi::machine_secret;
