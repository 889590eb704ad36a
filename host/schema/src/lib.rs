//! Reads the schema, catalog and rows of a service (protocol `rkv:tables@1`) without running its module.
//!
//! The module wrote all of this data, so it is treated as untrusted input.

mod openapi;
mod rows;
mod schema;
mod status;
#[cfg(test)]
mod tests;

pub use rows::{BadKey, Listing};
pub use schema::{Kind, Schema, is_name, message};
pub use status::{Catalog, Outlook, set_aside, warnings};

/// The protocol of a module that writes a schema.
pub const PROTOCOL: &str = "rkv:tables@1";

/// The tuple `(0, "schema")`.
pub const SCHEMA_KEY: &[u8] = b"\x14\x02schema\0";
/// The tuple `(0, "catalog")`.
pub const CATALOG_KEY: &[u8] = b"\x14\x02catalog\0";
/// The tuple `(0, "timers")`.
pub const TIMERS_KEY: &[u8] = b"\x14\x02timers\0";

/// The module violated the protocol.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the module lists {PROTOCOL}, but {0}")]
pub struct Broken(String);

fn parse<'a, T: serde::Deserialize<'a>>(what: &str, json: &'a [u8]) -> Result<T, Broken> {
    serde_json::from_slice(json).map_err(|error| {
        let reason: String = error.to_string().chars().take(200).collect();
        Broken(format!("{what} is malformed: {reason}"))
    })
}
