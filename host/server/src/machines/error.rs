use rkv_raft::{EventsGone, LiveError, ProposeError, ReadError};

use crate::access::Refused;
use crate::request::TooManyListeners;

/// Why a call to a machine failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("the command is empty: a command has at least one byte")]
    EmptyCommand,
    #[error(transparent)]
    TooManyListeners(#[from] TooManyListeners),
    #[error(transparent)]
    EventsGone(#[from] EventsGone),
    #[error(transparent)]
    Live(#[from] LiveError),
    #[error(
        "the results of live queries take all {limit} bytes that this node has for them: use another node, or smaller results"
    )]
    NoRoomForResults { limit: usize },
    #[error(transparent)]
    Access(#[from] Refused),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] ProposeError),
}
