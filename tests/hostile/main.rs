//! Malicious and broken clients and peers. They must not affect others, and memory must stay within
//! limits.

mod costly;
mod descriptors;
mod floods;
mod health;
mod join_targets;
mod memory;
mod nesting;
mod raft_port;
mod requests;
mod slow_clients;
