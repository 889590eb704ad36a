//! Stand-ins for WASI 0.2, whose results come from the log.
//!
//! Standard toolchains import WASI whether a program uses it or not, so every import of `wasi:` is linked. No stand-in
//! reaches the host's clock, files or network. That is why `wasmtime-wasi` is not used: it would bring all three along.
//!
//! The results and the fuel of these functions are part of log version 12.

mod inputs;
mod need;
mod plain;
mod seeding;

use wasmtime::component::types::ComponentItem;
use wasmtime::component::{Component, ComponentType, Linker, LinkerInstance, Lower};
use wasmtime::component::{Resource, ResourceType, WasmList};
use wasmtime::{AsContext, Result, StoreContextMut, Trap};

pub use inputs::machine_secret;
pub(crate) use inputs::{Inputs, Purpose};
pub(crate) use need::Need;
pub(crate) use seeding::OrdinaryStacks;

use crate::bindings::StoreData;
use crate::output::Stream;
use crate::trap::Denied;
use need::interface_of;
use plain::Plain;
use rkv_types::{Settings, TrapKind, settings};
use seeding::{Request, Source, Stack};

const CALL_FUEL: u64 = 2_000;
const RANDOM_BYTE_FUEL: u64 = 20;

/// The most random bytes that one call of WASI returns.
const MAX_RANDOM_BYTES: u64 = 16 << 20;

/// The bytes that a stream invites a module to write at once.
const WRITE_BYTES: u64 = 64 << 10;

/// The open handles above which an instance counts as out of memory. They take memory of the host.
const MAX_HANDLES: u32 = 100_000;

const NANOSECONDS_PER_MS: u64 = 1_000_000;

/// The type of every resource of WASI. A handle has no state: its representation is one of the next three constants.
struct Handle;

const STDOUT: u32 = 1;
const STDERR: u32 = 2;
const OTHER: u32 = 3;

type Caller<'a> = StoreContextMut<'a, StoreData>;

/// Defines all that `component` imports of WASI.
pub(crate) fn add_imports(linker: &mut Linker<StoreData>, component: &Component) -> Result<()> {
    let (engine, ty) = (component.engine(), component.component_type());
    for (import, item) in ty.imports(engine) {
        let (Some(interface), ComponentItem::ComponentInstance(items)) =
            (interface_of(import), item.ty)
        else {
            continue;
        };
        let mut instance = linker.instance(import)?;
        for (name, item) in items.exports(engine) {
            match item.ty {
                ComponentItem::Resource(_) => {
                    instance.resource(name, ResourceType::host::<Handle>(), close)?;
                }
                ComponentItem::ComponentFunc(_) => define(&mut instance, interface, name)?,
                _ => {}
            }
        }
    }
    Ok(())
}

fn define(linker: &mut LinkerInstance<'_, StoreData>, interface: &str, name: &str) -> Result<()> {
    let method = name.strip_prefix("[method]").unwrap_or(name);
    let plain = match (interface, method) {
        ("clocks/wall-clock", "now") => {
            return constant_or_input(linker, name, |inputs| Datetime::at(inputs.time().wall_ms));
        }
        ("clocks/wall-clock", "resolution") => {
            return constant_or_input(linker, name, |_| Datetime::at(1));
        }
        // Never 0, which the runtime of Go takes for a broken clock.
        ("clocks/monotonic-clock", "now") => {
            return constant_or_input(linker, name, |inputs| {
                (inputs.time().steady_ms.saturating_mul(NANOSECONDS_PER_MS)).max(1)
            });
        }
        ("clocks/monotonic-clock", "resolution") => {
            return constant_or_input(linker, name, |_| NANOSECONDS_PER_MS);
        }
        ("random/random", "get-random-bytes") => return bytes(linker, name, Source::Secure),
        ("random/insecure", "get-insecure-random-bytes") => {
            return bytes(linker, name, Source::Insecure);
        }
        ("random/random", "get-random-u64") => return number(linker, name, Source::Secure),
        ("random/insecure", "get-insecure-random-u64") => {
            return number(linker, name, Source::Insecure);
        }
        ("random/insecure-seed", "insecure-seed") => {
            return constant_or_input(linker, name, |_| (0_u64, 0_u64));
        }
        ("io/streams", "output-stream.write" | "output-stream.blocking-write-and-flush") => {
            return linker.func_wrap(name, write);
        }
        ("cli/environment", "get-environment") => return linker.func_wrap(name, environment),
        ("io/streams", "output-stream.check-write") => Plain::Permits(WRITE_BYTES),
        ("io/streams", "output-stream.flush" | "output-stream.blocking-flush") => Plain::Done,
        ("io/streams", "input-stream.subscribe" | "output-stream.subscribe")
        | ("cli/stdin", "get-stdin")
        | ("sockets/instance-network", "instance-network") => Plain::Opens(OTHER),
        ("clocks/monotonic-clock", "subscribe-instant" | "subscribe-duration") => Plain::Sleeps,
        ("cli/stdout", "get-stdout") => Plain::Opens(STDOUT),
        ("cli/stderr", "get-stderr") => Plain::Opens(STDERR),
        ("io/poll", "poll" | "pollable.ready" | "pollable.block") => Plain::Ready,
        ("cli/environment" | "filesystem/preopens", _)
        | ("cli/terminal-stdin" | "cli/terminal-stdout" | "cli/terminal-stderr", _) => Plain::Empty,
        ("cli/exit", _) => Plain::Exits,
        _ => Plain::Denied,
    };
    plain.define(linker, name, format!("wasi:{interface}#{name}"))
}

fn charge(store: &mut Caller<'_>, more: u64) -> Result<()> {
    let left = (store.get_fuel()?).checked_sub(CALL_FUEL.saturating_add(more));
    store.set_fuel(left.ok_or(Trap::OutOfFuel)?)
}

fn open(store: &mut Caller<'_>, representation: u32) -> Result<Resource<Handle>> {
    let data = store.data_mut();
    data.handles += 1;
    if data.handles > MAX_HANDLES {
        // The count depends on the age of the instance, as the size of its heap does.
        data.limiter.refuse();
        let message = format!("more than {MAX_HANDLES} handles of WASI are open");
        return Err(Denied(TrapKind::OutOfMemory, message).into());
    }
    Ok(Resource::new_own(representation))
}

fn close(mut store: Caller<'_>, _: u32) -> Result<()> {
    let handles = &mut store.data_mut().handles;
    *handles = handles.saturating_sub(1);
    Ok(())
}

#[derive(ComponentType, Lower)]
#[component(record)]
struct Datetime {
    seconds: u64,
    nanoseconds: u32,
}

impl Datetime {
    fn at(ms: u64) -> Self {
        Self {
            seconds: ms / 1_000,
            nanoseconds: (ms % 1_000 * NANOSECONDS_PER_MS) as u32,
        }
    }
}

/// Defines a function without parameters.
fn constant_or_input<T: Lower + 'static>(
    linker: &mut LinkerInstance<'_, StoreData>,
    name: &str,
    result: fn(&mut Inputs) -> T,
) -> Result<()> {
    linker.func_wrap(name, move |mut store: Caller<'_>, (): ()| {
        charge(&mut store, 0)?;
        Ok((result(&mut store.data_mut().inputs),))
    })
}

fn environment(mut store: Caller<'_>, (): ()) -> Result<(Vec<(String, String)>,)> {
    let settings = Settings::clone(&store.data().settings);
    charge(&mut store, settings::bytes_of(&settings) as u64)?;
    Ok((settings.into_iter().collect(),))
}

fn bytes(linker: &mut LinkerInstance<'_, StoreData>, name: &str, source: Source) -> Result<()> {
    linker.func_wrap(name, move |mut store: Caller<'_>, (count,): (u64,)| {
        if count > MAX_RANDOM_BYTES {
            let message = format!(
                "the module asked for {count} random bytes at once, and the limit is {MAX_RANDOM_BYTES}"
            );
            return Err(Denied(TrapKind::Denied, message).into());
        }
        charge(&mut store, count * RANDOM_BYTE_FUEL)?;
        Ok((draw(&mut store, (source, count as usize)),))
    })
}

fn number(linker: &mut LinkerInstance<'_, StoreData>, name: &str, source: Source) -> Result<()> {
    linker.func_wrap(name, move |mut store: Caller<'_>, (): ()| {
        charge(&mut store, 0)?;
        let bytes = draw(&mut store, (source, size_of::<u64>()));
        Ok((u64::from_le_bytes(std::array::from_fn(|at| bytes[at])),))
    })
}

fn draw(store: &mut Caller<'_>, request: Request) -> Vec<u8> {
    let wants_stack = store.data().inputs.wants_stack();
    let stack = wants_stack.then(|| Stack::capture(&*store));
    store.data_mut().inputs.bytes(request, stack)
}

#[derive(ComponentType, Lower)]
#[component(variant)]
#[allow(dead_code, reason = "the type must match, and no write fails")]
enum StreamError {
    #[component(name = "last-operation-failed")]
    LastOperationFailed(Resource<Handle>),
    #[component(name = "closed")]
    Closed,
}

fn write(
    mut store: Caller<'_>,
    (handle, bytes): (Resource<Handle>, WasmList<u8>),
) -> Result<(Result<(), StreamError>,)> {
    charge(&mut store, bytes.len() as u64)?;
    let stream = match handle.rep() {
        STDERR => Stream::Error,
        _ => Stream::Output,
    };
    // The bytes borrow from the store, which also has the output.
    let mut output = std::mem::take(&mut store.data_mut().output);
    output.write(stream, bytes.as_le_slice(store.as_context()));
    store.data_mut().output = output;
    Ok((Ok(()),))
}
