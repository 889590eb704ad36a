//! The handlers of state machines of any kind: commands, modules, switches and kept states.

pub(super) mod activation;
pub(super) mod catalog;
pub(super) mod commands;
pub(super) mod events;
mod failures;
pub(super) mod kept;
pub(super) mod modules;
pub(super) mod overview;
pub(super) mod previous;
pub(super) mod routes;
pub(super) mod state;
