//! The protobuf messages for log entries and members. The number and type of a field never change.

#![allow(
    missing_docs,
    reason = "the names are those of the types that they encode"
)]

use bytes::Bytes;
use prost::{Message, Oneof};
use rkv_auth::Change;

#[derive(Clone, Copy, PartialEq, Message)]
pub struct LogId {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct Vote {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// Whether a majority has granted the vote.
    #[prost(bool, tag = "3")]
    pub committed: bool,
}

/// Why a command trapped: the code of a `TrapKind`.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Trap {
    #[prost(uint32, tag = "1")]
    pub code: u32,
}

/// Why a module or the cluster has refused something.
#[derive(Clone, PartialEq, Message)]
pub struct FailureMessage {
    #[prost(uint32, tag = "1")]
    pub code: u32,
    #[prost(string, tag = "2")]
    pub message: String,
}

/// A blank entry has neither a membership nor a proposal.
#[derive(Clone, PartialEq, Message)]
pub struct Entry {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub index: u64,
    #[prost(message, optional, tag = "3")]
    pub membership: Option<Membership>,
    /// A [`Proposal`], as it was encoded where it was proposed.
    #[prost(bytes = "bytes", optional, tag = "4")]
    pub proposal: Option<Bytes>,
}

/// More than one set of voters is a joint configuration.
#[derive(Clone, PartialEq, Message)]
pub struct Membership {
    #[prost(message, repeated, tag = "1")]
    pub voters: Vec<Voters>,
    /// Each element is an encoded [`Member`].
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub members: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Voters {
    #[prost(uint64, repeated, tag = "1")]
    pub nodes: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Member {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// A [`Node`].
    #[prost(bytes = "bytes", tag = "2")]
    pub node: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub struct Node {
    #[prost(string, tag = "1")]
    pub raft_addr: String,
    #[prost(string, tag = "2")]
    pub http_addr: String,
    #[prost(bytes = "bytes", tag = "3")]
    pub instance: Bytes,
    #[prost(string, tag = "4")]
    pub name: String,
    #[prost(bool, tag = "5")]
    pub awaits_promotion: bool,
    #[prost(bool, tag = "6")]
    pub is_forming: bool,
}

impl Node {
    pub const LAST_FIELD: u32 = 6;
}

#[derive(Clone, PartialEq, Message)]
pub struct StoredMembership {
    #[prost(message, optional, tag = "1")]
    pub log_id: Option<LogId>,
    #[prost(message, optional, tag = "2")]
    pub membership: Option<Membership>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Mark {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub digest: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub struct Proposal {
    #[prost(
        oneof = "Kind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 20, 21, 22"
    )]
    pub kind: Option<Kind>,
}

/// A new kind needs a new log version.
#[derive(Clone, PartialEq, Oneof)]
pub enum Kind {
    #[prost(message, tag = "1")]
    Command(Command),
    #[prost(message, tag = "2")]
    ModuleChunk(ModuleChunk),
    #[prost(message, tag = "3")]
    ModuleCommit(Module),
    #[prost(message, tag = "4")]
    Activate(Activation),
    #[prost(message, tag = "5")]
    RemoveModule(Module),
    #[prost(message, tag = "6")]
    Checkpoint(Checkpoint),
    #[prost(message, tag = "7")]
    DropPrevious(Nothing),
    #[prost(uint32, tag = "8")]
    RaiseVersion(u32),
    #[prost(uint64, tag = "9")]
    LeaveOut(u64),
    #[prost(uint64, tag = "10")]
    PauseClock(u64),
    #[prost(message, tag = "11")]
    Auth(Change),
    #[prost(message, tag = "12")]
    Machine(AddressedProposal),
    #[prost(string, tag = "13")]
    AddMachine(String),
    #[prost(string, tag = "14")]
    RemoveMachine(String),
    #[prost(message, tag = "15")]
    Alarm(Alarm),
    #[prost(bytes = "bytes", tag = "16")]
    Secret(Bytes),
    #[prost(message, tag = "20")]
    SetAside(Keeping),
    #[prost(uint64, tag = "21")]
    DropKept(u64),
    #[prost(message, boxed, tag = "22")]
    SetRule(Box<crate::Rule>),
}

/// Raises or disarms etcd's alarm `NOSPACE` for a member.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Alarm {
    #[prost(uint64, tag = "1")]
    pub member: u64,
    #[prost(bool, tag = "2")]
    pub is_raised: bool,
}

/// A proposal for a state machine other than `main`.
#[derive(Clone, PartialEq, Message)]
pub struct AddressedProposal {
    #[prost(string, tag = "1")]
    pub machine: String,
    /// An encoded [`Proposal`], in the same form as for `main`.
    #[prost(bytes = "bytes", tag = "2")]
    pub proposal: Bytes,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct Nothing {}

/// A command for the module.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Command {
    /// The leader's wall clock. When the command is applied, both clocks are raised to those of the
    /// previous command if they are behind.
    #[prost(uint64, tag = "1")]
    pub wall_ms: u64,
    /// The command as the client encoded it. Empty for a tick, which the leader sends while the
    /// module has a timer set.
    #[prost(bytes = "bytes", tag = "2")]
    pub bytes: Bytes,
    /// The request id that the client sent, for the logs of all nodes.
    #[prost(string, optional, tag = "3")]
    pub request_id: Option<String>,
    /// The leader's steady clock.
    #[prost(uint64, tag = "4")]
    pub steady_ms: u64,
    /// Lets the client retry the command without applying it twice.
    #[prost(string, optional, tag = "5")]
    pub idempotency_key: Option<String>,
    /// The user who sent the command. The module gets the name.
    #[prost(string, optional, tag = "6")]
    pub caller: Option<String>,
    /// The revision of users and roles at which the rights of the caller were checked. 0 if nothing had to be checked.
    #[prost(uint64, tag = "7")]
    pub auth_revision: u64,
    /// From log version 10, while the disks are nearly full: how many bytes of optional data a stored machine may write for
    /// this command.
    #[prost(uint64, optional, tag = "8")]
    pub disk_room: Option<u64>,
    /// Whether the command is undone if it grows the map by more than `disk_room`.
    #[prost(bool, tag = "9")]
    pub limits_growth: bool,
}

#[derive(Clone, PartialEq, Message)]
pub struct ModuleChunk {
    #[prost(bytes = "bytes", tag = "1")]
    pub module: Bytes,
    #[prost(uint64, tag = "2")]
    pub offset: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub bytes: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub struct Module {
    #[prost(bytes = "bytes", tag = "1")]
    pub module: Bytes,
    #[prost(uint64, tag = "2")]
    pub size: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Activation {
    #[prost(bytes = "bytes", tag = "1")]
    pub module: Bytes,
    #[prost(uint64, tag = "2")]
    pub time_ms: u64,
    #[prost(message, optional, tag = "3")]
    pub limits: Option<Limits>,
    #[prost(bytes = "bytes", tag = "4")]
    pub fingerprint: Bytes,
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub expect: Option<Bytes>,
    #[prost(oneof = "StateSource", tags = "6, 7, 8, 9, 17")]
    pub state: Option<StateSource>,
    #[prost(bool, tag = "10")]
    pub keep_previous: bool,
    #[prost(uint64, repeated, tag = "11")]
    pub skip: Vec<u64>,
    #[prost(bool, tag = "12")]
    pub only_first: bool,
    #[prost(string, optional, tag = "13")]
    pub user: Option<String>,
    #[prost(bool, tag = "14")]
    pub is_rollback: bool,
    #[prost(bool, tag = "15")]
    pub spares_last_copy: bool,
    #[prost(message, optional, tag = "16")]
    pub keeping: Option<Keeping>,
    #[prost(message, optional, boxed, tag = "18")]
    pub extras: Option<Box<Extras>>,
}

/// The settings that the author of an activation has added to the module. From log version 13.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Extras {
    /// The settings of the module.
    #[prost(btree_map = "string, string", tag = "1")]
    pub settings: rkv_types::Settings,
    /// A text for the history, such as a commit.
    #[prost(string, optional, tag = "2")]
    pub message: Option<String>,
}

impl Extras {
    /// `None` if there is nothing to encode.
    pub fn if_any(&self) -> Option<Box<Self>> {
        (*self != Self::default()).then(|| Box::new(self.clone()))
    }
}

/// The leader's decision about the state that a switch replaces. From log version 13.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Keeping {
    /// When the state ends, in ms since 1970. `None` if the switch protects no state.
    #[prost(uint64, optional, tag = "1")]
    pub ends_ms: Option<u64>,
    /// Whether the new module deletes rows of the present state, which must therefore be protected.
    #[prost(bool, tag = "2")]
    pub deletes_rows: bool,
    /// Whether a replay for `from=snapshot` may lose the effect of commands.
    #[prost(bool, tag = "3")]
    pub may_drop_commands: bool,
    /// Replaces the default limit of ordinary rollback states, in bytes.
    #[prost(uint64, optional, tag = "4")]
    pub max_rollback_bytes: Option<u64>,
    /// The allowed origins that a removal takes from a machine, or that a restore gives back.
    #[prost(string, repeated, tag = "5")]
    pub origins: Vec<String>,
    /// The time of a removal, in ms since 1970.
    #[prost(uint64, tag = "6")]
    pub time_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Oneof)]
pub enum StateSource {
    #[prost(message, tag = "6")]
    Migrate(Nothing),
    #[prost(message, tag = "7")]
    Reset(Nothing),
    #[prost(message, tag = "8")]
    Previous(Nothing),
    #[prost(uint64, tag = "9")]
    Snapshot(u64),
    #[prost(uint64, tag = "17")]
    Kept(u64),
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct Limits {
    #[prost(uint64, tag = "1")]
    pub memory_bytes: u64,
    #[prost(uint32, tag = "2")]
    pub table_elements: u32,
    #[prost(uint64, tag = "3")]
    pub fuel_per_entry: u64,
    #[prost(uint64, tag = "4")]
    pub quota_bytes: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Checkpoint {
    #[prost(message, optional, tag = "1")]
    pub outcomes: Option<Mark>,
    #[prost(message, optional, tag = "2")]
    pub state: Option<Mark>,
    #[prost(bool, tag = "3")]
    pub snapshot: bool,
    #[prost(bool, tag = "4")]
    pub hold: bool,
}
