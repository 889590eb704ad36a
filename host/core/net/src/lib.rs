//! Networking shared by the HTTP server and the peer server: connection limits, host names, TLS and background tasks.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may block"))]

pub mod authority;
pub mod limiter;
pub mod names;
pub mod node_tls;
mod rules;
pub mod stream;
pub mod tasks;
#[cfg(test)]
mod testing;
pub mod tls;
