//! Builds small state machines, loads modules, and drives their instances.

use rkv_types::clock::Time;
use rkv_types::{Description, Limits, TrapKind};
use rkv_wasm::{
    ApplyEntry, Context, Engine, Fault, Instance, MAX_MODULE_BYTES, Module, with_guest_stack,
};
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::Resolve;

/// Limits under which endless loops end soon.
pub(crate) const LIMITS: Limits = Limits {
    quota_bytes: 0,
    memory_bytes: 128 << 20,
    table_elements: 100,
    fuel_per_entry: 1_000_000,
};

/// For a guest that has to meet another limit first, or none.
pub(crate) const MUCH_FUEL: Limits = Limits {
    fuel_per_entry: 1 << 40,
    ..LIMITS
};

pub(crate) const NOW: Context = Context {
    index: 7,
    term: 1,
    time: Time {
        wall_ms: 1_000,
        steady_ms: 500,
    },
    state_since: 3,
    seed: 42,
};

/// The guest of `guest.wat` with each named place filled in.
pub(crate) fn guest(bodies: &[(&str, &str)]) -> Vec<u8> {
    guest_of(WIT, "0.2.0", bodies)
}

pub(crate) const WIT: &str = include_str!("../../../../wit/fsm.wit");

/// The same against another interface, or another version of it.
pub(crate) fn guest_of(wit: &str, version: &str, bodies: &[(&str, &str)]) -> Vec<u8> {
    let wit = &wit.replace("@0.2.0", &format!("@{version}"));
    let text = include_str!("guest.wat").replace("@0.2.0", &format!("@{version}"));
    component(wit, text, bodies)
}

/// The guest in Rust that fails on request.
pub(crate) fn faulty() -> Vec<u8> {
    rkv_guest_tools::guest("rkv-faulty")
}

/// The guest of `counter.wat` with each named place filled in.
pub(crate) fn counter(bodies: &[(&str, &str)]) -> Vec<u8> {
    component(WIT, include_str!("counter.wat").to_owned(), bodies)
}

fn component(wit: &str, mut text: String, bodies: &[(&str, &str)]) -> Vec<u8> {
    for (place, body) in bodies {
        let mark = format!(";;{place}\n");
        assert!(text.contains(&mark), "there is no place called {place}");
        text = text.replace(&mark, &format!("{body}\n"));
    }
    let mut core = wat::parse_str(&text).expect("the guest assembles");
    let mut resolve = Resolve::default();
    let package = resolve.push_str("fsm.wit", wit).expect("the WIT parses");
    let world = resolve
        .select_world(&[package], Some("fsm"))
        .expect("the world exists");
    embed_component_metadata(&mut core, &resolve, world, StringEncoding::UTF8)
        .expect("the interface can be embedded");
    ComponentEncoder::default()
        .validate(true)
        .module(&core)
        .and_then(|mut encoder| encoder.encode())
        .expect("the guest becomes a component")
}

/// Runs `test` on an instance of the guest with these bodies, on a thread with enough stack.
pub(crate) fn with_instance<R: Send>(
    bodies: &[(&str, &str)],
    limits: &Limits,
    test: impl FnOnce(&mut Instance) -> R + Send,
) -> R {
    let module = load(&guest(bodies));
    on_guest_stack(|| test(&mut module.instantiate(limits).expect("an instance")))
}

pub(crate) fn entries<C: AsRef<[u8]>>(commands: &[C]) -> Vec<ApplyEntry<'_>> {
    let entry = |command| ApplyEntry {
        caller: None,
        context: NOW,
        command,
        salt: None,
    };
    commands.iter().map(AsRef::as_ref).map(entry).collect()
}

pub(crate) fn trap(kind: TrapKind) -> Fault {
    Fault::Trap(kind)
}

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
    try_snapshot(instance, chunk_bytes).expect("a snapshot")
}

pub(crate) fn try_snapshot(instance: &mut Instance, chunk_bytes: u32) -> Result<Vec<u8>, Fault> {
    let (snapshot, mut bytes) = (instance.open_snapshot()?, Vec::new());
    loop {
        let chunk = instance.read_snapshot(&snapshot, chunk_bytes)?;
        if chunk.is_empty() {
            return instance.close_snapshot(snapshot).map(|()| bytes);
        }
        bytes.extend(chunk);
    }
}

/// Restores in pieces of `chunk_bytes`. An error is the code of the refusal.
pub(crate) fn restore(
    instance: &mut Instance,
    saved: &Description,
    bytes: &[u8],
    chunk_bytes: usize,
) -> Result<(), u32> {
    let restore = instance.begin_restore(saved).expect("begins");
    for chunk in bytes.chunks(chunk_bytes) {
        let written = instance.restore_chunk(&restore, chunk).expect("no trap");
        if let Err(failure) = written {
            instance.abort_restore(restore).expect("is dropped");
            return Err(failure.code);
        }
    }
    let finished = instance.finish_restore(restore).expect("no trap");
    finished.map_err(|failure| failure.code)
}
