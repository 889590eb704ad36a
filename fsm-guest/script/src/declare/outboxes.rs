//! Declares an outbox.

use rkv_tables::failure::MALFORMED;
use rkv_tables::untyped::{OutboxInfo, Reply, RowType, TableInfo, WithFailed};
use rkv_tables::{Result, Tx, refuse};
use serde::Deserialize;

use super::{OUTBOXES, name_of, options, register, stored_type_at, table, type_at};
use crate::data::Data;
use crate::engine::{self, Arguments, leak};
use crate::lend::Access;
use crate::service::describing;
use crate::types::{Kind, Origin, Type};
use crate::values::{Thrown, mistake};

#[derive(Debug)]
pub(crate) struct Outbox {
    pub(crate) table: TableInfo,
    /// `None` if the messages are the changes of tables.
    pub(crate) data: Option<&'static Type>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OutboxOptions {
    data: Option<usize>,
    /// The type of a reply, and the callback.
    reply: Option<(usize, u32)>,
    failed: Option<u32>,
    attempts: Option<u32>,
    alias: Option<String>,
    changes: Vec<usize>,
}

pub(super) fn declare(mut arguments: Arguments) -> Result<Data, Thrown> {
    let (name, options): (_, OutboxOptions) =
        (name_of(arguments.text()?)?, options(&mut arguments)?);
    let data = options.data.map(stored_type_at).transpose()?;
    if data.is_some() != options.changes.is_empty() {
        return mistake(
            r#"an outbox has either `data` or `changes`, as in outbox("mail", { data: t.string })"#,
        );
    }
    let reply = match (options.reply, data) {
        (None, _) => None,
        (Some((reply, callback)), Some(data)) => Some(reply_of(
            format!("the reply of {name}"),
            [data, type_at(reply)?],
            callback,
        )),
        (Some(_), None) => return mistake("an outbox with `changes` takes no replies"),
    };
    let changes = options
        .changes
        .into_iter()
        .map(|change| Ok(table(change)?.layout.name));
    let info = OutboxInfo {
        data: data.map_or(OutboxInfo::CHANGE, describing),
        reply,
        attempts: options.attempts.unwrap_or(OutboxInfo::ATTEMPTS),
        changes: changes.collect::<Result<Vec<_>, Thrown>>()?.leak(),
    };
    let rows: &'static dyn RowType = match (options.failed, data) {
        (None, _) => leak(info),
        (Some(callback), Some(data)) => {
            let types = [data, leak(Type::from(Kind::String))];
            leak(WithFailed(
                info,
                reply_of(format!("`failed` of {name}"), types, callback),
            ))
        }
        (Some(_), None) => return mistake("an outbox with `changes` has no `failed`"),
    };
    let layout = leak(OutboxInfo::layout(
        name,
        options.alias.map_or(Ok(name), name_of)?,
    ));
    register(
        &OUTBOXES,
        Outbox {
            table: TableInfo { layout, rows },
            data,
        },
    )
}

/// `types` are those of the data and of the reply.
fn reply_of(name: String, types: [&'static Type; 2], callback: u32) -> Reply {
    let run = move |tx: &mut Tx<'_>, json: [&str; 2]| {
        // Unknown fields are ignored, because the receiver of a message is another program.
        let read = |at: usize, what: &str| {
            let value = types[at].read(json[at].as_bytes(), Origin::Stored);
            value.or_else(|fault| refuse(MALFORMED, format!("{what}: {fault}")))
        };
        let both = Data::List(vec![read(0, "the data")?, read(1, "the reply")?]);
        engine::seed(tx.context().seed, &json.map(str::as_bytes));
        engine::call((callback, &name), Access::Write(tx), &both, |_| {
            Ok(Data::Null)
        })
        .map(drop)
    };
    let read = move |json: &str, origin: Origin| -> Result<(), String> {
        types[0].read(json.as_bytes(), origin)?;
        Ok(())
    };
    Reply {
        describe: describing(types[1]),
        read: leak(move |json: &str| read(json, Origin::Stored)),
        check: leak(move |json: &str| read(json, Origin::Message)),
        run: leak(run),
    }
}
