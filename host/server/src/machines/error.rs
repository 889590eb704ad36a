use rkv_raft::{EventsGone, ProposeError, ReadError};

use crate::access::Refused;
use crate::request::TooManyListeners;

/// Why a call to a machine failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("a command has at least one byte")]
    EmptyCommand,
    #[error(transparent)]
    TooManyListeners(#[from] TooManyListeners),
    #[error(transparent)]
    EventsGone(#[from] EventsGone),
    #[error(transparent)]
    Access(#[from] Refused),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] ProposeError),
}
