//! Maps the errors of replays, and of requests for the records of another node, to problem documents.

use axum::http::StatusCode;
use rkv_raft::{AskError, ReadError};
use rkv_trial::TryError;
use rkv_trial::replay::ReplayError;

use crate::request::Problem;

const ARCHIVE: &str = "another node may have it, and `rkv machine replay --from PLACE` reaches any command of an archive";

impl From<AskError> for Problem {
    fn from(error: AskError) -> Self {
        let detail = error.to_string();
        match error {
            AskError::NoMember(_) => Self::new(
                StatusCode::NOT_FOUND,
                "no_such_node",
                "No such node",
                detail,
            ),
            AskError::NoAnswer(..) => {
                let title = "The node does not answer";
                Self::new(StatusCode::CONFLICT, "unreachable", title, detail)
            }
        }
    }
}

impl From<ReplayError> for Problem {
    fn from(error: ReplayError) -> Self {
        let detail = error.to_string();
        match error {
            ReplayError::NotRecorded | ReplayError::NoCall => Self::new(
                StatusCode::GONE,
                "not_recorded",
                "The call is not recorded",
                detail,
            )
            .advise(ARCHIVE),
            ReplayError::Unfit(_) => Self::new(
                StatusCode::UNPROCESSABLE_ENTITY,
                "invalid_module",
                "Not a usable module",
                detail,
            ),
            ReplayError::Try(TryError::Machine(_)) => ReadError::Quarantined(detail).into(),
            ReplayError::Try(TryError::Deadline | TryError::NoMemory { .. }) => Self::new(
                StatusCode::CONFLICT,
                "untried",
                "The call could not be run",
                detail,
            )
            .advise(ARCHIVE),
        }
    }
}
