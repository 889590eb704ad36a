//! Bindings for the interface `rkv:fsm`, generated from the WIT package, and the logging function
//! that modules can import.

use wasmtime::StoreContextMut;
use wasmtime::component::{Linker, WasmStr};

use super::engine::INTERFACE;
use super::limits::Limiter;
use super::messages::Messages;
use super::trap::shorten;
use rkv_types::{Limits, ModuleId};

mod generated {
    #![allow(
        unreachable_pub,
        missing_debug_implementations,
        reason = "the macro's choice"
    )]

    wasmtime::component::bindgen!({
        path: "../../wit",
        world: "fsm",
        // Copies batches from the caller's slices instead of from owned vectors.
        ownership: Borrowing { duplicate_if_necessary: true },
    });
}

pub(super) use generated::exports::rkv::fsm::state_machine::{
    DescriptionParam, DescriptionResult, Entry, Failure as RawFailure, Guest,
};
pub(super) use generated::rkv::fsm::types::{Context as RawContext, Outcome as RawOutcome};
pub(super) use generated::{Fsm, FsmPre};

/// The number of messages that a module may log during one call. More are dropped.
const MESSAGES_PER_CALL: u32 = 64;
/// The maximum length of a message. Longer ones are truncated.
const MESSAGE_BYTES: usize = 1 << 10;

/// The names of the levels, from 1 on.
const LEVELS: [&str; 5] = ["error", "warn", "info", "debug", "trace"];

/// The host's data for an instance.
#[derive(Debug)]
pub(super) struct StoreData {
    pub(super) limiter: Limiter,
    module: ModuleId,
    messages: Messages,
    messages_left: u32,
}

impl StoreData {
    pub(super) fn new(module: ModuleId, messages: Messages, limits: &Limits) -> Self {
        Self {
            limiter: Limiter::new(limits),
            module,
            messages,
            messages_left: MESSAGES_PER_CALL,
        }
    }

    /// Resets the number of messages. Called before each call into the guest.
    pub(super) fn allow_messages(&mut self) {
        self.messages_left = MESSAGES_PER_CALL;
    }
}

/// Defines `rkv:fsm/log`. Not by the generated trait, which would copy the whole message first, and
/// trap if it is not UTF-8.
pub(super) fn add_imports(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    let (package, version) = INTERFACE.split_once('@').unwrap_or((INTERFACE, ""));
    linker
        .instance(&format!("{package}/log@{version}"))?
        .func_wrap(
            "write",
            |mut store: StoreContextMut<'_, StoreData>, (level, message): (u32, WasmStr)| {
                log(&mut store, level, &message);
                Ok(())
            },
        )
}

fn log(store: &mut StoreContextMut<'_, StoreData>, level: u32, message: &WasmStr) {
    let Some(left) = store.data().messages_left.checked_sub(1) else {
        return;
    };
    store.data_mut().messages_left = left;
    let module = store.data().module;
    let Ok(message) = message.to_str(&*store) else {
        return;
    };
    let message = shorten(&message, MESSAGE_BYTES);
    let level_name = LEVELS[level.clamp(1, 5) as usize - 1];
    store.data().messages.add(module, level_name, message);
    match level {
        1 => tracing::error!(target: "rkv::module", %module, "{message}"),
        2 => tracing::warn!(target: "rkv::module", %module, "{message}"),
        3 => tracing::info!(target: "rkv::module", %module, "{message}"),
        4 => tracing::debug!(target: "rkv::module", %module, "{message}"),
        _ => tracing::trace!(target: "rkv::module", %module, "{message}"),
    }
}
