//! The protobuf forms of the messages between nodes. Field numbers and types must never
//! change.

mod control_request;
mod control_response;
mod forward;
mod handshake;
mod lanes;

pub(crate) use forward::{pack, unpack};
use rkv_wire::{LogId, Vote, WireError, schema};

/// A `oneof` is empty if its kind is from a newer build.
fn known<T>(answer: Option<T>) -> Result<T, WireError> {
    answer.ok_or(WireError::UnknownKind("an answer"))
}

fn vote_of(vote: Option<schema::Vote>) -> Result<Vote, WireError> {
    vote.map(Vote::from).ok_or(WireError::Missing("a vote"))
}

fn id_of(id: Option<schema::LogId>) -> Option<LogId> {
    id.map(LogId::from)
}

fn message_of(id: Option<&LogId>) -> Option<schema::LogId> {
    id.map(schema::LogId::from)
}
