//! The module that runs in `main` of a new cluster, unless `--fsm` is set.

/// The bundled key-value store, a stored machine, built from `fsm-guest/kv-stored` by the build script.
pub const KV: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/kv.wasm"));
