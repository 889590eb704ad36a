//! Conversions of log entries and members.

use std::collections::BTreeMap;

use bytes::Bytes;
use openraft::{EntryPayload, Membership};
use prost::Message;

use crate::codec::{Wire, WireError, array, take, unknown_fields};
use crate::impl_wire;
use crate::schema;
use crate::{Content, Entry, LogId, StoredMembership, Vote};
use rkv_types::{InstanceId, Mark, NodeId, NodeInfo, StateDigest, TrapKind};

impl_wire! {
    Entry as schema::Entry;
    LogId as schema::LogId;
    Vote as schema::Vote;
    TrapKind as schema::Trap;
}

impl From<&TrapKind> for schema::Trap {
    fn from(kind: &TrapKind) -> Self {
        let code = kind.code().into();
        Self { code }
    }
}

impl TryFrom<schema::Trap> for TrapKind {
    type Error = WireError;

    fn try_from(trap: schema::Trap) -> Result<Self, WireError> {
        let code = u8::try_from(trap.code).ok();
        let kind = code.and_then(Self::from_code);
        kind.ok_or(WireError::UnknownKind("a trap"))
    }
}

impl From<&LogId> for schema::LogId {
    fn from(id: &LogId) -> Self {
        Self {
            term: **id.committed_leader_id(),
            index: id.index,
        }
    }
}

impl From<schema::LogId> for LogId {
    fn from(id: schema::LogId) -> Self {
        Self::new_term_index(id.term, id.index)
    }
}

impl From<&Vote> for schema::Vote {
    fn from(vote: &Vote) -> Self {
        Self {
            term: vote.leader_id.term,
            node: vote.leader_id.voted_for,
            committed: vote.committed,
        }
    }
}

impl From<schema::Vote> for Vote {
    fn from(vote: schema::Vote) -> Self {
        Self {
            committed: vote.committed,
            ..Self::new(vote.term, vote.node)
        }
    }
}

impl From<&Entry> for schema::Entry {
    fn from(entry: &Entry) -> Self {
        let (membership, proposal) = match &entry.payload {
            EntryPayload::Blank => (None, None),
            EntryPayload::Membership(membership) => (Some(membership.into()), None),
            EntryPayload::Normal(content) => (None, Some(content.encoded().clone())),
        };
        Self {
            term: **entry.log_id.committed_leader_id(),
            index: entry.log_id.index,
            membership,
            proposal,
        }
    }
}

impl TryFrom<schema::Entry> for Entry {
    type Error = WireError;

    fn try_from(entry: schema::Entry) -> Result<Self, WireError> {
        Ok(Self {
            log_id: LogId::new_term_index(entry.term, entry.index),
            payload: match (entry.membership, entry.proposal) {
                (None, None) => EntryPayload::Blank,
                (Some(membership), _) => EntryPayload::Membership(membership.try_into()?),
                (None, Some(proposal)) => EntryPayload::Normal(Content::read(proposal)?),
            },
        })
    }
}

impl From<&Membership<NodeId, NodeInfo>> for schema::Membership {
    fn from(membership: &Membership<NodeId, NodeInfo>) -> Self {
        let voters = membership.get_joint_config().iter();
        let member = |(id, node): (&NodeId, &NodeInfo)| {
            let member = schema::Member {
                id: *id,
                node: node.to_wire().into(),
            };
            Bytes::from(member.encode_to_vec())
        };
        Self {
            voters: voters
                .map(|voters| schema::Voters {
                    nodes: voters.iter().copied().collect(),
                })
                .collect(),
            members: membership.nodes().map(member).collect(),
        }
    }
}

impl TryFrom<schema::Membership> for Membership<NodeId, NodeInfo> {
    type Error = WireError;

    fn try_from(message: schema::Membership) -> Result<Self, WireError> {
        let voters = message.voters.into_iter();
        let voters = voters.map(|voters| voters.nodes.into_iter().collect());
        let mut nodes = BTreeMap::new();
        for member in message.members {
            let member: schema::Member = take(member)?;
            nodes.insert(member.id, NodeInfo::read(member.node)?);
        }
        Self::new(voters.collect(), nodes).map_err(|_| WireError::Malformed("a membership"))
    }
}

impl Wire for NodeInfo {
    fn write(&self, buffer: &mut Vec<u8>) {
        let node = schema::Node {
            raft_addr: self.raft_addr.clone(),
            http_addr: self.http_addr.clone(),
            instance: Bytes::copy_from_slice(&self.instance.0),
            name: self.name.to_string(),
            awaits_promotion: self.awaits_promotion,
            is_forming: self.is_forming,
        };
        // Do not use `put`: `unknown` already contains the simulated next
        // release's field, which `put` would add again.
        buffer.extend(node.encode_to_vec());
        buffer.extend_from_slice(&self.unknown.0);
    }

    fn read(bytes: Bytes) -> Result<Self, WireError> {
        let node: schema::Node = take(bytes.clone())?;
        Ok(Self {
            raft_addr: node.raft_addr,
            http_addr: node.http_addr,
            instance: InstanceId(array(&node.instance, "an instance id")?),
            name: node.name.into(),
            awaits_promotion: node.awaits_promotion,
            is_forming: node.is_forming,
            unknown: unknown_fields(bytes, schema::Node::LAST_FIELD)?,
        })
    }
}

impl From<&StoredMembership> for schema::StoredMembership {
    fn from(stored: &StoredMembership) -> Self {
        Self {
            log_id: stored.log_id().as_ref().map(Into::into),
            membership: Some(stored.membership().into()),
        }
    }
}

impl TryFrom<schema::StoredMembership> for StoredMembership {
    type Error = WireError;

    fn try_from(message: schema::StoredMembership) -> Result<Self, WireError> {
        let membership = message.membership.unwrap_or_default().try_into()?;
        Ok(Self::new(message.log_id.map(Into::into), membership))
    }
}

impl From<&Mark> for schema::Mark {
    fn from(mark: &Mark) -> Self {
        Self {
            index: mark.index,
            digest: Bytes::copy_from_slice(&mark.digest.0),
        }
    }
}

impl TryFrom<schema::Mark> for Mark {
    type Error = WireError;

    fn try_from(mark: schema::Mark) -> Result<Self, WireError> {
        Ok(Self {
            index: mark.index,
            digest: StateDigest(array(&mark.digest, "a digest")?),
        })
    }
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;

    use super::*;
    use crate::codec::next_field;
    use crate::{Command, Proposal, proposal_of, versions};

    fn read_back(content: Content) -> Entry {
        let entry = Entry::new_normal(LogId::new_term_index(3, 9), content);
        let read = Entry::read(entry.to_wire().into()).unwrap();
        assert_eq!(read.to_wire(), entry.to_wire());
        read
    }

    #[test]
    fn unknown_fields_of_an_entry_are_kept() {
        let command = Proposal::Command(Command {
            bytes: Bytes::from_static(b"put"),
            ..Command::default()
        });
        let known = Content::from(command.clone());
        let newer = [&known.encoded()[..], &next_field()].concat();
        let read = read_back(Content::read(newer.clone().into()).unwrap());
        assert_eq!(proposal_of(&read), Some(&command));
        assert!(read.to_wire().ends_with(&newer));
    }

    #[test]
    fn a_proposal_wrapped_for_a_state_machine_round_trips_but_double_wrapping_is_malformed() {
        let name = "jobs".parse().expect("a name");
        let add = Proposal::AddMachine { machine: name };
        let name = "jobs".parse().expect("a name");
        let once = add.clone().for_machine(&name);
        let read = read_back(once.clone().into());
        assert_eq!(proposal_of(&read), Some(&once));
        let twice = schema::Proposal {
            kind: Some(schema::Kind::Machine(schema::AddressedProposal {
                machine: "jobs".to_owned(),
                proposal: Content::from(once).encoded().clone(),
            })),
        };
        let twice = Content::read(twice.encode_to_vec().into());
        assert!(matches!(twice, Err(WireError::Malformed(_))));
    }

    #[test]
    fn an_entry_of_an_unknown_kind_round_trips_as_an_unknown_proposal() {
        let read = read_back(versions::next_entry());
        assert_eq!(proposal_of(&read), Some(&Proposal::Unknown));
    }
}
