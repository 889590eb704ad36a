//! Conversions of proposals.

use bytes::Bytes;

use crate::codec::{WireError, array, take};
use crate::schema::{self, Kind, Nothing};
use crate::{Activation, Checkpoint, Content, Keeping, Proposal, StateSource};
use rkv_auth::Change;
use rkv_types::{Limits, MachineName, Mark, ModuleId, Secret};

fn bytes_of(module: ModuleId) -> Bytes {
    Bytes::copy_from_slice(&module.0)
}

fn module(bytes: &[u8]) -> Result<ModuleId, WireError> {
    array(bytes, "a module id").map(ModuleId)
}

fn machine(name: &str) -> Result<MachineName, WireError> {
    let name = name.parse();
    name.map_err(|_| WireError::Malformed("the name of a state machine"))
}

impl From<&Proposal> for schema::Proposal {
    fn from(proposal: &Proposal) -> Self {
        let kind = match proposal {
            Proposal::Command(command) => Kind::Command(command.clone()),
            Proposal::ModuleChunk {
                module,
                offset,
                bytes,
            } => Kind::ModuleChunk(schema::ModuleChunk {
                module: bytes_of(*module),
                offset: *offset,
                bytes: bytes.clone(),
            }),
            Proposal::ModuleCommit { module, size } => Kind::ModuleCommit(schema::Module {
                module: bytes_of(*module),
                size: *size,
            }),
            Proposal::Activate(activation) => Kind::Activate(activation.into()),
            Proposal::RemoveModule { module } => Kind::RemoveModule(schema::Module {
                module: bytes_of(*module),
                size: 0,
            }),
            Proposal::Checkpoint(checkpoint) => Kind::Checkpoint(checkpoint.into()),
            Proposal::DropPrevious => Kind::DropPrevious(Nothing {}),
            Proposal::SetAside(keeping) => Kind::SetAside(keeping.clone()),
            Proposal::DropKept(id) => Kind::DropKept(*id),
            Proposal::SetRule(rule) => Kind::SetRule(rule.clone()),
            Proposal::RaiseVersion(version) => Kind::RaiseVersion(*version),
            Proposal::Secret(secret) => Kind::Secret(Bytes::copy_from_slice(&secret.0)),
            Proposal::LeaveOut { index } => Kind::LeaveOut(*index),
            Proposal::PauseClock { steady_ms } => Kind::PauseClock(*steady_ms),
            Proposal::Auth(change) => Kind::Auth(change.clone()),
            Proposal::Machine { machine, content } => Kind::Machine(schema::AddressedProposal {
                machine: machine.to_string(),
                proposal: content.encoded().clone(),
            }),
            Proposal::AddMachine { machine } => Kind::AddMachine(machine.to_string()),
            Proposal::RemoveMachine { machine } => Kind::RemoveMachine(machine.to_string()),
            &Proposal::Alarm { member, is_raised } => {
                Kind::Alarm(schema::Alarm { member, is_raised })
            }
            Proposal::Unknown => return Self::default(),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<schema::Proposal> for Proposal {
    type Error = WireError;

    fn try_from(proposal: schema::Proposal) -> Result<Self, WireError> {
        let kind = proposal.kind.ok_or(WireError::UnknownKind("a proposal"))?;
        Ok(match kind {
            Kind::Command(command) => Self::Command(command),
            Kind::ModuleChunk(chunk) => Self::ModuleChunk {
                module: module(&chunk.module)?,
                offset: chunk.offset,
                bytes: chunk.bytes,
            },
            Kind::ModuleCommit(commit) => Self::ModuleCommit {
                module: module(&commit.module)?,
                size: commit.size,
            },
            Kind::Activate(activation) => Self::Activate(activation.try_into()?),
            Kind::RemoveModule(removed) => Self::RemoveModule {
                module: module(&removed.module)?,
            },
            Kind::Checkpoint(checkpoint) => Self::Checkpoint(checkpoint.try_into()?),
            Kind::DropPrevious(Nothing {}) => Self::DropPrevious,
            Kind::SetAside(keeping) => Self::SetAside(keeping),
            Kind::DropKept(id) => Self::DropKept(id),
            Kind::SetRule(rule) => Self::SetRule(rule),
            Kind::RaiseVersion(version) => Self::RaiseVersion(version),
            Kind::Secret(bytes) => Self::Secret(Secret(array(&bytes, "a secret")?)),
            Kind::LeaveOut(index) => Self::LeaveOut { index },
            Kind::PauseClock(steady_ms) => Self::PauseClock { steady_ms },
            Kind::Auth(Change { kind: None, .. }) => {
                return Err(WireError::UnknownKind("a change of users"));
            }
            Kind::Auth(change) => Self::Auth(change),
            Kind::Machine(entry) => {
                let message: schema::Proposal = take(entry.proposal.clone())?;
                if matches!(message.kind, Some(Kind::Machine(_))) {
                    return Err(WireError::Malformed("an entry for two state machines"));
                }
                let content = Content::of(message, entry.proposal)?;
                Self::Machine {
                    machine: machine(&entry.machine)?,
                    content,
                }
            }
            Kind::AddMachine(name) => Self::AddMachine {
                machine: machine(&name)?,
            },
            Kind::Alarm(schema::Alarm { member, is_raised }) => Self::Alarm { member, is_raised },
            Kind::RemoveMachine(name) => Self::RemoveMachine {
                machine: machine(&name)?,
            },
        })
    }
}

impl From<&Activation> for schema::Activation {
    fn from(activation: &Activation) -> Self {
        let state = match activation.state {
            StateSource::Migrate => schema::StateSource::Migrate(Nothing {}),
            StateSource::Reset => schema::StateSource::Reset(Nothing {}),
            StateSource::Previous => schema::StateSource::Previous(Nothing {}),
            StateSource::Snapshot(index) => schema::StateSource::Snapshot(index),
            StateSource::Kept(id) => schema::StateSource::Kept(id),
        };
        Self {
            module: bytes_of(activation.module),
            time_ms: activation.time_ms,
            limits: Some((&activation.limits).into()),
            fingerprint: Bytes::copy_from_slice(&activation.fingerprint),
            expect: activation.expect.map(bytes_of),
            state: Some(state),
            keep_previous: activation.keep_previous,
            skip: activation.skip.clone(),
            user: activation.user.clone(),
            only_first: activation.only_first,
            is_rollback: activation.is_rollback,
            spares_last_copy: activation.spares_last_copy,
            keeping: (activation.keeping != Keeping::default()).then(|| activation.keeping.clone()),
            extras: activation.extras.if_any(),
        }
    }
}

impl TryFrom<schema::Activation> for Activation {
    type Error = WireError;

    fn try_from(activation: schema::Activation) -> Result<Self, WireError> {
        let state = activation.state;
        let state = state.ok_or(WireError::UnknownKind("the state of an activation"))?;
        let limits = activation.limits.ok_or(WireError::Missing("limits"))?;
        Ok(Self {
            module: module(&activation.module)?,
            time_ms: activation.time_ms,
            limits: limits.into(),
            fingerprint: array(&activation.fingerprint, "a fingerprint")?,
            expect: activation.expect.as_deref().map(module).transpose()?,
            state: match state {
                schema::StateSource::Migrate(Nothing {}) => StateSource::Migrate,
                schema::StateSource::Reset(Nothing {}) => StateSource::Reset,
                schema::StateSource::Previous(Nothing {}) => StateSource::Previous,
                schema::StateSource::Snapshot(index) => StateSource::Snapshot(index),
                schema::StateSource::Kept(id) => StateSource::Kept(id),
            },
            keep_previous: activation.keep_previous,
            skip: activation.skip,
            user: activation.user,
            only_first: activation.only_first,
            is_rollback: activation.is_rollback,
            spares_last_copy: activation.spares_last_copy,
            keeping: activation.keeping.unwrap_or_default(),
            extras: activation.extras.unwrap_or_default(),
        })
    }
}

impl From<&Limits> for schema::Limits {
    fn from(limits: &Limits) -> Self {
        Self {
            memory_bytes: limits.memory_bytes,
            table_elements: limits.table_elements,
            fuel_per_entry: limits.fuel_per_entry,
            quota_bytes: limits.quota_bytes,
        }
    }
}

impl From<schema::Limits> for Limits {
    fn from(limits: schema::Limits) -> Self {
        Self {
            memory_bytes: limits.memory_bytes,
            table_elements: limits.table_elements,
            fuel_per_entry: limits.fuel_per_entry,
            quota_bytes: limits.quota_bytes,
        }
    }
}

impl From<&Checkpoint> for schema::Checkpoint {
    fn from(checkpoint: &Checkpoint) -> Self {
        Self {
            outcomes: checkpoint.outcomes.as_ref().map(Into::into),
            state: checkpoint.state.as_ref().map(Into::into),
            snapshot: checkpoint.snapshot,
            hold: checkpoint.hold,
        }
    }
}

impl TryFrom<schema::Checkpoint> for Checkpoint {
    type Error = WireError;

    fn try_from(checkpoint: schema::Checkpoint) -> Result<Self, WireError> {
        let mark = |mark: Option<schema::Mark>| mark.map(Mark::try_from).transpose();
        Ok(Self {
            outcomes: mark(checkpoint.outcomes)?,
            state: mark(checkpoint.state)?,
            snapshot: checkpoint.snapshot,
            hold: checkpoint.hold,
        })
    }
}
