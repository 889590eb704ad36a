//! The code that several commands share: connections, input and output, and local nodes.

pub(crate) mod certificate;
pub(crate) mod connection;
pub(crate) mod context;
pub(crate) mod daemon;
pub(crate) mod input;
pub(crate) mod output;
pub(crate) mod password;
pub(crate) mod progress;
pub(crate) mod secret;
pub(crate) mod stats;
