//! The scenarios. Each file starts its nodes, measures and returns a table.

mod blocks;
mod failover;
mod latency;
mod leases;
mod machines;
mod modules;
mod proportion;
mod scale;
mod snapshot;
mod steps;
mod switch;
mod trap;
mod watches;
mod writers;

pub(crate) use failover::failover;
pub(crate) use latency::latency;
pub(crate) use leases::leases;
pub(crate) use machines::machines;
pub(crate) use proportion::proportion;
pub(crate) use scale::scale;
pub(crate) use snapshot::snapshot;
pub(crate) use switch::switch;
pub(crate) use trap::trap;
pub(crate) use watches::watches;
