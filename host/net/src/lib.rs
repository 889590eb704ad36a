//! Networking shared by the HTTP server and the peer server: connection limits, TLS and background tasks.

pub mod authority;
pub mod limiter;
pub mod node_tls;
mod rules;
pub mod stream;
pub mod tasks;
pub mod tls;
