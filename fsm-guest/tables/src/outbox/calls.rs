//! The commands and queries that each outbox adds to its service, such as `mail_take`.

use super::bodies::{
    Ack, Acknowledged, After, Discard, Fail, Handled, Nothing, Retry, Status, Take, Taken,
};
use super::{OutboxMessage, all, delivery};
use crate::definition::{Call, Definition, TableInfo};
use crate::typed::{arguments, inline, reply};
use crate::{Db, Page, Result, Tx};

pub(crate) type Command = Call<fn(&mut Tx<'_>, &'static TableInfo, &str) -> Result<Vec<u8>>>;
pub(crate) type Query = Call<fn(&Db<'_>, &'static TableInfo, &str) -> Result<Vec<u8>>>;

macro_rules! call {
    ($name:ident($arguments:ty) -> $result:ty, $doc:literal) => {
        Call {
            name: stringify!($name),
            doc: $doc,
            arguments: &inline::<$arguments>,
            result: &inline::<$result>,
            run: |tables, table, json| {
                let name = format!("{}_{}", table.layout.name, stringify!($name));
                reply(delivery::$name(
                    tables,
                    table,
                    arguments::<$arguments>(&name, json, true)?,
                ))
            },
        }
    };
}

pub(crate) const COMMANDS: &[Command] = &[
    call!(take(Take) -> Taken, "Takes messages with a lease. A message whose lease ends can be taken again."),
    call!(ack(Ack) -> Acknowledged, "Deletes messages that were delivered. Ignores a message that is already gone."),
    call!(fail(Fail) -> (), "Gives messages back for a later attempt. Ignores a message that was taken again meanwhile."),
    call!(retry(Retry) -> Handled, "Gives dead letters all their attempts again."),
    call!(discard(Discard) -> Handled, "Deletes dead letters."),
];

pub(crate) const QUERIES: &[Query] = &[
    call!(backlog(Nothing) -> Status, "Counts the messages that were not acknowledged yet."),
    call!(dead(After) -> Page<OutboxMessage>, "Lists the dead letters, the earliest first."),
];

/// These calls for each outbox of a service, with their full names.
pub(crate) fn of<Run>(
    definition: &Definition,
    calls: &'static [Call<Run>],
) -> impl Iterator<Item = (String, &'static TableInfo, &'static Call<Run>)> + use<Run> {
    all(definition).flat_map(move |(table, _)| {
        calls
            .iter()
            .map(move |call| (format!("{}_{}", table.layout.name, call.name), table, call))
    })
}
