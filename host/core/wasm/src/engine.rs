//! The settings of wasmtime that make results equal on all nodes.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use sha2::{Digest, Sha256};
use wasmtime::component::{Component, Linker};
use wasmtime::{Config, Inlining, OperatorCost, OptLevel, Strategy};

use super::bindings::{self, INTERFACE, StoreData};
use super::cache::CompiledCache;
use super::limits::{CHUNK_FUEL, MAX_RESPONSE_BYTES, TABLES};
use super::messages::Messages;
use super::module::Module;
use super::refusal::{ModuleError, explain};
use super::stored;
use super::thread::GUEST_STACK_BYTES;
use super::{precompiled, probation};
use rkv_types::ModuleId;

/// The full version of wasmtime. Compiled code must not be reused by another patch release.
pub const WASMTIME_VERSION: &str = "48.0.12";

/// The fuel that each operator costs. Must be the same on all nodes, so a test compares it with the
/// values that belong to [`FUEL_TABLE`].
const FUEL_COSTS: OperatorCost = OperatorCost::new();

/// The version of [`FUEL_COSTS`]. Change it with the costs.
const FUEL_TABLE: u32 = 1;

/// The number of interpreters that stay loaded. Each version of `rkv` has its own, with about 13 MB of native code.
const INTERPRETERS: usize = 4;

/// The native code of an interpreter. Locked while the interpreter is compiled.
type Interpreter = Arc<Mutex<Option<Component>>>;

/// Compiles modules. Clones share one engine.
#[derive(Clone)]
pub struct Engine {
    shared: Arc<Shared>,
    messages: Messages,
    /// Whether a module is compiled in another process first.
    is_wary: bool,
}

struct Shared {
    wasmtime: wasmtime::Engine,
    linker: Linker<StoreData>,
    cache: Option<CompiledCache>,
    /// The most recently used comes first.
    interpreters: Mutex<VecDeque<(ModuleId, Interpreter)>>,
    compilations: AtomicU64,
}

/// Why an engine could not be created.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// wasmtime does not support this machine with the required settings.
    #[error("cannot set up wasmtime: {0}")]
    Setup(String),
    /// The cache directory cannot be used.
    #[error("cannot use {path} for compiled modules: {source}")]
    CacheDir {
        /// The directory.
        path: PathBuf,
        /// The error.
        source: std::io::Error,
    },
}

impl Engine {
    /// Creates an engine. `cache_dir` stores compiled modules, and processes of one user may
    /// share it. Without it every load compiles the module, which takes from 60 ms for a small Rust
    /// module to 20 s for a Python one.
    pub fn new(cache_dir: Option<PathBuf>) -> Result<Self, EngineError> {
        Self::of(&config(), cache_dir)
    }

    /// An engine that uses wasmtime's interpreter, which is several times slower. For tests, which
    /// compare its results and fuel with those of compiled code.
    #[cfg(feature = "interpreter")]
    pub fn interpreted() -> Result<Self, EngineError> {
        let mut config = config();
        config.target("pulley64").map_err(setup_error)?;
        Self::of(&config, None)
    }

    fn of(config: &Config, cache_dir: Option<PathBuf>) -> Result<Self, EngineError> {
        let wasmtime = wasmtime::Engine::new(config).map_err(setup_error)?;
        let mut linker = Linker::new(&wasmtime);
        bindings::add_imports(&mut linker).map_err(setup_error)?;
        stored::add_imports(&mut linker).map_err(setup_error)?;
        let cache = match cache_dir {
            None => None,
            Some(path) => match CompiledCache::open(path.clone(), &wasmtime) {
                Ok(cache) => Some(cache),
                Err(source) => return Err(EngineError::CacheDir { path, source }),
            },
        };
        let shared = Shared {
            wasmtime,
            linker,
            cache,
            interpreters: Mutex::default(),
            compilations: AtomicU64::new(0),
        };
        Ok(Self {
            shared: Arc::new(shared),
            is_wary: false,
            messages: Messages::default(),
        })
    }

    /// The same engine with an empty message log, for another machine.
    #[must_use]
    pub fn with_own_messages(&self) -> Self {
        Self {
            messages: Messages::default(),
            ..self.clone()
        }
    }

    /// Checks and compiles `wasm`, or reads the compiled module from the cache. Modules with more
    /// than `max_bytes` are refused.
    pub fn load(&self, wasm: &[u8], max_bytes: usize) -> Result<Module, ModuleError> {
        Module::load(self, wasm, max_bytes)
    }

    /// Like [`Self::load`], for a module that no node has compiled yet. Such a module cannot end this process.
    pub fn load_upload(&self, wasm: &[u8], max_bytes: usize) -> Result<Module, ModuleError> {
        let wary = Self {
            is_wary: true,
            ..self.clone()
        };
        wary.load(wasm, max_bytes)
    }

    /// Identifies everything that affects results. Nodes with equal fingerprints compute the same
    /// from the same entries. The version of wasmtime and the processor are not part of it.
    pub fn fingerprint(&self) -> [u8; 32] {
        fingerprint()
    }

    /// The messages logged by the modules that this engine has loaded.
    pub fn messages(&self) -> &Messages {
        &self.messages
    }

    /// The number of modules that were compiled, not read from the cache or from the program.
    pub fn compilations(&self) -> u64 {
        self.shared.compilations.load(Ordering::Relaxed)
    }

    pub(super) fn wasmtime(&self) -> &wasmtime::Engine {
        &self.shared.wasmtime
    }

    pub(super) fn linker(&self) -> &Linker<StoreData> {
        &self.shared.linker
    }

    /// Like [`Self::compile`], but all scripts share one copy of the native code, even if they are loaded at the same time.
    pub(super) fn compile_interpreter(
        &self,
        id: ModuleId,
        wasm: &[u8],
    ) -> Result<Component, ModuleError> {
        let interpreter = self.interpreter(id);
        let mut loaded = interpreter.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(component) = &*loaded {
            return Ok(component.clone());
        }
        let component = self.compile(id, wasm)?;
        *loaded = Some(component.clone());
        Ok(component)
    }

    fn interpreter(&self, id: ModuleId) -> Interpreter {
        let all = self.shared.interpreters.lock();
        let mut all = all.unwrap_or_else(PoisonError::into_inner);
        let position = all.iter().position(|(known, _)| *known == id);
        let known = position.and_then(|position| all.remove(position));
        let interpreter = known.map(|(_, it)| it).unwrap_or_default();
        all.push_front((id, Arc::clone(&interpreter)));
        all.truncate(INTERPRETERS);
        interpreter
    }

    /// Compiles `wasm`, whose sha256 is `id`, or reads it from the cache or from the program.
    pub(super) fn compile(&self, id: ModuleId, wasm: &[u8]) -> Result<Component, ModuleError> {
        let shared = &*self.shared;
        let cache = shared.cache.as_ref();
        let cached = || cache.and_then(|cache| cache.load(&shared.wasmtime, id));
        if let Some(component) = cached() {
            return Ok(component);
        }
        let component = if let Some(component) = precompiled::load(&shared.wasmtime, id) {
            component
        } else {
            shared.compilations.fetch_add(1, Ordering::Relaxed);
            // This can take a minute on a busy host, and a machine that needs the module waits for it.
            tracing::info!(module = %id, bytes = wasm.len(), "compiling a module");
            if self.is_wary {
                probation::pass(wasm, cache.map(|cache| &*cache.dir))?;
                if let Some(component) = cached() {
                    return Ok(component);
                }
            }
            self.run_compiler(wasm)?
        };
        // Precompiled code is stored, too: the next release may bring along other modules.
        if let Some(cache) = cache {
            cache.store(id, &component);
        }
        Ok(component)
    }

    fn run_compiler(&self, wasm: &[u8]) -> Result<Component, ModuleError> {
        // A panic of the compiler on an uploaded module must not end the node.
        let compile = || Component::from_binary(&self.shared.wasmtime, wasm);
        match catch_unwind(AssertUnwindSafe(compile)) {
            Ok(compiled) => compiled.map_err(|error| ModuleError::Invalid(explain(&error))),
            Err(_) => Err(ModuleError::Invalid(
                "the compiler failed on it, which is a fault of the compiler".to_owned(),
            )),
        }
    }
}

impl std::fmt::Debug for Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Engine")
            .field("cache", &self.shared.cache)
            .finish_non_exhaustive()
    }
}

fn setup_error(error: wasmtime::Error) -> EngineError {
    EngineError::Setup(format!("{error:#}"))
}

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
fn fingerprint() -> [u8; 32] {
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
    use super::*;

    #[test]
    fn the_version_is_the_one_in_the_lock_file() {
        let lock = include_str!("../../../../Cargo.lock");
        let entry = format!("name = \"wasmtime\"\nversion = \"{WASMTIME_VERSION}\"\n");
        assert!(
            lock.contains(&entry),
            "WASMTIME_VERSION is not what Cargo.lock has"
        );
    }

    #[test]
    fn the_interface_is_the_one_in_the_wit_package() {
        let wit = include_str!("../../../../wit/fsm.wit");
        assert!(wit.contains(&format!("package {INTERFACE};")));
    }

    /// A different value would split clusters during an upgrade.
    #[test]
    fn the_fingerprint_does_not_change() {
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
