//! Why a state cannot be opened, written or used.

use std::io;

use rkv_map::MapError;
use rkv_types::{Failure, TrapKind};
use rkv_wasm::{Fault, Halt};

use crate::Failed;

/// Why a state cannot be opened, written or used.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// The module does not accept a state.
    #[error("the module cannot read its state: {}", .0.failure().message)]
    Unreadable(Refusal),
    /// The module trapped while it wrote its state.
    #[error("{0}")]
    Unwritable(TrapKind),
    /// A failure that may be specific to this node, such as a trap on a command that had succeeded before.
    #[error("{0}")]
    Node(Fault),
    /// A rebuild has given other results for the commands up to this log index than the module gave before.
    #[error(
        "the module gave other results when it ran the commands up to log index {0} again than it gave the first time"
    )]
    Changed(u64),
    /// A saved state or the commands after it cannot be read.
    #[error(transparent)]
    Disk(io::Error),
    /// The map of a stored machine is damaged, or cannot be written.
    #[error(transparent)]
    Map(#[from] MapError),
}

/// Why a module does not accept a state. With the same limits, the reason is the same on every node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// The module returned an error.
    Failure(Failure),
    /// The module trapped, or ran out of memory.
    Fault(Fault),
    /// The module's description differs from its description at upload.
    Description,
}

impl Refusal {
    /// The reply to an activation. The texts are part of the digest that nodes compare, so they must not change.
    pub fn failure(&self) -> Failure {
        let message = match self {
            Self::Failure(failure) => return failure.clone(),
            Self::Fault(fault) => fault.to_string(),
            Self::Description => {
                "the module describes itself otherwise than at its upload".to_owned()
            }
        };
        Failure { code: 0, message }
    }
}

impl From<io::Error> for StateError {
    /// Unwraps a `MapError`, which occurs if the chunks of a saved state come from a map.
    fn from(error: io::Error) -> Self {
        error.downcast().map_or_else(Self::Disk, Self::Map)
    }
}

impl StateError {
    /// The error for a stored machine that has not accepted a state.
    pub(crate) fn refused(failed: Failed) -> Self {
        Self::Unreadable(match failed {
            Failed::Refused(failure) => Refusal::Failure(failure),
            Failed::Trapped(kind) => Refusal::Fault(Fault::Trap(kind)),
        })
    }

    /// Converts the halt of a stored machine's instance. A trap counts as a refusal of the state, so callers
    /// handle the traps of commands and queries first.
    pub(crate) fn halted(halt: Halt) -> Self {
        match halt {
            Halt::Trap(kind) => Self::refused(Failed::Trapped(kind)),
            Halt::Map(error) => Self::Map(error),
            Halt::Node(reason) => Self::Node(Fault::Node(reason)),
        }
    }

    /// Converts the fault of an instance that is restoring a state.
    pub(crate) fn reading(fault: Fault) -> Self {
        match fault {
            Fault::Trap(_) | Fault::Memory => Self::Unreadable(Refusal::Fault(fault)),
            Fault::Node(_) | Fault::Poisoned => Self::Node(fault),
        }
    }

    /// Converts the fault of an instance that is writing its state.
    pub(crate) fn writing(fault: Fault) -> Self {
        match fault {
            Fault::Trap(kind) => Self::Unwritable(kind),
            Fault::Memory => Self::Unwritable(TrapKind::OutOfMemory),
            Fault::Node(_) | Fault::Poisoned => Self::Node(fault),
        }
    }
}
