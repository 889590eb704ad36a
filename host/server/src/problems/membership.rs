//! Maps the errors of changes of the members and of the leader to problem documents.

use axum::http::StatusCode;
use rkv_api::problem::{Action, Remedy};
use rkv_raft::MembershipError;

use super::conflict;
use crate::request::Problem;

impl From<MembershipError> for Problem {
    fn from(error: MembershipError) -> Self {
        let detail = error.to_string();
        match error {
            MembershipError::Conflict(_) => conflict(detail),
            MembershipError::Unknown(_) => {
                let status = StatusCode::NOT_FOUND;
                Self::new(status, "no_such_node", "No such node", detail)
            }
            MembershipError::Busy => {
                Self::unavailable("busy", "Another membership change is under way", detail)
            }
            MembershipError::Unreachable { .. } => {
                let title = "The node does not answer";
                Self::new(StatusCode::CONFLICT, "unreachable", title, detail)
                    .not_applied()
                    .retryable()
            }
            MembershipError::Unfit(_) => {
                let title = "The node cannot lead now";
                Self::new(StatusCode::CONFLICT, "unfit_leader", title, detail).not_applied()
            }
            MembershipError::CostsQuorum { .. } => {
                let title = "The removal would cost the quorum";
                Self::new(StatusCode::CONFLICT, "costs_quorum", title, detail.clone())
                    .explain(Remedy::new(detail, &[Action::Force]))
                    .not_applied()
            }
            MembershipError::CatchingUp(_) => {
                Self::unavailable("catching_up", "The node is catching up", detail)
            }
            MembershipError::Propose(error) => error.into(),
        }
    }
}
