//! A counter component, loaded, and what tests do with an instance of it.

use rkv_guest_tools::{Language, counter};
use rkv_types::Description;
use rkv_types::clock::Time;
use rkv_wasm::{ApplyEntry, Context, Instance, Module, Outcome};

pub(crate) use crate::common::{on_guest_stack, snapshot, start};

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
    crate::common::load(&counter(language))
}

pub(crate) fn apply<C: AsRef<[u8]>>(instance: &mut Instance, commands: &[C]) -> Vec<Outcome> {
    let entry = |command| ApplyEntry {
        caller: None,
        context: NOW,
        command,
        salt: None,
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
