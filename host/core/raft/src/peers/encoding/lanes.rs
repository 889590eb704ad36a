//! The lanes of appends and snapshots.

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, SnapshotResponse, StreamAppendError};
use prost::{Message, Oneof};

use super::{id_of, known, message_of, vote_of};
use crate::peers::message::{
    Append, AppendResponse, Purpose, SnapshotOffer, SnapshotPart, SnapshotReply,
};
use rkv_storage::SnapshotId;
use rkv_wire::schema::{self, Nothing};
use rkv_wire::{Entry, TypeConfig, WireError, array, impl_wire};

impl_wire! {
    Append as AppendMessage;
    AppendResponse as AppendResponseMessage;
    SnapshotOffer as OfferMessage;
    SnapshotReply as ReplyMessage;
}
impl_wire! { SnapshotPart }

#[derive(Clone, PartialEq, Message)]
pub(super) struct AppendMessage {
    #[prost(uint64, tag = "1")]
    session: u64,
    #[prost(message, optional, tag = "2")]
    vote: Option<schema::Vote>,
    #[prost(message, optional, tag = "3")]
    prev_log_id: Option<schema::LogId>,
    #[prost(message, repeated, tag = "4")]
    entries: Vec<schema::Entry>,
    #[prost(message, optional, tag = "5")]
    leader_commit: Option<schema::LogId>,
}

#[derive(Clone, PartialEq, Message)]
struct AppendResponseMessage {
    #[prost(oneof = "Appended", tags = "1, 2, 3, 4")]
    answer: Option<Appended>,
    #[prost(bool, tag = "5")]
    can_wait: bool,
}

#[derive(Clone, PartialEq, Oneof)]
enum Appended {
    #[prost(message, tag = "1")]
    Matching(OptionalLogId),
    #[prost(message, tag = "2")]
    Conflict(schema::LogId),
    #[prost(message, tag = "3")]
    HigherVote(schema::Vote),
    #[prost(string, tag = "4")]
    Failed(String),
}

#[derive(Clone, Copy, PartialEq, Message)]
struct OptionalLogId {
    #[prost(message, optional, tag = "1")]
    log_id: Option<schema::LogId>,
}

#[derive(Clone, PartialEq, Message)]
struct OfferMessage {
    #[prost(message, optional, tag = "1")]
    vote: Option<schema::Vote>,
    #[prost(message, optional, tag = "2")]
    last_log_id: Option<schema::LogId>,
    #[prost(uint64, tag = "3")]
    size: u64,
    #[prost(bytes = "bytes", tag = "4")]
    checksum: Bytes,
    #[prost(bool, tag = "5")]
    is_repair: bool,
    #[prost(message, repeated, tag = "6")]
    term_changes: Vec<schema::LogId>,
}

#[derive(Clone, PartialEq, Message)]
struct ReplyMessage {
    #[prost(oneof = "SnapshotAnswer", tags = "1, 2, 3, 4")]
    answer: Option<SnapshotAnswer>,
}

#[derive(Clone, PartialEq, Oneof)]
enum SnapshotAnswer {
    #[prost(uint64, tag = "1")]
    Resume(u64),
    #[prost(message, tag = "2")]
    Installing(Nothing),
    #[prost(message, tag = "3")]
    Installed(schema::Vote),
    #[prost(string, tag = "4")]
    Failed(String),
}

impl AppendMessage {
    pub(super) fn new(session: u64, request: &AppendEntriesRequest<TypeConfig>) -> Self {
        Self {
            session,
            vote: Some((&request.vote).into()),
            prev_log_id: message_of(request.prev_log_id.as_ref()),
            entries: request.entries.iter().map(Into::into).collect(),
            leader_commit: message_of(request.leader_commit.as_ref()),
        }
    }
}

impl From<&Append> for AppendMessage {
    fn from(append: &Append) -> Self {
        Self::new(append.session, &append.request)
    }
}

impl TryFrom<AppendMessage> for Append {
    type Error = WireError;

    fn try_from(message: AppendMessage) -> Result<Self, WireError> {
        let entries = message.entries.into_iter().map(Entry::try_from);
        Ok(Self {
            session: message.session,
            request: AppendEntriesRequest {
                vote: vote_of(message.vote)?,
                prev_log_id: id_of(message.prev_log_id),
                entries: entries.collect::<Result<_, _>>()?,
                leader_commit: id_of(message.leader_commit),
            },
        })
    }
}

impl From<&AppendResponse> for AppendResponseMessage {
    fn from(response: &AppendResponse) -> Self {
        let answer = match &response.result {
            Ok(Ok(matching)) => Appended::Matching(OptionalLogId {
                log_id: message_of(matching.as_ref()),
            }),
            Ok(Err(StreamAppendError::Conflict(id))) => Appended::Conflict(id.into()),
            Ok(Err(StreamAppendError::HigherVote(vote))) => Appended::HigherVote(vote.into()),
            Err(reason) => Appended::Failed(reason.clone()),
        };
        Self {
            answer: Some(answer),
            can_wait: response.can_wait,
        }
    }
}

impl TryFrom<AppendResponseMessage> for AppendResponse {
    type Error = WireError;

    fn try_from(message: AppendResponseMessage) -> Result<Self, WireError> {
        let result = match known(message.answer)? {
            Appended::Matching(matching) => Ok(Ok(id_of(matching.log_id))),
            Appended::Conflict(id) => Ok(Err(StreamAppendError::Conflict(id.into()))),
            Appended::HigherVote(vote) => Ok(Err(StreamAppendError::HigherVote(vote.into()))),
            Appended::Failed(reason) => Err(reason),
        };
        Ok(Self {
            result,
            can_wait: message.can_wait,
        })
    }
}

impl From<&SnapshotOffer> for OfferMessage {
    fn from(offer: &SnapshotOffer) -> Self {
        Self {
            vote: Some((&offer.vote).into()),
            last_log_id: message_of(offer.id.last_log_id.as_ref()),
            size: offer.id.size,
            checksum: Bytes::copy_from_slice(&offer.id.checksum),
            is_repair: offer.purpose == Purpose::Repair,
            term_changes: offer.term_changes.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<OfferMessage> for SnapshotOffer {
    type Error = WireError;

    fn try_from(message: OfferMessage) -> Result<Self, WireError> {
        Ok(Self {
            vote: vote_of(message.vote)?,
            id: SnapshotId {
                last_log_id: id_of(message.last_log_id),
                size: message.size,
                checksum: array(&message.checksum, "a checksum")?,
            },
            purpose: if message.is_repair {
                Purpose::Repair
            } else {
                Purpose::CatchUp
            },
            term_changes: message.term_changes.into_iter().map(Into::into).collect(),
        })
    }
}

impl From<&SnapshotReply> for ReplyMessage {
    fn from(reply: &SnapshotReply) -> Self {
        let answer = match reply {
            SnapshotReply::Resume(offset) => SnapshotAnswer::Resume(*offset),
            SnapshotReply::Installing => SnapshotAnswer::Installing(Nothing {}),
            SnapshotReply::Installed(response) => {
                SnapshotAnswer::Installed((&response.vote).into())
            }
            SnapshotReply::Failed(reason) => SnapshotAnswer::Failed(reason.clone()),
        };
        Self {
            answer: Some(answer),
        }
    }
}

impl TryFrom<ReplyMessage> for SnapshotReply {
    type Error = WireError;

    fn try_from(message: ReplyMessage) -> Result<Self, WireError> {
        Ok(match known(message.answer)? {
            SnapshotAnswer::Resume(offset) => Self::Resume(offset),
            SnapshotAnswer::Installing(Nothing {}) => Self::Installing,
            SnapshotAnswer::Installed(vote) => Self::Installed(SnapshotResponse::new(vote.into())),
            SnapshotAnswer::Failed(reason) => Self::Failed(reason),
        })
    }
}
