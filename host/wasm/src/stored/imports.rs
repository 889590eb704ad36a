//! `rkv:stored/state`: the map, as a module calls it.
//!
//! Fuel depends on arguments and results, never on what is cached, so a call runs out of it on all nodes or on none.

use rkv_map::{Data, Map, MapError, Span};
use rkv_types::TrapKind;
use wasmtime::component::{ComponentType, Lift, Linker, Lower, WasmList};
use wasmtime::{AsContext, StoreContext, StoreContextMut, Trap};

use crate::bindings::StoreData;
use crate::instance::MAX_RESPONSE_BYTES;

// These decide results. Other values need a new log version.
const READ_FUEL: u64 = 1_000;
const WRITE_FUEL: u64 = 2_000;
const PAIR_FUEL: u64 = 100;
const BYTE_FUEL: u64 = 1;

/// What one call may write, replace and delete, in bytes. It is all in memory until the call has ended.
pub const MAX_WRITTEN_BYTES: u64 = 1 << 30;

/// A map, and what calls may do with it.
#[derive(Debug)]
pub struct Access {
    /// The map.
    pub map: Map,
    /// For `usage`. The caller of a module enforces it.
    pub quota_bytes: u64,
    /// `None` in a call that must not write.
    pub(super) writable_bytes: Option<u64>,
    /// Why the host has ended the call.
    pub(super) stop: Option<Stop>,
}

#[derive(Debug)]
pub(super) enum Stop {
    Trap(TrapKind),
    Map(MapError),
}

impl From<MapError> for Stop {
    fn from(error: MapError) -> Self {
        Self::Map(error)
    }
}

impl Access {
    /// Boxed, because it moves into the instance for each call.
    pub fn new(map: Map, quota_bytes: u64) -> Box<Self> {
        Box::new(Self {
            map,
            quota_bytes,
            writable_bytes: None,
            stop: None,
        })
    }

    fn expect_writable(&self) -> Result<u64, Stop> {
        self.writable_bytes.ok_or(Stop::Trap(TrapKind::ReadOnly))
    }

    fn write(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<((), u64), Stop> {
        let left = self.expect_writable()?;
        let old = self.map.set(key, value)?;
        let written = (key.len() + value.map_or(0, <[u8]>::len)) as u64;
        let left = left.checked_sub(written + old.map_or(0, |old| old.len() as u64));
        self.writable_bytes = Some(left.ok_or(Stop::Trap(TrapKind::TooManyWrites))?);
        Ok(((), WRITE_FUEL + BYTE_FUEL * written))
    }
}

#[derive(ComponentType, Lift)]
#[component(record)]
struct Keys {
    start: Vec<u8>,
    end: Option<Vec<u8>>,
}

impl Keys {
    fn span(&self, backwards: bool) -> Span<'_> {
        Span {
            start: &self.start,
            end: self.end.as_deref(),
            backwards,
        }
    }

    fn fuel(&self) -> u64 {
        READ_FUEL + BYTE_FUEL * (self.start.len() + self.end.as_ref().map_or(0, Vec::len)) as u64
    }
}

#[derive(Default, ComponentType, Lower)]
#[component(record)]
struct Page {
    pairs: Vec<(Vec<u8>, Vec<u8>)>,
    more: bool,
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

type Caller<'a> = StoreContextMut<'a, StoreData>;

/// Runs an import. `work` gets the fuel that is left, and returns its result with the fuel that it has cost.
fn serve<T>(
    mut store: Caller<'_>,
    work: impl FnOnce(&mut Access, StoreContext<'_, StoreData>, u64) -> Result<(T, u64), Stop>,
) -> wasmtime::Result<T> {
    let fuel = store.get_fuel()?;
    // Taken out, since the arguments are borrowed from the same store. `describe` and start functions have none.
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
    serve(store, |access, store, _| {
        let value = access.map.get(key.as_le_slice(store))?;
        let bytes = key.len() + value.as_ref().map_or(0, |value| value.len());
        Ok(((value,), READ_FUEL + BYTE_FUEL * bytes as u64))
    })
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
    let max_bytes = MAX_RESPONSE_BYTES.min(max_bytes as usize);
    serve(store, |access, _, _| {
        let (mut page, mut bytes) = (Page::default(), 0);
        access.map.scan(keys.span(backwards), |key, value| {
            let is_full = page.pairs.len() >= max_pairs as usize
                || bytes + key.len() + value.len() > max_bytes;
            page.more = is_full && !page.pairs.is_empty();
            if !page.more {
                bytes += key.len() + value.len();
                page.pairs.push((key.to_vec(), value.to_vec()));
            }
            !page.more
        })?;
        let fuel = keys.fuel() + PAIR_FUEL * page.pairs.len() as u64 + BYTE_FUEL * bytes as u64;
        Ok(((page,), fuel))
    })
}

fn count(store: Caller<'_>, (keys, at_most): (Keys, u64)) -> wasmtime::Result<(u64,)> {
    serve(store, |access, _, fuel| {
        let (mut count, at_most) = (0, at_most.min(fuel / PAIR_FUEL + 1));
        access.map.scan(keys.span(false), |_, _| {
            count += u64::from(count < at_most);
            count < at_most
        })?;
        Ok(((count,), keys.fuel() + PAIR_FUEL * count))
    })
}

fn usage(store: Caller<'_>, (): ()) -> wasmtime::Result<(Usage,)> {
    serve(store, |access, _, _| {
        let usage = Usage {
            used_bytes: access.map.accounts().live.used_bytes(),
            quota_bytes: access.quota_bytes,
            writable_bytes: access.writable_bytes.unwrap_or_default(),
        };
        Ok(((usage,), PAIR_FUEL))
    })
}

fn wake_at(store: Caller<'_>, (steady_ms,): (Option<u64>,)) -> wasmtime::Result<()> {
    serve(store, |access, _, _| {
        access.expect_writable()?;
        access.map.wake_at(steady_ms);
        Ok(((), PAIR_FUEL))
    })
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
