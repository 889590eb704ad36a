//! Compiles and runs state machines that are WebAssembly components. Does not depend on Raft,
//! storage or HTTP.
//!
//! ```text
//! bytes --Engine::load--> Module --instantiate--> Instance --apply, query, snapshot, restore
//!                       ModuleError                        Fault
//!                              --instantiate_stored--> StoredInstance --adopt, apply, wake, query, on a map
//! ```
//!
//! All nodes must compute the same state from the same log, whatever the module does. `engine.rs`
//! has the settings for that, and [`Fault`] separates errors that happen on every node from those
//! of one node.

mod bindings;
mod cache;
mod engine;
mod instance;
mod limits;
mod messages;
mod module;
mod stored;
mod thread;
mod trap;
mod values;

pub use engine::{Engine, EngineError, INTERFACE, WASMTIME_VERSION};
pub use instance::{Allowance, Instance, MAX_RESPONSE_BYTES, Restore, Snapshot};
pub use messages::{Message, Messages};
pub use module::{MAX_MODULE_BYTES, Module, ModuleError};
pub use stored::{
    Access, Called, Halt, Lent, MAX_WRITTEN_BYTES, STORED_INTERFACE, StoredInstance, Transferring,
};
pub use thread::{
    THREAD_STACK_BYTES, has_guest_stack, mark_guest_stack, on_guest_stack, with_guest_stack,
};
pub use trap::Fault;
pub use values::{ApplyEntry, Context, Event, Outcome};
