//! Connections to other nodes, which [`serve`](crate::serve) answers: length-delimited protobuf messages over TCP.
//!
//! Each connection starts with a handshake and serves one lane: control (votes, heartbeats, read indexes),
//! appends, snapshots, forwarded commands, or whole requests. So none of them delays another.

mod append;
pub(crate) mod connect;
mod control;
pub(crate) mod dial;
mod encoding;
pub(crate) mod forward;
pub(crate) mod frame;
#[doc(hidden)]
pub mod fuzz;
pub(crate) mod handshake;
mod history;
pub(crate) mod inquiry;
pub(crate) mod message;
mod notices;
mod peer;
mod probe;
mod round_trips;
mod snapshot_copies;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod transfer;
mod witness;

pub(crate) use control::{CallError, ControlLane};
pub(crate) use dial::{DialError, Target, dial};
pub(crate) use encoding::{pack, unpack};
pub(crate) use forward::{ForwardPool, Forwarder};
pub(crate) use handshake::{HandshakeError, Lane, Refusal};
pub use history::History;
pub(crate) use history::term_changes;
pub(crate) use message::{ControlRequest, ControlResponse};
pub use peer::Network;
pub(crate) use probe::Vitals;
pub use probe::{Cause, Reach};
pub(crate) use witness::{Durable, Witness};
