//! The messages between peers after the handshake.
//!
//! [`encoding`](super::encoding) has their protobuf forms.

use bytes::{Buf, Bytes};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::probe::Vitals;
use super::witness::Durable;
use crate::base::{ChangeError, MemberChange, NodeStatus, SetBack};
use rkv_machine::Subject;
use rkv_storage::SnapshotId;
use rkv_types::{LogIndex, MachineName, NodeId, StateDigest};
use rkv_wire::{LogId, TypeConfig, Vote, Wire, WireError};

/// A request with the id that its answer carries: eight bytes, big-endian, before the message.
///
/// On the append lane the id of a request is above all earlier ones of its connection, and answers
/// come in the order of the requests. On the forward lane answers come in any order.
#[derive(Debug)]
pub(crate) struct Envelope<M> {
    pub(crate) id: u64,
    pub(crate) message: M,
}

impl<M: Wire> Wire for Envelope<M> {
    fn write(&self, buffer: &mut Vec<u8>) {
        buffer.extend_from_slice(&self.id.to_be_bytes());
        self.message.write(buffer);
    }

    fn read(mut bytes: Bytes) -> Result<Self, WireError> {
        let id = bytes.try_get_u64();
        Ok(Self {
            id: id.map_err(|_| WireError::Missing("the id of a message"))?,
            message: M::read(bytes)?,
        })
    }
}

/// Short requests: elections, heartbeats, reads. The peer answers the requests of a connection one after the other.
#[derive(Debug, Clone)]
pub(crate) enum ControlRequest {
    Vote {
        /// Its `leadership_transfer_from` is not sent.
        request: VoteRequest<TypeConfig>,
        /// Whether the leader of the previous term has asked for this election.
        is_transfer: bool,
    },
    PreVote(VoteRequest<TypeConfig>),
    Heartbeat(AppendEntriesRequest<TypeConfig>),
    TransferLeader(TransferLeaderRequest<TypeConfig>),
    /// Asks a leader for a read index (Raft thesis §6.4), with the sender's newest vote, which saves the leader a vote check.
    ReadIndex(Option<Vote>),
    /// Asks for the node's status.
    Status,
    /// Asks for a digest that the peer computed.
    Digest {
        subject: Subject,
        index: LogIndex,
        /// `None` for the machine `main`.
        machine: Option<MachineName>,
    },
    /// Asks for a snapshot that covers `least`, to replace the state of node `to`. It is sent over the snapshot
    /// lane.
    Donate {
        to: NodeId,
        least: Option<LogIndex>,
    },
    /// Asks whether this is the peer's newest vote.
    IsLatest(Vote),
    /// Asks for the messages that a machine's module has logged on the peer, after the message with
    /// the id `after`.
    Messages {
        machine: MachineName,
        after: u64,
    },
    /// Tells what the sender has on its disk, and whether it has found that a data directory was set back.
    Report {
        durable: Durable,
        set_back: Option<SetBack>,
    },
    /// Asks the leader for a change. Not repeatable: see [`ControlLane::call_once`](super::ControlLane::call_once).
    Change(MemberChange),
    /// Asks for the peer's [`Vitals`]. The answer has the same padding.
    Probe {
        padding: Bytes,
    },
    /// A request of a newer build.
    Unknown,
}

impl ControlRequest {
    /// How many requests of this kind may be unanswered on a connection that stays open.
    ///
    /// A busy or distant peer often misses the short deadlines of heartbeats and vote checks. If each miss closed the
    /// connection, the next request would need a handshake, which makes the peer busier.
    pub(crate) fn max_late_answers(&self) -> u64 {
        match self {
            // A follower whose disk stalls reads only the first heartbeat of each connection, so it sees every third
            // heartbeat. Its lease lasts six heartbeat intervals by default, and at least four.
            Self::Heartbeat(_) => 2,
            Self::IsLatest(_) => 8,
            _ => 0,
        }
    }

    /// Whether requests of this kind keep a connection to themselves, so that they never have to wait for a handshake.
    pub(crate) fn keeps_connection(&self) -> bool {
        match self {
            Self::Heartbeat(_) => true,
            Self::Probe { padding } => padding.is_empty(),
            _ => false,
        }
    }

    /// Whether the answer is valid only if the peer remembers all its votes.
    pub(crate) fn relies_on_votes(&self) -> bool {
        matches!(
            self,
            Self::Vote { .. } | Self::PreVote(_) | Self::TransferLeader(_) | Self::IsLatest(_)
        )
    }
}

#[derive(Debug)]
pub(crate) enum ControlResponse {
    Vote(VoteResponse<TypeConfig>),
    Heartbeat(HeartbeatResponse),
    TransferLeader(TransferLeaderResponse<TypeConfig>),
    ReadIndex(LogIndex),
    Status(Box<NodeStatus>),
    /// The peer could not answer: the reason in one line.
    Failed(String),
    /// `None` if the peer has not computed the digest yet, or has discarded it.
    Digest(Option<StateDigest>),
    /// The snapshot is on its way.
    Donating,
    IsLatest(bool),
    /// A JSON array of log messages.
    Messages(Bytes),
    /// The highest term and index that the peer has seen the sender of the report store.
    Seen(Durable),
    /// The member that a change concerned.
    Changed(Result<NodeId, ChangeError>),
    Vitals {
        vitals: Vitals,
        padding: Bytes,
    },
}

/// The answer to a heartbeat. It refers to the `prev_log_id` of the request.
#[derive(Debug)]
pub(crate) enum HeartbeatResponse {
    Success,
    Conflict,
    HigherVote(Vote),
}

/// A replication request. `session` groups the requests of one openraft stream: a stream that ends in a conflict
/// leaves requests behind, which must not be mistaken for those of the next stream.
#[derive(Debug)]
pub(crate) struct Append {
    pub(crate) session: u64,
    pub(crate) request: AppendEntriesRequest<TypeConfig>,
}

/// The answer to one [`Append`].
#[derive(Debug)]
pub(crate) struct AppendResponse {
    /// openraft's result, or why there is none.
    pub(crate) result: Result<StreamAppendResult<TypeConfig>, String>,
    /// Whether the leader may [hold back](super::notices) the next commit notice.
    pub(crate) can_wait: bool,
}

/// Offers one snapshot file. Equal ids mean equal bytes, so an interrupted transfer can be resumed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SnapshotOffer {
    pub(crate) vote: Vote,
    pub(crate) id: SnapshotId,
    pub(crate) purpose: Purpose,
    /// See [`History`](super::History).
    pub(crate) term_changes: Vec<LogId>,
}

/// What a snapshot is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The receiver lacks entries that the sender's log no longer has (Raft section 7).
    CatchUp,
    /// The receiver asked for it, to replace its own state.
    Repair,
}

/// Sent after the receiver's [`SnapshotReply::Resume`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SnapshotPart {
    /// Empty at the end.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) bytes: Bytes,
}

#[derive(Debug)]
pub(crate) enum SnapshotReply {
    /// The receiver already has the bytes before this offset.
    Resume(u64),
    /// Everything arrived, and the receiver verifies and installs it. Sent repeatedly until that is done.
    Installing,
    Installed(SnapshotResponse<TypeConfig>),
    Failed(String),
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;

    use super::*;
    use rkv_types::Mark;
    use rkv_wire::{Checkpoint, Entry, Proposal};

    /// No valid append may exceed the limit on the number of parts in a message, because that
    /// append could never be replicated.
    #[test]
    fn an_append_request_with_the_maximum_number_of_entries_can_be_decoded() {
        const MOST_ENTRIES: u64 = 4_096;
        let mark = Some(Mark {
            index: u64::MAX,
            digest: StateDigest([0xff; 32]),
        });
        let checkpoint = Checkpoint {
            outcomes: mark,
            state: mark,
            snapshot: true,
            hold: true,
        };
        let id = |back| LogId::new_term_index(u64::MAX, u64::MAX - back);
        let entry =
            |back| Entry::new_normal(id(back), Proposal::Checkpoint(checkpoint.clone()).into());
        let request = AppendEntriesRequest {
            vote: Vote::new_committed(u64::MAX, u64::MAX),
            prev_log_id: Some(id(MOST_ENTRIES)),
            entries: (0..MOST_ENTRIES).rev().map(entry).collect(),
            leader_commit: Some(id(0)),
        };
        let message = Append {
            session: u64::MAX,
            request,
        };
        let bytes = Envelope { id: 1, message }.to_wire();
        let decoded = Envelope::<Append>::read(bytes.into()).unwrap();
        assert_eq!(decoded.message.request.entries.len() as u64, MOST_ENTRIES);
    }
}
