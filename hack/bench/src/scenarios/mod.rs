//! The scenarios. Each file starts its nodes, measures and returns a table.

mod blocks;
mod failover;
mod kept;
mod latency;
mod machines;
mod modules;
mod proportion;
mod snapshot;
mod steps;
mod switch;
mod writers;

pub(crate) use failover::failover;
pub(crate) use kept::kept;
pub(crate) use latency::latency;
pub(crate) use machines::machines;
pub(crate) use proportion::proportion;
pub(crate) use snapshot::snapshot;
pub(crate) use switch::switch;
