//! Maps the errors of the services to problem documents.
//!
//! The matches have no wildcards, so a new error variant does not compile until it has a status.

mod debugging;
mod membership;

use axum::http::StatusCode;
use rkv_switch::{Objected, SwitchError};

use crate::access::{AccessError, Refused};
use crate::request::{Problem, remedy};
use crate::{admin, kv, machines};
use rkv_api::problem::{Action, Remedy};
use rkv_auth::AuthError;
use rkv_backup::BackupError;
use rkv_kv_api::Refusal;
use rkv_raft::{LiveError, MAX_LIVE_BYTES, ProposeError, ReadError};
use rkv_types::Failure;

impl From<kv::Error> for Problem {
    fn from(error: kv::Error) -> Self {
        let detail = error.to_string();
        match error {
            kv::Error::EmptyKey => Self::bad_request(detail),
            kv::Error::TooLarge { what, limit } => Self::too_large(what, limit),
            kv::Error::TooManyKeys { limit, .. } => Self::above_limit(detail, limit),
            kv::Error::NoSuchKey(_) => {
                Self::new(StatusCode::NOT_FOUND, "no_such_key", "No such key", detail)
            }
            kv::Error::RefusedWrite(refusal) => refused_by_store(refusal, detail).not_applied(),
            kv::Error::RefusedRead(refusal) => refused_by_store(refusal, detail),
            kv::Error::PreconditionFailed { present } => {
                let status = StatusCode::PRECONDITION_FAILED;
                let title = "The key has another revision";
                Self::new(status, "precondition_failed", title, detail)
                    .revision(present)
                    .not_applied()
            }
            kv::Error::Indivisible => trapped(detail).not_applied(),
            kv::Error::NotKv => not_kv(detail),
            kv::Error::BrokenModule => broken_module(detail),
            kv::Error::TooManyListeners(error) => Self::overloaded(detail, error.limit),
            kv::Error::TooManyScans { limit } => Self::overloaded(detail, limit),
            kv::Error::Access(refused) => refused.into(),
            kv::Error::Read(error) => error.into(),
            kv::Error::Write(error) => error.into(),
        }
    }
}

impl From<machines::Error> for Problem {
    fn from(error: machines::Error) -> Self {
        let detail = error.to_string();
        match error {
            machines::Error::EmptyCommand => Self::bad_request(detail),
            machines::Error::TooManyListeners(error) => Self::overloaded(detail, error.limit),
            machines::Error::EventsGone(_) => {
                Self::new(StatusCode::GONE, "events_gone", "Events are gone", detail)
            }
            machines::Error::Live(error) => error.into(),
            machines::Error::NoRoomForResults { limit } => Self::overloaded(detail, limit),
            machines::Error::Access(refused) => refused.into(),
            machines::Error::Read(error) => error.into(),
            machines::Error::Write(error) => error.into(),
        }
    }
}

impl From<LiveError> for Problem {
    fn from(error: LiveError) -> Self {
        let (detail, status) = (error.to_string(), StatusCode::UNPROCESSABLE_ENTITY);
        let too_large = |detail| {
            Self::new(
                status,
                "too_large_to_watch",
                "Too large for a live query",
                detail,
            )
        };
        match error {
            LiveError::Query(error) => ReadError::from(error).into(),
            LiveError::NoService => {
                Self::new(StatusCode::CONFLICT, "no_schema", "No schema", detail)
            }
            LiveError::TooLarge(_) => too_large(detail).limit(MAX_LIVE_BYTES as u64),
            LiveError::TooCostly(_) => too_large(detail),
            LiveError::Unpaid(wait) => Self::rate_limited(&detail, wait),
            LiveError::Behind => Self::busy(detail),
        }
    }
}

impl From<rkv_schema::Broken> for Problem {
    fn from(broken: rkv_schema::Broken) -> Self {
        broken_module(broken.to_string()).not_applied()
    }
}

impl From<rkv_schema::Error> for Problem {
    fn from(error: rkv_schema::Error) -> Self {
        let detail = error.to_string();
        match error {
            rkv_schema::Error::Broken(broken) => broken.into(),
            rkv_schema::Error::NoTable { .. } => Self::new(
                StatusCode::NOT_FOUND,
                "no_such_table",
                "No such table",
                detail,
            )
            .not_applied(),
            rkv_schema::Error::Request(_) => Self::bad_request(detail),
            rkv_schema::Error::Io(_) => ReadError::Quarantined(detail).into(),
        }
    }
}

pub(crate) fn broken_module(detail: String) -> Problem {
    let title = "The module broke its protocol";
    Problem::new(StatusCode::BAD_GATEWAY, "broken_module", title, detail)
}

impl From<admin::Error> for Problem {
    fn from(error: admin::Error) -> Self {
        let detail = error.to_string();
        match error {
            admin::Error::Removed(_) => removed(detail),
            admin::Error::Overloaded { limit, .. } => Self::overloaded(detail, limit),
            admin::Error::Membership(error) => error.into(),
            admin::Error::Module(error) => error.into(),
            admin::Error::Backup(BackupError::Read(error)) => error.into(),
            admin::Error::Backup(BackupError::NoRoom(_)) => {
                let status = StatusCode::INSUFFICIENT_STORAGE;
                Self::new(status, "full", "The disk has no room for a backup", detail)
            }
            admin::Error::Backup(BackupError::Node(_) | BackupError::NotForEtcd(_)) => {
                Self::unavailable("no_backup", "No backup", detail)
            }
            admin::Error::Replay(error) => error.into(),
            admin::Error::Propose(error) => error.into(),
            admin::Error::Read(error) => error.into(),
        }
    }
}

impl From<AccessError> for Problem {
    fn from(error: AccessError) -> Self {
        let detail = error.to_string();
        let status = match error {
            AccessError::Refused(refused) => return refused.into(),
            AccessError::Propose(error) => return error.into(),
            AccessError::WrongClock => {
                return Self::unavailable("wrong_clock", "The clock is wrong", detail)
                    .not_applied();
            }
            AccessError::WrongPassword => return Refused::Unknown.into(),
            AccessError::Auth(
                AuthError::UnknownUser
                | AuthError::UnknownRole
                | AuthError::UnknownToken
                | AuthError::UnknownIssuer
                | AuthError::PermissionNotGranted
                | AuthError::RoleNotGranted,
            ) => StatusCode::NOT_FOUND,
            AccessError::Auth(
                AuthError::EmptyUser
                | AuthError::EmptyRole
                | AuthError::NoPermission
                | AuthError::Invalid,
            )
            | AccessError::Invalid(_) => StatusCode::BAD_REQUEST,
            AccessError::Auth(AuthError::NoAuthorities | AuthError::UnknownInvitation) => {
                let title = "No node can join by an invitation";
                return Self::new(StatusCode::CONFLICT, "invitation", title, detail).not_applied();
            }
            AccessError::Auth(AuthError::OtherRevision) => {
                return Self::precondition_failed(detail);
            }
            AccessError::Auth(_) => StatusCode::CONFLICT,
        };
        Self::new(status, "users", "Users and roles were not changed", detail).not_applied()
    }
}

impl From<ProposeError> for Problem {
    fn from(error: ProposeError) -> Self {
        let detail = error.to_string();
        let problem = match error {
            ProposeError::NotLeader { node, .. } => Self::not_leader(node, detail),
            ProposeError::NoLeader => Self::unavailable("no_leader", "No leader", detail),
            ProposeError::NoQuorum | ProposeError::Forming(_) => {
                Self::unavailable("no_quorum", "No quorum", detail)
            }
            ProposeError::Overloaded { limit } => Self::overloaded(detail, limit),
            ProposeError::TooManyKeys => Self::overloaded(detail, rkv_raft::MAX_KEYS),
            ProposeError::Loading => loading(detail),
            ProposeError::Full { limit, .. } => full(detail).limit(limit),
            ProposeError::NoRoom(_) => full(detail),
            ProposeError::OverQuota { reason, .. } => full(detail).remedy(Remedy::new(
                reason,
                &[Action::DeleteData, Action::RaiseQuota],
            )),
            ProposeError::Unknown(_) => {
                let status = StatusCode::GATEWAY_TIMEOUT;
                let title = "The outcome is unknown";
                return Self::new(status, "outcome_unknown", title, detail).outcome_unknown();
            }
            ProposeError::AlreadyApplied { .. } => {
                let status = StatusCode::CONFLICT;
                let title = "The request was applied before";
                return Self::new(status, "already_applied", title, detail).applied();
            }

            ProposeError::Unsent => Self::unavailable("batch_ended", "The batch has ended", detail),
            ProposeError::RightsChanged => {
                let title = "Users or roles have changed";
                Self::unavailable("rights_changed", title, detail)
            }
            ProposeError::KeyReused => {
                let status = StatusCode::UNPROCESSABLE_ENTITY;
                let title = "The idempotency key belongs to another request";
                Self::new(status, "idempotency_key_reused", title, detail)
            }
            ProposeError::Stopped(_) => stopped(detail),
            ProposeError::Quarantined(_) => quarantined(detail),
            ProposeError::Refused(failure, place) => refused(detail, failure).index(place.index()),
            ProposeError::Trapped(_, place) => trapped(detail).index(place.index()),
            ProposeError::NoModule => no_module(detail),
            ProposeError::OtherProtocol(_) => not_kv(detail),
            ProposeError::Rejected(_) | ProposeError::UnfinishedUpgrade { .. } => conflict(detail),
        };
        problem.not_applied()
    }
}

impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Self {
        let detail = error.to_string();
        match error {
            ReadError::NoLeader => Self::unavailable("no_leader", "No leader", detail),
            ReadError::NoQuorum(_) => Self::unavailable("no_quorum", "No quorum", detail),
            ReadError::Deadline(_) => {
                let title = "The read could not be confirmed in time";
                Self::unavailable("read_timeout", title, detail)
            }
            ReadError::Overloaded => {
                let status = StatusCode::TOO_MANY_REQUESTS;
                Self::new(status, "overloaded", "Too much in flight", detail).retryable()
            }
            ReadError::Removed(_) => removed(detail),
            ReadError::Stopped(_) => stopped(detail),
            ReadError::Quarantined(_) => quarantined(detail),
            ReadError::Loading => loading(detail),
            ReadError::NoModule => no_module(detail),
            ReadError::Refused(failure) => refused(detail, failure),
            ReadError::Trapped(_) => {
                trapped(detail).advise("`rkv machine failures` shows where and why")
            }
        }
    }
}

impl From<SwitchError> for Problem {
    fn from(error: SwitchError) -> Self {
        let detail = error.to_string();
        match error {
            SwitchError::Invalid(_) => {
                let status = StatusCode::UNPROCESSABLE_ENTITY;
                Self::new(status, "invalid_module", "Not a usable module", detail)
            }
            SwitchError::Unknown(_) | SwitchError::UnknownPrefix(_) => {
                let status = StatusCode::NOT_FOUND;
                Self::new(status, "no_such_module", "No such module", detail)
            }
            SwitchError::NoSuchKept(_) => Self::new(
                StatusCode::NOT_FOUND,
                "no_such_state",
                "No such kept state",
                detail,
            ),
            SwitchError::Objected(findings) => objected(findings, Asked::Check),
            SwitchError::Untried(_) => {
                let remedy = Remedy::new(detail.clone(), &[Action::SkipTrial]);
                Self::new(
                    StatusCode::CONFLICT,
                    "untried",
                    "The switch could not be tried",
                    detail,
                )
                .explain(remedy)
                .not_applied()
            }
            SwitchError::NotReady(_) => {
                let title = "Not every voter has the module ready";
                Self::new(StatusCode::CONFLICT, "not_ready", title, detail).retryable()
            }
            SwitchError::Conflict(cause) => conflict(detail).explain(remedy::of_conflict(&cause)),
            SwitchError::Refused(cause) => {
                let remedy = remedy::of_refusal(&cause);
                refused(detail, cause.failure).explain(remedy)
            }
            SwitchError::Setting(_) => Self::bad_request(detail),
            SwitchError::Rule(error) => error.into(),
            SwitchError::Node(_) => Self::unavailable("stopped", "This node failed", detail),
            SwitchError::Propose(error) => error.into(),
        }
    }
}

/// What a client has asked for, as far as the response to an objection depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Asked {
    Activation,
    /// An activation with `check=true`.
    Check,
    Rollback,
}

/// The response to a switch that its trial has stopped. A module that refuses the state gets the same code as without a trial.
pub(crate) fn objected(findings: Objected, asked: Asked) -> Problem {
    let (detail, remedy) = (findings.to_string(), remedy::of_objection(&findings));
    let failure = findings.report.failure.clone();
    let problem = match (asked, failure) {
        (Asked::Rollback, _) => Problem::new(
            StatusCode::CONFLICT,
            "needs_confirmation",
            "The change needs confirmation",
            detail,
        ),
        (Asked::Activation, Some(failure)) => refused(detail, failure),
        _ => Problem::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "check_failed",
            "The dry run objects",
            detail,
        ),
    };
    let report = remedy::report_of(*findings.report, findings.relation);
    problem
        .explain(remedy)
        .dry_run(serde_json::json!(report))
        .not_applied()
}

fn full(detail: String) -> Problem {
    let status = StatusCode::INSUFFICIENT_STORAGE;
    Problem::new(status, "full", "The state machine is full", detail)
}

fn refused_by_store(refusal: Refusal, detail: String) -> Problem {
    let (status, code, title) = match refusal {
        Refusal::LeaseNotFound => (StatusCode::NOT_FOUND, "no_such_lease", "No such lease"),
        Refusal::LeaseExists => (StatusCode::CONFLICT, "lease_exists", "The lease exists"),
        // A watch recovers from both in the same way.
        Refusal::Compacted | Refusal::RevisionTooLarge => {
            (StatusCode::GONE, "compacted", "The revision is gone")
        }
        Refusal::FutureRevision
        | Refusal::Malformed
        | Refusal::InvalidSort
        | Refusal::KeyNotProvided => return Problem::bad_request(detail),
        Refusal::KeyNotFound
        | Refusal::ValueProvided
        | Refusal::LeaseProvided
        | Refusal::TooManyOps
        | Refusal::DuplicateKey
        | Refusal::LeaseTtlTooLarge
        | Refusal::AnswerTooLarge
        | Refusal::TooManyDeletes
        | Refusal::NotANumber => {
            let title = "The store refused the request";
            (StatusCode::UNPROCESSABLE_ENTITY, "refused", title)
        }
    };
    Problem::new(status, code, title, detail)
}

fn not_kv(detail: String) -> Problem {
    let title = "Not a key-value store";
    Problem::new(StatusCode::NOT_IMPLEMENTED, "not_kv", title, detail)
}

fn removed(detail: String) -> Problem {
    let title = "Removed from the cluster";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "removed", title, detail)
}

fn conflict(detail: String) -> Problem {
    Problem::new(StatusCode::CONFLICT, "conflict", "Conflict", detail)
}

fn stopped(detail: String) -> Problem {
    Problem::unavailable("stopped", "This node has stopped", detail)
}

fn quarantined(detail: String) -> Problem {
    let title = "This node's state is quarantined";
    Problem::unavailable("quarantined", title, detail)
}

fn refused(detail: String, failure: Failure) -> Problem {
    let title = "The module refused the request";
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "refused", title, detail).failure(failure)
}

fn trapped(detail: String) -> Problem {
    let title = "The module failed on the request";
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "trapped", title, detail)
}

fn loading(detail: String) -> Problem {
    Problem::unavailable("loading", "The state machine is loading", detail)
}

fn no_module(detail: String) -> Problem {
    Problem::unavailable("no_module", "No module is active yet", detail)
}
