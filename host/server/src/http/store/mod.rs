//! The handlers of the key-value store.

pub(super) mod browse;
pub(super) mod history;
pub(super) mod keys;
pub(super) mod leases;
pub(super) mod lists;
pub(super) mod routes;
mod rules;
pub(super) mod txn;
mod watch;
