//! Types that all crates of rkvd share: ids, limits, errors, clocks and the configuration.

pub mod clock;
pub mod config;
pub mod failpoint;
mod identifier;
mod machine_name;
pub mod outsiders;
pub mod settings;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use identifier::{ClusterId, InstanceId, InvalidHex, ModuleId, StateDigest};
pub use machine_name::{InvalidMachineName, MAIN_MACHINE, MachineName, is_plain_name};
pub use settings::Settings;

/// The id of a node. Never used twice in a cluster: see [`NodeInfo::instance`].
pub type NodeId = u64;

/// The index of a log entry. The first entry has index 0, and contains the initial membership.
pub type LogIndex = u64;

/// A digest of the results of all entries up to `index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The last entry covered.
    pub index: LogIndex,
    /// The digest.
    pub digest: StateDigest,
}

/// Protobuf fields that this build does not know. They are written back with the value, so that
/// nothing is lost while nodes of two releases run in one cluster.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct UnknownFields(pub Vec<u8>);

impl fmt::Debug for UnknownFields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// A key from which the random bytes of modules are derived. The default is public, for modules that run outside a cluster.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Secret(pub [u8; 32]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// A log entry at which the process of a node died twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crash {
    /// The entry.
    pub index: LogIndex,
    /// Whether the node may have applied the entry before. If so, its result may have been
    /// acknowledged.
    pub was_applied: bool,
}

/// A member of the cluster. Addresses are `host:port`, and resolved for every connection.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeInfo {
    /// The address for other nodes.
    pub raft_addr: String,
    /// The address for clients.
    pub http_addr: String,
    /// The data directory with which the node joined.
    pub instance: InstanceId,
    /// The node's `--name`. Empty if the node was started with `--id`.
    pub name: Box<str>,
    /// Whether the node stays a learner until an operator promotes it.
    pub awaits_promotion: bool,
    /// Whether the cluster is new, and accepts no writes until all nodes of `--initial-cluster` vote.
    pub is_forming: bool,
    /// Fields that this build does not know.
    pub unknown: UnknownFields,
}

impl NodeInfo {
    /// Whether an operator has added this member by its address, and no node has taken its place yet.
    pub fn is_unstarted(&self) -> bool {
        self.instance == InstanceId::default() && self.http_addr.is_empty()
    }

    /// Whether this entry of the membership has all that a node reports about itself.
    pub fn describes(&self, reported: &Self) -> bool {
        let own = Self {
            awaits_promotion: reported.awaits_promotion,
            ..self.clone()
        };
        own == *reported
    }
}

/// The limits of a module. They are part of the activation in the log, because nodes with different
/// limits would compute different states.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// The maximum linear memory, in bytes. At most 4 GiB.
    pub memory_bytes: u64,
    /// The maximum number of elements in all tables.
    pub table_elements: u32,
    /// The maximum fuel for one entry, about one per WebAssembly operator. A batch gets the fuel of
    /// one entry.
    pub fuel_per_entry: u64,
    /// The size to which the map of a stored machine may grow, in bytes. 0 for a memory machine.
    #[serde(default, skip_serializing_if = "is_default")]
    pub quota_bytes: u64,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Limits {
    /// The limits of a new cluster: 4 GiB, 100,000 elements, 10^10 operators (some seconds).
    pub const DEFAULT: Self = Self {
        memory_bytes: 4 << 30,
        table_elements: 100_000,
        fuel_per_entry: 10_000_000_000,
        quota_bytes: 0,
    };
}

/// The description that a module returns (`describe` in `rkv:fsm`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The name of the state machine, for example `kv`.
    pub name: String,
    /// The version of the module, for humans.
    pub version: String,
    /// The version of the module's snapshot format.
    pub schema: u32,
    /// The snapshot format versions that the module can restore.
    pub reads_schemas: Vec<u32>,
    /// The protocols that the module supports, for example `rkv:kv@2`.
    pub protocols: Vec<String>,
    /// Whether the host keeps the module's state (`rkv:stored`). The host sets this field.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stored: bool,
}

impl Description {
    /// The protocol in the description that the host gives to a rule.
    pub const RULE: &str = "rkv:rule@1";

    /// Whether the module is a rule on keys instead of a state machine.
    pub fn is_rule(&self) -> bool {
        self.speaks(Self::RULE)
    }

    /// Whether the module is an interpreter with a script, such as a service in TypeScript.
    pub fn has_script(&self) -> bool {
        self.speaks("rkv:script@1")
    }

    /// Whether the module supports a protocol.
    pub fn speaks(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|spoken| spoken == protocol)
    }
}

/// An error that the module returned. Deterministic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The error code of the module.
    pub code: u32,
    /// The message, one line.
    pub message: String,
}

/// Why a command trapped. Part of the replicated state, so it contains nothing that can differ
/// between nodes, such as a backtrace. The numbers are stored on disk and never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TrapKind {
    /// The module panicked or aborted (`unreachable`).
    Unreachable = 1,
    /// Access outside of the linear memory, including a stack overflow of the guest.
    MemoryOutOfBounds = 2,
    /// Access outside of a table, or an invalid indirect call.
    Table = 3,
    /// Integer overflow, division by zero, or an invalid conversion.
    Arithmetic = 4,
    /// The fuel of the entry was used up.
    OutOfFuel = 5,
    /// The module violated the interface in a way that has no kind of its own, for example with an
    /// invalid pointer.
    Interface = 6,
    /// The entry needs more memory than the limit allows, even alone and right after a restore.
    OutOfMemory = 7,
    /// The module returned the wrong number of results.
    ResultCount = 9,
    /// The results of one call were too large.
    AnswerTooLarge = 10,
    /// The entry ended the process of every node that applied it.
    Crash = 8,
    /// The call has grown the map of a stored machine beyond its quota.
    OverQuota = 11,
    /// The call has written, replaced and deleted too much of the map.
    TooManyWrites = 12,
    /// A query or a snapshot has tried to write the map.
    ReadOnly = 13,
    /// The module has called `exit` of WASI.
    Exit = 14,
    /// The module has called a function of WASI that is not available, and that cannot return an error.
    Denied = 15,
}

impl TrapKind {
    const ALL: [Self; 15] = [
        Self::Unreachable,
        Self::MemoryOutOfBounds,
        Self::Table,
        Self::Arithmetic,
        Self::OutOfFuel,
        Self::Interface,
        Self::OutOfMemory,
        Self::Crash,
        Self::ResultCount,
        Self::AnswerTooLarge,
        Self::OverQuota,
        Self::TooManyWrites,
        Self::ReadOnly,
        Self::Exit,
        Self::Denied,
    ];

    /// The code on disk.
    pub fn code(self) -> u8 {
        self as u8
    }

    /// The kind with this code.
    pub fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.code() == code)
    }

    /// Describes the trap for a client. The `Display` text cannot be improved instead, because it
    /// is part of the digest that nodes compare.
    pub fn explained(self) -> String {
        match self {
            Self::MemoryOutOfBounds => {
                "the module accessed memory out of bounds, or its calls were nested too deeply \
                                        (recursion, or the drop of a long linked list)"
                    .to_owned()
            }
            kind => kind.to_string(),
        }
    }
}

impl fmt::Display for TrapKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unreachable => "the module panicked or aborted",
            Self::MemoryOutOfBounds => "the module accessed memory out of bounds",
            Self::Table => "the module made a bad table access or indirect call",
            Self::Arithmetic => "the module trapped on integer arithmetic",
            Self::OutOfFuel => "the module ran out of fuel",
            Self::Interface => "the module broke the rkv:fsm interface",
            Self::OutOfMemory => "the module ran out of memory",
            Self::ResultCount => {
                "the module broke the rkv:fsm interface: it must return one result per command or query"
            }
            Self::AnswerTooLarge => {
                "the module broke the rkv:fsm interface: its results are larger than 64 MiB"
            }
            Self::Crash => "it ended the process of every node that ran it",
            Self::OverQuota => "the state would grow beyond its quota",
            Self::TooManyWrites => "the module wrote, replaced or deleted more than 1 GiB in one call",
            Self::ReadOnly => "the module tried to write its state in a query or a snapshot",
            Self::Exit => "the module exited",
            Self::Denied => "the module called a function of WASI that a replicated module cannot use",
        })
    }
}
