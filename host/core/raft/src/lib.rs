//! Consensus: proposals, reads, members, elections, and the connections between nodes.
//!
//! [`Consensus`] assembles these parts for one node. Each line uses only those below it:
//!
//! ```text
//! serve/      answers other nodes
//! consensus   the assembled parts; with module_log
//! machines/   what each state machine has: commands, reads, repairs
//! joining/    how a node with a name founds or joins its cluster
//! members/    adding and removing members, elections, leadership, certificates
//! node/       openraft's handle, proposals, checkpoints, read indexes, progress, checks of the disk and the data directory
//! peers/      calls to other nodes
//! base/       requests, errors and other plain types
//! ```
//!
//! # The path of a write
//!
//! Follow `curl -X PUT localhost:10002/keys/a -d 1`. A write is *committed* once a majority of the voters has its log entry
//! on disk. Every node *applies* the committed entries in the same order, and so computes the same state.
//!
//! 1. **The request.** Any node accepts it. In `rkv_server`, `http::store::keys::put` reads the body, and `kv::Service::put`
//!    passes it on to `kv::Service::send`. That checks sizes and rights, and encodes the put as a [`ClientCommand`]. From here
//!    on, only the module knows what the bytes mean.
//! 2. **To the leader.** [`Commands::propose`] waits for an election if there is no leader. On a follower,
//!    `Forwarder::forward` sends the command to the leader, at most once, and `serve_forwards` receives it there.
//! 3. **Admission.** `Commands::propose_here` asks `admission::decide` whether the state and the disks have room. Then
//!    `Commands::entry` adds the leader's clocks, so that no module reads a clock of its own.
//! 4. **The proposal.** `RaftNode::write` refuses the entry if too many are in flight, or if no majority has answered lately.
//!    Otherwise `Proposer::propose` queues it for openraft, which gives it an index. From now on, nobody can withdraw it.
//! 5. **The log.** In `rkv_storage`, `LogStore::append` makes the entry readable at once, and queues it for the writer's
//!    thread. `Worker::write` puts all queued entries into one frame, and `rkv_wal::Wal::commit` stores it with one fsync.
//! 6. **Replication** runs during step 5. `Peer::stream_append` sends the entry to each follower, where `serve_appends` hands
//!    it to openraft, and answers after that node's own fsync. With a majority, the entry is committed.
//! 7. **Dispatch**, on every node. In `rkv_machine`, `StateMachine::apply` passes committed entries to `Machines::apply`,
//!    which queues each for its machine, so that a slow machine delays no other. The machine of the store is `main`.
//! 8. **The module.** On the machine's thread, `MachineHandle::work` takes the entry from that queue. `Machine::apply` skips
//!    the command if it is a retry, or if rights have changed since step 1. Otherwise `Stored::apply` of `rkv_state` calls the
//!    module, in a transaction. The module's writes go through `rkv_map::Map::set` into a layer in memory.
//! 9. **The response.** On the leader, the module's reply ends the wait in `Proposer::propose`, and returns through steps 3
//!    to 1. The client gets 200 and the new revision. Followers may apply the entry later, so a linearizable read first
//!    waits for a read index (`node/read_index.rs`).
//! 10. **The flush** comes later, and no client waits for it. `Machine::add_flush_point` freezes the layer, and
//!     `MapFile::flush` writes it to the map's file. After a crash, the node applies the log again from that point.
//!
//! A failure is a [`ProposeError`], which `rkv_server`'s `problems.rs` turns into a status:
//!
//! | step | failure | response | applied? |
//! | --- | --- | --- | --- |
//! | 1 | the request is invalid, too large, or not allowed | 400, 413, 401 or 403 | no |
//! | 2, 4 | no leader, or a leader without a majority, until the timeout | 503 `no_leader`, `no_quorum` | no |
//! | 3 | the state or the disks are full | 507 `full` | no |
//! | 2, 4 | too many writes are in flight | 429 `overloaded` | no |
//! | 2, 5 to 7 | the command was sent, and then a timeout, a new leader or a failed disk | 504 `outcome_unknown` | **maybe** |
//! | 8 | the module traps, and its transaction is undone | 422 `trapped` | no |
//!
//! After a 504, the entry may still be committed. A retry is safe if both requests have the same `Idempotency-Key`.
//! A failure in step 10 loses nothing, because the log still has the entry.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may block"))]

mod base;
mod consensus;
mod joining;
mod machines;
mod members;
mod module_log;
mod node;
mod peers;
mod serve;

pub use base::{
    AskError, ChangeError, ClientCommand, ClusterStatus, ClusterView, Declined, FailedAt,
    KeptStatus, Leadership, Local, Locks, MemberChange, MembershipError, Newcomer, NodeStatus,
    Pace, ProposeError, Receiving, Role, Security, Serving, SetBack, serve_in_rounds,
};
pub use consensus::Consensus;
pub use joining::{Entrance, Search, watch_for_rivals};
pub use machines::{Commands, DigestChecker, RaftMachine, Reads};
pub use members::{Elections, LeadershipTransfer, Members, watch_for_removal, why_learner};
pub use node::{
    Checkpoints, EARLIER_DISK_SHARE, NodeParts, OwnStatus, PeerSample, RaftNode, ReadError, Sample,
    SnapshotTurn, start,
};
pub use peers::connect::{ConnectError, connect};
#[doc(hidden)]
pub use peers::fuzz;
pub use peers::{Cause, History, Network, Reach};
pub use serve::serve;

pub use rkv_machine::{
    Accounts, ActiveModule, CallId, CallTotals, Cluster, EDITOR, Edit, Edits, EmittedEvent,
    EventId, EventNews, EventReader, Events, EventsGone, KeptState, KeyRange, LiveError, LiveQuery,
    LiveResult, MAX_KEYS, MAX_LIVE_BYTES, MachineHandle, MapStatus, MapView, Message, RangeMap,
    Rejection, Source, Subscription,
};
