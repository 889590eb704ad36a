//! The requests of the control lane.

use bytes::Bytes;
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use prost::{Message, Oneof};

use super::lanes::AppendMessage;
use super::{id_of, message_of, vote_of};
use crate::base::SetBack;
use crate::peers::message::{Append, ControlRequest};
use crate::peers::witness::Durable;
use rkv_machine::Subject;
use rkv_types::{MAIN_MACHINE, MachineName};
use rkv_wire::schema::{self, Nothing};
use rkv_wire::{TypeConfig, WireError, impl_wire};

impl_wire! {
    ControlRequest as ControlRequestMessage;
}

#[derive(Clone, PartialEq, Message)]
struct ControlRequestMessage {
    #[prost(oneof = "Question", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 14")]
    question: Option<Question>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Question {
    #[prost(message, tag = "1")]
    Vote(VoteMessage),
    #[prost(message, tag = "2")]
    PreVote(VoteMessage),
    #[prost(message, tag = "3")]
    Heartbeat(AppendMessage),
    #[prost(message, tag = "4")]
    TransferLeader(TransferMessage),
    #[prost(message, tag = "5")]
    ReadIndex(ReadIndexMessage),
    #[prost(message, tag = "6")]
    Status(Nothing),
    #[prost(message, tag = "7")]
    Digest(DigestMessage),
    #[prost(message, tag = "8")]
    Donate(DonateMessage),
    #[prost(message, tag = "9")]
    IsLatest(schema::Vote),
    #[prost(message, tag = "10")]
    Messages(MessagesMessage),
    #[prost(message, tag = "11")]
    Report(ReportMessage),
    /// A `MemberChange` as JSON.
    #[prost(bytes = "vec", tag = "12")]
    Change(Vec<u8>),
    // 13 asked for a backup in 0.4.0.
    #[prost(message, tag = "14")]
    Probe(ProbeMessage),
}

#[derive(Clone, PartialEq, Message)]
struct ProbeMessage {
    #[prost(bytes = "bytes", tag = "1")]
    padding: Bytes,
}

/// Refuses `main`.
fn machine_of(name: &str) -> Result<MachineName, WireError> {
    (name.parse()).map_err(|_| WireError::Malformed("the name of a state machine"))
}

/// A report. Also used for the answer to a report, without `set_back`.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct ReportMessage {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, optional, tag = "2")]
    index: Option<u64>,
    /// Whose directory was set back. 0: nobody's, 1: the sender's, 2: a
    /// majority's.
    #[prost(uint32, tag = "3")]
    set_back: u32,
}

impl ReportMessage {
    pub(super) fn new(Durable { term, index }: Durable, set_back: Option<SetBack>) -> Self {
        Self {
            term,
            index,
            set_back: match set_back {
                None => 0,
                Some(SetBack::Node) => 1,
                Some(SetBack::Majority) => 2,
            },
        }
    }

    pub(super) fn durable(self) -> Durable {
        let Self { term, index, .. } = self;
        Durable { term, index }
    }
}

#[derive(Clone, Copy, PartialEq, Message)]
struct ReadIndexMessage {
    #[prost(message, optional, tag = "1")]
    vote: Option<schema::Vote>,
}

#[derive(Clone, PartialEq, Message)]
struct MessagesMessage {
    #[prost(string, tag = "1")]
    machine: String,
    #[prost(uint64, tag = "2")]
    after: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct VoteMessage {
    #[prost(message, optional, tag = "1")]
    vote: Option<schema::Vote>,
    #[prost(message, optional, tag = "2")]
    last_log_id: Option<schema::LogId>,
    #[prost(bool, tag = "3")]
    leadership_transfer: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct TransferMessage {
    #[prost(message, optional, tag = "1")]
    from_leader: Option<schema::Vote>,
    #[prost(uint64, tag = "2")]
    to: u64,
    #[prost(message, optional, tag = "3")]
    last_log_id: Option<schema::LogId>,
}

#[derive(Clone, PartialEq, Message)]
struct DigestMessage {
    /// 1: outcomes, 2: state.
    #[prost(uint32, tag = "1")]
    subject: u32,
    #[prost(uint64, tag = "2")]
    index: u64,
    /// Missing for the main state machine.
    #[prost(string, optional, tag = "3")]
    machine: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct DonateMessage {
    #[prost(uint64, tag = "1")]
    to: u64,
    #[prost(uint64, optional, tag = "2")]
    least: Option<u64>,
}

impl From<&ControlRequest> for ControlRequestMessage {
    fn from(request: &ControlRequest) -> Self {
        let question = match request {
            ControlRequest::Unknown => return Self::default(),
            ControlRequest::Vote {
                request,
                is_transfer,
            } => Question::Vote(VoteMessage {
                leadership_transfer: *is_transfer,
                ..request.into()
            }),
            ControlRequest::PreVote(request) => Question::PreVote(request.into()),
            ControlRequest::Heartbeat(request) => {
                Question::Heartbeat(AppendMessage::new(0, request))
            }
            ControlRequest::TransferLeader(request) => Question::TransferLeader(TransferMessage {
                from_leader: Some(request.from_leader().into()),
                to: *request.to_node_id(),
                last_log_id: message_of(request.last_log_id()),
            }),
            ControlRequest::ReadIndex(vote) => Question::ReadIndex(ReadIndexMessage {
                vote: vote.as_ref().map(Into::into),
            }),
            ControlRequest::Status => Question::Status(Nothing {}),
            ControlRequest::Digest {
                subject,
                index,
                machine,
            } => Question::Digest(DigestMessage {
                subject: match subject {
                    Subject::Outcomes => 1,
                    Subject::State => 2,
                },
                index: *index,
                machine: machine.as_ref().map(ToString::to_string),
            }),
            ControlRequest::Donate { to, least } => Question::Donate(DonateMessage {
                to: *to,
                least: *least,
            }),
            ControlRequest::Report { durable, set_back } => {
                Question::Report(ReportMessage::new(*durable, *set_back))
            }
            // Plain data: encoding it cannot fail.
            ControlRequest::Change(change) => {
                Question::Change(serde_json::to_vec(change).unwrap_or_default())
            }
            ControlRequest::Probe { padding } => Question::Probe(ProbeMessage {
                padding: padding.clone(),
            }),
            ControlRequest::IsLatest(vote) => Question::IsLatest(vote.into()),
            ControlRequest::Messages { machine, after } => Question::Messages(MessagesMessage {
                machine: machine.to_string(),
                after: *after,
            }),
        };
        Self {
            question: Some(question),
        }
    }
}

impl TryFrom<ControlRequestMessage> for ControlRequest {
    type Error = WireError;

    fn try_from(message: ControlRequestMessage) -> Result<Self, WireError> {
        let Some(question) = message.question else {
            return Ok(Self::Unknown);
        };
        Ok(match question {
            Question::Vote(vote) => Self::Vote {
                request: vote.try_into()?,
                is_transfer: vote.leadership_transfer,
            },
            Question::PreVote(vote) => Self::PreVote(vote.try_into()?),
            Question::Heartbeat(append) => Self::Heartbeat(Append::try_from(append)?.request),
            Question::TransferLeader(transfer) => Self::TransferLeader(TransferLeaderRequest::new(
                vote_of(transfer.from_leader)?,
                transfer.to,
                id_of(transfer.last_log_id),
            )),
            Question::ReadIndex(asked) => Self::ReadIndex(asked.vote.map(Into::into)),
            Question::Status(Nothing {}) => Self::Status,
            Question::Digest(asked) => Self::Digest {
                subject: match asked.subject {
                    1 => Subject::Outcomes,
                    2 => Subject::State,
                    _ => return Err(WireError::UnknownKind("the subject of a digest")),
                },
                index: asked.index,
                machine: asked.machine.as_deref().map(machine_of).transpose()?,
            },
            Question::Donate(DonateMessage { to, least }) => Self::Donate { to, least },
            Question::Report(report) => Self::Report {
                durable: report.durable(),
                set_back: match report.set_back {
                    0 => None,
                    1 => Some(SetBack::Node),
                    2 => Some(SetBack::Majority),
                    _ => return Err(WireError::UnknownKind("what was set back")),
                },
            },
            Question::Change(json) => {
                serde_json::from_slice(&json).map_or(Self::Unknown, Self::Change)
            }
            Question::Probe(ProbeMessage { padding }) => Self::Probe { padding },
            Question::IsLatest(vote) => Self::IsLatest(vote.into()),
            Question::Messages(MessagesMessage { machine, after }) => Self::Messages {
                machine: match machine.as_str() {
                    MAIN_MACHINE => MachineName::main(),
                    name => machine_of(name)?,
                },
                after,
            },
        })
    }
}

impl From<&VoteRequest<TypeConfig>> for VoteMessage {
    fn from(request: &VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: Some((&request.vote).into()),
            last_log_id: message_of(request.last_log_id.as_ref()),
            leadership_transfer: false,
        }
    }
}

impl TryFrom<VoteMessage> for VoteRequest<TypeConfig> {
    type Error = WireError;

    fn try_from(message: VoteMessage) -> Result<Self, WireError> {
        let vote = vote_of(message.vote)?;
        Ok(Self::new(vote, id_of(message.last_log_id)))
    }
}

#[cfg(test)]
mod tests {
    use rkv_wire::{Vote, Wire};

    use super::*;

    #[test]
    fn a_read_index_request_round_trips_with_and_without_a_vote() {
        for vote in [Some(Vote::new_committed(3, 2)), None] {
            let read = ControlRequest::read(ControlRequest::ReadIndex(vote).to_wire().into());
            assert!(matches!(read, Ok(ControlRequest::ReadIndex(sent)) if sent == vote));
        }
    }
}
