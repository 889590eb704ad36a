//! Small faulty state machines, and the thread to run them on.

use rkv_types::clock::Time;
use rkv_types::{Limits, TrapKind};
use rkv_wasm::{ApplyEntry, Context, Fault, Instance};
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::Resolve;

pub(crate) use crate::common::{load, on_guest_stack};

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

pub(crate) fn entries<'a>(commands: &[&'a [u8]]) -> Vec<ApplyEntry<'a>> {
    commands
        .iter()
        .map(|command| ApplyEntry {
            caller: None,
            context: NOW,
            command,
            salt: None,
        })
        .collect()
}

/// What becomes of one entry when `apply` has this body.
pub(crate) fn fault_of_apply(body: &str) -> Fault {
    with_instance(&[("apply", body)], &LIMITS, |instance| {
        instance
            .apply(&entries(&[b"command"]))
            .expect_err("apply fails")
    })
}

pub(crate) fn trap(kind: TrapKind) -> Fault {
    Fault::Trap(kind)
}
