//! The functions behind `t`, `table`, `outbox` and `service`. Each checks a declaration at once, so that an error has the author's line,
//! and returns the number by which the SDK refers to it.

mod outboxes;
mod schedules;
mod tables;
mod types;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::thread::LocalKey;

use rkv_tables::untyped::{Allow, Definition, Language, TableInfo};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::data::Data;
use crate::engine::{Arguments, Native, is_calling, leak};
use crate::service::{Function, Service, describing};
use crate::types::Type;
use crate::values::{Thrown, mistake};

use outboxes::Outbox;
use schedules::ScheduleOptions;
pub(crate) use tables::KEY;

pub(crate) const NATIVES: &[(&str, Native)] = &[
    ("type", types::declare),
    ("table", tables::declare),
    ("outbox", outboxes::declare),
    ("cron", schedules::check),
    ("service", declare),
];

/// The protocol by which the host knows a module with a script.
const PROTOCOL: &str = "rkv:script@1";

const MAX_NAME_BYTES: usize = 200;

type Registry<T> = LocalKey<RefCell<Vec<&'static T>>>;

thread_local! {
    static TYPES: RefCell<Vec<&'static Type>> = RefCell::default();
    static TABLES: RefCell<Vec<&'static TableInfo>> = RefCell::default();
    static OUTBOXES: RefCell<Vec<&'static Outbox>> = RefCell::default();
    static SERVICES: RefCell<Vec<&'static Service>> = RefCell::default();
}

/// Declarations are never freed, so those of a call would fill the memory.
fn expect_top_level() -> Result<(), Thrown> {
    match is_calling() {
        true => mistake(
            "declare types, tables and services at the top level, not in a function that rkv calls",
        ),
        false => Ok(()),
    }
}

fn register<T>(registry: &'static Registry<T>, value: T) -> Result<Data, Thrown> {
    expect_top_level()?;
    registry.with_borrow_mut(|all| {
        all.push(leak(value));
        Ok(Data::of_count(all.len() - 1))
    })
}

fn registered<T>(registry: &'static Registry<T>, number: usize) -> Result<&'static T, Thrown> {
    registry
        .with_borrow(|all| all.get(number).copied())
        .map_or_else(|| mistake("this was not declared"), Ok)
}

pub(crate) fn table(number: usize) -> Result<&'static TableInfo, Thrown> {
    registered(&TABLES, number)
}

pub(crate) fn outbox(number: usize) -> Result<&'static Outbox, Thrown> {
    registered(&OUTBOXES, number)
}

pub(crate) fn service(number: usize) -> Result<&'static Service, Thrown> {
    registered(&SERVICES, number)
}

fn type_at(number: usize) -> Result<&'static Type, Thrown> {
    registered(&TYPES, number)
}

/// The type of values that are stored. Other versions could not tell an absent field from a new one.
fn stored_type_at(number: usize) -> Result<&'static Type, Thrown> {
    match type_at(number)? {
        own if own.has_partial => mistake(
            "`t.partial` cannot be stored: use `t.object` with optional fields, or `t.json`",
        ),
        own => Ok(own),
    }
}

fn options<T: DeserializeOwned>(arguments: &mut Arguments) -> Result<T, Thrown> {
    let value =
        serde_json::to_value(arguments.data()?).or_else(|error| mistake(error.to_string()))?;
    serde_path_to_error::deserialize(value).or_else(|error| mistake(error.to_string()))
}

fn kept(text: String) -> &'static str {
    text.leak()
}

fn all_kept(texts: impl IntoIterator<Item = String>) -> &'static [&'static str] {
    Vec::from_iter(texts.into_iter().map(kept)).leak()
}

/// A name that becomes part of a URL.
fn name_of(name: String) -> Result<&'static str, Thrown> {
    let is_valid = (1..=MAX_NAME_BYTES).contains(&name.len())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    match is_valid {
        true => Ok(kept(name)),
        false => mistake(format!(
            "the name {name:?} is part of a URL: use up to {MAX_NAME_BYTES} ASCII letters, digits and `_`"
        )),
    }
}

fn expect_distinct<'a>(what: &str, names: impl IntoIterator<Item = &'a str>) -> Result<(), Thrown> {
    let mut seen = BTreeSet::new();
    let twice = names.into_iter().find(|name| !seen.insert(*name));
    twice.map_or(Ok(()), |name| {
        mistake(format!("two {what} have the name {name:?}"))
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ServiceOptions {
    name: String,
    version: Option<String>,
    #[serde(default)]
    protocols: Vec<String>,
    #[serde(default)]
    drop: Vec<String>,
    tables: Vec<usize>,
    outboxes: Vec<usize>,
    events: Vec<(String, usize)>,
    commands: Vec<FunctionOptions>,
    queries: Vec<FunctionOptions>,
    crons: Vec<ScheduleOptions>,
    init: Option<u32>,
}

#[derive(Deserialize)]
struct FunctionOptions {
    name: String,
    doc: String,
    arguments: usize,
    result: Option<usize>,
    callback: u32,
    allow: Option<Allow>,
}

fn functions(all: Vec<FunctionOptions>) -> Result<Vec<&'static Function>, Thrown> {
    let function = |it: FunctionOptions| {
        Ok(leak(Function {
            name: name_of(it.name)?,
            doc: kept(it.doc),
            arguments: type_at(it.arguments)?,
            result: it.result.map(type_at).transpose()?,
            callback: it.callback,
            allow: it.allow,
        }))
    };
    all.into_iter().map(function).collect()
}

fn declare(mut arguments: Arguments) -> Result<Data, Thrown> {
    let options: ServiceOptions = options(&mut arguments)?;
    let (commands, queries) = (functions(options.commands)?, functions(options.queries)?);
    let functions = [&commands[..], &queries].concat();
    expect_distinct("functions", functions.iter().map(|function| function.name))?;
    let events = options
        .events
        .into_iter()
        .map(|(name, data)| Ok((name_of(name)?, type_at(data)?)));
    let events = events.collect::<Result<Vec<_>, Thrown>>()?;
    expect_distinct("events", events.iter().map(|it| it.0))?;
    let outboxes = options
        .outboxes
        .into_iter()
        .map(|it| Ok(&outbox(it)?.table));
    let tables = options
        .tables
        .into_iter()
        .map(table)
        .chain(outboxes)
        .map(|it| it.map(|&TableInfo { layout, rows }| TableInfo { layout, rows }))
        .chain(schedules::table(options.crons).transpose());
    let definition = Definition {
        name: kept(options.name),
        version: options.version.map_or("1.0.0", kept),
        language: Language::TypeScript,
        protocols: all_kept(options.protocols.into_iter().chain([PROTOCOL.to_owned()])),
        tables: tables.collect::<Result<Vec<_>, _>>()?.leak(),
        dropped: all_kept(options.drop),
        commands: Vec::from_iter(commands.iter().map(|command| command.command())).leak(),
        queries: Vec::from_iter(queries.iter().map(|query| query.query())).leak(),
        events: Vec::from_iter(events.iter().map(|&(name, data)| (name, describing(data)))).leak(),
    };
    register(
        &SERVICES,
        Service {
            definition,
            init: options
                .init
                .map(|it| schedules::routine("init".to_owned(), it)),
            allowed: Vec::from_iter(functions.iter().filter_map(|it| Some((it.name, it.allow?))))
                .leak(),
            functions,
            events,
        },
    )
}
