//! Compiles components, unless a cache or the program itself has their native code.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use wasmtime::Config;
use wasmtime::component::{Component, Linker};

use super::bindings::{self, StoreData};
use super::cache::CompiledCache;
use super::messages::Messages;
use super::refusal::{Kind, ModuleError, explain};
use super::settings::{config, fingerprint};
use super::{precompiled, probation, rule, stored};
use rkv_types::ModuleId;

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
    pub(super) is_wary: bool,
}

struct Shared {
    wasmtime: wasmtime::Engine,
    linker: Linker<StoreData>,
    /// Gives `rkv:stored/state` the meaning that it has for rules.
    rule_linker: Linker<StoreData>,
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
        source: io::Error,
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
        let mut rule_linker = linker.clone();
        rule::add_state(&mut rule_linker).map_err(setup_error)?;
        stored::add_imports(&mut linker).map_err(setup_error)?;
        rule::add_changes(&mut linker).map_err(setup_error)?;
        let open = |path: PathBuf| {
            let cache = CompiledCache::open(path.clone(), &wasmtime);
            cache.map_err(|source| EngineError::CacheDir { path, source })
        };
        let cache = cache_dir.map(open).transpose()?;
        let shared = Shared {
            wasmtime,
            linker,
            rule_linker,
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

    pub(super) fn linker(&self, kind: Kind) -> &Linker<StoreData> {
        match kind {
            Kind::Memory | Kind::Stored => &self.shared.linker,
            Kind::Rule => &self.shared.rule_linker,
        }
    }

    /// Like [`Self::compile`], but all scripts share one copy of the native code, even if they are loaded at the same time.
    pub(super) fn compile_interpreter(
        &self,
        id: ModuleId,
        wasm: &[u8],
    ) -> Result<Component, ModuleError> {
        let interpreter = self.interpreter(id);
        let mut loaded = interpreter.lock();
        if let Some(component) = &*loaded {
            return Ok(component.clone());
        }
        let component = self.compile(id, wasm)?;
        *loaded = Some(component.clone());
        Ok(component)
    }

    fn interpreter(&self, id: ModuleId) -> Interpreter {
        let mut all = self.shared.interpreters.lock();
        let position = all.iter().position(|(known, _)| *known == id);
        let known = position.and_then(|position| all.remove(position));
        let (_, interpreter) = known.unwrap_or_default();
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

/// Compiles the module on standard input into `cache_dir`. An invalid module is no error here: the parent finds the cause.
///
/// # Errors
/// If the input cannot be read, or the compiler cannot be started.
pub fn compile_input(cache_dir: Option<PathBuf>) -> io::Result<()> {
    let mut wasm = Vec::new();
    io::stdin().read_to_end(&mut wasm)?;
    let engine = Engine::new(cache_dir).map_err(io::Error::other)?;
    let id = ModuleId(Sha256::digest(&wasm).into());
    let compiler = thread::Builder::new().stack_size(probation::STACK_BYTES);
    let compiler = compiler.spawn(move || drop(engine.compile(id, &wasm)))?;
    let ended = compiler.join();
    ended.map_err(|_| io::Error::other("the compiler panicked"))
}

fn setup_error(error: wasmtime::Error) -> EngineError {
    EngineError::Setup(format!("{error:#}"))
}
