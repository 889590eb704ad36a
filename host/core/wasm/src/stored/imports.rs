//! `rkv:stored/state`: the map, as a module calls it.

use rkv_map::{Data, Span};
use wasmtime::component::{ComponentType, Lift, Linker, Lower, WasmList};
use wasmtime::{AsContext, StoreContext, StoreContextMut, Trap};

use crate::access::{Access, Charged, PAIR_FUEL};
use crate::bindings::StoreData;

#[derive(ComponentType, Lift)]
#[component(record)]
pub(crate) struct Keys {
    pub(crate) start: Vec<u8>,
    pub(crate) end: Option<Vec<u8>>,
}

impl Keys {
    fn span(&self, backwards: bool) -> Span<'_> {
        Span {
            start: &self.start,
            end: self.end.as_deref(),
            backwards,
        }
    }
}

#[derive(ComponentType, Lower)]
#[component(record)]
pub(crate) struct Page {
    pub(crate) pairs: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) more: bool,
}

#[derive(ComponentType, Lower)]
#[component(record)]
struct Usage {
    #[component(name = "used-bytes")]
    used_bytes: u64,
    #[component(name = "quota-bytes")]
    quota_bytes: u64,
    #[component(name = "writable-bytes")]
    writable_bytes: u64,
}

pub(crate) type Caller<'a> = StoreContextMut<'a, StoreData>;

/// Runs an import. `work` gets the fuel that is left, and returns its result with the fuel that it has cost.
pub(crate) fn serve<T>(
    mut store: Caller<'_>,
    work: impl FnOnce(&mut Access, StoreContext<'_, StoreData>, u64) -> Charged<T>,
) -> wasmtime::Result<T> {
    let fuel = store.get_fuel()?;
    // Take the access out of the store, because the arguments borrow from the same store.
    // `describe` and start functions have no access.
    let access = store.data_mut().access.take();
    let mut access = access.ok_or(Trap::CannotLeaveComponent)?;
    let result = work(&mut access, store.as_context(), fuel);
    let result = result.map_err(|stop| access.stop = Some(stop));
    store.data_mut().access = Some(access);
    let (result, cost) = result.map_err(|()| Trap::Interrupt)?;
    store.set_fuel(fuel.checked_sub(cost).ok_or(Trap::OutOfFuel)?)?;
    Ok(result)
}

fn get(store: Caller<'_>, (key,): (WasmList<u8>,)) -> wasmtime::Result<(Option<Data>,)> {
    serve(store, |access, store, _| access.get(key.as_le_slice(store))).map(|value| (value,))
}

fn set(store: Caller<'_>, (key, value): (WasmList<u8>, WasmList<u8>)) -> wasmtime::Result<()> {
    serve(store, |access, store, _| {
        access.write(key.as_le_slice(&store), Some(value.as_le_slice(&store)))
    })
}

fn delete(store: Caller<'_>, (key,): (WasmList<u8>,)) -> wasmtime::Result<()> {
    serve(store, |access, store, _| {
        access.write(key.as_le_slice(store), None)
    })
}

fn scan(
    store: Caller<'_>,
    (keys, backwards, max_pairs, max_bytes): (Keys, bool, u32, u32),
) -> wasmtime::Result<(Page,)> {
    let (pairs, more) = serve(store, |access, _, _| {
        access.scan(keys.span(backwards), max_pairs, max_bytes)
    })?;
    Ok((Page { pairs, more },))
}

fn count(store: Caller<'_>, (keys, at_most): (Keys, u64)) -> wasmtime::Result<(u64,)> {
    let count = serve(store, |access, _, fuel| {
        access.count(keys.span(false), at_most, fuel)
    })?;
    Ok((count,))
}

fn usage(store: Caller<'_>, (): ()) -> wasmtime::Result<(Usage,)> {
    serve(store, |access, _, _| {
        access.note_read(Span::default());
        let usage = Usage {
            used_bytes: access.used_bytes(),
            quota_bytes: access.reported_quota(),
            writable_bytes: access.writable_bytes(),
        };
        Ok(((usage,), PAIR_FUEL))
    })
}

fn wake_at(store: Caller<'_>, (steady_ms,): (Option<u64>,)) -> wasmtime::Result<()> {
    serve(store, |access, _, _| access.wake_at(steady_ms))
}

pub(crate) fn add_imports(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    let mut state = linker.instance(&super::interface("state"))?;
    state.func_wrap("get", get)?;
    state.func_wrap("set", set)?;
    state.func_wrap("delete", delete)?;
    state.func_wrap("scan", scan)?;
    state.func_wrap("count", count)?;
    state.func_wrap("usage", usage)?;
    state.func_wrap("wake-at", wake_at)
}
