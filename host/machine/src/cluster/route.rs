//! Applies an entry to the cluster's state, and decides which state machines get what of it. The dispatcher does that with
//! the node's state, and each replay with a copy from a snapshot.

use std::sync::Arc;

use openraft::EntryPayload;
use rkv_auth::Change;
use rkv_types::{Failure, LogIndex, failpoint};
use rkv_wire::{Checkpoint, Entry, LogId, Proposal, Reply, StoredMembership, versions};

use super::{ClusterState, MAIN, MachineEntry, Seeds};
use crate::compat::{self, v5};
use crate::error::MachineError;

/// The cluster's state, and what it needs to apply entries.
#[derive(Debug, Clone)]
pub(crate) struct Router {
    pub(crate) cluster: ClusterState,
    pub(crate) seeds: Seeds,
    pub(crate) max_module_bytes: u64,
}

/// The state machines that get an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum To {
    /// The one that was added at this index.
    One(LogIndex),
    All,
    Nobody,
}

/// What an entry has led to.
#[derive(Debug)]
pub(crate) struct Routed {
    to: To,
    machine_entry: MachineEntry,
    /// The answer to its sender, unless a state machine gives that.
    pub(crate) reply: Option<Reply>,
    /// A module that it has completed. The node must store it before a machine gets a later step.
    pub(crate) upload: Option<Vec<u8>>,
}

impl Routed {
    /// The only machine that gets it, if it is for one.
    pub(crate) fn addressee(&self) -> Option<LogIndex> {
        match self.to {
            To::One(since) => Some(since),
            To::All | To::Nobody => None,
        }
    }

    /// The step of its [`Self::addressee`].
    pub(crate) fn into_entry(self) -> MachineEntry {
        self.machine_entry
    }

    /// The step of the machine that was added at `since`, if that gets one.
    pub(crate) fn entry_for(&self, since: LogIndex) -> Option<MachineEntry> {
        let exists = since == MAIN
            || since < self.machine_entry.index()
            || failpoint::is_armed("replay-begins-before-machine");
        let gets_it = self.to == To::One(since) || self.to == To::All && exists;
        let mut machine_entry = gets_it.then(|| self.machine_entry.clone())?;
        if let (To::All, Some(Proposal::Checkpoint(checkpoint))) =
            (self.to, &mut machine_entry.proposal)
            && since != MAIN
        {
            // The digests in it are those of the main one.
            (checkpoint.outcomes, checkpoint.state) = (None, None);
        }
        Some(machine_entry)
    }

    /// Whether every node takes a snapshot after it.
    pub(crate) fn asks_for_snapshot(&self) -> bool {
        self.to == To::All && matches!(self.machine_entry.proposal, Some(Proposal::Checkpoint(_)))
    }
}

impl Router {
    /// Applies the next entry.
    pub(crate) fn route(&mut self, entry: Entry) -> Result<Routed, MachineError> {
        let id = entry.log_id;
        self.cluster.applied = Some(id);
        let proposal = match entry.payload {
            EntryPayload::Normal(content) => content.into_proposal(),
            EntryPayload::Blank => return Ok(self.settled(id, To::One(MAIN), Reply::Done)),
            EntryPayload::Membership(members) => {
                let membership = StoredMembership::new(Some(id), members);
                self.cluster.set_membership(membership);
                return Ok(self.settled(id, To::All, Reply::Done));
            }
        };
        // Which machines have the reply to an entry of the cluster in their digests must not change.
        let done =
            |result: Result<(), String>| result.map_or_else(Reply::Rejected, |()| Reply::Done);
        let cluster = &mut self.cluster;
        let (to, reply) = match proposal {
            Proposal::Machine { machine, content } => match cluster.machines.get(&machine) {
                Some(&since) => return self.for_machine(id, since, content.into_proposal()),
                None => {
                    let reason = format!("there is no state machine `{machine}`");
                    (To::Nobody, Reply::Rejected(reason))
                }
            },
            Proposal::Checkpoint(Checkpoint { snapshot: true, .. }) | Proposal::Unknown => {
                return Ok(Routed {
                    to: To::All,
                    reply: Some(Reply::Done),
                    ..self.for_machine(id, MAIN, proposal)?
                });
            }
            Proposal::Command(_)
            | Proposal::Activate(_)
            | Proposal::Checkpoint(_)
            | Proposal::DropPrevious
            | Proposal::LeaveOut { .. }
            | Proposal::PauseClock { .. } => return self.for_machine(id, MAIN, proposal),
            Proposal::ModuleChunk {
                module,
                offset,
                bytes,
            } => {
                let added = cluster.add_chunk(module, offset, &bytes, self.max_module_bytes);
                (To::One(MAIN), done(added))
            }
            Proposal::ModuleCommit { module, size } => match cluster.add_module(module, size) {
                Ok(bytes) => {
                    return Ok(Routed {
                        upload: Some(bytes),
                        ..self.settled(id, To::One(MAIN), Reply::Done)
                    });
                }
                Err(reason) => (To::One(MAIN), Reply::Rejected(reason)),
            },
            // The dispatcher has removed the module unless the main machine needs it. A replay cannot tell, and keeps the
            // module so that no later activation is rejected.
            Proposal::RemoveModule { .. } if v5::applies_to(cluster.log_version) => {
                return self.for_machine(id, MAIN, proposal);
            }
            Proposal::RemoveModule { module } => {
                Arc::make_mut(&mut cluster.modules).remove(&module);
                (To::One(MAIN), Reply::Done)
            }
            Proposal::RaiseVersion(version) => {
                cluster.log_version = cluster.log_version.max(version);
                (To::All, Reply::Done)
            }
            Proposal::Auth(change) => (To::All, change_auth(cluster, change)),
            Proposal::AddMachine { machine } => {
                (To::One(MAIN), done(cluster.add_machine(&machine, id.index)))
            }
            Proposal::RemoveMachine { machine } => {
                Arc::make_mut(&mut cluster.machines).remove(&machine);
                (To::One(MAIN), Reply::Done)
            }
        };
        Ok(self.settled(id, to, reply))
    }

    /// An entry that a machine carries out, unless the cluster refuses it.
    fn for_machine(
        &mut self,
        id: LogId,
        since: LogIndex,
        proposal: Proposal,
    ) -> Result<Routed, MachineError> {
        let cluster = &self.cluster;
        let mut machine_entry = self.machine_entry(id);
        match &proposal {
            Proposal::Command(command) => {
                // 0: nothing had to be checked.
                if (1..cluster.auth.revision()).contains(&command.auth_revision) {
                    machine_entry.cluster_reply = Some(Reply::RightsChanged);
                }
                machine_entry.seed = self.seeds.at(id.index)?;
            }
            Proposal::Activate(activation) if !cluster.modules.contains_key(&activation.module) => {
                let reason = format!("module {} was not uploaded", activation.module);
                machine_entry.cluster_reply = Some(Reply::Rejected(reason));
            }
            Proposal::Activate(_) if compat::seeds_activations(cluster.log_version) => {
                machine_entry.seed = self.seeds.at(id.index)?;
            }
            // In tests this build can stand for the next one, which knows the entry.
            Proposal::Unknown if !versions::is_next() => {
                machine_entry.log_version =
                    machine_entry.log_version.max(versions::newest_log() + 1);
            }
            _ => {}
        }
        machine_entry.proposal = Some(proposal);
        Ok(Routed {
            to: To::One(since),
            machine_entry,
            reply: None,
            upload: None,
        })
    }

    /// An entry that the cluster has carried out.
    fn settled(&self, id: LogId, to: To, reply: Reply) -> Routed {
        Routed {
            to,
            machine_entry: MachineEntry {
                cluster_reply: Some(reply.clone()),
                ..self.machine_entry(id)
            },
            reply: Some(reply),
            upload: None,
        }
    }

    fn machine_entry(&self, id: LogId) -> MachineEntry {
        MachineEntry {
            id,
            log_version: self.cluster.log_version,
            proposal: None,
            cluster_reply: None,
            seed: 0,
        }
    }
}

/// Changes users, roles or tokens.
fn change_auth(cluster: &mut ClusterState, change: Change) -> Reply {
    // A change without a kind is of a newer build, and does not get here.
    let Some(kind) = change.kind else {
        return Reply::Done;
    };
    match Arc::make_mut(&mut cluster.auth).apply(kind) {
        Ok(()) => Reply::Done,
        Err(error) => Reply::Refused(Failure {
            code: error.code(),
            message: error.to_string(),
        }),
    }
}
