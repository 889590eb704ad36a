//! The codes and texts of etcd's errors. Clients compare both.

use rkv_kv_api::Refusal;
use rkv_raft::{ChangeError, Declined, MembershipError, ProposeError, ReadError};
use tonic::{Code, Status};

use crate::access::{AccessError, Refused};
use crate::audit::{self, Notes};
use crate::{admin, kv};
use rkv_auth::AuthError;

pub(super) const NO_LEADER: &str = "etcdserver: no leader";
pub(super) const SERVER_STOPPED: &str = "etcdserver: server stopped";
const TIMED_OUT: &str = "etcdserver: request timed out";
const UNHEALTHY: &str = "etcdserver: unhealthy cluster";
const TOO_MANY_REQUESTS: &str = "etcdserver: too many requests";
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
const REQUEST_TOO_LARGE: &str = "etcdserver: request is too large";

impl From<kv::Error> for Status {
    fn from(error: kv::Error) -> Self {
        let text = error.to_string();
        match error {
            kv::Error::EmptyKey => refused(Refusal::KeyNotProvided),
            kv::Error::TooLarge { .. } | kv::Error::TooManyKeys { .. } => {
                Self::invalid_argument(REQUEST_TOO_LARGE)
            }
            kv::Error::RefusedWrite(refusal) | kv::Error::RefusedRead(refusal) => refused(refusal),
            kv::Error::TooManyListeners(_) | kv::Error::TooManyScans { .. } => {
                Self::resource_exhausted(TOO_MANY_REQUESTS)
            }
            kv::Error::NotKv => Self::unimplemented(text),
            kv::Error::Access(refused) => refused.into(),
            kv::Error::Read(error) => read(error),
            kv::Error::Write(error) => write(error),
            kv::Error::NoSuchKey(_)
            | kv::Error::PreconditionFailed { .. }
            | kv::Error::Indivisible
            | kv::Error::BrokenModule => Self::internal(text),
        }
    }
}

impl From<admin::Error> for Status {
    fn from(error: admin::Error) -> Self {
        let text = error.to_string();
        match error {
            admin::Error::Membership(MembershipError::Unknown(_) | MembershipError::Unfit(_)) => {
                Self::failed_precondition("etcdserver: bad leader transferee")
            }
            admin::Error::Membership(MembershipError::Propose(error))
            | admin::Error::Propose(error) => write(error),
            admin::Error::Read(error) => read(error),
            _ => Self::unavailable(text),
        }
    }
}

/// The status of a failed change of a member.
pub(super) fn change_status(error: ChangeError) -> Status {
    let refused = |text| Status::failed_precondition(format!("etcdserver: {text}"));
    match error.kind {
        Declined::NoLeader => Status::unavailable(NO_LEADER),
        Declined::Unknown => Status::unavailable(TIMED_OUT),
        Declined::CostsQuorum => Status::unavailable(UNHEALTHY),
        Declined::NoMember => Status::not_found("etcdserver: member not found"),
        Declined::AddressInUse => refused("Peer URLs already exists"),
        Declined::TooManyLearners => refused("too many learner members in cluster"),
        Declined::NoLearner => refused("can only promote a learner member"),
        Declined::CatchingUp => {
            refused("can only promote a learner member which is in sync with leader")
        }
        Declined::Conflict | Declined::NameInUse => {
            Status::failed_precondition(format!("rkv: {error}"))
        }
        Declined::Later => Status::unavailable(format!("rkv: {error}")),
    }
}

impl From<Refused> for Status {
    fn from(refused: Refused) -> Self {
        audit::note(Notes::log);
        let code = match refused {
            Refused::Nobody => Code::InvalidArgument,
            Refused::Unknown | Refused::Token(_) | Refused::Revoked => Code::Unauthenticated,
            Refused::Denied | Refused::Closed => Code::PermissionDenied,
            Refused::Behind => return Self::unavailable(NO_LEADER),
        };
        Self::new(code, format!("etcdserver: {refused}"))
    }
}

impl From<AccessError> for Status {
    fn from(error: AccessError) -> Self {
        let text = format!("etcdserver: {error}");
        match error {
            AccessError::Refused(refused) => refused.into(),
            AccessError::WrongPassword => Self::invalid_argument(text),
            AccessError::WrongClock => Self::unavailable(text),
            // Drop the cause: clients compare the message with etcd's.
            AccessError::Invalid(_) => AccessError::Auth(AuthError::Invalid).into(),
            AccessError::Auth(
                AuthError::EmptyUser
                | AuthError::EmptyRole
                | AuthError::NoPermission
                | AuthError::Invalid,
            ) => Self::invalid_argument(text),
            AccessError::Auth(_) => Self::failed_precondition(text),
            AccessError::Propose(error) => write(error),
        }
    }
}

fn refused(refusal: Refusal) -> Status {
    let code = match refusal {
        Refusal::Malformed
        | Refusal::KeyNotProvided
        | Refusal::KeyNotFound
        | Refusal::ValueProvided
        | Refusal::LeaseProvided
        | Refusal::TooManyOps
        | Refusal::DuplicateKey
        | Refusal::InvalidSort
        | Refusal::NotANumber => Code::InvalidArgument,
        Refusal::LeaseNotFound => Code::NotFound,
        Refusal::LeaseExists => Code::FailedPrecondition,
        Refusal::LeaseTtlTooLarge | Refusal::Compacted | Refusal::FutureRevision => {
            Code::OutOfRange
        }
        Refusal::AnswerTooLarge | Refusal::TooManyDeletes | Refusal::RevisionTooLarge => {
            Code::ResourceExhausted
        }
    };
    Status::new(code, format!("etcdserver: {}", refusal.text()))
}

fn read(error: ReadError) -> Status {
    let text = error.to_string();
    match error {
        ReadError::NoLeader | ReadError::NoQuorum(_) | ReadError::Deadline(_) => {
            Status::unavailable(TIMED_OUT)
        }
        ReadError::Overloaded => Status::resource_exhausted(TOO_MANY_REQUESTS),
        ReadError::Stopped(_) | ReadError::Removed(_) => Status::unavailable(SERVER_STOPPED),
        ReadError::Quarantined(_) | ReadError::NoModule | ReadError::Loading => {
            Status::unavailable(UNHEALTHY)
        }
        ReadError::Refused(_) => Status::failed_precondition(text),
        ReadError::Trapped(_) => Status::internal(text),
    }
}

fn write(error: ProposeError) -> Status {
    let text = error.to_string();
    match error {
        // The write had no effect. Clients retry it on another node.
        ProposeError::NotLeader { .. } | ProposeError::NoLeader | ProposeError::NoQuorum => {
            Status::unavailable(NO_LEADER)
        }
        ProposeError::Forming(_) => Status::unavailable(text),
        // The write may have been applied.
        ProposeError::Unknown(_) => Status::unavailable(TIMED_OUT),
        ProposeError::Overloaded { .. } | ProposeError::TooManyKeys | ProposeError::Unsent => {
            Status::resource_exhausted(TOO_MANY_REQUESTS)
        }
        ProposeError::Full { .. } | ProposeError::NoRoom(_) | ProposeError::OverQuota { .. } => {
            Status::resource_exhausted(NO_SPACE)
        }
        ProposeError::Stopped(_) => Status::unavailable(SERVER_STOPPED),
        ProposeError::Quarantined(_) | ProposeError::NoModule | ProposeError::Loading => {
            Status::unavailable(UNHEALTHY)
        }
        ProposeError::OtherProtocol(_) => Status::unimplemented(text),
        // Refused by a custom module's own rules.
        ProposeError::Refused(..)
        | ProposeError::Rejected(_)
        | ProposeError::UnfinishedUpgrade { .. } => Status::failed_precondition(text),
        ProposeError::Trapped(..) => Status::internal(text),
        ProposeError::RightsChanged => {
            Status::invalid_argument("etcdserver: revision of auth store is old")
        }
        ProposeError::AlreadyApplied { .. } | ProposeError::KeyReused => {
            Status::already_exists(text)
        }
    }
}
