//! The exports of the component.

use rkv_tables::Machine;
use rkv_tables::rkv_fsm::rule::{Change, Traits};
use rkv_tables::rkv_fsm::stored::bindings::rule as rule_bindings;
use rkv_tables::rkv_fsm::{Failure, export_stored, log};

use crate::engine::leak;
use crate::{Script, check_change, load_module, start_rule};

mod bindings {
    #![allow(
        unsafe_code,
        missing_docs,
        unreachable_pub,
        clippy::allow_attributes_without_reason,
        reason = "generated code"
    )]

    wit_bindgen::generate!({ path: "../../wit/script", world: "scripted" });

    use super::Interpreter;
    export!(Interpreter);
}

/// The clock of QuickJS. It only seeds hash tables: the SDK replaces the functions that would show it.
#[expect(unsafe_code, reason = "QuickJS imports this function by its name")]
// SAFETY: rquickjs declares the symbol with this signature, and nothing else defines it.
#[unsafe(no_mangle)]
extern "C" fn __rquickjs_host_now_us() -> f64 {
    0.0
}

struct Interpreter;

impl bindings::exports::rkv::script::interpreter::Guest for Interpreter {
    fn start(script: Vec<u8>) {
        let program = postcard::from_bytes(script.leak())
            .map_err(|error| format!("the script is damaged: {error}"));
        if let Err(reason) = program.and_then(|program| load_module(leak(program), |_| {})) {
            log::error(&reason);
            std::process::abort();
        }
    }
}

impl rule_bindings::exports::rkv::stored::checks::Guest for Interpreter {
    fn start() -> Result<Traits, String> {
        start_rule()
    }

    fn check(change: Change) -> Result<(), Failure> {
        check_change(change)
    }
}

export_stored!(Machine<Script>);
rule_bindings::export_rule_component!(Interpreter with_types_in rule_bindings);
