use crate::access::Refused;
use crate::request::TooManyListeners;
use rkv_kv_api::{PROTOCOL, Refusal};
use rkv_raft::{ProposeError, ReadError};

/// Why a call of the key-value service failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("the key is empty")]
    EmptyKey,
    #[error("{what} is over the limit of {limit}")]
    TooLarge { what: &'static str, limit: usize },
    #[error(
        "the request sets {count} keys, and the limit is {limit}: send them in several requests"
    )]
    TooManyKeys { count: usize, limit: usize },
    #[error("there is no key `{0}`")]
    NoSuchKey(String),
    /// The store refused the command, which changed nothing.
    #[error("{}", .0.text())]
    RefusedWrite(Refusal),
    #[error("{}", .0.text())]
    RefusedRead(Refusal),
    #[error("{}", precondition_failed(*.present))]
    PreconditionFailed {
        /// The revision of the key, 0 if it does not exist.
        present: i64,
    },
    #[error(
        "the active module does not speak {PROTOCOL}, the protocol of the key-value store: use /fsm/apply and /fsm/query"
    )]
    NotKv,
    /// A delete was too large for one call, and the active module cannot delete in parts.
    #[error(
        "the active store cannot delete so many keys at once: delete fewer, or run `rkv upgrade store`"
    )]
    Indivisible,
    /// The module declares the key-value protocol, but its response cannot be decoded.
    #[error(
        "the active module declares the protocol {PROTOCOL}, but its response is not valid in that protocol"
    )]
    BrokenModule,
    #[error(transparent)]
    TooManyListeners(#[from] TooManyListeners),
    #[error("too many searches, counts and histories at once on this node: the limit is {limit}")]
    TooManyScans { limit: usize },
    /// The caller is not authorized.
    #[error(transparent)]
    Access(#[from] Refused),
    #[error(transparent)]
    Read(ReadError),
    #[error(transparent)]
    Write(ProposeError),
}

fn precondition_failed(present: i64) -> String {
    match present {
        0 => "the key does not exist".to_owned(),
        revision => format!("the key has revision {revision}"),
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        Self::Read(error)
    }
}

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Self {
        Self::Write(error)
    }
}

impl Error {
    /// Converts the module's failure code in a command's error to a [`Refusal`], if the code is known.
    pub(super) fn of_command(error: Self) -> Self {
        match error {
            Self::Write(ProposeError::Refused(failure, place)) => {
                match Refusal::from_code(failure.code) {
                    Some(refusal) => Self::RefusedWrite(refusal),
                    None => Self::Write(ProposeError::Refused(failure, place)),
                }
            }
            error => error,
        }
    }

    /// Like [`Self::of_command`], for a query.
    pub(super) fn of_query(error: Self) -> Self {
        match error {
            Self::Read(ReadError::Refused(failure)) => match Refusal::from_code(failure.code) {
                Some(refusal) => Self::RefusedRead(refusal),
                None => Self::Read(ReadError::Refused(failure)),
            },
            error => error,
        }
    }
}
