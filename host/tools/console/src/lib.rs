//! The web console: static files that use only the public API. `README.md` in this crate has the layout.

/// The path (relative to `web`) and content of each file.
pub static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));
