//! The functions behind `db` and `tx`.

use std::any::Any;
use std::ops::Bound::{Excluded, Included, Unbounded};

use rkv_tables::failure::MALFORMED;
use rkv_tables::untyped::{Found, Scan, TableInfo, missing, unreadable_with_advice};
use rkv_tables::{Cursor, Db, Failure, refuse};
use rquickjs::{Coerced, Function};

use crate::data::{Data, Fault};
use crate::declare::{self, KEY};
use crate::engine::{Arguments, Native, values};
use crate::lend::{Access, lend, with_db, with_tx, with_view};
use crate::rows::Rows;
use crate::service::Script;
use crate::types::{Kind, Origin, Type, listed};
use crate::values::{Thrown, mistake};

pub(crate) const NATIVES: &[(&str, Native)] = &[
    ("now", |_| with_db(|db| Ok(Data::of_count(db.now().0)))),
    ("timestamp", |_| {
        with_db(|db| Ok(Data::Time(db.timestamp())))
    }),
    ("caller", |_| with_db(|db| Ok(Data::Text(db.caller())))),
    ("claims", |_| {
        with_db(|db| Ok(Data::parse(db.claims().to_string().as_bytes())?))
    }),
    ("context", context),
    ("usage", usage),
    ("get", |arguments| get(arguments, false)),
    ("require", |arguments| get(arguments, true)),
    ("page", page),
    ("count", |mut arguments| {
        let selection = Selection::of(&mut arguments)?;
        with_db(|db| Ok(Data::of_count(selection.scan(db)?.count())))
    }),
    ("insert", |arguments| store(arguments, false)),
    ("put", |arguments| store(arguments, true)),
    ("patch", patch),
    ("delete", delete),
    ("nextId", next_id),
    ("setLastId", set_last_id),
    ("uuid", |_| {
        with_tx(|tx| Ok(Data::Text(tx.uuid().to_string())))
    }),
    ("secret", |_| with_tx(|tx| Ok(Data::Text(tx.secret())))),
    ("due", due),
    ("emit", emit),
    ("send", send),
    ("attempt", attempt),
];

/// A table of the running service.
#[derive(Clone, Copy)]
struct Table(&'static TableInfo, &'static Rows);

impl Table {
    fn of(arguments: &mut Arguments) -> Result<Self, Thrown> {
        Self::at(arguments.number()?)
    }

    fn at(number: usize) -> Result<Self, Thrown> {
        let info = declare::table(number)?;
        with_db(|_| Ok(()))?;
        if !Script::selected().lists(info) {
            return mistake(format!(
                "add {} to the `tables` of the service",
                info.layout.name
            ));
        }
        Ok(Self(
            info,
            (info.rows as &dyn Any)
                .downcast_ref()
                .expect("it was declared here"),
        ))
    }

    /// The table of a counter, or `None` for the counter of the whole service.
    fn optional(arguments: &mut Arguments) -> Result<Option<Self>, Thrown> {
        arguments
            .js()
            .get::<Option<usize>>()?
            .map(Self::at)
            .transpose()
    }

    fn pack(self, fields: &[&str], values: Vec<Data>) -> Result<Vec<u8>, Fault> {
        let mut tuple = Vec::with_capacity(32);
        for (field, value) in fields.iter().zip(values) {
            self.1.pack(field, value, &mut tuple)?;
        }
        Ok(tuple)
    }

    /// Packs a whole key: one value, or a list of them.
    fn key(self, key: Data) -> Result<Vec<u8>, Thrown> {
        let (name, fields, values) = (self.0.layout.name, self.0.layout.key, as_list(key));
        if values.len() != fields.len() {
            return mistake(format!(
                "the key of {name} is [{}], not {}",
                fields.join(", "),
                Data::List(values).shown()
            ));
        }
        Ok(self.pack(fields, values)?)
    }

    fn decode(self, key: &[u8], json: &[u8]) -> Result<Data, Thrown> {
        self.1.decode(json).or_else(|fault| {
            mistake(unreadable_with_advice(
                self.0.layout,
                key,
                &fault.to_string(),
            ))
        })
    }
}

fn context(_: Arguments) -> Result<Data, Thrown> {
    with_db(|db| {
        let now = db.context();
        Ok(Data::object(
            [
                ("index", now.index),
                ("seed", now.seed),
                ("stateSince", now.state_since),
            ]
            .map(|it| (it.0, Data::of_u64(it.1))),
        ))
    })
}

fn usage(_: Arguments) -> Result<Data, Thrown> {
    let space = with_db(|db| Ok(db.usage()))?;
    Ok(Data::object([
        ("usedBytes", Data::of_count(space.used_bytes)),
        ("quotaBytes", Data::of_count(space.quota_bytes)),
    ]))
}

fn as_list(data: Data) -> Vec<Data> {
    match data {
        Data::List(values) => values,
        value => vec![value],
    }
}

fn get(mut arguments: Arguments, is_required: bool) -> Result<Data, Thrown> {
    let table = Table::of(&mut arguments)?;
    let key = table.key(arguments.data()?)?;
    match with_db(|db| Ok(db.get_json(table.0, &key)))? {
        Some(json) => table.decode(&key, &json),
        None if is_required => Ok(missing(table.0.layout, &key)?),
        None => Ok(Data::Null),
    }
}

/// The rows that `find` has selected.
struct Selection {
    table: Table,
    index: Option<usize>,
    prefix: Vec<u8>,
    ranges: Vec<[std::ops::Bound<Vec<u8>>; 2]>,
    is_backwards: bool,
}

impl Selection {
    fn of(arguments: &mut Arguments) -> Result<Self, Thrown> {
        let (table, name, prefix) = (
            Table::of(arguments)?,
            arguments.text()?,
            as_list(arguments.data()?),
        );
        let layout = table.0.layout;
        let (index, fields) = match layout.indexes.iter().position(|index| index.name == name) {
            Some(at) => (Some(at), layout.indexes[at].fields),
            None if name == KEY => (None, layout.key),
            None => {
                let names = listed(layout.indexes.iter().map(|index| index.name).chain([KEY]));
                return mistake(format!(
                    "{} has no index {name:?}. Its indexes: {names}",
                    layout.name
                ));
            }
        };
        let ranges = as_list(arguments.data()?);
        if prefix.len() + ranges.len().min(1) > fields.len() {
            return mistake(format!(
                "{}.{name} has only the fields {}, and a range needs one after the prefix",
                layout.name,
                fields.join(", ")
            ));
        }
        let mut bounds = Vec::new();
        for range in &ranges {
            let Data::Object(members) = range else {
                return mistake("a range is an object such as { gte: 1, lt: 5 }");
            };
            bounds.push([Unbounded, Unbounded]);
            for (side, value) in members.iter().filter(|it| it.1 != Data::Null) {
                let value = table.pack(&fields[prefix.len()..], vec![value.clone()])?;
                bounds.push(match &**side {
                    "gte" => [Included(value), Unbounded],
                    "gt" => [Excluded(value), Unbounded],
                    "lte" => [Unbounded, Included(value)],
                    "lt" => [Unbounded, Excluded(value)],
                    _ => return mistake(format!("a range has gte, gt, lte and lt, not {side:?}")),
                });
            }
        }
        Ok(Self {
            table,
            index,
            prefix: table.pack(fields, prefix)?,
            ranges: bounds,
            is_backwards: arguments.data()? == Data::Bool(true),
        })
    }

    fn scan<'a>(self, db: &'a Db<'a>) -> Result<Scan<'a>, Failure> {
        let scan = db.scan(self.table.0, self.index, &self.prefix)?;
        let scan = self
            .ranges
            .into_iter()
            .fold(scan, |scan, [start, end]| scan.range(start, end));
        Ok(if self.is_backwards {
            scan.backwards()
        } else {
            scan
        })
    }
}

fn page(mut arguments: Arguments) -> Result<Data, Thrown> {
    let selection = Selection::of(&mut arguments)?;
    let after = match arguments.data()? {
        Data::Null => None,
        Data::Text(text) => Some(
            Cursor::try_from(text)
                .or_else(|reason| refuse(MALFORMED, format!("the cursor is {reason}")))?,
        ),
        other => {
            return mistake(format!(
                "a page begins after a cursor or null, not {}",
                other.shown()
            ));
        }
    };
    let (table, limit) = (selection.table, arguments.number::<u32>()?);
    let keep: Option<Function<'static>> = arguments.js().get()?;
    let (items, next) = with_view(|db, tx| {
        let pick = |found: Found| -> Result<Option<Data>, Thrown> {
            let row = table.decode(&found.key, &found.json)?;
            let Some(keep) = &keep else {
                return Ok(Some(row));
            };
            let call = || keep.call::<_, Coerced<bool>>((values().to_js(&row)?,));
            let is_kept = match tx {
                Some(tx) => lend(Access::Filter(tx), call),
                None => lend(Access::Read(db), call),
            };
            Ok(is_kept?.0.then_some(row))
        };
        selection.scan(db)?.page_of(after, limit as usize, pick)
    })?;
    Ok(Data::object([
        ("items", Data::List(items)),
        ("next", next.map_or(Data::Null, |it| Data::Text(it.into()))),
    ]))
}

fn store(mut arguments: Arguments, replaces: bool) -> Result<Data, Thrown> {
    let Table(info, rows) = Table::of(&mut arguments)?;
    let row = arguments
        .data()
        .and_then(|it| Ok(rows.row.accept(it, Origin::Input)?));
    let row = rows.encode(&row.map_err(|error| error.within(info.layout.name))?);
    with_tx(|tx| Ok(tx.store(info, &row, replaces)?))?;
    Ok(Data::Null)
}

fn patch(mut arguments: Arguments) -> Result<Data, Thrown> {
    let table = Table::of(&mut arguments)?;
    let (key, partial) = (
        table.key(arguments.data()?)?,
        Type::from(Kind::Partial(table.1.row.fields())),
    );
    let fields = arguments
        .data()
        .and_then(|it| Ok(partial.accept(it, Origin::Input)?));
    let fields = fields.map_err(|it| it.within(table.0.layout.name))?.json();
    with_tx(|tx| {
        let row = tx.patched(table.0, &key, &fields)?;
        tx.store(table.0, &row, true)?;
        table.decode(&key, &row.json)
    })
}

fn delete(mut arguments: Arguments) -> Result<Data, Thrown> {
    let (table, row) = (Table::of(&mut arguments)?, arguments.data()?);
    let fields = table.0.layout.key;
    if row.members().is_empty() {
        return mistake(format!(
            "`delete` takes a row, or an object with {}",
            fields.join(", ")
        ));
    }
    let key = table.pack(
        fields,
        fields.iter().map(|field| row.get(field).clone()).collect(),
    )?;
    with_tx(|tx| {
        tx.remove(table.0, &key);
        Ok(Data::Null)
    })
}

fn next_id(mut arguments: Arguments) -> Result<Data, Thrown> {
    let table = Table::optional(&mut arguments)?;
    with_tx(|tx| {
        Ok(Data::of_u64(match table {
            Some(table) => tx.next_id_in(table.0),
            None => tx.next_id(),
        }))
    })
}

fn set_last_id(mut arguments: Arguments) -> Result<Data, Thrown> {
    let (last, table) = (arguments.number()?, Table::optional(&mut arguments)?);
    with_tx(|tx| {
        match table {
            Some(table) => tx.set_last_id_in(table.0, last),
            None => tx.set_last_id(last),
        }
        Ok(Data::Null)
    })
}

fn due(_: Arguments) -> Result<Data, Thrown> {
    with_view(|_, tx| {
        let steady = tx.and_then(|tx| tx.due()).map(|due| Data::of_count(due.0));
        Ok(steady
            .or(tx.and_then(|tx| tx.due_timestamp()).map(Data::Time))
            .unwrap_or_default())
    })
}

/// Takes the key, the data, and the name of the event if it is a declared one.
fn emit(mut arguments: Arguments) -> Result<Data, Thrown> {
    let (mut key, mut data) = (arguments.text()?, arguments.data()?);
    with_tx(|tx| {
        if let Some(name) = arguments.js().get::<Option<String>>()? {
            let Some((_, own)) = Script::selected().events.iter().find(|it| it.0 == name) else {
                return mistake(format!("add {name} to the `events` of the service"));
            };
            data = own
                .accept(std::mem::take(&mut data), Origin::Input)
                .map_err(|error| error.within(&name))?;
            key = format!("{name}/{key}");
        }
        tx.emit_json(key, &data);
        Ok(Data::Null)
    })
}

/// Takes the outbox, the data, the key or null, and the id or null.
fn send(mut arguments: Arguments) -> Result<Data, Thrown> {
    let outbox = declare::outbox(arguments.number()?)?;
    let name = outbox.table.layout.name;
    let Some(own) = outbox.data else {
        return mistake(format!("{name} receives only the changes of tables"));
    };
    let data = arguments
        .data()
        .and_then(|it| Ok(own.accept(it, Origin::Input)?));
    let (data, key) = (data.map_err(|it| it.within(name))?, arguments.js().get()?);
    let id: Option<String> = arguments.js().get()?;
    with_tx(|tx| Ok(tx.send_json_with_id(name, id.as_deref(), key, data.json())?))?;
    Ok(Data::Null)
}

fn attempt(mut arguments: Arguments) -> Result<Data, Thrown> {
    let part: Function<'static> = arguments.js().get()?;
    with_tx(|tx| {
        let mut thrown = None;
        // The exception stays pending in the engine while the writes are undone.
        let _ = tx.attempt(|tx| {
            thrown = lend(Access::Write(tx), || part.call::<_, ()>(())).err();
            if thrown.is_some() {
                refuse(0, "")
            } else {
                Ok(())
            }
        });
        thrown.map_or(Ok(Data::Null), |it| Err(it.into()))
    })
}
