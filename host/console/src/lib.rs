//! The web console: static files that use only the public API. `README.md` in this crate has the layout.

/// Each file of the folder `web`, with its path in there.
pub static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));
