//! The exports of the component.

use rkv_tables::rkv_fsm::stored::{Map, StoredMachine};
use rkv_tables::rkv_fsm::{Context, Description, Events, export_stored};
use rkv_tables::{Machine, Result};

use crate::engine::{self, leak};
use crate::{Program, Script, load_service};

mod bindings {
    #![allow(
        unsafe_code,
        missing_docs,
        unreachable_pub,
        clippy::allow_attributes_without_reason,
        reason = "generated code"
    )]

    wit_bindgen::generate!({ path: "../../wit/script", world: "interpreter" });
}

/// The clock of QuickJS. It only seeds hash tables: the SDK replaces the functions that would show it.
#[expect(unsafe_code, reason = "QuickJS imports this function by its name")]
// SAFETY: rquickjs declares the symbol with this signature, and nothing else defines it.
#[unsafe(no_mangle)]
extern "C" fn __rquickjs_host_now_us() -> f64 {
    0.0
}

fn program() -> Program<'static> {
    let script = bindings::rkv::script::source::read().leak();
    postcard::from_bytes(script)
        .expect("the module has no script: build it with `rkv module build FILE.ts`")
}

/// Loads the script at the first call of an instance.
fn start() {
    if !engine::is_installed() {
        load_service(leak(program()), |_| {}).unwrap_or_else(|reason| panic!("{reason}"));
    }
}

struct Interpreter;

impl StoredMachine for Interpreter {
    fn describe() -> Description {
        let (name, version, protocols) = program().description;
        rkv_tables::untyped::description(&name, &version, protocols.iter().map(String::as_str))
    }

    fn adopt(map: &mut Map, now: &Context, before: Option<&Description>) -> Result<()> {
        start();
        Machine::<Script>::adopt(map, now, before)
    }

    fn apply(
        map: &mut Map,
        now: &Context,
        command: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>> {
        start();
        Machine::<Script>::apply(map, now, command, events)
    }

    fn wake(map: &mut Map, now: &Context, traps: u32, events: &mut Events) {
        start();
        Machine::<Script>::wake(map, now, traps, events);
    }

    fn query(map: &Map, now: &Context, request: Vec<u8>) -> Result<Vec<u8>> {
        start();
        Machine::<Script>::query(map, now, request)
    }
}

export_stored!(Interpreter);
