//! The content of log entries, and the results of applying them.

use std::fmt;
use std::sync::Arc;

use openraft::EntryPayload;

use rkv_auth::Change;
use rkv_types::clock::Time;
use rkv_types::{Failure, Limits, LogIndex, MachineName, Mark, ModuleId, Secret, TrapKind};

use crate::codec::{WireError, put, take};
use crate::schema::{self, Command, Extras, Keeping};
use crate::{Bytes, Entry, Rule};

/// The content of a log entry. It is encoded once, on the node that proposes it. The log and the
/// followers get these same bytes, including fields that only a newer build knows.
///
/// Clones share it, because an entry is cloned and moved many times on its way through openraft.
#[derive(Clone, PartialEq, Eq)]
pub struct Content(Arc<Forms>);

#[derive(PartialEq, Eq)]
struct Forms {
    encoded: Bytes,
    /// A command shares the memory of `encoded`.
    proposal: Proposal,
}

impl Content {
    /// Decodes the content of an entry.
    pub fn read(encoded: Bytes) -> Result<Self, WireError> {
        Self::of(take(encoded.clone())?, encoded)
    }

    /// Builds the content from a decoded `message` and the bytes that it was decoded from.
    pub(crate) fn of(message: schema::Proposal, encoded: Bytes) -> Result<Self, WireError> {
        let proposal = match message.try_into() {
            Err(WireError::UnknownKind(_)) => Proposal::Unknown,
            proposal => proposal?,
        };
        Ok(Self(Arc::new(Forms { encoded, proposal })))
    }

    /// The encoded [`schema::Proposal`].
    pub fn encoded(&self) -> &Bytes {
        &self.0.encoded
    }

    /// The decoded proposal.
    pub fn proposal(&self) -> &Proposal {
        &self.0.proposal
    }

    /// Returns the decoded proposal, and drops the encoding.
    pub fn into_proposal(self) -> Proposal {
        Arc::try_unwrap(self.0).map_or_else(|shared| shared.proposal.clone(), |own| own.proposal)
    }
}

impl From<Proposal> for Content {
    fn from(mut proposal: Proposal) -> Self {
        let message = schema::Proposal::from(&proposal);
        let mut encoded = Vec::new();
        put(&message, &mut encoded);
        let encoded = Bytes::from(encoded);
        // Share the memory of `encoded` instead of storing the bytes twice.
        if share_command(&mut proposal, &encoded).is_some() {
            return Self(Arc::new(Forms { encoded, proposal }));
        }
        Self::read(encoded.clone()).unwrap_or_else(|_| Self(Arc::new(Forms { encoded, proposal })))
    }
}

/// Makes a command refer to its copy in `encoded`, which is cheaper than decoding. `None` for an empty command
/// and for other proposals.
fn share_command(proposal: &mut Proposal, encoded: &Bytes) -> Option<()> {
    // The copy comes after a few short fields.
    let share = |bytes: &mut Bytes| {
        let mut candidates = memchr::memchr_iter(*bytes.first()?, encoded);
        let start = candidates.find(|at| encoded[*at..].starts_with(bytes))?;
        *bytes = encoded.slice(start..start + bytes.len());
        Some(())
    };
    match proposal {
        Proposal::Command(command) => share(&mut command.bytes),
        Proposal::Machine { content, .. } => {
            let inner = Arc::get_mut(&mut content.0)?;
            share(&mut inner.encoded)?;
            share_command(&mut inner.proposal, &inner.encoded)
        }
        _ => None,
    }
}

/// What a log entry asks for.
#[derive(Clone, PartialEq, Eq)]
pub enum Proposal {
    /// A command for the module. The host does not interpret it.
    Command(Command),
    /// A part of an uploaded module, at most [`MODULE_CHUNK_BYTES`].
    ModuleChunk {
        /// The uploaded module.
        module: ModuleId,
        /// The offset of the part in the module.
        offset: u64,
        /// The part.
        bytes: Bytes,
    },
    /// The upload is complete.
    ModuleCommit {
        /// The module.
        module: ModuleId,
        /// The module's size in bytes.
        size: u64,
    },
    /// Activates a module.
    Activate(Activation),
    /// Deletes a module, unless it is in use.
    RemoveModule {
        /// The module.
        module: ModuleId,
    },
    /// Nodes compare their results with those of the leader.
    Checkpoint(Checkpoint),
    /// Deletes the rollback state. A protected one stays as a kept state.
    DropPrevious,
    /// Removes a machine, and keeps its state. The machine exists without a module until its last kept state has ended.
    SetAside(Keeping),
    /// Deletes the kept state with this id.
    DropKept(LogIndex),
    /// Adds, changes or removes a rule on the keys of `main`. The leader has tried the rule.
    SetRule(Box<Rule>),
    /// Raises the log version. The leader has checked that all members support the new version.
    RaiseVersion(u32),
    /// Raises the log version to 12, and gives the cluster its secret unless it has one. One entry does both, so that no
    /// cluster of that version lacks a secret. From version 13, it replaces the secret.
    Secret(Secret),
    /// Changes users, roles or tokens.
    Auth(Change),
    /// An entry that only a newer build can apply.
    Unknown,
    /// Marks an earlier entry as trapped, because applying it crashes the process of every node.
    LeaveOut {
        /// The entry.
        index: LogIndex,
    },
    /// Pauses the steady clock of the active module, because the module traps on a timer that is
    /// due after `steady_ms`.
    PauseClock {
        /// The steady time that commands see from now on, in ms.
        steady_ms: u64,
    },
    /// A proposal for a state machine other than `main`.
    Machine {
        /// The state machine.
        machine: MachineName,
        /// The proposal, in the same form as for `main`.
        content: Content,
    },
    /// Adds a state machine, which has no module yet.
    AddMachine {
        /// The machine's name.
        machine: MachineName,
    },
    /// Removes a state machine with its state and its kept states.
    RemoveMachine {
        /// The machine's name.
        machine: MachineName,
    },
    /// Raises or disarms etcd's alarm `NOSPACE`.
    Alarm {
        /// The member that the alarm names. As in etcd, it can be any number.
        member: u64,
        /// Whether the alarm is raised.
        is_raised: bool,
    },
}

/// What an entry asks for. `None` for blank and membership entries.
pub fn proposal_of(entry: &Entry) -> Option<&Proposal> {
    match &entry.payload {
        EntryPayload::Normal(content) => Some(content.proposal()),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}

impl Proposal {
    /// Addresses this proposal to `machine`. A proposal for `main` is returned unchanged.
    #[must_use]
    pub fn for_machine(self, machine: &MachineName) -> Self {
        match machine.beside_main() {
            None => self,
            Some(machine) => Self::Machine {
                machine: machine.clone(),
                content: self.into(),
            },
        }
    }

    /// The command, if this is one.
    pub fn command(&self) -> Option<&Command> {
        match self {
            Self::Command(command) => Some(command),
            _ => None,
        }
    }
}

/// The size of the parts of an upload, in bytes. Small, so that heartbeats and other writes are not
/// delayed.
pub const MODULE_CHUNK_BYTES: usize = 256 << 10;

/// A checkpoint. At each one, every node computes a digest of all its results. The next checkpoint
/// contains the digest of the leader.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Checkpoint {
    /// The leader's digest of the results at an earlier checkpoint.
    pub outcomes: Option<Mark>,
    /// The sha256 of the module's state in a snapshot of the leader.
    pub state: Option<Mark>,
    /// Whether every node takes a snapshot at this entry.
    pub snapshot: bool,
    /// Pins snapshots: nodes keep the snapshots that they have, and add none, until a checkpoint
    /// asks for a new one.
    pub hold: bool,
}

/// The activation of a module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Activation {
    /// The module that becomes active.
    pub module: ModuleId,
    /// The leader's time in ms since 1970.
    pub time_ms: u64,
    /// The limits of the module.
    pub limits: Limits,
    /// The fingerprint of the leader's engine. A node with a different fingerprint must stop
    /// applying.
    pub fingerprint: [u8; 32],
    /// The module that must be active before. `None` for any.
    pub expect: Option<ModuleId>,
    /// The initial state.
    pub state: StateSource,
    /// Whether to keep the current state as the rollback state, for [`StateSource::Previous`].
    pub keep_previous: bool,
    /// With [`StateSource::Snapshot`]: the commands that had no effect and must be skipped, in ascending order.
    pub skip: Vec<LogIndex>,
    /// Whether the activation is rejected if the machine already has a module.
    pub only_first: bool,
    /// The user who asked for the activation, if authentication is on.
    pub user: Option<String>,
    /// Whether the activation abandons the active module for an earlier one. Has an effect from log version 12.
    pub is_rollback: bool,
    /// Whether the activation is rejected if it would discard the last copy of a state. Has an effect only in log version 12.
    pub spares_last_copy: bool,
    /// What becomes of the present state.
    pub keeping: Keeping,
    /// The settings and the message.
    pub extras: Box<Extras>,
}

/// The initial state of an activated module.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum StateSource {
    /// The current state. The module must be able to restore it.
    #[default]
    Migrate,
    /// An empty state.
    Reset,
    /// The rollback state. Later writes are lost.
    Previous,
    /// The snapshot that every node took at this entry. Later commands are applied again. The
    /// active module is not called.
    Snapshot(LogIndex),
    /// The kept state with this id.
    Kept(LogIndex),
}

impl fmt::Debug for Proposal {
    /// Omits the content, which is user data.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(command) => write!(f, "{command:?}"),
            Self::ModuleChunk {
                module,
                offset,
                bytes,
            } => {
                write!(
                    f,
                    "ModuleChunk({module}, {} bytes at {offset})",
                    bytes.len()
                )
            }
            Self::ModuleCommit { module, size } => {
                write!(f, "ModuleCommit({module}, {size} bytes)")
            }
            Self::Activate(activation) => write!(f, "Activate({})", activation.module),
            Self::RemoveModule { module } => write!(f, "RemoveModule({module})"),
            Self::Checkpoint(checkpoint) => write!(f, "{checkpoint:?}"),
            Self::DropPrevious => f.write_str("DropPrevious"),
            Self::SetAside(_) => f.write_str("SetAside"),
            Self::DropKept(id) => write!(f, "DropKept({id})"),
            Self::SetRule(rule) => write!(f, "SetRule({})", rule.name),
            Self::LeaveOut { index } => write!(f, "LeaveOut({index})"),
            Self::PauseClock { steady_ms } => write!(f, "HoldClock({steady_ms} ms)"),
            Self::RaiseVersion(version) => write!(f, "RaiseVersion({version})"),
            Self::Secret(_) => f.write_str("Secret"),
            Self::Auth(change) => write!(f, "{change:?}"),
            Self::Machine { machine, content } => write!(f, "{machine}: {content:?}"),
            Self::AddMachine { machine } => write!(f, "AddMachine({machine})"),
            Self::RemoveMachine { machine } => write!(f, "RemoveMachine({machine})"),
            Self::Alarm { member, is_raised } => write!(f, "Alarm({member}, {is_raised})"),
            Self::Unknown => f.write_str("an entry of a newer rkvd"),
        }
    }
}

impl Command {
    /// The leader's clocks.
    pub fn time(&self) -> Time {
        Time {
            wall_ms: self.wall_ms,
            steady_ms: self.steady_ms,
        }
    }
}

impl fmt::Debug for Command {
    /// Omits the content, which is user data.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (wall_ms, steady_ms) = (self.wall_ms, self.steady_ms);
        let length = self.bytes.len();
        write!(
            f,
            "Command({length} bytes, {wall_ms} ms, steady {steady_ms} ms"
        )?;
        if let Some(request_id) = &self.request_id {
            write!(f, ", request {request_id}")?;
        }
        f.write_str(")")
    }
}

// Implemented by hand, because openraft logs entries and user data must stay out of the logs.
impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.proposal(), f)
    }
}

impl fmt::Display for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.proposal(), f)
    }
}

/// The result of applying an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The entry was applied and has no result.
    Done,
    /// The response of the module.
    Response(Bytes),
    /// The module returned an error.
    Refused(Failure),
    /// The command trapped, and changed nothing.
    Trapped(TrapKind),
    /// There is no active module.
    NoModule,
    /// The host rejected the entry, as on every node. Contains the reason in one line.
    Rejected(String),
    /// The module was activated.
    Activated {
        /// The number of commands whose changes were lost.
        dropped: u64,
    },
    /// This node could not apply the entry, but others may have. Contains the reason.
    Unapplied(String),
    /// The command was not applied again: an earlier one with the same idempotency key was, and its
    /// response is too large to be kept.
    AlreadyApplied {
        /// The entry of the earlier command.
        index: LogIndex,
    },
    /// The command was not applied: its idempotency key belongs to another command.
    KeyReused,
    /// The command was not applied: users or roles have changed since the rights of its caller were checked.
    RightsChanged,
    /// The command was not applied: there is no room for its idempotency key.
    TooManyKeys,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_of_a_proposal_hides_the_data() {
        let proposal = Proposal::Command(Command {
            bytes: Bytes::from_static(b"secret"),
            ..Command::default()
        });
        let text = "Command(6 bytes, 0 ms, steady 0 ms)";
        assert_eq!(format!("{proposal:?}"), text);
    }
}
