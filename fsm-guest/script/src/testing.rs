//! The functions behind "rkv/test". A service runs in the same engine as its tests, on a map in memory.

use std::cell::RefCell;
use std::time::Duration;

use rkv_tables::Test;
use rkv_tables::untyped::Allow;
use rquickjs::{Array, Function, Runtime};

use crate::data::Data;
use crate::engine::{Arguments, Native, explain, values};
use crate::lend::{Access, lend};
use crate::service::{Script, Service};
use crate::types::{Origin, Type};
use crate::values::{Thrown, mistake};
use crate::{Program, declare, start};

const NATIVES: &[(&str, Native)] = &[
    ("start", begin),
    ("run", |it| with_running(it, run)),
    ("read", |it| with_running(it, read)),
    ("advance", |it| with_running(it, advance)),
    ("setTimestamp", |it| with_running(it, set_timestamp)),
    ("events", |it| with_running(it, events)),
    ("messages", |it| with_running(it, messages)),
    ("acknowledge", |it| with_running(it, acknowledge)),
    ("fail", |it| with_running(it, fail)),
    ("activate", |it| with_running(it, activate)),
];

struct Running {
    service: &'static Service,
    test: Test<Script>,
}

thread_local!(static RUNNING: RefCell<Vec<Option<Running>>> = RefCell::default());

/// Loads a program, and runs its tests. Calls `report` with the name of each test, and the reason if the test has failed.
///
/// # Errors
///
/// If the top level throws an exception.
pub fn run_tests(
    program: &'static Program<'static>,
    configure: impl FnOnce(&Runtime),
    mut report: impl FnMut(&str, Option<String>),
) -> Result<(), String> {
    start::load(program, NATIVES, configure)?;
    let (values, explained) = (values(), |error| explain(&values().context, &error));
    let tests: Array<'static> = values.runtime.get("tests").map_err(explained)?;
    for test in tests.iter::<rquickjs::convert::List<(String, Function<'static>)>>() {
        let (name, body) = test.map_err(explained)?.0;
        report(&name, body.call::<_, ()>(()).err().map(explained));
        RUNNING.with_borrow_mut(|all| all.fill_with(|| None));
    }
    Ok(())
}

fn begin(mut arguments: Arguments) -> Result<Data, Thrown> {
    let service = declare::service(arguments.number()?)?;
    Script::select(service);
    let running = Running {
        service,
        test: Test::try_new()?,
    };
    RUNNING.with_borrow_mut(|all| {
        all.push(Some(running));
        Ok(Data::of_count(all.len() - 1))
    })
}

/// Takes the service out of the list, because its functions run JavaScript, which could call this function again.
fn with_running(
    mut arguments: Arguments,
    work: fn(&mut Running, &mut Arguments) -> Result<Data, Thrown>,
) -> Result<Data, Thrown> {
    let at: usize = arguments.number()?;
    let Some(mut running) = RUNNING.with_borrow_mut(|all| all.get_mut(at)?.take()) else {
        return mistake(
            "call `start` in each test, and do not use its result inside of the service",
        );
    };
    Script::select(running.service);
    let result = work(&mut running, &mut arguments);
    RUNNING.with_borrow_mut(|all| all[at] = Some(running));
    result
}

/// Takes a name, and the claims of an end user or visitor, or else null. Returns how far a function must be open to that caller.
fn become_caller(
    test: &mut Test<Script>,
    arguments: &mut Arguments,
) -> Result<Option<Allow>, Thrown> {
    let (name, claims) = (arguments.text()?, arguments.data()?);
    test.user(&name);
    if claims == Data::Null {
        return Ok(None);
    }
    test.claims(&serde_json::to_value(claims).or_else(|error| mistake(error.to_string()))?);
    Ok(Some(if name.is_empty() {
        Allow::Anyone
    } else {
        Allow::Users
    }))
}

/// Takes the caller, the name of a command or query, and its arguments.
fn run(Running { service, test }: &mut Running, arguments: &mut Arguments) -> Result<Data, Thrown> {
    let needed = become_caller(test, arguments)?;
    let (name, json) = (arguments.text()?, arguments.data()?.json());
    let Some(function) = service.functions.iter().find(|it| it.name == name) else {
        return mistake(format!("there is no function {name}"));
    };
    needed.map_or(Ok(()), |it| it.expect(service.allowed, &name))?;
    Ok(
        match service.definition.commands.iter().any(|it| it.name == name) {
            true => test.run(|tx| function.run(Access::Write(tx), &json))?,
            false => test.read(|db| function.run(Access::Read(db), &json))?,
        },
    )
}

/// Takes the caller, and a function that reads tables.
fn read(running: &mut Running, arguments: &mut Arguments) -> Result<Data, Thrown> {
    become_caller(&mut running.test, arguments)?;
    let reader: Function<'static> = arguments.js().get()?;
    running
        .test
        .read(|db| lend(Access::Read(db), || reader.call::<_, ()>(())))?;
    Ok(Data::Null)
}

fn advance(running: &mut Running, arguments: &mut Arguments) -> Result<Data, Thrown> {
    running
        .test
        .advance(Duration::from_millis(arguments.number()?));
    // A test of retries throws other errors on purpose.
    let is_mistake = |it: &String| it.contains("TypeError: ") || it.contains("ReferenceError: ");
    let thrown = running.test.timer_exceptions().into_iter().find(is_mistake);
    thrown.map_or(Ok(Data::Null), mistake)
}

fn set_timestamp(running: &mut Running, arguments: &mut Arguments) -> Result<Data, Thrown> {
    let Data::Time(time) = arguments.data()? else {
        return mistake("expected a Date");
    };
    running.test.set_timestamp(time);
    Ok(Data::Null)
}

fn events(running: &mut Running, _: &mut Arguments) -> Result<Data, Thrown> {
    let event = |(key, data): (String, serde_json::Value)| {
        Ok(Data::object([
            ("key", Data::Text(key)),
            ("data", Data::parse(data.to_string().as_bytes())?),
        ]))
    };
    running
        .test
        .events()
        .into_iter()
        .map(event)
        .collect::<Result<_, _>>()
        .map(Data::List)
}

/// Takes an outbox. Fails unless the service lists it.
fn outbox_of(
    running: &Running,
    arguments: &mut Arguments,
) -> Result<(&'static str, Option<&'static Type>), Thrown> {
    let outbox = declare::outbox(arguments.number()?)?;
    let name = outbox.table.layout.name;
    match running.service.lists(&outbox.table) {
        true => Ok((name, outbox.data)),
        false => mistake(format!("add {name} to the `outboxes` of the service")),
    }
}

fn messages(running: &mut Running, arguments: &mut Arguments) -> Result<Data, Thrown> {
    let (name, own) = outbox_of(running, arguments)?;
    let read = |json: serde_json::Value| {
        let data = Data::parse(json.to_string().as_bytes())?;
        Ok(match own {
            Some(own) => own.accept(data, Origin::Stored)?,
            None => data,
        })
    };
    running
        .test
        .messages(name)
        .into_iter()
        .map(read)
        .collect::<Result<_, _>>()
        .map(Data::List)
}

fn acknowledge(running: &mut Running, arguments: &mut Arguments) -> Result<Data, Thrown> {
    let (name, _) = outbox_of(running, arguments)?;
    running.test.acknowledge(name, &arguments.data()?)?;
    Ok(Data::Null)
}

fn fail(running: &mut Running, arguments: &mut Arguments) -> Result<Data, Thrown> {
    let (name, _) = outbox_of(running, arguments)?;
    running.test.fail(name, &arguments.text()?)?;
    Ok(Data::Null)
}

fn activate(running: &mut Running, arguments: &mut Arguments) -> Result<Data, Thrown> {
    let service = declare::service(arguments.number()?)?;
    let (old, new) = (running.service.definition.name, service.definition.name);
    if old != new {
        return mistake(format!(
            "the service {new} cannot take over the rows of {old}: keep the name"
        ));
    }
    Script::select(service);
    *running = Running {
        service,
        test: running.test.activate()?,
    };
    Ok(Data::Null)
}
