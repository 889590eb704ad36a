//! Applies an entry to the cluster state, and decides which state machines receive it and in which form. The dispatcher
//! does this with the live cluster state, and each replay with a copy from a snapshot.

use std::sync::Arc;

use openraft::EntryPayload;
use rkv_auth::{AuthError, Change};
use rkv_types::{Failure, LogIndex, failpoint};
use rkv_wasm::machine_secret;
use rkv_wire::{Checkpoint, Entry, LogId, Proposal, Reply, StoredMembership, versions};

use super::{ClusterState, MAIN, MachineEntry, Seeds};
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
    /// The machine that was added at this index.
    One(LogIndex),
    All,
    Nobody,
}

/// The result of routing an entry.
#[derive(Debug)]
pub(crate) struct Routed {
    to: To,
    machine_entry: MachineEntry,
    /// The reply to the client. `None` if a state machine computes the reply.
    pub(crate) reply: Option<Reply>,
    /// The module whose upload the entry has completed. The node must store the module before any machine receives a
    /// later entry.
    pub(crate) upload: Option<Vec<u8>>,
}

impl Routed {
    /// The machine that receives the entry, if the entry is addressed to a single machine.
    pub(crate) fn addressee(&self) -> Option<LogIndex> {
        match self.to {
            To::One(since) => Some(since),
            To::All | To::Nobody => None,
        }
    }

    /// The machine entry for [`Self::addressee`].
    pub(crate) fn into_entry(self) -> MachineEntry {
        self.machine_entry
    }

    /// The machine entry for the machine that was added at `since`, if that machine receives one.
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
            // The digests in the checkpoint belong to the main machine.
            (checkpoint.outcomes, checkpoint.state) = (None, None);
        }
        Some(machine_entry)
    }

    /// Whether every node takes a snapshot after this entry.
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
        // The recipients of each kind of entry must not change, because they add the reply to their digests.
        let done =
            |result: Result<(), String>| result.map_or_else(Reply::Rejected, |()| Reply::Done);
        let cluster = &mut self.cluster;
        let (to, reply) = match proposal {
            Proposal::Machine { machine, content } => match cluster.machines.get(&machine) {
                Some(&since) => {
                    let mut proposal = content.into_proposal();
                    cluster.move_origins(&machine, &mut proposal);
                    return self.for_machine(id, since, proposal);
                }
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
            | Proposal::DropKept(_)
            | Proposal::SetAside(_)
            | Proposal::SetRule(_)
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
            Proposal::RemoveModule { .. } if !cluster.rules().leader_removes_modules => {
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
            Proposal::Secret(secret) if cluster.rules().rotates_secret => {
                cluster.replace_secret(secret);
                (To::All, Reply::Done)
            }
            Proposal::Secret(secret) => {
                cluster.raise(versions::SECRET_LOG, secret);
                (To::All, Reply::Done)
            }
            Proposal::Auth(change) => (To::All, change_auth(cluster, change)),
            Proposal::AddMachine { machine } => {
                (To::One(MAIN), done(cluster.add_machine(&machine, id.index)))
            }
            Proposal::Alarm { member, is_raised } => {
                (To::One(MAIN), done(cluster.set_alarm(member, is_raised)))
            }
            Proposal::RemoveMachine { machine } => {
                Arc::make_mut(&mut cluster.machines).remove(&machine);
                cluster.take_origins(&machine);
                (To::One(MAIN), Reply::Done)
            }
        };
        Ok(self.settled(id, to, reply))
    }

    /// Routes an entry to the machine that executes it, and attaches a rejection if the cluster rejects the entry.
    fn for_machine(
        &mut self,
        id: LogId,
        since: LogIndex,
        proposal: Proposal,
    ) -> Result<Routed, MachineError> {
        let cluster = &self.cluster;
        let mut machine_entry = MachineEntry::empty(id, cluster.log_version);
        match &proposal {
            Proposal::Command(command) => {
                // A revision of 0 means that no rights had to be checked.
                if (1..cluster.auth.revision()).contains(&command.auth_revision) {
                    machine_entry.cluster_reply = Some(Reply::RightsChanged);
                }
                let seeds = self.seeds.of_entry(cluster, id.index, command.wall_ms)?;
                (machine_entry.seed, machine_entry.timer_seed) = (seeds.own, seeds.timers);
            }
            Proposal::Activate(activation) if !cluster.modules.contains_key(&activation.module) => {
                let reason = format!("module {} was not uploaded", activation.module);
                machine_entry.cluster_reply = Some(Reply::Rejected(reason));
            }
            Proposal::SetRule(rule) => {
                let missing = rule
                    .module()
                    .filter(|module| !cluster.modules.contains_key(module));
                machine_entry.cluster_reply = missing
                    .map(|module| Reply::Rejected(format!("module {module} was not uploaded")));
            }
            Proposal::Activate(activation) if cluster.rules().seeds_activations => {
                let secret = cluster.secret.as_ref();
                let seeds = self.seeds.of_entry(cluster, id.index, activation.time_ms)?;
                machine_entry.seed = seeds.own;
                machine_entry.secret = secret.map(|secret| Box::new(machine_secret(secret, since)));
            }
            // In tests, this build can pose as the next release, which knows the entry.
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

    /// Routes an entry that the cluster has already executed, with the result `reply`.
    fn settled(&self, id: LogId, to: To, reply: Reply) -> Routed {
        Routed {
            to,
            machine_entry: MachineEntry {
                cluster_reply: Some(reply.clone()),
                ..MachineEntry::empty(id, self.cluster.log_version)
            },
            reply: Some(reply),
            upload: None,
        }
    }
}

/// Changes users, roles or tokens.
fn change_auth(cluster: &mut ClusterState, change: Change) -> Reply {
    // A change without a kind comes from a newer build, and never reaches this function.
    let Some(kind) = change.kind else {
        return Reply::Done;
    };
    let applied = match change.if_revision {
        Some(revision) if revision != cluster.auth.revision() => Err(AuthError::OtherRevision),
        _ => Arc::make_mut(&mut cluster.auth).apply(kind),
    };
    match applied {
        Ok(()) => Reply::Done,
        Err(error) => Reply::Refused(Failure {
            code: error.code(),
            message: error.to_string(),
        }),
    }
}
