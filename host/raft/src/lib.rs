//! Consensus: proposals, reads, members, elections, and the connections between nodes.
//!
//! [`Consensus`] holds one part for each of these, and in [`MachineHandle`] those that each state machine has. Parts use those
//! below them:
//!
//! ```text
//! serve (answers other nodes)
//! digest_checker  activation  backup
//! repairs  members  elections  modules  reads  ticks  commands
//! status  leadership  checkpoints
//! node (openraft, proposals, view of the cluster)
//! peers (calls to other nodes)
//! ```

mod absence;
mod activation;
mod activation_limits;
mod allowance;
mod backup;
mod batch;
mod catch_up;
mod certificates;
mod checkpoints;
mod claims;
mod client_command;
mod commands;
mod consensus;
mod contacts;
mod copies;
mod differences;
mod digest_checker;
mod disks;
mod elections;
mod health;
mod hold_back;
mod leadership;
mod local;
mod log_version;
mod machine;
mod measures;
mod members;
mod membership_error;
mod module_log;
mod modules;
mod node;
mod node_status;
mod peers;
mod promotion;
mod propose_error;
mod proposer;
mod read_index;
mod reads;
mod relay;
mod removal;
mod repairs;
mod replay_base;
mod serve;
mod set_back;
mod start;
mod status;
mod steady_clock;
mod ticks;
mod view;
mod voters;

pub use activation::{ActivateRequest, Activations, StartWith, Switched};
pub use backup::{BackupError, BackupFile, Backups};
pub use checkpoints::Checkpoints;
pub use client_command::ClientCommand;
pub use commands::Commands;
pub use consensus::Consensus;
pub use digest_checker::DigestChecker;
pub use elections::Elections;
pub use health::Check;
pub use leadership::LeadershipTransfer;
pub use local::{Local, Security};
pub use machine::MachineHandle;
pub use members::Members;
pub use membership_error::MembershipError;
pub use module_log::LogError;
pub use modules::{ModuleCallError, ModuleInfo, Modules};
pub use node::{NodeParts, RaftNode};
pub use node_status::{ClusterStatus, Leadership, NodeStatus, Role, ServerStatus, Serving};
pub use peers::Network;
#[doc(hidden)]
pub use peers::fuzz;
pub use propose_error::ProposeError;
pub use read_index::ReadError;
pub use reads::Reads;
pub use removal::watch_for_removal;
pub use serve::serve;
pub use set_back::SetBack;
pub use start::start;
pub use status::{ServerReport, Status};
pub use view::ClusterView;

pub use rkv_machine::{
    ActiveModule, Cluster, DryRun, EmittedEvent, EventId, EventNews, EventReader, Events,
    EventsGone, FsmHandle, KeyRange, MAX_KEYS, MapStatus, Message, Previous, RangeMap,
    Subscription,
};
