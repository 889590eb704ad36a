//! Loads a program into the engine of this thread.

use rkv_tables::untyped::Definition;
use rquickjs::loader::Loader;
use rquickjs::{Ctx, Object, Runtime};

use crate::engine::{self, Native, explain, values};
use crate::program::{Program, RUNTIME};
use crate::service::Script;
use crate::values::{Js, Values};
use crate::{access, declare, library, rule, web};

/// Runs the top level of a program, and then freezes all that later calls could use to keep state. Returns the exports of the
/// author's first module.
pub(crate) fn load(
    program: &'static Program<'static>,
    further: &[(&str, Native)],
    configure: impl FnOnce(&Runtime),
) -> Result<Object<'static>, String> {
    let context = engine::create(program, configure).map_err(|error| error.to_string())?;
    let run = || {
        let host = Object::new(context.clone())?;
        for (name, native) in [
            declare::NATIVES,
            access::NATIVES,
            library::NATIVES,
            web::NATIVES,
            rule::NATIVES,
            further,
        ]
        .concat()
        {
            host.set(name, engine::function(&context, native)?)?;
        }
        context.globals().set("rkvHost", host)?;
        engine::install(Values::new(evaluate(&context, program, RUNTIME)?)?);
        let exports = evaluate(&context, program, &program.entry)?;
        values().export("seal")?.call::<_, ()>(())?;
        Ok(exports)
    };
    run().map_err(|error| match error {
        rquickjs::Error::WouldBlock => format!(
            "{}: the top level waits for a promise that is never resolved",
            program.entry
        ),
        error => explain(&context, &error),
    })
}

fn evaluate(
    context: &Ctx<'static>,
    mut program: &'static Program<'static>,
    name: &str,
) -> rquickjs::Result<Object<'static>> {
    let (module, done) = program.load(context, name, None)?.eval()?;
    done.finish::<()>()?;
    module.namespace()
}

/// The default export of a script.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "a definition has functions")]
pub enum Export {
    /// The service that [`Script`] stands for on this thread.
    Service(&'static Definition),
    /// A rule on the keys of the store.
    Rule,
}

/// Loads a program, and makes its default export the service or the rule of this thread. `configure` may set limits of the engine.
/// A thread can load one program.
///
/// # Errors
///
/// If the top level throws an exception, or exports neither.
pub fn load_module(
    program: &'static Program<'static>,
    configure: impl FnOnce(&Runtime),
) -> Result<Export, String> {
    let exported: Option<Js> = load(program, &[], configure)?.get("default").ok();
    let advice = "write `export default service({ .. })`, or `export default rule(..)`";
    let service = exported.clone().and_then(select).map(Export::Service);
    service
        .or_else(|| exported.is_some_and(rule::select).then_some(Export::Rule))
        .ok_or_else(|| format!("{} exports no service: {advice}", program.entry))
}

/// Like [`load_module`], for a program that must be a service.
///
/// # Errors
///
/// If the top level throws an exception, or exports no service.
pub fn load_service(
    program: &'static Program<'static>,
    configure: impl FnOnce(&Runtime),
) -> Result<&'static Definition, String> {
    match load_module(program, configure)? {
        Export::Service(definition) => Ok(definition),
        Export::Rule => Err(format!("{} exports a rule, not a service", program.entry)),
    }
}

/// Whether the program that this thread has loaded can use a global.
#[cfg(not(target_arch = "wasm32"))]
#[must_use]
pub fn has_global(name: &str) -> bool {
    values()
        .context
        .globals()
        .contains_key(name)
        .unwrap_or_default()
}

/// For property tests: loads a program whose default export is a function that makes a service from a text. The result calls
/// that function, and selects the service as [`load_service`] does.
///
/// # Panics
///
/// If the program throws an exception, or makes no service.
#[cfg(not(target_arch = "wasm32"))]
pub fn load_factory(program: &'static Program<'static>) -> impl Fn(&str) -> &'static Definition {
    let exports = load(program, &[], |_| {}).unwrap_or_else(|reason| panic!("{reason}"));
    move |text| {
        let made = exports
            .get("default")
            .and_then(|it: rquickjs::Function<'static>| it.call((text,)));
        select(made.unwrap_or_else(|error| panic!("{}", explain(exports.ctx(), &error))))
            .expect("a service")
    }
}

fn select(value: Js) -> Option<&'static Definition> {
    let number = values()
        .export("serviceOf")
        .and_then(|it| it.call::<_, Option<usize>>((value,)));
    let service = declare::service(number.ok()??).ok()?;
    Script::select(service);
    Some(&service.definition)
}
