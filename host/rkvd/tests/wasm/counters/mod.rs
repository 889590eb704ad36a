//! The counters in C and in Python keep to the interface, and to the letter of their documentation.
//!
//! Both do the same and have the same snapshots, so all that is checked here is checked with both.

mod histories;
mod snapshots;

use rkv_guest_tools::{Language, counter};
use rkv_wasm::{Instance, Module, Outcome};

use crate::kit::{NOW, entries, load, on_guest_stack, start};

/// Runs `test` once for each language, with a new instance.
fn for_each_counter(test: impl Fn(&Module, &mut Instance) + Sync) {
    for language in [Language::C, Language::Python] {
        let module = load(&counter(language));
        eprintln!("the counter in {language}");
        on_guest_stack(|| test(&module, &mut start(&module)));
    }
}

fn apply<C: AsRef<[u8]>>(instance: &mut Instance, commands: &[C]) -> Vec<Outcome> {
    instance.apply(&entries(commands)).expect("no trap")
}

/// The answer to one query, or the code of its refusal.
fn ask(instance: &mut Instance, query: &str) -> Result<String, u32> {
    let answers = instance.query(NOW, &[query.as_bytes()]).expect("no trap");
    let [answer] = <[_; 1]>::try_from(answers).expect("one answer");
    answer
        .map(|bytes| String::from_utf8(bytes).expect("text"))
        .map_err(|failure| failure.code)
}
