//! Loads a module and runs it, for the tests in `counters` and in `wasm`.

use rkv_types::Limits;
use rkv_wasm::{Engine, Instance, MAX_MODULE_BYTES, Module, with_guest_stack};

/// Compiles a module, unless that was done before the tests: the bundled store takes a debug build some seconds.
pub(crate) fn load(wasm: &[u8]) -> Module {
    let cache = tempfile::tempdir().expect("a folder");
    rkv_guest_tools::link_compiled(cache.path());
    let engine = Engine::new(Some(cache.path().to_owned())).expect("an engine");
    let module = engine.load(wasm, MAX_MODULE_BYTES);
    module.expect("the module is good")
}

pub(crate) fn on_guest_stack<R: Send>(test: impl FnOnce() -> R + Send) -> R {
    with_guest_stack(test).expect("a thread, and no panic on it")
}

pub(crate) fn start(module: &Module) -> Instance {
    module.instantiate(&Limits::DEFAULT).expect("an instance")
}

pub(crate) fn snapshot(instance: &mut Instance, chunk_bytes: u32) -> Vec<u8> {
    let snapshot = instance.open_snapshot().expect("opens");
    let mut bytes = Vec::new();
    loop {
        let chunk = instance.read_snapshot(&snapshot, chunk_bytes);
        let chunk = chunk.expect("reads");
        if chunk.is_empty() {
            break;
        }
        bytes.extend(chunk);
    }
    instance.close_snapshot(snapshot).expect("closes");
    bytes
}
