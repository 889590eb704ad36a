//! The client API of a node: REST and etcd's API on one address.
//!
//! Each layer imports only from the layers below it:
//!
//! | layer | job |
//! | --- | --- |
//! | [`Server`] | accepts connections |
//! | `http`, `etcd` | translate a protocol to calls of the services. `http/routes.rs` lists the REST routes |
//! | `functions` | commands, queries and live queries of services, for HTTP and the WebSocket |
//! | `problems` | gives each error of the layers below its status |
//! | `kv`, `admin`, `streams` | the key-value store, cluster administration, the end of long-lived responses |
//! | `machines` | commands, queries and events of any machine |
//! | `access` | identifies callers. `access/authorize.rs` checks their rights |
//! | `audit`, `activity` | the audit log, and a sample of the recent requests |
//! | `request` | bodies, errors and TLS, for both protocols |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may block"))]

mod access;
mod activity;
mod admin;
mod audit;
mod authority_header;
mod etcd;
mod functions;
mod gathered_writes;
mod http;
mod kv;
mod machines;
mod parts;
mod problems;
mod request;
mod server;
mod settings;
mod sockets;
mod streams;

pub use access::{hash_password, invite, is_password, new_password, open_warning};
pub use audit::Audit;
pub use etcd::etcd_version;
pub use server::Server;
pub use settings::Settings;
pub use sockets::Sockets;

#[doc(hidden)]
pub mod fuzz {
    pub use crate::access::fuzz::{end_user_seeds, end_users};
    pub use crate::http::fuzz::{seeds, target};
}
