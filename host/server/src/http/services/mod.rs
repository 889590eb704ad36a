//! The handlers of services, and of state machines in general.

pub(super) mod activation;
pub(super) mod commands;
pub(super) mod events;
pub(super) mod functions;
pub(crate) mod kept;
pub(super) mod live;
pub(super) mod machines;
pub(super) mod modules;
pub(super) mod operator;
pub(super) mod previous;
pub(super) mod rows;
pub(super) mod socket;
pub(super) mod state;
pub(super) mod tables;
