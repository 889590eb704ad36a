//! A counter component, loaded, and what tests do with an instance of it.

use rkv_guest_tools::{Language, counter, link_compiled};
use rkv_types::clock::Time;
use rkv_types::{Description, Limits};
use rkv_wasm::{
    ApplyEntry, Context, Engine, Instance, MAX_MODULE_BYTES, Module, Outcome, with_guest_stack,
};

pub(crate) const NOW: Context = Context {
    index: 7,
    term: 1,
    time: Time {
        wall_ms: 1_000,
        steady_ms: 500,
    },
    state_since: 0,
    seed: 42,
};

/// Runs `test` once for each language.
pub(crate) fn for_each_counter(test: impl Fn(&Module) + Sync) {
    for language in [Language::C, Language::Python] {
        let module = load(language);
        eprintln!("the counter in {language}");
        on_guest_stack(|| test(&module));
    }
}

/// The component, compiled.
pub(crate) fn load(language: Language) -> Module {
    let cache = tempfile::tempdir().expect("a folder");
    link_compiled(cache.path());
    let engine = Engine::new(Some(cache.path().to_owned())).expect("an engine");
    let module = engine.load(&counter(language), MAX_MODULE_BYTES);
    module.expect("a state machine")
}

pub(crate) fn on_guest_stack<R: Send>(test: impl FnOnce() -> R + Send) -> R {
    with_guest_stack(test).expect("a thread, and no panic on it")
}

pub(crate) fn start(module: &Module) -> Instance {
    module.instantiate(&Limits::DEFAULT).expect("an instance")
}

pub(crate) fn apply<C: AsRef<[u8]>>(instance: &mut Instance, commands: &[C]) -> Vec<Outcome> {
    let entry = |command| ApplyEntry {
        caller: None,
        context: NOW,
        command,
    };
    let batch: Vec<_> = commands.iter().map(AsRef::as_ref).map(entry).collect();
    instance.apply(&batch).expect("no trap")
}

/// The answer to one query, or the code of its refusal.
pub(crate) fn ask(instance: &mut Instance, query: &str) -> Result<String, u32> {
    let answers = instance.query(NOW, &[query.as_bytes()]).expect("no trap");
    let [answer] = <[_; 1]>::try_from(answers).expect("one answer");
    answer
        .map(|bytes| String::from_utf8(bytes).expect("text"))
        .map_err(|failure| failure.code)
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
