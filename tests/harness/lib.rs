//! Test harness: starts `rkvd` processes and uses them over HTTP.
//!
//! - [`Cluster`] starts nodes with their own loopback address and folder, and kills them when it is
//!   dropped.
//! - [`SteadyCluster`] is one of three nodes whose leader does not change.
//! - [`NodeProcess`] is one node. A restart keeps its addresses and data directory.
//! - [`Client`] sends a request and returns the [`Answer`]. Redirects are followed only on request,
//!   so that tests see which node answered. [`Names`] resolves host names for it.
//! - [`Ca`] issues certificates for nodes.
//! - [`Credentials`] are a user of a cluster made by [`Cluster::found_secure`].
//! - [`Incidents`] finds quarantines and repairs in the logs of a cluster.
//! - [`EventStream`] reads `/fsm/events`.
//! - [`Links`] are proxies between the nodes of a cluster made by [`Cluster::with_links`]. Each
//!   direction can be cut or slowed down.
//! - A [`Cable`] lies between one client and the nodes. It can be cut, or lose answers.
//! - [`Connection`] sends raw HTTP, for requests that a well-behaved client never sends.
//! - [`RaftSocket`] sends raw bytes to the raft port.
//! - [`Workload`] writes in the background and records the outcome of each write.
//!   [`History::verify`] checks the cluster against them.
//! - [`Clients`] read and write while nodes are replaced one by one, and measure interruptions.
//! - [`command_line::said`] runs `rkv` and returns what it prints.
//! - [`assert_contains!`] checks a text, and prints it if something is missing.
//! - [`wait::eventually`] waits for a condition, and [`wait::until`] does so with another timeout.
//!   Tests do not sleep.
//!
//! Nothing here shares a type with the server. [`views`] defines the documented JSON, so a field
//! that is renamed by accident fails a test.

mod agreement;
mod answer;
mod binary;
mod cable;
mod capture;
mod certificates;
mod client;
mod cluster;
pub mod command_line;
mod connection;
mod credentials;
mod event_stream;
mod files;
mod guest;
mod history;
mod incidents;
mod loopback;
mod memory_limit;
mod named;
mod names;
mod node;
mod offline;
mod process;
mod programs;
mod proxy;
mod raft_socket;
mod report;
mod restarts;
mod rolling;
mod secure;
mod small_disk;
mod steady;
mod text;
mod transport;
pub mod views;
pub mod wait;
mod workload;

pub use answer::Answer;
pub use binary::rkvd;
pub use cable::Cable;
pub use capture::Capture;
pub use certificates::{Ca, node_files};
pub use client::{Client, http_builder, key_path};
pub use cluster::Cluster;
pub use connection::{Connection, Ended};
pub use credentials::{Connector, Credentials};
pub use event_stream::{EventData, EventStream, SentEvent, StreamEnd};
pub use files::{copy_folder, flip_byte};
pub use guest::{guest, share_macros, use_shared_macros};
pub use history::{History, Outcome, Write};
pub use incidents::{Incident, IncidentKind, Incidents};
pub use loopback::Loopback;
pub use memory_limit::MemoryLimit;
pub use named::NamedNodes;
pub use names::Names;
pub use node::{NodeProcess, NodeSpec};
pub use process::{Exit, Process, assert_exit, raise_open_files};
pub use programs::{output_of, require_program, run_program, run_to_exit};
pub use proxy::{Links, Traffic};
pub use raft_socket::{HandshakeReply, RaftHello, RaftLane, RaftSocket, frame};
pub use rolling::{ClientReport, Clients};
pub use small_disk::SmallDisk;
pub use steady::SteadyCluster;
pub use transport::Unreachable;
pub use workload::Workload;
