//! A module with its state. This crate knows neither the log nor the cluster. Nodes, activations, dry runs and
//! `rkvd fsm check` all apply commands through it, and so get the same outcomes.
//!
//! ```text
//! memory/   State for modules that keep it in their heap, with the recovery from traps
//! stored/   State for modules that keep it in a map of the host, where each call is a transaction
//! key_rules/ the rules on keys that run beside a store
//! incidents the calls that trap or throw
//! rules     what the log versions decide differently
//! saved     a saved state, independent of where its bytes are stored
//! spool     temporary storage for bytes
//! ```
//!
//! Every call needs a thread with [`rkv_wasm::THREAD_STACK_BYTES`] of stack.

mod active_calls;
mod error;
mod incidents;
mod key_rules;
mod memory;
mod rules;
mod saved;
mod spool;
mod stored;
#[cfg(test)]
mod testing;

use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rkv_map::{Map, Maps, View};
use rkv_types::{Failure, Limits, TrapKind};
use rkv_wasm::{Context, Event, Module};

pub use active_calls::{ActiveCalls, Failing};
pub use error::{Refusal, StateError};
pub use incidents::{Incident, Incidents, is_exception};
pub use key_rules::{KeyRule, Progress, Scanned, Violation};
pub use memory::{History, Memory, Proof, fuel_with_slack};
pub use rkv_schema::EXCEPTION;
pub use rules::Rules;
pub use saved::{CHUNK_BYTES, Chunks, Saved};
pub use stored::{
    Accounts, Call, CallTotals, Calls, EDITOR, Edit, Edits, Effects, HELD, ROLLBACK_MS, Recording,
    Step, Stored, Switch, frozen_map, function_of, read_portable,
};

/// A module with its state. Must not be used after a method has returned an error.
pub trait State: Debug + Send {
    /// Applies commands in order. Returns outcomes for at least one command, and stops after the first command that
    /// traps, which is undone. A command fails exactly when it would fail on its own, regardless of how commands are
    /// grouped into runs.
    fn apply(&mut self, run: &[Command], rules: Rules) -> Result<Vec<Outcome>, StateError>;

    /// Answers one caller's queries. A query that traps does not affect the others.
    fn query(
        &mut self,
        now: Context,
        caller: Option<&str>,
        queries: &[&[u8]],
    ) -> Result<Vec<Response>, StateError>;

    /// Freezes the current state, so that it can be read while more commands are applied.
    fn freeze(&mut self) -> Result<Box<dyn Frozen>, StateError>;

    /// Saves the current state for another module. Whether the module traps during the save is the same on every node.
    fn save(&mut self, rules: Rules) -> Result<Saved, StateError>;

    /// The current resource usage. Does not call the module.
    fn usage(&self) -> Usage;

    /// The statistics of the calls.
    fn calls(&self) -> Arc<Calls>;

    /// The calls that trap or throw.
    fn incidents(&mut self) -> &mut Incidents;

    /// Downcasts to a stored machine. `None` for a memory machine.
    fn stored(&mut self) -> Option<&mut Stored> {
        None
    }

    /// Downcasts to a memory machine. `None` for a stored machine.
    fn memory(&mut self) -> Option<&mut Memory> {
        None
    }

    /// The map of a stored machine.
    fn map(&self) -> Option<&Map> {
        None
    }
}

/// A state as it was at one moment. Outlives its [`State`].
pub trait Frozen: Debug + Send {
    /// The next piece of the module's snapshot.
    fn read(&mut self) -> Result<Piece, StateError>;

    /// Reports that the snapshot is durably stored as `saved`, so that the commands before it can be dropped.
    fn stored_as(&self, saved: Saved);

    /// The map of a stored machine, whose pairs are the pieces.
    fn map(&self) -> Option<View> {
        None
    }
}

/// The result of one read from a [`Frozen`] state.
#[derive(Debug, PartialEq, Eq)]
pub enum Piece {
    /// At most [`CHUNK_BYTES`].
    Chunk(Vec<u8>),
    /// Discard the chunks so far: the snapshot starts over with its first chunk.
    Again,
    /// The snapshot is complete.
    End,
}

/// The module and the resources that a state runs with.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The module.
    pub module: Module,
    /// The limits from the module's activation.
    pub limits: Limits,
    /// A folder for anonymous temporary files. If `None`, everything stays in memory.
    pub scratch: Option<Arc<Path>>,
    /// Where a stored machine creates its persistent map. If `None`, it uses a temporary map in the scratch folder.
    pub maps: Option<Maps>,
    /// The name of the state machine, for tracing.
    pub machine: Option<Arc<str>>,
}

/// Why a state is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Opening {
    /// The module takes over the state at this entry, if it can within its limits. The outcome is the same on every
    /// node.
    Activation(Rules, Context),
    /// The module resumes from a state that it wrote itself. No outcome depends on this, so the module gets extra
    /// memory and fuel.
    Resumption,
}

impl Opening {
    fn rules(self) -> Rules {
        match self {
            Self::Activation(rules, _) => rules,
            Self::Resumption => Rules::NEWEST,
        }
    }
}

/// Starts a module on a saved state, or on an empty state.
pub fn open(
    setup: Setup,
    saved: Option<Saved>,
    opening: Opening,
) -> Result<Box<dyn State>, StateError> {
    if setup.module.description().stored {
        return Ok(Box::new(Stored::open(setup, saved, opening)?));
    }
    let saved =
        saved.map(|saved| stored::for_memory(saved, setup.limits.memory_bytes, opening.rules()));
    Ok(Box::new(Memory::open(setup, saved.transpose()?, opening)?))
}

/// A command with everything that its outcome may depend on besides the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// The command's position in the log, and its time.
    pub context: Context,
    /// The seed of the timers that a stored machine runs before the command. `None` if they share the command's seed, as
    /// before log version 12.
    pub timer_seed: Option<u64>,
    /// The user who sent the command.
    pub caller: Option<String>,
    /// In the module's own encoding. Empty for a tick.
    pub bytes: Bytes,
    /// Whether the leader has found the disks short of space. Ignored by memory machines.
    pub pressure: DiskPressure,
}

impl Command {
    /// See [`rkv_wasm::ApplyEntry::salt`]. It has both seeds, because a call sees one of them, and may reveal that.
    fn salt(&self) -> u128 {
        u128::from(self.timer_seed.unwrap_or_default()) << 64 | u128::from(self.context.seed)
    }
}

/// How a stored machine applies a command while the disks are nearly full.
///
/// Deleting data can need more disk space instead of less, because a history or the rollback state keeps copies. Such
/// optional data is dropped if the copies do not fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskPressure {
    /// The disks have room for any command.
    None,
    /// Once a call has written this many bytes, the module is told that its quota is zero, so that it discards optional
    /// data. The rollback state is dropped if the command adds more than this many bytes to it.
    Room(u64),
    /// Like `Room`, and the command is undone if it grows the map by more than this many bytes.
    LimitedGrowth(u64),
}

/// A module's response to a command or a query.
pub type Response = Result<Vec<u8>, Failed>;

/// Why a command or query has no response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failed {
    /// The module returned an error.
    Refused(Failure),
    /// The module trapped, and the state is as before.
    Trapped(TrapKind),
}

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// The response for the client.
    pub response: Response,
    /// The events for listeners.
    pub events: Vec<Event>,
}

/// The resource usage of a state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Linear memory, in bytes.
    pub memory_bytes: u64,
    /// When the module wants to run next, in steady time.
    pub wake_ms: Option<u64>,
    /// Fuel of all calls so far.
    pub fuel_burnt: u64,
    /// How often the state was rebuilt after a fault.
    pub rebuilds: u64,
    /// The duration of the last command that had to be undone.
    pub recovery: Duration,
    /// `None` for a memory machine.
    pub map: Option<MapUsage>,
    /// The steps that rules have taken through existing keys and old private pairs.
    pub rule_steps: u64,
    /// The number of rules that have failed to read the existing keys.
    pub failed_rules: usize,
}

/// The size of a stored machine's map.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MapUsage {
    /// The number of pairs.
    pub pairs: u64,
    /// The bytes that count towards the quota.
    pub used_bytes: u64,
    /// The size of the rollback states in bytes, if the map contains any.
    pub rollback_bytes: Option<u64>,
}
