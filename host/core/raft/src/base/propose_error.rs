//! Why a proposal was not acknowledged.

use std::fmt;

use rkv_machine::MAX_KEYS;
use rkv_types::{Failure, LogIndex, NodeId, NodeInfo, TrapKind};

/// The machine and the log index of a command that has trapped or thrown. Empty for any other refusal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailedAt(pub Option<Box<(String, LogIndex)>>);

impl FailedAt {
    /// The log index.
    pub fn index(&self) -> Option<LogIndex> {
        self.0.as_ref().map(|place| place.1)
    }
}

/// The end of an error's text.
impl fmt::Display for FailedAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.as_deref().map_or(Ok(()), |(machine, index)| {
            write!(
                f,
                ". `rkv machine replay {machine} --index {index}` shows where and why"
            )
        })
    }
}

/// Why a proposal was not acknowledged. Only after [`Self::Unknown`] may the command still take effect.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum ProposeError {
    /// Another node leads. Nothing was proposed.
    #[error("this node is not the leader: the leader is node {id}")]
    NotLeader {
        /// The leader.
        id: NodeId,
        /// The leader's addresses.
        node: NodeInfo,
    },
    /// No leader is known. Nothing was proposed.
    #[error("no leader is known to this node")]
    NoLeader,
    /// This leader has not heard from a majority lately. Nothing was proposed.
    #[error("the leader has lost its quorum")]
    NoQuorum,
    /// The cluster is new, and some of its listed nodes do not vote yet. Nothing was proposed.
    #[error("{0}")]
    Forming(String),
    /// Too many proposals are in flight on this node. Nothing was proposed.
    #[error(
        "{limit} proposals are in flight on this node already, which is the limit: try again later"
    )]
    Overloaded {
        /// The limit of proposals in flight.
        limit: usize,
    },
    /// The memory of the state machine is nearly used up. Nothing was proposed.
    #[error("the state machine uses {used} of {limit} bytes of memory, so the command was refused")]
    Full {
        /// Bytes in use.
        used: u64,
        /// Bytes above which commands are refused.
        limit: u64,
    },
    /// A stored machine is at its quota. The command had no effect.
    #[error("{reason}: {advice}")]
    OverQuota {
        /// What is full.
        reason: String,
        /// The commands that make room.
        advice: String,
    },
    /// A disk is nearly full. The command had no effect.
    #[error("{0}")]
    NoRoom(String),
    /// The command may have been applied, or may be applied later.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// This node has stopped. Nothing was proposed.
    #[error("this node has stopped: {0}")]
    Stopped(String),
    /// The leader's state is wrong or missing. Nothing was proposed.
    #[error("the leader's state is quarantined: {0}")]
    Quarantined(String),
    /// The module refused the command. Every node gets the same result.
    #[error("the module refused the command: {} (code {}){}", .0.message, .0.code, .1)]
    Refused(Failure, FailedAt),
    /// The command trapped and had no effect.
    #[error("the command failed: {}{}", .0.explained(), .1)]
    Trapped(TrapKind, FailedAt),
    /// No module is active yet. The command had no effect.
    #[error("no state machine module is active yet")]
    NoModule,
    /// The leader's state machine is not ready for commands yet. Nothing was proposed.
    #[error("the state machine is loading its state on the leader")]
    Loading,
    /// There is no room for another idempotency key. The command had no effect.
    #[error(
        "the state machine already holds the maximum of {MAX_KEYS} idempotency keys from the last minute: try again later"
    )]
    TooManyKeys,
    /// The active module does not speak the protocol of the command. Nothing was proposed.
    #[error("the active module does not speak {0}, the protocol of this command")]
    OtherProtocol(String),
    /// An earlier command with the same idempotency key was applied, and its response is not kept.
    #[error("the command was applied before, at log index {index}, and its response is not kept")]
    AlreadyApplied {
        /// The entry of the earlier command.
        index: LogIndex,
    },

    /// The batch has ended before this command. Nothing was proposed.
    #[error("the batch was stopped before this command was run: send the command again")]
    Unsent,
    /// The idempotency key belongs to another command. This one had no effect.
    #[error("the idempotency key was used for another command in the last ten minutes")]
    KeyReused,
    /// Users or roles have changed since the rights of the caller were checked. The command had no effect.
    #[error(
        "users or roles have changed since the rights of the caller were checked, so the command had no effect: send it again"
    )]
    RightsChanged,
    /// The entry needs a later log version than the cluster has. Nothing was proposed.
    #[error(
        "this request needs log version {needed}, and the cluster's upgrade is not finished: update all nodes, then run \
         `rkv upgrade finish`"
    )]
    UnfinishedUpgrade {
        /// The log version that the entry needs.
        needed: u32,
    },
    /// The host rejected the entry. Every node gets the same result.
    #[error("{0}")]
    Rejected(String),
}
