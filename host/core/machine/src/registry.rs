//! The modules on this node: their bytes on disk and the compiled ones in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::error::MachineError;
use rkv_storage::{ModuleStore, StorageError};
use rkv_types::failpoint;
use rkv_types::{Description, LogIndex, ModuleId};
use rkv_wasm::{Engine, Messages, Module, ModuleError};

/// Stores modules and compiles them ahead of their activation. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Registry {
    engine: Engine,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    store: ModuleStore,
    max_bytes: u64,
    memory: NodeMemory,
    compiled: Mutex<BTreeMap<ModuleId, Module>>,
    /// A lock for each module that is being loaded, so that two threads do not compile the same module.
    loading: Mutex<BTreeMap<ModuleId, Weak<Mutex<()>>>>,
    /// The modules that are being compiled (`None`), and those that failed to compile (with the reason).
    unready: Mutex<BTreeMap<ModuleId, Option<String>>>,
    /// For each module, the index of the last entry or snapshot that stored it in this process. Locked while module
    /// files are written or deleted.
    arrivals: Mutex<BTreeMap<ModuleId, LogIndex>>,
}

/// The memory that a node has for modules, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeMemory {
    /// For one instance.
    pub each: u64,
    /// For the live instances of all state machines together.
    pub total: u64,
}

impl Registry {
    /// Stores modules of at most `max_bytes` in `store`, and compiles them with `engine`.
    pub fn new(engine: Engine, store: ModuleStore, max_bytes: u64, memory: NodeMemory) -> Self {
        let shared = Shared {
            store,
            max_bytes,
            memory,
            compiled: Mutex::default(),
            loading: Mutex::default(),
            unready: Mutex::default(),
            arrivals: Mutex::default(),
        };
        Self {
            engine,
            shared: Arc::new(shared),
        }
    }

    /// A registry with the same modules for another state machine, with a separate buffer for logged messages.
    pub(crate) fn for_another_machine(&self) -> Self {
        Self {
            engine: self.engine.with_own_messages(),
            shared: Arc::clone(&self.shared),
        }
    }

    /// The same module, whose messages no machine's log shows.
    pub fn with_own_messages(&self, module: &Module) -> Module {
        module.logging_to(&Messages::default())
    }

    /// Identifies everything in this node's engine that results depend on.
    pub fn fingerprint(&self) -> [u8; 32] {
        if failpoint::is_armed("other-results") {
            return [0; 32];
        }
        self.engine.fingerprint()
    }

    /// What the modules of this state machine have logged on this node.
    pub fn messages(&self) -> &Messages {
        self.engine.messages()
    }

    /// Maximum size of a module in bytes.
    pub fn max_bytes(&self) -> u64 {
        self.shared.max_bytes
    }

    /// The memory that this node has for modules.
    pub fn memory(&self) -> NodeMemory {
        self.shared.memory
    }

    /// Checks that `bytes` are a state machine, by compiling them.
    ///
    /// # Errors
    /// What is wrong with the module.
    pub fn check(&self, bytes: &[u8]) -> Result<Module, ModuleError> {
        self.engine.load_upload(bytes, self.size_limit())
    }

    fn size_limit(&self) -> usize {
        usize::try_from(self.shared.max_bytes).unwrap_or(usize::MAX)
    }

    /// Writes a module to disk, durably. `index` is the index of the entry or snapshot that delivered the module.
    pub(crate) fn store(&self, bytes: &[u8], index: LogIndex) -> Result<ModuleId, StorageError> {
        let mut arrivals = self.shared.arrivals.lock();
        let module = self.shared.store.put(bytes)?;
        let arrival = arrivals.entry(module).or_default();
        *arrival = index.max(*arrival);
        Ok(module)
    }

    /// Reads a module from disk. `None` if this node does not have it.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn bytes(&self, module: ModuleId) -> Result<Option<Vec<u8>>, StorageError> {
        self.shared.store.get(module)
    }

    /// Whether a module is on disk, and undamaged.
    pub(crate) fn has(&self, module: ModuleId) -> bool {
        matches!(self.bytes(module), Ok(Some(_)))
    }

    /// The compiled module. Compiles it if that has not been done, or waits for the thread that is compiling it.
    pub(crate) fn load(&self, module: ModuleId) -> Result<Module, MachineError> {
        let loading = self.lock_for_loading(module);
        let _loading = loading.lock();
        if let Some(compiled) = self.shared.compiled.lock().get(&module) {
            return Ok(compiled.logging_to(self.messages()));
        }
        let bytes = self
            .bytes(module)?
            .ok_or(MachineError::NoModule { module })?;
        let loaded = self.engine.load(&bytes, self.size_limit());
        let loaded = loaded.map_err(|source| MachineError::Module { module, source })?;
        self.shared.compiled.lock().insert(module, loaded.clone());
        self.shared.unready.lock().remove(&module);
        Ok(loaded)
    }

    fn lock_for_loading(&self, module: ModuleId) -> Arc<Mutex<()>> {
        let mut loading = self.shared.loading.lock();
        loading.retain(|_, lock| lock.strong_count() > 0);
        let lock = loading.get(&module).and_then(Weak::upgrade);
        let lock = lock.unwrap_or_default();
        loading.insert(module, Arc::downgrade(&lock));
        lock
    }

    /// Compiles a module on a thread of its own.
    pub(crate) fn prepare(&self, module: ModuleId) {
        let registry = self.clone();
        let compile = move || {
            let unready = &registry.shared.unready;
            unready.lock().insert(module, None);
            // Tests sleep here, in place of a slow compiler.
            failpoint::is_armed("compile-before");
            match registry.load(module) {
                Ok(_) => drop(unready.lock().remove(&module)),
                Err(error) => {
                    tracing::error!(%module, %error, "cannot compile a module");
                    // Record the failure, unless the module was removed meanwhile.
                    unready
                        .lock()
                        .entry(module)
                        .and_modify(|reason| *reason = Some(error.to_string()));
                }
            }
        };
        let thread = std::thread::Builder::new()
            .name("rkv-compile".to_owned())
            .spawn(compile);
        if let Err(error) = thread {
            // The activation will compile it.
            tracing::warn!(%module, %error, "cannot start a thread to compile a module");
        }
    }

    /// The description of a module, if it is compiled.
    pub fn description(&self, module: ModuleId) -> Option<Description> {
        let compiled = self.shared.compiled.lock();
        compiled
            .get(&module)
            .map(|module| module.description().clone())
    }

    /// The hash of the sources of a compiled module, if `rkv` has recorded one.
    pub fn source_hash(&self, module: ModuleId) -> Option<[u8; 32]> {
        self.shared.compiled.lock().get(&module)?.source_hash()
    }

    /// Whether a compiled module is a store beside which rules can run.
    pub fn takes_rules(&self, module: ModuleId) -> bool {
        self.shared
            .compiled
            .lock()
            .get(&module)
            .is_some_and(Module::takes_rules)
    }

    /// The modules that are compiled.
    pub fn ready(&self) -> Vec<ModuleId> {
        self.shared.compiled.lock().keys().copied().collect()
    }

    /// The modules that are being compiled, and those that could not be, each with the reason.
    pub(crate) fn unready(&self) -> (Vec<ModuleId>, BTreeMap<ModuleId, String>) {
        let (mut compiling, mut failed) = (Vec::new(), BTreeMap::new());
        for (module, failure) in self.shared.unready.lock().iter() {
            match failure {
                None => compiling.push(*module),
                Some(reason) => drop(failed.insert(*module, reason.clone())),
            }
        }
        (compiling, failed)
    }

    /// Frees the compiled form of a module that the cluster has removed. The file stays, because a slow machine may
    /// still have to apply an activation of the module.
    pub(crate) fn forget(&self, module: ModuleId) {
        self.shared.compiled.lock().remove(&module);
        self.shared.unready.lock().remove(&module);
    }

    /// Deletes the modules that are neither in the snapshot at `index` nor uploaded after it. A restart from an older
    /// snapshot still works: that snapshot has its own copies, and the log after it has the uploads.
    pub(crate) fn retain(
        &self,
        in_snapshot: &BTreeSet<ModuleId>,
        index: LogIndex,
    ) -> Result<(), StorageError> {
        let mut arrivals = self.shared.arrivals.lock();
        for module in self.shared.store.list()? {
            if !in_snapshot.contains(&module) && arrivals.get(&module) <= Some(&index) {
                arrivals.remove(&module);
                self.forget(module);
                self.shared.store.remove(module)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use rkv_storage::DataDir;

    use super::*;

    #[test]
    fn threads_that_need_the_same_module_compile_it_once() {
        let folder = tempfile::TempDir::new().unwrap();
        let store = ModuleStore::open(&DataDir::open(folder.path()).unwrap()).unwrap();
        let memory = NodeMemory {
            each: u64::MAX,
            total: u64::MAX,
        };
        let registry = Registry::new(Engine::new(None).unwrap(), store, u64::MAX, memory);
        let bytes = rkv_guest_tools::guest("rkv-example-lock");
        let module = registry.store(&bytes, 1).unwrap();
        std::thread::scope(|threads| {
            for _ in 0..3 {
                threads.spawn(|| registry.load(module).unwrap());
            }
        });
        assert_eq!(registry.engine.compilations(), 1);
    }
}
