//! Functions for the fuzzer (`hack/fuzz`), one for each kind of input from outside. Each panics if
//! a property is violated.
//!
//! The tests run them on the committed corpus and on random mutations of it.

use std::sync::OnceLock;

use rkv_wasm::Engine;

mod messages;
mod snapshot;
#[cfg(test)]
mod tests;

pub use messages::messages;
/// A snapshot of etcd, as `rkvd restore` reads it.
pub use rkv_etcd_file::fuzz::file as etcd_file;
/// A connection between nodes. The first byte selects the kind of connection and the direction.
pub use rkv_raft::fuzz::frames as raft_frames;
/// The token of an end user, the keys of its issuer, and the address that a proxy gives for a visitor.
pub use rkv_server::fuzz::end_users;
/// The target of an HTTP request: path and query.
pub use rkv_server::fuzz::target as http_target;
pub use snapshot::snapshot;

/// The maximum size of an uploaded module in a test, in bytes.
const MAX_MODULE_BYTES: usize = 64 << 10;

/// The maximum length of an error for a module, in bytes.
const MAX_ERROR_BYTES: usize = 4 << 10;

/// An uploaded module. It is accepted, or refused with a short error on one line.
pub fn component(data: &[u8]) {
    static ENGINE: OnceLock<Engine> = OnceLock::new();
    let engine = ENGINE.get_or_init(|| Engine::new(None).expect("an engine"));
    match engine.load(data, MAX_MODULE_BYTES) {
        Ok(module) => assert_eq!(module.size(), data.len()),
        Err(error) => {
            let text = error.to_string();
            assert!(text.len() < MAX_ERROR_BYTES, "{text}");
            assert!(!text.contains('\n'), "{text}");
        }
    }
}
