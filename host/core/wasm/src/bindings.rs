//! Bindings for the interface `rkv:fsm`, generated from the WIT package, and what instances of all modules have in
//! common: their start, and the logging function.

use std::sync::Arc;

use wasmtime::component::{Instance, InstancePre, Linker, WasmStr};
use wasmtime::{Store, StoreContextMut};

use super::access::{Access, Stop};
use super::limits::{CHUNK_FUEL, Limiter, MAX_RESPONSE_BYTES};
use super::messages::Messages;
use super::output::Output;
use super::rule::Scope;
use super::stack::DebugInfo;
use super::trap::{Fault, shorten};
use super::values::{Context, Event, Outcome};
use super::wasi::{Inputs, Need, OrdinaryStacks};
use rkv_types::{Description, Failure, Limits, ModuleId, Secret, Settings};

mod generated {
    #![allow(
        unreachable_pub,
        missing_debug_implementations,
        reason = "the macro's choice"
    )]

    wasmtime::component::bindgen!({
        path: "../../../wit",
        world: "fsm",
        // Copies batches from the caller's slices instead of from owned vectors.
        ownership: Borrowing { duplicate_if_necessary: true },
    });
}

pub(super) use generated::exports::rkv::fsm::state_machine::{
    DescriptionParam, DescriptionResult, Entry, Failure as RawFailure, Guest,
};
pub(super) use generated::rkv::fsm::types::{
    Context as RawContext, Event as RawEvent, Outcome as RawOutcome,
};
pub(super) use generated::{Fsm, FsmPre};

/// The WIT package that modules are written against.
pub const INTERFACE: &str = "rkv:fsm@0.2.0";

/// The maximum length of a failure's message, which is stored in the replicated state. Longer ones
/// are truncated.
const FAILURE_MESSAGE_BYTES: usize = 1 << 10;

/// The resources that a machine gives to the instances of its module.
#[derive(Debug, Clone, Default)]
pub(super) struct Surroundings {
    pub(super) module: ModuleId,
    pub(super) messages: Messages,
    pub(super) debug_info: Arc<DebugInfo>,
    pub(super) secret: Secret,
    pub(super) settings: Arc<Settings>,
    pub(super) wasi: Need,
    pub(super) ordinary_stacks: OrdinaryStacks,
}

/// The host's data for an instance.
#[derive(Debug)]
pub(super) struct StoreData {
    pub(super) limiter: Limiter,
    /// The map, during a call of a stored machine.
    pub(super) access: Option<Box<Access>>,
    /// The data that a rule may access during its call.
    pub(super) scope: Option<Box<Scope>>,
    pub(super) settings: Arc<Settings>,
    pub(super) output: Output,
    pub(super) inputs: Inputs,
    /// The number of open handles of WASI.
    pub(super) handles: u32,
    /// How often the present call has asked to sleep.
    pub(super) sleeps: u64,
}

impl StoreData {
    pub(super) fn new(around: &Surroundings, limits: &Limits) -> Self {
        let mut output = Output::new(around.module, around.messages.clone());
        output.debug_info = Some(Arc::clone(&around.debug_info));
        Self {
            limiter: Limiter::new(limits),
            access: None,
            scope: None,
            settings: Arc::clone(&around.settings),
            output,
            inputs: Inputs::new(around.secret),
            handles: 0,
            sleeps: 0,
        }
    }

    /// Must follow each call into the module. Classifies a failure, and writes it to the module's log.
    pub(super) fn end_call<T>(&mut self, result: wasmtime::Result<T>) -> Result<T, Fault> {
        self.limiter.check_system()?;
        let sleeps = std::mem::take(&mut self.sleeps);
        let error = match result {
            Ok(value) => {
                self.output.end_call(None);
                return Ok(value);
            }
            Err(error) => error,
        };
        let stop = self.access.as_ref().and_then(|access| access.stop.as_ref());
        let fault = match stop {
            Some(Stop::Trap(kind)) => Fault::Trap(*kind),
            Some(Stop::Map(error)) => Fault::Node(error.to_string()),
            None => Fault::classify(&error, self.limiter.refused()),
        };
        // The runtime of Go sleeps again and again until the clock has advanced.
        let reason = if fault == Fault::Trap(rkv_types::TrapKind::OutOfFuel) && sleeps > 100 {
            format!(
                "{fault}, because it sleeps. The clock stands still during a call: set a timer instead"
            )
        } else {
            fault.to_string()
        };
        self.output.end_call(Some((&reason, &error)));
        Err(fault)
    }
}

/// Defines `rkv:fsm/log`. Does not use the generated trait, which would copy the whole message
/// first, and trap if it is not UTF-8.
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
    // The message borrows from the store, which also has the output.
    let mut output = std::mem::take(&mut store.data_mut().output);
    if output.has_room()
        && let Ok(message) = message.to_str(&*store)
    {
        output.log(level, &message);
    }
    store.data_mut().output = output;
}

/// Why an instance could not be created.
pub(super) enum StartError {
    Fault(Fault),
    /// The exports have the wrong types. wasmtime only checks them in an instance.
    WrongTypes(wasmtime::Error),
}

/// Instantiates a component within its limits.
pub(super) fn start(
    pre: &InstancePre<StoreData>,
    state: StoreData,
) -> Result<(Store<StoreData>, Instance), StartError> {
    let mut store = Store::new(pre.engine(), state);
    store.limiter(|state| &mut state.limiter);
    store.set_hostcall_fuel(MAX_RESPONSE_BYTES);
    // Not counted, because the fuel of instantiation depends on the platform. Still limited,
    // because a start function could loop forever.
    let instance = store
        .set_fuel(CHUNK_FUEL)
        .and_then(|()| pre.instantiate(&mut store));
    let data = store.data_mut();
    data.limiter.check_system().map_err(StartError::Fault)?;
    // wasmtime has no error type for a memory that is too large from the start.
    if instance.is_err() && data.limiter.refused() {
        return Err(StartError::Fault(Fault::Memory));
    }
    let instance = data.end_call(instance).map_err(StartError::Fault)?;
    Ok((store, instance))
}

/// Calls `call` with `description` converted to the borrowed type of the bindings.
pub(super) fn with_description<T>(
    description: &Description,
    call: impl FnOnce(DescriptionParam<'_>) -> T,
) -> T {
    let protocols: Vec<&str> = description.protocols.iter().map(String::as_str).collect();
    call(DescriptionParam {
        name: &description.name,
        version: &description.version,
        schema: description.schema,
        reads_schemas: &description.reads_schemas,
        protocols: &protocols,
    })
}

impl From<DescriptionResult> for Description {
    fn from(raw: DescriptionResult) -> Self {
        Self {
            name: raw.name,
            version: raw.version,
            schema: raw.schema,
            reads_schemas: raw.reads_schemas,
            protocols: raw.protocols,
            stored: false,
        }
    }
}

impl<'a> RawContext<'a> {
    pub(super) fn new(context: Context, caller: Option<&'a str>) -> Self {
        Self {
            index: context.index,
            term: context.term,
            time_ms: context.time.wall_ms,
            steady_ms: context.time.steady_ms,
            state_since: context.state_since,
            seed: context.seed,
            caller,
        }
    }
}

impl From<RawEvent> for Event {
    fn from(RawEvent { key, data }: RawEvent) -> Self {
        Self { key, data }
    }
}

impl From<RawOutcome> for Outcome {
    fn from(raw: RawOutcome) -> Self {
        Self {
            response: raw.response.map_err(Failure::from),
            events: raw.events.into_iter().map(Event::from).collect(),
        }
    }
}

impl From<RawFailure> for Failure {
    fn from(raw: RawFailure) -> Self {
        let message = shorten(&raw.message, FAILURE_MESSAGE_BYTES).to_owned();
        Self {
            code: raw.code,
            message,
        }
    }
}

#[cfg(test)]
mod tests {
    use wasmtime::ResourceLimiter;
    use wasmtime::component::Component;

    use super::*;

    #[test]
    fn a_system_allocation_failure_during_instantiation_is_a_node_fault() {
        let engine = wasmtime::Engine::new(wasmtime::Config::new().consume_fuel(true)).unwrap();
        let empty = Component::new(&engine, b"\0asm\x0d\0\x01\0").unwrap();
        let pre = Linker::new(&engine).instantiate_pre(&empty).unwrap();
        let state = || StoreData::new(&Surroundings::default(), &Limits::DEFAULT);
        assert!(start(&pre, state()).is_ok());
        let (mut refused, error) = (state(), wasmtime::Error::msg("mprotect failed"));
        refused.limiter.memory_grow_failed(error).unwrap();
        let started = start(&pre, refused);
        assert!(matches!(started, Err(StartError::Fault(Fault::Node(_)))));
    }
}
