//! Why a replay ends before its last command.

use std::time::{Duration, Instant};

use rkv_state::StateError;
use rkv_storage::StorageError;
use rkv_types::{LogIndex, TrapKind};

use crate::error::MachineError;

/// The time limit for the replay with one module. A call in progress is not interrupted, but its fuel
/// bounds it.
const LONGEST: Duration = Duration::from_secs(3);

/// The maximum number of traps in one replay. Each trap causes a rebuild of the state.
pub(super) const MAX_TRAPS: usize = 10;

/// Why a replay ended, or did not begin.
#[derive(Debug, thiserror::Error)]
pub(super) enum Stop {
    #[error("it took longer than {} s", .0.as_secs())]
    TooLong(Duration),
    #[error("it trapped on more than {MAX_TRAPS} commands")]
    TooManyTraps,
    #[error("it has been active since log index {0}, and this node has no state from then")]
    NoState(LogIndex),
    #[error("it failed when it was asked for its state: {0}")]
    Unreadable(TrapKind),
    #[error("it does not accept the earlier state: {0}")]
    Refused(String),
    #[error(transparent)]
    Node(#[from] MachineError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Tables(#[from] rkv_schema::Error),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl From<StateError> for Stop {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Unreadable(refusal) => Self::Refused(refusal.failure().message),
            StateError::Unwritable(kind) => Self::Unreadable(kind),
            error => Self::Node(error.into()),
        }
    }
}

/// When a replay has to end.
#[derive(Debug, Clone, Copy)]
pub(super) struct Deadline(Instant);

impl Deadline {
    pub(super) fn start() -> Self {
        Self(Instant::now() + LONGEST)
    }

    pub(super) fn check(self) -> Result<(), Stop> {
        match self.left().is_zero() {
            true => Err(Stop::TooLong(LONGEST)),
            false => Ok(()),
        }
    }

    /// Whether half of the time is over.
    pub(super) fn is_half_over(self) -> bool {
        self.left() < LONGEST / 2
    }

    fn left(self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }
}
