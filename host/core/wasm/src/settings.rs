//! The settings of wasmtime that make results equal on all nodes.

use sha2::{Digest, Sha256};
use wasmtime::{Config, Inlining, OperatorCost, OptLevel, Strategy};

use super::bindings::INTERFACE;
use super::limits::{CHUNK_FUEL, MAX_RESPONSE_BYTES, TABLES};
use super::thread::GUEST_STACK_BYTES;

/// The full version of wasmtime. Compiled code must not be reused by another patch release.
pub const WASMTIME_VERSION: &str = "48.0.12";

/// The fuel that each operator costs. Must be the same on all nodes, so a test compares it with the
/// values that belong to [`FUEL_TABLE`].
const FUEL_COSTS: OperatorCost = OperatorCost::new();

/// The version of [`FUEL_COSTS`]. Change it with the costs.
const FUEL_TABLE: u32 = 1;

/// Threads, GC, exceptions and component-model async are not compiled into this wasmtime
/// (`default-features = false`).
pub(super) fn config() -> Config {
    let mut config = Config::new();
    config
        // The bits of a NaN differ between processors otherwise, and a guest can read them.
        .cranelift_nan_canonicalization(true)
        // Limits the run time by counting operators, which is deterministic. Epochs depend on time.
        .consume_fuel(true)
        .operator_cost(FUEL_COSTS)
        // Larger than the guest's own stack: see GUEST_STACK_BYTES. wasmtime requires its async
        // stack, which is not used, to be at least as large.
        .max_wasm_stack(GUEST_STACK_BYTES)
        .async_stack_size(GUEST_STACK_BYTES)
        // Relaxed SIMD allows different results on different processors.
        .wasm_relaxed_simd(false)
        // GC would allocate in the host, with collections at times that differ between nodes.
        .wasm_gc(false)
        // Not needed by toolchains, and the memory limit expects 32-bit memories.
        .wasm_memory64(false)
        // The adapters between the nested components of a module access the memories of both.
        .wasm_multi_memory(true)
        // Copying a data segment costs fuel, and a copy-on-write image does not. Which one is used
        // would depend on the platform.
        .memory_init_cow(false)
        // Other compilers and inlining count fuel differently.
        .strategy(Strategy::Cranelift)
        .compiler_inlining(Inlining::No)
        .cranelift_opt_level(OptLevel::Speed)
        // Reserves the address space of a 32-bit memory, so that growing it never copies it.
        .memory_reservation(4 << 30)
        .memory_may_move(false);
    config
}

/// The sha256 of the rules that affect results. `memories 1` is no longer the limit, but stays in
/// the text: builds with that limit refuse modules with more memories before they can be activated.
/// `rkvd/tests/wasm/rules.rs` fails if an update of wasmtime changes a rule. Nodes with different
/// fingerprints cannot run in one cluster, so a changed rule must be supported beside the old one.
pub(super) fn fingerprint() -> [u8; 32] {
    let rules = format!(
        "interface {INTERFACE}\n\
         floats have canonical NaNs\n\
         fuel table {FUEL_TABLE}\n\
         stack bytes {GUEST_STACK_BYTES}\n\
         tables {TABLES}, memories 1\n\
         response bytes {}\n\
         chunk fuel {}\n",
        MAX_RESPONSE_BYTES, CHUNK_FUEL,
    );
    Sha256::digest(rules).into()
}

#[cfg(test)]
mod tests {
    use rkv_types::ModuleId;

    use super::*;

    #[test]
    fn the_wasmtime_version_constant_matches_cargo_lock() {
        let lock = include_str!("../../../../Cargo.lock");
        let entry = format!("name = \"wasmtime\"\nversion = \"{WASMTIME_VERSION}\"\n");
        assert!(
            lock.contains(&entry),
            "WASMTIME_VERSION is not what Cargo.lock has"
        );
    }

    #[test]
    fn the_interface_constant_matches_the_wit_package_name() {
        let wit = include_str!("../../../../wit/fsm.wit");
        assert!(wit.contains(&format!("package {INTERFACE};")));
    }

    /// A different value would split clusters during an upgrade.
    #[test]
    fn the_engine_settings_fingerprint_does_not_change() {
        let fingerprint = ModuleId(fingerprint()).to_string();
        assert_eq!(
            fingerprint,
            "93bed60cd679eba59f5b7ef93aa530948f5ebfea298a21357b47c4654cc8ed70"
        );
    }

    /// The features decide which modules are accepted, which must be the same on all nodes.
    #[test]
    fn the_wasm_features_do_not_change() {
        let engine = wasmtime::Engine::new(&config()).unwrap();
        let features = engine.get_wasm_features();
        let names: Vec<&str> = features.iter_names().map(|(name, _)| name).collect();
        let expected = "MUTABLE_GLOBAL SATURATING_FLOAT_TO_INT SIGN_EXTENSION REFERENCE_TYPES \
                        MULTI_VALUE BULK_MEMORY SIMD TAIL_CALL FLOATS MULTI_MEMORY EXTENDED_CONST \
                        COMPONENT_MODEL FUNCTION_REFERENCES";
        assert_eq!(names.join(" "), expected);
    }
}
