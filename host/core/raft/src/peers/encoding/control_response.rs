//! The responses of the control lane.

use std::time::Duration;

use bytes::Bytes;
use openraft::raft::{TransferLeaderError, VoteResponse};
use prost::{Message, Oneof};

use super::control_request::ReportMessage;
use super::{id_of, known, message_of, vote_of};
use crate::peers::Vitals;
use crate::peers::message::{ControlResponse, HeartbeatResponse};
use rkv_types::StateDigest;
use rkv_wire::schema::{self, Nothing};
use rkv_wire::{WireError, array, impl_wire};

impl_wire! {
    ControlResponse as ControlResponseMessage;
}

#[derive(Clone, PartialEq, Message)]
struct ControlResponseMessage {
    #[prost(oneof = "Answer", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 14")]
    answer: Option<Answer>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Answer {
    #[prost(message, tag = "1")]
    Vote(VoteAnswerMessage),
    #[prost(message, tag = "2")]
    Heartbeat(HeartbeatAnswerMessage),
    #[prost(message, tag = "3")]
    TransferLeader(TransferAnswerMessage),
    #[prost(uint64, tag = "4")]
    ReadIndex(u64),
    /// A `NodeStatus` as JSON.
    #[prost(bytes = "bytes", tag = "5")]
    Status(Bytes),
    #[prost(string, tag = "6")]
    Failed(String),
    /// Empty if the digest is not known.
    #[prost(bytes = "bytes", tag = "7")]
    Digest(Bytes),
    #[prost(message, tag = "8")]
    Donating(Nothing),
    #[prost(bool, tag = "9")]
    IsLatest(bool),
    #[prost(bytes = "bytes", tag = "10")]
    Messages(Bytes),
    #[prost(message, tag = "11")]
    Seen(ReportMessage),
    /// The outcome of a `MemberChange` as JSON.
    #[prost(bytes = "vec", tag = "12")]
    Changed(Vec<u8>),
    // 13 reported a backup in 0.4.0.
    #[prost(message, tag = "14")]
    Vitals(VitalsMessage),
}

#[derive(Clone, PartialEq, Message)]
struct VitalsMessage {
    #[prost(uint32, tag = "1")]
    disk_ms: u32,
    #[prost(uint32, tag = "2")]
    unanswered_ms: u32,
    #[prost(uint32, tag = "3")]
    delay_ms: u32,
    #[prost(bytes = "bytes", tag = "4")]
    padding: Bytes,
}

fn ms_of(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

#[derive(Clone, Copy, PartialEq, Message)]
struct VoteAnswerMessage {
    #[prost(message, optional, tag = "1")]
    vote: Option<schema::Vote>,
    #[prost(bool, tag = "2")]
    granted: bool,
    #[prost(message, optional, tag = "3")]
    last_log_id: Option<schema::LogId>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct HeartbeatAnswerMessage {
    #[prost(oneof = "HeartbeatAnswer", tags = "1, 3, 4")]
    answer: Option<HeartbeatAnswer>,
}

#[derive(Clone, Copy, PartialEq, Oneof)]
enum HeartbeatAnswer {
    #[prost(message, tag = "1")]
    Success(Nothing),
    #[prost(message, tag = "3")]
    Conflict(Nothing),
    #[prost(message, tag = "4")]
    HigherVote(schema::Vote),
}

#[derive(Clone, Copy, PartialEq, Message)]
struct TransferAnswerMessage {
    #[prost(oneof = "TransferAnswer", tags = "1, 2, 3")]
    answer: Option<TransferAnswer>,
}

#[derive(Clone, Copy, PartialEq, Oneof)]
enum TransferAnswer {
    #[prost(message, tag = "1")]
    Accepted(Nothing),
    #[prost(message, tag = "2")]
    VoteChanged(VotesMessage),
    #[prost(message, tag = "3")]
    LogNotFlushed(LogIdsMessage),
}

#[derive(Clone, Copy, PartialEq, Message)]
struct VotesMessage {
    #[prost(message, optional, tag = "1")]
    expected: Option<schema::Vote>,
    #[prost(message, optional, tag = "2")]
    actual: Option<schema::Vote>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct LogIdsMessage {
    #[prost(message, optional, tag = "1")]
    expected: Option<schema::LogId>,
    #[prost(message, optional, tag = "2")]
    actual: Option<schema::LogId>,
}

impl From<&ControlResponse> for ControlResponseMessage {
    fn from(response: &ControlResponse) -> Self {
        let answer = match response {
            ControlResponse::Vote(response) => Answer::Vote(VoteAnswerMessage {
                vote: Some((&response.vote).into()),
                granted: response.vote_granted,
                last_log_id: message_of(response.last_log_id.as_ref()),
            }),
            ControlResponse::Heartbeat(response) => {
                let answer = Some(match response {
                    HeartbeatResponse::Success => HeartbeatAnswer::Success(Nothing {}),
                    HeartbeatResponse::Conflict => HeartbeatAnswer::Conflict(Nothing {}),
                    HeartbeatResponse::HigherVote(vote) => HeartbeatAnswer::HigherVote(vote.into()),
                });
                Answer::Heartbeat(HeartbeatAnswerMessage { answer })
            }
            ControlResponse::TransferLeader(response) => {
                let answer = Some(match response {
                    Ok(()) => TransferAnswer::Accepted(Nothing {}),
                    Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                        TransferAnswer::VoteChanged(VotesMessage {
                            expected: Some(expected.into()),
                            actual: Some(actual.into()),
                        })
                    }
                    Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                        TransferAnswer::LogNotFlushed(LogIdsMessage {
                            expected: message_of(expected.as_ref()),
                            actual: message_of(actual.as_ref()),
                        })
                    }
                });
                Answer::TransferLeader(TransferAnswerMessage { answer })
            }
            ControlResponse::ReadIndex(index) => Answer::ReadIndex(*index),
            // Plain data: encoding it cannot fail.
            ControlResponse::Status(status) => {
                Answer::Status(serde_json::to_vec(status).unwrap_or_default().into())
            }
            ControlResponse::Failed(reason) => Answer::Failed(reason.clone()),
            ControlResponse::Digest(digest) => {
                let digest = digest.as_ref();
                let bytes = digest.map(|digest| Bytes::copy_from_slice(&digest.0));
                Answer::Digest(bytes.unwrap_or_default())
            }
            ControlResponse::Changed(outcome) => {
                Answer::Changed(serde_json::to_vec(outcome).unwrap_or_default())
            }
            ControlResponse::Vitals { vitals, padding } => Answer::Vitals(VitalsMessage {
                disk_ms: ms_of(vitals.disk),
                unanswered_ms: ms_of(vitals.unanswered),
                delay_ms: ms_of(vitals.delay),
                padding: padding.clone(),
            }),
            ControlResponse::Donating => Answer::Donating(Nothing {}),
            ControlResponse::IsLatest(is_latest) => Answer::IsLatest(*is_latest),
            ControlResponse::Messages(json) => Answer::Messages(json.clone()),
            ControlResponse::Seen(seen) => Answer::Seen(ReportMessage::new(*seen, None)),
        };
        Self {
            answer: Some(answer),
        }
    }
}

impl TryFrom<ControlResponseMessage> for ControlResponse {
    type Error = WireError;

    fn try_from(message: ControlResponseMessage) -> Result<Self, WireError> {
        Ok(match known(message.answer)? {
            Answer::Vote(answer) => Self::Vote(VoteResponse {
                vote: vote_of(answer.vote)?,
                vote_granted: answer.granted,
                last_log_id: id_of(answer.last_log_id),
            }),
            Answer::Heartbeat(heartbeat) => Self::Heartbeat(match known(heartbeat.answer)? {
                HeartbeatAnswer::Success(Nothing {}) => HeartbeatResponse::Success,
                HeartbeatAnswer::Conflict(Nothing {}) => HeartbeatResponse::Conflict,
                HeartbeatAnswer::HigherVote(vote) => HeartbeatResponse::HigherVote(vote.into()),
            }),
            Answer::TransferLeader(transfer) => {
                Self::TransferLeader(match known(transfer.answer)? {
                    TransferAnswer::Accepted(Nothing {}) => Ok(()),
                    TransferAnswer::VoteChanged(votes) => Err(TransferLeaderError::VoteChanged {
                        expected: vote_of(votes.expected)?,
                        actual: vote_of(votes.actual)?,
                    }),
                    TransferAnswer::LogNotFlushed(ids) => Err(TransferLeaderError::LogNotFlushed {
                        expected: id_of(ids.expected),
                        actual: id_of(ids.actual),
                    }),
                })
            }
            Answer::ReadIndex(index) => Self::ReadIndex(index),
            Answer::Status(json) => {
                let status = serde_json::from_slice(&json);
                Self::Status(status.map_err(|_| WireError::Malformed("a node's status"))?)
            }
            Answer::Changed(json) => {
                let outcome = serde_json::from_slice(&json);
                Self::Changed(outcome.map_err(|_| WireError::Malformed("the outcome of a change"))?)
            }
            Answer::Failed(reason) => Self::Failed(reason),
            Answer::Digest(digest) if digest.is_empty() => Self::Digest(None),
            Answer::Digest(digest) => Self::Digest(Some(StateDigest(array(&digest, "a digest")?))),
            Answer::Vitals(message) => Self::Vitals {
                vitals: Vitals {
                    disk: Duration::from_millis(message.disk_ms.into()),
                    unanswered: Duration::from_millis(message.unanswered_ms.into()),
                    delay: Duration::from_millis(message.delay_ms.into()),
                },
                padding: message.padding,
            },
            Answer::Donating(Nothing {}) => Self::Donating,
            Answer::IsLatest(is_latest) => Self::IsLatest(is_latest),
            Answer::Messages(json) => Self::Messages(json),
            Answer::Seen(seen) => Self::Seen(seen.durable()),
        })
    }
}
