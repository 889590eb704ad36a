//! Instances of stored machines (`rkv:stored`), whose state is a map of the host.

mod imports;

use std::fmt;

use rkv_map::MapError;
use rkv_types::{Description, Failure, Limits, TrapKind};
use wasmtime::Store;
use wasmtime::component::{
    self, ComponentNamedList, ComponentType, InstancePre, Lift, Lower, ResourceAny, TypedFunc,
};

pub(crate) use imports::{Caller, Keys, Page, add_imports, serve};

use crate::access::{Access, Call, Stop};
use crate::bindings::{
    DescriptionParam, DescriptionResult, RawContext, RawEvent, RawFailure, StartError, StoreData,
    Surroundings, start, with_description,
};
use rkv_types::outsiders::fuel_of;

use crate::instance::DESCRIBE_FUEL;
use crate::limits::CHUNK_FUEL;
use crate::script::INTERPRETER;
use crate::wasi::Purpose;
use crate::{Context, Event, Fault};

/// The WIT package that stored machines are written against.
pub const STORED_INTERFACE: &str = "rkv:stored@0.1.0";

/// The fuel of `adopt`, as a multiple of that of a command.
const ADOPT_FACTOR: u64 = 100;

/// The full name of an interface of that package.
pub(crate) fn interface(name: &str) -> String {
    STORED_INTERFACE.replace('@', &format!("/{name}@"))
}

/// Why a call has no result. The instance must not be used afterwards.
#[derive(Debug, Clone)]
pub enum Halt {
    /// The module trapped, as it does on every node whose instance received the same calls.
    Trap(TrapKind),
    /// The map of this node has failed.
    Map(MapError),
    /// Another error of this node.
    Node(String),
}

impl From<Fault> for Halt {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Trap(kind) => Self::Trap(kind),
            Fault::Memory => Self::Trap(TrapKind::OutOfMemory),
            Fault::Node(reason) => Self::Node(reason),
            Fault::Poisoned => Self::Node(fault.to_string()),
        }
    }
}

/// What a module has returned, or its refusal.
pub type Called<T> = Result<Result<T, Failure>, Halt>;

/// The caller's map. It moves into the instance for the duration of a call.
pub type Lent<'a> = &'a mut Option<Box<Access>>;

#[derive(ComponentType, Lift)]
#[component(record)]
struct Done {
    response: Vec<u8>,
    events: Vec<RawEvent>,
}

pub(crate) type Refusable<T> = (Result<T, RawFailure>,);
type Request<T> = TypedFunc<(RawContext<'static>, &'static [u8]), Refusable<T>>;

struct Machine {
    describe: TypedFunc<(), (DescriptionResult,)>,
    adopt: TypedFunc<(RawContext<'static>, Option<DescriptionParam<'static>>), Refusable<()>>,
    apply: Request<Done>,
    wake: TypedFunc<(RawContext<'static>, u32), (Vec<RawEvent>,)>,
    query: Request<Vec<u8>>,
}

#[derive(Clone, Copy)]
struct Transfer {
    snapshot: TypedFunc<(), (ResourceAny,)>,
    read: TypedFunc<(ResourceAny, u32), (Vec<u8>,)>,
    restore: TypedFunc<(DescriptionParam<'static>,), (ResourceAny,)>,
    write: TypedFunc<(ResourceAny, &'static [u8]), Refusable<()>>,
    finish: TypedFunc<(ResourceAny,), Refusable<()>>,
}

/// Finds the functions of an exported interface.
pub(crate) struct Exports<'a> {
    store: &'a mut Store<StoreData>,
    instance: component::Instance,
    interface: component::ComponentExportIndex,
}

impl<'a> Exports<'a> {
    pub(crate) fn of(
        store: &'a mut Store<StoreData>,
        instance: component::Instance,
        name: &str,
    ) -> Option<Self> {
        let interface = instance.get_export_index(&mut *store, None, name)?;
        Some(Self {
            store,
            instance,
            interface,
        })
    }

    pub(crate) fn get<P, R>(&mut self, name: &str) -> wasmtime::Result<TypedFunc<P, R>>
    where
        P: ComponentNamedList + Lower,
        R: ComponentNamedList + Lift,
    {
        let (store, instance) = (&mut *self.store, self.instance);
        let index = instance.get_export_index(&mut *store, Some(&self.interface), name);
        let index = index.ok_or_else(|| wasmtime::format_err!("`{name}` is not exported"))?;
        let func = instance.get_typed_func(store, index);
        func.map_err(|error| error.context(format!("`{name}`")))
    }

    fn machine(mut self) -> wasmtime::Result<Machine> {
        Ok(Machine {
            describe: self.get("describe")?,
            adopt: self.get("adopt")?,
            apply: self.get("apply")?,
            wake: self.get("wake")?,
            query: self.get("query")?,
        })
    }

    fn transfer(mut self) -> wasmtime::Result<Transfer> {
        Ok(Transfer {
            snapshot: self.get("[constructor]snapshot")?,
            read: self.get("[method]snapshot.read")?,
            restore: self.get("[constructor]restore")?,
            write: self.get("[method]restore.write")?,
            finish: self.get("[static]restore.finish")?,
        })
    }
}

/// An instance of a stored machine. It does not undo the writes of a failed call: the owner of the
/// map must do that.
///
/// The calling thread needs a stack of [`THREAD_STACK_BYTES`](crate::THREAD_STACK_BYTES).
pub struct StoredInstance {
    store: Store<StoreData>,
    machine: Machine,
    transfer: Option<Transfer>,
    fuel_per_call: u64,
    fuel_burnt: u64,
}

/// The handle of a snapshot or a restore in progress, for modules that export `transfer`.
#[derive(Debug, Clone, Copy)]
pub struct Transferring(ResourceAny);

impl StoredInstance {
    pub(crate) fn new(
        pre: &InstancePre<StoreData>,
        script: &[u8],
        around: &Surroundings,
        limits: &Limits,
    ) -> Result<Self, StartError> {
        let (mut store, instance) = start(pre, StoreData::new(around, limits))?;
        if !script.is_empty() {
            start_script(&mut store, instance, script, CHUNK_FUEL)?;
        }
        let machine =
            Exports::of(&mut store, instance, &interface("machine")).map(Exports::machine);
        let machine = machine.unwrap_or_else(|| Err(wasmtime::format_err!("another version")));
        let transfer =
            Exports::of(&mut store, instance, &interface("transfer")).map(Exports::transfer);
        Ok(Self {
            machine: machine.map_err(StartError::WrongTypes)?,
            transfer: transfer.transpose().map_err(StartError::WrongTypes)?,
            store,
            fuel_per_call: limits.fuel_per_entry,
            fuel_burnt: 0,
        })
    }

    /// Whether the module exports `transfer`. If not, the functions for snapshots and restores
    /// trap.
    pub fn is_portable(&self) -> bool {
        self.transfer.is_some()
    }

    /// Calls `describe`.
    pub fn describe(&mut self) -> Result<Description, Halt> {
        let describe = self.machine.describe;
        let (described,) = self.call(&mut None, Call::Read, None, DESCRIBE_FUEL, |store| {
            describe.call(store, ())
        })?;
        Ok(Description {
            stored: true,
            ..described.into()
        })
    }

    /// Calls `adopt`.
    pub fn adopt(
        &mut self,
        map: Lent<'_>,
        now: Context,
        before: Option<&Description>,
    ) -> Called<()> {
        let (adopt, context) = (self.machine.adopt, RawContext::new(now, None));
        let fuel = self.fuel_per_call.saturating_mul(ADOPT_FACTOR);
        let at = Some((Purpose::Adopt, now));
        refusable(self.call(map, Call::Write, at, fuel, |store| match before {
            Some(before) => {
                with_description(before, |before| adopt.call(store, (context, Some(before))))
            }
            None => adopt.call(store, (context, None)),
        }))
    }

    /// Calls `apply`, and returns the response with the events.
    pub fn apply(
        &mut self,
        map: Lent<'_>,
        now: Context,
        caller: Option<&str>,
        command: &[u8],
    ) -> Called<(Vec<u8>, Vec<Event>)> {
        let (apply, at) = (self.machine.apply, Some((Purpose::Command, now)));
        let fuel = fuel_of(caller, self.fuel_per_call);
        let done = self.call(map, Call::Write, at, fuel, |store| {
            apply.call(store, (RawContext::new(now, caller), command))
        });
        Ok(refusable(done)?.map(|done| (done.response, events(done.events))))
    }

    /// Calls `wake`.
    pub fn wake(&mut self, map: Lent<'_>, now: Context, traps: u32) -> Result<Vec<Event>, Halt> {
        let (wake, at) = (self.machine.wake, Some((Purpose::Wake, now)));
        let woken = self.call(map, Call::Wake, at, self.fuel_per_call, |store| {
            wake.call(store, (RawContext::new(now, None), traps))
        });
        Ok(events(woken?.0))
    }

    /// Calls `query`.
    pub fn query(
        &mut self,
        map: Lent<'_>,
        now: Context,
        caller: Option<&str>,
        request: &[u8],
    ) -> Called<Vec<u8>> {
        let (query, at) = (self.machine.query, Some((Purpose::Query, now)));
        let fuel = fuel_of(caller, self.fuel_per_call);
        refusable(self.call(map, Call::Query, at, fuel, |store| {
            query.call(store, (RawContext::new(now, caller), request))
        }))
    }

    /// Begins a snapshot.
    pub fn open_snapshot(&mut self, map: Lent<'_>) -> Result<Transferring, Halt> {
        let opened = self.transfer(map, Call::Read, |exports, store| {
            exports.snapshot.call(store, ())
        });
        Ok(Transferring(opened?.0))
    }

    /// The next bytes of a snapshot. An empty result means the end.
    pub fn read_snapshot(
        &mut self,
        map: Lent<'_>,
        Transferring(snapshot): Transferring,
        max_bytes: u32,
    ) -> Result<Vec<u8>, Halt> {
        match self.transfer(map, Call::Read, |exports, store| {
            exports.read.call(store, (snapshot, max_bytes))
        })? {
            (chunk,) if chunk.len() > max_bytes as usize => Err(Halt::Trap(TrapKind::Interface)),
            (chunk,) => Ok(chunk),
        }
    }

    /// Begins to fill a map with a snapshot that the module `saved` has written.
    pub fn begin_restore(
        &mut self,
        map: Lent<'_>,
        saved: &Description,
    ) -> Result<Transferring, Halt> {
        let begun = self.transfer(map, Call::Write, |exports, store| {
            with_description(saved, |saved| exports.restore.call(store, (saved,)))
        });
        Ok(Transferring(begun?.0))
    }

    /// Passes the next bytes of the snapshot, or finishes the restore if `chunk` is `None`.
    pub fn restore(
        &mut self,
        map: Lent<'_>,
        Transferring(restore): Transferring,
        chunk: Option<&[u8]>,
    ) -> Called<()> {
        refusable(
            self.transfer(map, Call::Write, |exports, store| match chunk {
                Some(chunk) => exports.write.call(store, (restore, chunk)),
                None => exports.finish.call(store, (restore,)),
            }),
        )
    }

    /// The size of the linear memory in bytes.
    pub fn memory_bytes(&self) -> u64 {
        self.store.data().limiter.memory_bytes()
    }

    /// Returns and resets the fuel that calls have used. A call that traps counts as using all of
    /// its fuel.
    pub fn take_fuel(&mut self) -> u64 {
        std::mem::take(&mut self.fuel_burnt)
    }

    fn transfer<R>(
        &mut self,
        map: Lent<'_>,
        call: Call,
        run: impl FnOnce(Transfer, &mut Store<StoreData>) -> wasmtime::Result<R>,
    ) -> Result<R, Halt> {
        let transfer = self.transfer.ok_or(Halt::Trap(TrapKind::Interface))?;
        let fuel = self.fuel_per_call.max(CHUNK_FUEL);
        self.call(map, call, None, fuel, |store| run(transfer, store))
    }

    /// All calls into the guest go through here.
    fn call<R>(
        &mut self,
        map: Lent<'_>,
        call: Call,
        now: Option<(Purpose, Context)>,
        fuel: u64,
        run: impl FnOnce(&mut Store<StoreData>) -> wasmtime::Result<R>,
    ) -> Result<R, Halt> {
        if let Some(access) = map {
            access.begin(call);
        }
        let store = &mut self.store;
        let salt = map.as_ref().and_then(|access| access.salt);
        store.data_mut().inputs.begin(now, salt);
        store.data_mut().access = map.take();
        let result = store.set_fuel(fuel).and_then(|()| run(store));
        let result = store.data_mut().end_call(result);
        *map = store.data_mut().access.take();
        // Ignore the fuel left after a trap: it depends on where the compiler placed the fuel
        // checks.
        let left = store.get_fuel().ok().filter(|_| result.is_ok());
        self.fuel_burnt = self
            .fuel_burnt
            .saturating_add(fuel - left.unwrap_or_default());
        result.map_err(|fault| match map.as_mut().and_then(|map| map.stop.take()) {
            Some(Stop::Map(error)) => Halt::Map(error),
            _ => fault.into(),
        })
    }
}

impl fmt::Debug for StoredInstance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.data().fmt(f)
    }
}

/// Passes its script to an interpreter. As for a start function, the fuel is limited but not counted.
pub(crate) fn start_script(
    store: &mut Store<StoreData>,
    instance: component::Instance,
    script: &[u8],
    fuel: u64,
) -> Result<(), StartError> {
    let missing = || wasmtime::format_err!("it has a script, and does not export {INTERPRETER}");
    let exports = Exports::of(store, instance, INTERPRETER).ok_or_else(missing);
    let start = exports.and_then(|mut exports| exports.get::<(&[u8],), ()>("start"));
    let start = start.map_err(StartError::WrongTypes)?;
    let started = store
        .set_fuel(fuel)
        .and_then(|()| start.call(&mut *store, (script,)));
    let started = store.data_mut().end_call(started);
    started.map_err(StartError::Fault)
}

fn refusable<T>(result: Result<Refusable<T>, Halt>) -> Called<T> {
    Ok(result?.0.map_err(Failure::from))
}

fn events(raw: Vec<RawEvent>) -> Vec<Event> {
    raw.into_iter().map(Event::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_interface_constant_matches_the_wit_package_name() {
        let wit = include_str!("../../../../../wit/stored/stored.wit");
        assert!(wit.contains(&format!("package {STORED_INTERFACE};")));
    }
}
