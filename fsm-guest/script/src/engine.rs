//! The QuickJS engine of this thread, and the calls between Rust and JavaScript.

use std::cell::{Cell, OnceCell};
use std::fmt::Display;

use fastrand::Rng;
use rkv_tables::failure::EXCEPTION;
use rkv_tables::untyped::{text_and_data, with_data};
use rkv_tables::{Failure, log, refuse};
use rquickjs::context::intrinsic::{
    Date, Json, MapSet, Promise, Proxy, RegExp, RegExpCompiler, TypedArrays,
};
use rquickjs::prelude::Rest;
use rquickjs::promise::PromiseHookType;
use rquickjs::{Coerced, Context, Ctx, Exception, Function, Runtime, qjs};

use crate::data::{Data, Fault};
use crate::lend::{Access, lend};
use crate::program::{PACKAGE_PREFIX, Program, SDK_PREFIX};
use crate::values::{Js, Thrown, Values, mistake};

/// Without `Eval`, `Performance` and `WeakRef`, which would show the garbage collector.
type Intrinsics = (
    Date,
    Json,
    MapSet,
    Promise,
    Proxy,
    RegExp,
    RegExpCompiler,
    TypedArrays,
);

/// A module has a stack of 1 MiB, of which the functions in Rust need a part. Native frames are larger.
const STACK_BYTES: usize = if cfg!(target_arch = "wasm32") {
    768 << 10
} else {
    4 << 20
};

/// About how much cyclic garbage a call can find from earlier calls.
const GARBAGE_BYTES: qjs::size_t = 1 << 20;

const OUT_OF_MEMORY: &str = "InternalError: out of memory";

thread_local! {
    /// The size of the heap above which each call begins with a collection.
    static GC_THRESHOLD: Cell<Option<qjs::size_t>> = const { Cell::new(None) };
    static VALUES: OnceCell<&'static Values> = const { OnceCell::new() };
    /// The number of calls into JavaScript that have not returned.
    static DEPTH: Cell<u32> = const { Cell::new(0) };
    static HAS_PROMISE: Cell<bool> = const { Cell::new(false) };
    /// The state of `Math.random`.
    static SEED: Cell<u64> = const { Cell::new(0) };
}

/// A function that the SDK calls.
pub(crate) type Native = fn(Arguments) -> Result<Data, Thrown>;

/// The arguments of a [`Native`]. A missing one is null.
#[derive(Debug)]
pub(crate) struct Arguments(std::vec::IntoIter<Js>);

impl Arguments {
    pub(crate) fn js(&mut self) -> Js {
        self.0
            .next()
            .unwrap_or_else(|| Js::new_undefined(values().context.clone()))
    }

    pub(crate) fn data(&mut self) -> Result<Data, Thrown> {
        values().to_data(&self.js())
    }

    pub(crate) fn text(&mut self) -> Result<String, Thrown> {
        match self.data()? {
            Data::Text(text) => Ok(text),
            other => mistake(format!("expected a string, found {}", other.shown())),
        }
    }

    pub(crate) fn number<T: TryFrom<u128>>(&mut self) -> Result<T, Thrown> {
        let data = self.data()?;
        let number = data
            .integer()
            .filter(|it| !it.0)
            .and_then(|it| it.1.try_into().ok());
        number.map_or_else(
            || {
                mistake(format!(
                    "expected a whole number that is neither negative nor too large, found {}",
                    data.shown()
                ))
            },
            Ok,
        )
    }
}

pub(crate) fn leak<T>(value: T) -> &'static T {
    Box::leak(Box::new(value))
}

/// Creates an engine that lives as long as the process. `configure` may set limits.
pub(crate) fn create(
    program: &'static Program<'static>,
    configure: impl FnOnce(&Runtime),
) -> rquickjs::Result<Ctx<'static>> {
    let runtime = Runtime::new()?;
    runtime.set_max_stack_size(STACK_BYTES);
    runtime.set_loader(program, program);
    runtime.set_promise_hook(Some(Box::new(|_, kind, _, _| {
        HAS_PROMISE.set(HAS_PROMISE.get() || kind == PromiseHookType::Init);
    })));
    configure(&runtime);
    let context = leak(Context::custom::<Intrinsics>(&runtime)?);
    #[expect(
        unsafe_code,
        reason = "tables call back into JavaScript, and cannot pass a context along"
    )]
    // SAFETY: The context and its runtime are never freed. `Ctx` is not `Send`, and nothing else refers to the runtime, so this
    // thread has it to itself, as under its lock. `install` refuses a second engine, whose values could be mixed with these.
    Ok(unsafe { Ctx::from_raw(context.as_raw()) })
}

/// Whether a command, a query, a timer or a conversion is running.
pub(crate) fn is_calling() -> bool {
    DEPTH.get() > 0
}

pub(crate) fn install(values: Values) {
    VALUES
        .with(|it| it.set(leak(values)))
        .expect("a thread has one engine");
}

pub(crate) fn values() -> &'static Values {
    VALUES.with(|it| *it.get().expect("the program is loaded"))
}

pub(crate) fn function(
    context: &Ctx<'static>,
    native: Native,
) -> rquickjs::Result<Function<'static>> {
    let call = move |Rest(arguments): Rest<Js>| match native(Arguments(arguments.into_iter())) {
        Ok(data) => values().to_js(&data),
        Err(thrown) => Err(throw(thrown)),
    };
    Function::new(context.clone(), call)
}

fn throw(thrown: Thrown) -> rquickjs::Error {
    let values = values();
    let make = |name: &str, code: u32, (text, json): (&str, Option<&str>)| match values
        .export(name)
        .and_then(|it| {
            let data = json.and_then(|json| Data::parse(json.as_bytes()).ok());
            it.call((text, code, data.map(|it| values.to_js(&it)).transpose()?))
        }) {
        Ok(error) => values.context.throw(error),
        Err(error) => error,
    };
    match thrown {
        Thrown::Engine(error) => error,
        Thrown::Mistake(fault) => make("mistakeOf", 0, (&fault.to_string(), None)),
        Thrown::Refusal(failure) => make("refusalOf", failure.code, text_and_data(&failure)),
    }
}

/// The next number of `Math.random`.
pub(crate) fn random() -> f64 {
    let mut random = Rng::with_seed(SEED.get());
    let bits = random.u64(..) >> 11;
    SEED.set(random.get_seed());
    bits as f64 / (1_u64 << 53) as f64
}

/// Seeds `Math.random`. Timers share the seed of their log entry with each other and with a command, so `salt` tells them apart.
pub(crate) fn seed(seed: u64, salt: &[&[u8]]) {
    // FNV-1a, because the hashers of the standard library may change between its versions.
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    SEED.set(salt.iter().copied().flatten().fold(seed, step));
}

/// Makes the depth at which a recursion fails, and the memory that a call can get, independent of earlier calls.
#[expect(
    unsafe_code,
    reason = "rquickjs has these functions only under its lock"
)]
fn forget_earlier_calls(context: &Ctx<'_>) {
    // SAFETY: The context and its runtime are alive, and no JavaScript of the service is running.
    unsafe {
        let runtime = qjs::JS_GetRuntime(context.as_raw().as_ptr());
        qjs::JS_UpdateStackTop(runtime);
        // A call with much data raises the threshold, and its garbage would then stay.
        let first = GC_THRESHOLD
            .get()
            .unwrap_or_else(|| qjs::JS_GetGCThreshold(runtime) + GARBAGE_BYTES);
        GC_THRESHOLD.set(Some(first));
        qjs::JS_SetGCThreshold(runtime, first);
    }
}

/// Calls the function that the SDK has registered under `callback`. `accept` checks its result.
pub(crate) fn call(
    (callback, name): (u32, impl Display),
    access: Access<'_, '_>,
    argument: &Data,
    accept: impl FnOnce(&Js) -> Result<Data, Thrown>,
) -> Result<Data, Failure> {
    let values = values();
    if DEPTH.replace(DEPTH.get() + 1) == 0 {
        forget_earlier_calls(&values.context);
    }
    let had_promise = HAS_PROMISE.replace(false);
    let result = lend(access, || {
        let result: Js = values
            .export("call")?
            .call((callback, values.to_js(argument)?))?;
        // A promise would run after the transaction, and swallow a refusal.
        if HAS_PROMISE.get() {
            mistake("a function cannot wait: remove `async`, `await` and promises")
        } else {
            accept(&result).map_err(|error| error.within("the result"))
        }
    });
    let result = result.map_err(|thrown| failure(thrown, name));
    HAS_PROMISE.set(had_promise);
    DEPTH.set(DEPTH.get() - 1);
    result
}

/// The refusal for an error of the function `name`. Logs the stack of an exception.
fn failure(thrown: Thrown, name: impl Display) -> Failure {
    let values = values();
    let (message, stack) = match thrown {
        Thrown::Refusal(failure) => return failure,
        Thrown::Mistake(fault) => (format!("{name}: {fault}"), String::new()),
        Thrown::Engine(rquickjs::Error::Exception) => {
            let error = values.context.catch();
            if let Some(refusal) = refusal_in(&error) {
                return refusal;
            }
            located(&error)
        }
        Thrown::Engine(error) => (
            Fault::new(error.to_string()).within(name).into(),
            String::new(),
        ),
    };
    let frames: Vec<&str> = stack
        .lines()
        .map(str::trim)
        .filter(|it| is_authors(it))
        .collect();
    match frames.len() {
        0 => log::error(&message),
        _ => log::error(&format!("{message}; {}", frames.join(", "))),
    }
    // As in Rust, this is a trap: the host replaces the instance, and tells the client how to raise the limit.
    assert!(
        cfg!(not(target_arch = "wasm32")) || !message.ends_with(OUT_OF_MEMORY),
        "out of memory"
    );
    Failure {
        code: EXCEPTION,
        message,
    }
}

fn refusal_in(error: &Js) -> Option<Failure> {
    let class = values().export("Refusal").ok()?;
    let error = error
        .as_object()
        .filter(|it| it.is_error() && it.is_instance_of(class))?;
    let message = error
        .get::<_, Coerced<rquickjs::String<'static>>>("message")
        .ok()?;
    let (code, text, data): (_, _, Js) = (
        error.get("code").ok()?,
        message.to_string_lossy().ok()?,
        error.get("data").ok()?,
    );
    if data.is_undefined() {
        return refuse::<()>(code, text).err();
    }
    // The constructor has checked the data. If it has changed since, the error counts as an exception.
    with_data(code, &text, &values().to_data(&data).ok()?.json()).ok()
}

fn is_authors(frame: &str) -> bool {
    let place = place_of(frame);
    place.contains(':') && !place.starts_with(SDK_PREFIX) && !place.starts_with(PACKAGE_PREFIX)
}

/// The file, line and column in a line of a stack, such as `at hold (seats.ts:3:7)`.
fn place_of(frame: &str) -> &str {
    let frame = frame.trim();
    let frame = frame.strip_prefix("at ").unwrap_or(frame);
    frame
        .strip_suffix(')')
        .and_then(|it| it.split_once(" ("))
        .map_or(frame, |it| it.1)
}

/// The message of an exception after the author's file and line, and its stack.
fn located(error: &rquickjs::Value<'_>) -> (String, String) {
    let text = error
        .get::<Coerced<rquickjs::String<'_>>>()
        .and_then(|it| it.to_string_lossy());
    let text = text.unwrap_or_else(|_| {
        error.ctx().catch();
        "an exception without a message".to_owned()
    });
    let exception = error
        .as_object()
        .and_then(|it| Exception::from_object(it.clone()));
    let stack = exception.and_then(|it| it.stack()).unwrap_or_default();
    // While a package is loading, the stack has no line of the author.
    let of_package = || {
        stack
            .lines()
            .find(|line| place_of(line).starts_with(PACKAGE_PREFIX))
    };
    let message = match stack.lines().find(|it| is_authors(it)).or_else(of_package) {
        Some(frame) => format!("{}: {text}", place_of(frame)),
        // QuickJS throws null if it has no memory for an error.
        None if error.is_null() => format!("`throw null`, or {OUT_OF_MEMORY}"),
        None => text,
    };
    (message, stack)
}

/// Describes an error of the engine. For an exception, the text begins with the author's file and line.
#[must_use]
pub fn explain(context: &Ctx<'_>, error: &rquickjs::Error) -> String {
    match error {
        rquickjs::Error::Exception => located(&context.catch()).0,
        error => error.to_string(),
    }
}
