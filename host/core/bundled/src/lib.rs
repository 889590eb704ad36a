//! The modules that come with a node.

macro_rules! component {
    ($name:literal) => {
        include_bytes!(concat!(env!("OUT_DIR"), "/", $name, ".wasm"))
    };
}

/// The key-value store that runs in `main` of a new cluster, unless `--fsm` is set. Built from `fsm-guest/kv-stored`.
pub const KV: &[u8] = component!("kv");

/// The ready rules with their names. Built from `fsm-guest/rules`.
pub static RULES: [(&str, &[u8]); 3] = [
    ("json-schema", component!("json-schema")),
    ("quota", component!("quota")),
    ("write-once", component!("write-once")),
];
