//! The HTTP interface of a node.
//!
//! [`Server`] accepts connections, `http` translates requests, and the services in `kv` and `admin` hold
//! the rules. Another protocol would be a second translation in front of the same services.

mod access;
mod admin;
mod audit;
mod authority_header;
mod etcd;
mod http;
mod kv;
mod server;
mod streams;

pub use access::{invite, new_password, open_warning};
pub use audit::Audit;
#[doc(hidden)]
pub use http::fuzz;
pub use server::{Server, Settings};
