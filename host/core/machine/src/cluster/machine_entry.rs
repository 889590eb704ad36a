//! Machine entries: log entries as one machine receives them, with all that the machine needs from the cluster state.

use bytes::Bytes;
use prost::{Message, Oneof};
use rkv_state::Rules;
use rkv_types::{Failure, LogIndex, ModuleId, Secret, TrapKind};
use rkv_wire::{Command, LogId, Proposal, Reply, WireError, array, impl_wire, schema, versions};

/// A log entry as one state machine receives it. Applying it needs neither the cluster state nor the cluster id, so a
/// snapshot can carry it to another node, and a backup to another cluster.
///
/// | `proposal` | `cluster_reply` | meaning |
/// | --- | --- | --- |
/// | some | none | the machine executes the proposal |
/// | some | some | the cluster has rejected the command or activation |
/// | none | some | an entry about the cluster, whose reply is part of the machine's digest |
/// | none | none | the cluster was restored or recovered here, and may have lost entries |
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MachineEntry {
    pub(crate) id: LogId,
    /// The cluster's log version after this entry.
    pub(crate) log_version: u32,
    pub(crate) proposal: Option<Proposal>,
    pub(crate) cluster_reply: Option<Reply>,
    /// The random seed for a command, or for the `adopt` call of an activation.
    pub(crate) seed: u64,
    /// For a command: see [`rkv_state::Command::timer_seed`].
    pub(crate) timer_seed: Option<u64>,
    /// For an activation: the secret of the machine. Boxed, because most entries are commands.
    pub(crate) secret: Option<Box<Secret>>,
}

impl MachineEntry {
    /// An entry with neither a proposal nor a reply.
    pub(crate) fn empty(id: LogId, log_version: u32) -> Self {
        Self {
            id,
            log_version,
            proposal: None,
            cluster_reply: None,
            seed: 0,
            timer_seed: None,
            secret: None,
        }
    }

    pub(crate) fn index(&self) -> LogIndex {
        self.id.index
    }

    pub(crate) fn command(&self) -> Option<&Command> {
        self.proposal.as_ref()?.command()
    }

    /// The module of an activation or a rule that the cluster has not rejected.
    pub(crate) fn activated_module(&self) -> Option<ModuleId> {
        match (&self.proposal, &self.cluster_reply) {
            (Some(Proposal::Activate(activation)), None) => Some(activation.module),
            (Some(Proposal::SetRule(rule)), None) => rule.module(),
            _ => None,
        }
    }

    /// The reply to a command that must not reach the module: the cluster has rejected it, or it has trapped before.
    pub(crate) fn settled_reply(&self, trap: Option<TrapKind>) -> Option<Reply> {
        self.cluster_reply.clone().or(trap.map(Reply::Trapped))
    }

    /// Whether a stored machine adds a flush point after this entry.
    pub(crate) fn is_flush_point(&self) -> bool {
        use Proposal::{Activate, Checkpoint, DropKept, DropPrevious, SetAside, SetRule};
        matches!(
            self.proposal,
            Some(
                Activate(_) | Checkpoint(_) | DropPrevious | DropKept(_) | SetAside(_) | SetRule(_)
            )
        )
    }

    pub(crate) fn rules(&self) -> Rules {
        Rules::of(self.log_version)
    }

    /// The memory that the entry takes in a queue, in bytes.
    pub(crate) fn weight(&self) -> usize {
        size_of::<Self>() + self.command().map_or(0, |command| command.bytes.len())
    }
}

#[derive(Clone, PartialEq, Message)]
struct MachineEntryMessage {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint32, tag = "3")]
    log_version: u32,
    #[prost(message, optional, tag = "4")]
    proposal: Option<schema::Proposal>,
    #[prost(fixed64, tag = "5")]
    seed: u64,
    #[prost(oneof = "ClusterReply", tags = "6, 7, 8, 9, 10")]
    cluster_reply: Option<ClusterReply>,
    #[prost(bytes = "bytes", optional, tag = "11")]
    secret: Option<Bytes>,
    #[prost(fixed64, optional, tag = "12")]
    timer_seed: Option<u64>,
}

#[derive(Clone, PartialEq, Oneof)]
enum ClusterReply {
    #[prost(message, tag = "6")]
    Done(schema::Nothing),
    #[prost(string, tag = "7")]
    Rejected(String),
    #[prost(message, tag = "8")]
    Refused(schema::FailureMessage),
    #[prost(message, tag = "9")]
    RightsChanged(schema::Nothing),
    #[prost(message, tag = "10")]
    Trapped(schema::Trap),
}

pub(crate) fn secret_bytes(secret: &Secret) -> Bytes {
    Bytes::copy_from_slice(&secret.0)
}

pub(crate) fn read_secret(bytes: Option<Bytes>) -> Result<Option<Secret>, WireError> {
    let secret = bytes.map(|bytes| array(&bytes, "a secret").map(Secret));
    secret.transpose()
}

impl_wire! { MachineEntry as MachineEntryMessage; }

impl From<&MachineEntry> for MachineEntryMessage {
    fn from(entry: &MachineEntry) -> Self {
        let cluster_reply = entry.cluster_reply.clone().map(|reply| match reply {
            Reply::Rejected(reason) => ClusterReply::Rejected(reason),
            Reply::Refused(Failure { code, message }) => {
                ClusterReply::Refused(schema::FailureMessage { code, message })
            }
            Reply::RightsChanged => ClusterReply::RightsChanged(schema::Nothing {}),
            Reply::Trapped(kind) => ClusterReply::Trapped((&kind).into()),
            // Apart from `Done`, the remaining replies only come from machines, never from the cluster.
            _ => ClusterReply::Done(schema::Nothing {}),
        });
        Self {
            term: **entry.id.committed_leader_id(),
            index: entry.index(),
            log_version: entry.log_version,
            proposal: entry.proposal.as_ref().map(Into::into),
            seed: entry.seed,
            timer_seed: entry.timer_seed,
            secret: entry.secret.as_deref().map(secret_bytes),
            cluster_reply,
        }
    }
}

impl TryFrom<MachineEntryMessage> for MachineEntry {
    type Error = WireError;

    fn try_from(message: MachineEntryMessage) -> Result<Self, WireError> {
        let reply = |cluster_reply| {
            Ok::<_, WireError>(match cluster_reply {
                ClusterReply::Done(_) => Reply::Done,
                ClusterReply::Rejected(reason) => Reply::Rejected(reason),
                ClusterReply::Refused(schema::FailureMessage { code, message }) => {
                    Reply::Refused(Failure { code, message })
                }
                ClusterReply::RightsChanged(_) => Reply::RightsChanged,
                ClusterReply::Trapped(trap) => Reply::Trapped(trap.try_into()?),
            })
        };
        // The machine halts at an entry of a newer log version, as it does in the log. In tests, this build can pose as the
        // next release, which writes such entries itself.
        let may_be_unknown = message.log_version > versions::newest_log() || versions::is_next();
        let proposal = match message.proposal.map(Proposal::try_from).transpose() {
            Err(WireError::UnknownKind(_)) if may_be_unknown => Some(Proposal::Unknown),
            proposal => proposal?,
        };
        Ok(Self {
            id: LogId::new_term_index(message.term, message.index),
            log_version: message.log_version,
            proposal,
            cluster_reply: message.cluster_reply.map(reply).transpose()?,
            seed: message.seed,
            timer_seed: message.timer_seed,
            secret: read_secret(message.secret)?.map(Box::new),
        })
    }
}

#[cfg(test)]
mod tests {
    use rkv_wire::Wire;

    use super::*;

    #[test]
    fn an_unknown_proposal_type_fails_to_decode_unless_its_log_version_is_newer_than_the_build() {
        let entry = |log_version| MachineEntry {
            proposal: Some(Proposal::Unknown),
            ..MachineEntry::empty(LogId::new_term_index(1, 2), log_version)
        };
        let read = |log_version| MachineEntry::read(entry(log_version).to_wire().into());
        let known = versions::newest_log();
        assert_eq!(read(known + 1), Ok(entry(known + 1)));
        assert_eq!(read(known), Err(WireError::UnknownKind("a proposal")));
    }
}
