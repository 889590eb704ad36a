//! A module with its state. Knows neither the log nor the cluster: nodes, activations, dry runs and `rkvd fsm check`
//! give it commands, and get the same outcomes.
//!
//! ```text
//! memory/   State for modules that keep it in their heap, with the recovery from traps
//! stored/   State for modules that keep it in a map of the host, where each call is a transaction
//! saved     the bytes of a state, wherever they are
//! spool     bytes that need not survive the process
//! ```
//!
//! Every call needs a thread with [`rkv_wasm::THREAD_STACK_BYTES`] of stack.

mod error;
mod memory;
mod saved;
mod spool;
mod stored;
mod streak;

use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rkv_map::{Map, Maps, View};
use rkv_types::{Failure, Limits, TrapKind};
use rkv_wasm::{Context, Event, Module};

pub use error::{Refusal, StateError};
pub use memory::{Memory, Proof};
pub use saved::{CHUNK_BYTES, Chunks, Saved};
pub use stored::{ROLLBACK_MS, Stored, Switch, frozen_map};

/// A module with its state. After an error it must not be used.
pub trait State: Debug + Send {
    /// Applies commands in their order, and returns an outcome for at least one, and for none after the first that traps.
    /// That one is undone. A command fails exactly when it fails alone, however commands are cut into runs.
    fn apply(&mut self, run: &[Command], rules: Rules) -> Result<Vec<Outcome>, StateError>;

    /// Answers queries of one caller. One that traps fails by itself.
    fn query(
        &mut self,
        now: Context,
        caller: Option<&str>,
        queries: &[&[u8]],
    ) -> Result<Vec<Response>, StateError>;

    /// The present state, to be read while commands go on.
    fn freeze(&mut self) -> Result<Box<dyn Frozen>, StateError>;

    /// The present state, for another module. Whether the module traps on that is the same on every node.
    fn save(&mut self, rules: Rules) -> Result<Saved, StateError>;

    /// What it uses. Does not call the module.
    fn usage(&self) -> Usage;

    /// Itself, if it is a stored machine.
    fn stored(&mut self) -> Option<&mut Stored> {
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

    /// Tells that the snapshot is stored for good, so that what led to it can be forgotten.
    fn stored_as(&self, saved: Saved);

    /// The map of a stored machine, whose pairs are the pieces.
    fn map(&self) -> Option<View> {
        None
    }
}

/// What a [`Frozen`] state has next.
#[derive(Debug, PartialEq, Eq)]
pub enum Piece {
    /// At most [`CHUNK_BYTES`].
    Chunk(Vec<u8>),
    /// The chunks so far are void, and the first one follows again.
    Again,
    /// The snapshot is complete.
    End,
}

/// What a state runs with.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The module.
    pub module: Module,
    /// The limits of its activation.
    pub limits: Limits,
    /// A folder for files without a name. Without one, everything stays in memory.
    pub scratch: Option<Arc<Path>>,
    /// Where a stored machine gets a map that lasts. Without them, it gets one in the scratch folder.
    pub maps: Option<Maps>,
    /// The state machine, for log lines.
    pub machine: Option<Arc<str>>,
}

/// How limits are applied where that decides an outcome. The log says which rules hold, as all nodes must use the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    /// Everything must fit into the limits. Near them, the outcome depends on what else a node's heap contains.
    Legacy,
    /// Writing a state, and a command that has found no memory, get a heap of their own with room to spare. The fuel for
    /// writing and reading a state grows with it.
    Headroom,
    /// As [`Self::Headroom`]. In addition, the host's memory and work for a call of a stored machine are limited.
    Bounded,
}

/// Why a state is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Opening {
    /// The module takes it over, if it can within its limits, at this entry. That is the same on every node.
    Activation(Rules, Context),
    /// The module has written it. No outcome depends on this, so it gets all the room that it needs.
    Resumption,
}

impl Opening {
    fn rules(self) -> Rules {
        match self {
            Self::Activation(rules, _) => rules,
            Self::Resumption => Rules::Headroom,
        }
    }
}

/// Gives a module a saved state, or an empty one.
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
    /// Its place and time.
    pub context: Context,
    /// The user who sends it.
    pub caller: Option<String>,
    /// In the module's own encoding. Empty for a tick.
    pub bytes: Bytes,
    /// Whether the leader has found the disks short of space. Ignored by memory machines.
    pub pressure: DiskPressure,
}

/// How a stored machine applies a command while the disks are nearly full.
///
/// Deleting data can need more disk space instead of less, because a history or the rollback state keeps copies. Such
/// optional data is given up if the copies do not fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskPressure {
    /// The disks have room for any command.
    None,
    /// Once a call has written this many bytes, the module is told that its quota is zero, so that it discards optional
    /// data. The rollback state is given up if the command adds more than this to it.
    Room(u64),
    /// As a room of zero, and the command is undone if it grows the map.
    NoGrowth,
}

/// What a module answers to a command or a query.
pub type Response = Result<Vec<u8>, Failed>;

/// Why a command or query has no response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failed {
    /// The module returned an error.
    Refused(Failure),
    /// The module trapped, and the state is as before.
    Trapped(TrapKind),
}

/// What a command has led to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// For its sender.
    pub response: Response,
    /// For listeners.
    pub events: Vec<Event>,
}

/// What a state uses.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Linear memory, in bytes.
    pub memory_bytes: u64,
    /// When the module wants to run next, in steady time.
    pub wake_ms: Option<u64>,
    /// Fuel of all calls so far.
    pub fuel_burnt: u64,
    /// Whether the next call is probably short enough for a thread that has other work.
    pub is_fast: bool,
    /// How often the state was built again after a fault.
    pub rebuilds: u64,
    /// How long the last command took that had to be undone.
    pub recovery: Duration,
    /// `None` for a memory machine.
    pub map: Option<MapUsage>,
}

/// What the map of a stored machine has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MapUsage {
    /// The number of its pairs.
    pub pairs: u64,
    /// What they count as for the quota.
    pub used_bytes: u64,
    /// What the state from before the last activation takes, if the map has that.
    pub rollback_bytes: Option<u64>,
}
