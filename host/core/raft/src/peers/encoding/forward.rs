//! The forward lane.

use bytes::Bytes;
use prost::{Message, Oneof};

use crate::base::{ClientCommand, FailedAt, ProposeError};
use crate::peers::forward::ForwardedOutcome;
use rkv_types::{Failure, NodeInfo};
use rkv_wire::schema::{FailureMessage, Nothing, Trap};
use rkv_wire::{Wire, WireError, impl_wire};

impl_wire! {
    ForwardedOutcome as OutcomeMessage;
}
impl_wire! { ClientCommand }

#[derive(Clone, PartialEq, Message)]
struct OutcomeMessage {
    #[prost(
        oneof = "Outcome",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 20, 23"
    )]
    outcome: Option<Outcome>,
    /// Marks `ProposeError::Loading`. The outcome is then `NoModule`.
    #[prost(bool, tag = "19")]
    is_loading: bool,
    /// The text of `ProposeError::Forming`. The outcome is then `NoQuorum`.
    #[prost(string, optional, tag = "21")]
    forming: Option<String>,
    /// With `Outcome::NoRoom`: the reason and the advice of an exceeded quota.
    #[prost(string, repeated, tag = "22")]
    over_quota: Vec<String>,
    /// The two parts of a [`FailedAt`].
    #[prost(string, optional, tag = "24")]
    failed_machine: Option<String>,
    #[prost(uint64, optional, tag = "25")]
    failed_index: Option<u64>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Outcome {
    #[prost(bytes = "bytes", tag = "1")]
    Response(Bytes),
    #[prost(message, tag = "2")]
    Refused(FailureMessage),
    #[prost(message, tag = "3")]
    Trapped(Trap),
    #[prost(string, tag = "4")]
    Unknown(String),
    #[prost(message, tag = "5")]
    NotLeader(LeaderMessage),
    #[prost(message, tag = "6")]
    NoLeader(Nothing),
    #[prost(message, tag = "7")]
    NoQuorum(Nothing),
    #[prost(uint64, tag = "8")]
    Overloaded(u64),
    #[prost(message, tag = "9")]
    Full(MemoryMessage),
    #[prost(string, tag = "10")]
    Stopped(String),
    #[prost(string, tag = "11")]
    Quarantined(String),
    #[prost(message, tag = "12")]
    NoModule(Nothing),
    #[prost(string, tag = "13")]
    Rejected(String),
    #[prost(string, tag = "14")]
    OtherProtocol(String),
    #[prost(uint64, tag = "15")]
    AlreadyApplied(u64),
    #[prost(message, tag = "16")]
    KeyReused(Nothing),
    #[prost(message, tag = "17")]
    RightsChanged(Nothing),
    #[prost(message, tag = "18")]
    TooManyKeys(Nothing),
    #[prost(string, tag = "20")]
    NoRoom(String),
    #[prost(message, tag = "23")]
    Unsent(Nothing),
}

#[derive(Clone, PartialEq, Message)]
struct OutcomesMessage {
    #[prost(message, repeated, tag = "1")]
    outcomes: Vec<OutcomeMessage>,
}

/// Encodes the outcomes of a batch as its response.
pub(crate) fn pack(outcomes: Vec<Result<Bytes, ProposeError>>) -> Bytes {
    let message = |outcome| OutcomeMessage::from(&ForwardedOutcome(outcome));
    let outcomes = outcomes.into_iter().map(message).collect();
    OutcomesMessage { outcomes }.encode_to_vec().into()
}

/// The reverse of [`pack`].
pub(crate) fn unpack(response: Bytes) -> Option<Vec<Result<Bytes, ProposeError>>> {
    let outcomes = OutcomesMessage::decode(response).ok()?.outcomes.into_iter();
    let outcome = |message| Some(ForwardedOutcome::try_from(message).ok()?.0);
    outcomes.map(outcome).collect()
}

#[derive(Clone, PartialEq, Message)]
struct LeaderMessage {
    #[prost(uint64, tag = "1")]
    id: u64,
    /// A [`rkv_wire::schema::Node`].
    #[prost(bytes = "bytes", tag = "2")]
    node: Bytes,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct MemoryMessage {
    #[prost(uint64, tag = "1")]
    used: u64,
    #[prost(uint64, tag = "2")]
    limit: u64,
}

impl From<&ForwardedOutcome> for OutcomeMessage {
    fn from(outcome: &ForwardedOutcome) -> Self {
        let is_loading = outcome.0 == Err(ProposeError::Loading);
        let forming = match &outcome.0 {
            Err(ProposeError::Forming(reason)) => Some(reason.clone()),
            _ => None,
        };
        let (failed_machine, failed_index) = match &outcome.0 {
            Err(ProposeError::Refused(_, place) | ProposeError::Trapped(_, place)) => {
                place.0.as_deref().cloned().unzip()
            }
            _ => (None, None),
        };
        let mut over_quota = Vec::new();
        let outcome = match &outcome.0 {
            Ok(response) => Outcome::Response(response.clone()),
            Err(ProposeError::Refused(failure, _)) => Outcome::Refused(FailureMessage {
                code: failure.code,
                message: failure.message.clone(),
            }),
            Err(ProposeError::Trapped(kind, _)) => Outcome::Trapped(kind.into()),
            Err(ProposeError::Unknown(reason)) => Outcome::Unknown(reason.clone()),
            Err(ProposeError::NotLeader { id, node }) => Outcome::NotLeader(LeaderMessage {
                id: *id,
                node: node.to_wire().into(),
            }),
            Err(ProposeError::NoLeader) => Outcome::NoLeader(Nothing {}),
            Err(ProposeError::NoQuorum | ProposeError::Forming(_)) => Outcome::NoQuorum(Nothing {}),
            Err(ProposeError::Overloaded { limit }) => Outcome::Overloaded(*limit as u64),
            Err(ProposeError::Full { used, limit }) => Outcome::Full(MemoryMessage {
                used: *used,
                limit: *limit,
            }),
            Err(ProposeError::Stopped(reason)) => Outcome::Stopped(reason.clone()),
            Err(ProposeError::Quarantined(reason)) => Outcome::Quarantined(reason.clone()),
            Err(ProposeError::TooManyKeys) => Outcome::TooManyKeys(Nothing {}),
            Err(ProposeError::NoModule | ProposeError::Loading) => Outcome::NoModule(Nothing {}),
            Err(error @ ProposeError::OverQuota { reason, advice }) => {
                over_quota = vec![reason.clone(), advice.clone()];
                Outcome::NoRoom(error.to_string())
            }
            Err(ProposeError::NoRoom(reason)) => Outcome::NoRoom(reason.clone()),
            // The peer may be of the previous release, which knows no outcome for this error.
            Err(error @ ProposeError::UnfinishedUpgrade { .. }) => {
                Outcome::Rejected(error.to_string())
            }
            Err(ProposeError::Rejected(reason)) => Outcome::Rejected(reason.clone()),
            Err(ProposeError::OtherProtocol(protocol)) => Outcome::OtherProtocol(protocol.clone()),
            Err(ProposeError::AlreadyApplied { index }) => Outcome::AlreadyApplied(*index),
            Err(ProposeError::Unsent) => Outcome::Unsent(Nothing {}),
            Err(ProposeError::KeyReused) => Outcome::KeyReused(Nothing {}),
            Err(ProposeError::RightsChanged) => Outcome::RightsChanged(Nothing {}),
        };
        Self {
            outcome: Some(outcome),
            is_loading,
            forming,
            over_quota,
            failed_machine,
            failed_index,
        }
    }
}

impl TryFrom<OutcomeMessage> for ForwardedOutcome {
    type Error = WireError;

    fn try_from(message: OutcomeMessage) -> Result<Self, WireError> {
        let outcome = message.outcome;
        let place = FailedAt(
            message
                .failed_machine
                .zip(message.failed_index)
                .map(Box::new),
        );
        let error = match outcome.ok_or(WireError::UnknownKind("an outcome"))? {
            Outcome::Response(response) => return Ok(Self(Ok(response))),
            Outcome::Refused(FailureMessage { code, message }) => {
                ProposeError::Refused(Failure { code, message }, place)
            }
            Outcome::Trapped(trap) => ProposeError::Trapped(trap.try_into()?, place),
            Outcome::Unknown(reason) => ProposeError::Unknown(reason),
            Outcome::NotLeader(LeaderMessage { id, node }) => ProposeError::NotLeader {
                id,
                node: NodeInfo::read(node)?,
            },
            Outcome::NoLeader(Nothing {}) => ProposeError::NoLeader,
            Outcome::NoQuorum(Nothing {}) => message
                .forming
                .map_or(ProposeError::NoQuorum, ProposeError::Forming),
            Outcome::Overloaded(limit) => ProposeError::Overloaded {
                limit: usize::try_from(limit).unwrap_or(usize::MAX),
            },
            Outcome::Full(MemoryMessage { used, limit }) => ProposeError::Full { used, limit },
            Outcome::Stopped(reason) => ProposeError::Stopped(reason),
            Outcome::Quarantined(reason) => ProposeError::Quarantined(reason),
            Outcome::TooManyKeys(Nothing {}) => ProposeError::TooManyKeys,
            Outcome::NoModule(Nothing {}) if message.is_loading => ProposeError::Loading,
            Outcome::NoModule(Nothing {}) => ProposeError::NoModule,
            Outcome::NoRoom(reason) => match <[String; 2]>::try_from(message.over_quota) {
                Ok([reason, advice]) => ProposeError::OverQuota { reason, advice },
                Err(_) => ProposeError::NoRoom(reason),
            },
            Outcome::Rejected(reason) => ProposeError::Rejected(reason),
            Outcome::OtherProtocol(protocol) => ProposeError::OtherProtocol(protocol),
            Outcome::AlreadyApplied(index) => ProposeError::AlreadyApplied { index },
            Outcome::Unsent(Nothing {}) => ProposeError::Unsent,
            Outcome::KeyReused(Nothing {}) => ProposeError::KeyReused,
            Outcome::RightsChanged(Nothing {}) => ProposeError::RightsChanged,
        };
        Ok(Self(Err(error)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rkv_types::TrapKind;

    #[test]
    fn every_forwarded_outcome_round_trips_through_encoding() {
        let text = || "why".to_owned();
        let errors = [
            ProposeError::NotLeader {
                id: 3,
                node: NodeInfo {
                    http_addr: "c:2".to_owned(),
                    ..NodeInfo::default()
                },
            },
            ProposeError::NoLeader,
            ProposeError::NoQuorum,
            ProposeError::Forming(text()),
            ProposeError::Overloaded { limit: 7 },
            ProposeError::Full { used: 2, limit: 1 },
            ProposeError::NoRoom("disk".to_owned()),
            ProposeError::OverQuota {
                reason: "full".to_owned(),
                advice: "delete".to_owned(),
            },
            ProposeError::Unknown(text()),
            ProposeError::Stopped(text()),
            ProposeError::Quarantined(text()),
            ProposeError::Refused(
                Failure {
                    code: 5,
                    message: text(),
                },
                FailedAt::default(),
            ),
            ProposeError::Trapped(TrapKind::OutOfFuel, FailedAt(Some(Box::new((text(), 7))))),
            ProposeError::NoModule,
            ProposeError::Rejected(text()),
            ProposeError::OtherProtocol(text()),
            ProposeError::AlreadyApplied { index: 9 },
            ProposeError::KeyReused,
            ProposeError::RightsChanged,
            ProposeError::Loading,
            ProposeError::TooManyKeys,
            ProposeError::Unsent,
        ];
        let mut outcomes = errors.map(Err).to_vec();
        outcomes.extend([Ok(Bytes::new()), Ok(Bytes::from_static(b"done"))]);
        assert_eq!(unpack(pack(outcomes.clone())).as_ref(), Some(&outcomes));
        for outcome in outcomes {
            let outcome = ForwardedOutcome(outcome);
            let read = ForwardedOutcome::read(outcome.to_wire().into());
            assert_eq!(read, Ok(outcome));
        }
    }
}
