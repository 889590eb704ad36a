//! Outboxes. An outbox is a table of messages, so an operator can list, export and restore it like any other table.
//!
//! The field `ready` is the time from which a consumer may take a message. A lease and a backoff both move that time, so an
//! outbox needs no timer. Only the oldest message of a key has that time.

mod backlog;
mod bodies;
pub(crate) mod calls;
pub(crate) mod delivery;
mod failure;
pub(crate) mod ids;
pub(crate) mod operator;
mod room;

use std::any::Any;
use std::fmt;

use rkv_tuple::{Element, pack_text, skip};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::definition::{BuiltIn, Definition, Describe, Layout, Row, RowType, TableInfo};
use crate::failure::TOO_LONG;
use crate::key::{path_of, span_of, within};
use crate::layout::json;
use crate::text::{brief, malformed};
use crate::typed::{self, parse, table_of};
use crate::{Db, Result, Steady, Table, Timestamp, Tx, Uuid, refuse, row, table};
pub use failure::WithFailed;

/// The largest data of a message, in bytes.
const MAX_DATA_BYTES: usize = 1 << 20;

/// The longest key of a message, in bytes.
const MAX_KEY_BYTES: usize = 1 << 10;

/// A message that was not acknowledged yet.
#[table(outbox, index(order(key)))]
pub(crate) struct OutboxMessage {
    /// Rises in the order in which messages are sent.
    #[key]
    number: u64,
    /// The same in every delivery of this message, and never that of another message.
    id: Uuid,
    /// Messages with the same key are delivered one after the other.
    key: Option<String>,
    data: Box<RawValue>,
    sent: Timestamp,
    /// How often the message was taken.
    attempts: u32,
    /// When it can be taken. Null for a dead letter, and behind an earlier message of its key.
    #[index]
    ready: Option<Steady>,
    /// When it became a dead letter.
    #[index]
    dead: Option<Timestamp>,
    /// Why the last attempt has failed.
    error: Option<String>,
}

/// The positions of the indexes of [`OutboxMessage`].
const READY: usize = 0;
const DEAD: usize = 1;
const ORDER: usize = 2;

/// The data of a message about a write of a table, and of the event about that write.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "TableChange")]
pub(crate) struct Change<'a> {
    /// The name of the table. An event has it in its key instead.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(crate) table: &'a str,
    /// The key of the row, as an array.
    pub(crate) key: Option<&'a RawValue>,
    /// Null if the row was deleted.
    pub(crate) row: Option<&'a RawValue>,
}

/// The declaration of an outbox. It is the [`RowType`] of a table whose layout is [`OutboxInfo::layout`].
pub struct OutboxInfo {
    /// The schema of the data of a message.
    pub data: Describe,
    /// The author's function that receives the reply to a message.
    pub reply: Option<Reply>,
    /// The number of attempts after which a message becomes a dead letter.
    pub attempts: u32,
    /// The names of the tables whose writes become messages.
    pub changes: &'static [&'static str],
}

/// The function that receives the replies of an outbox.
pub struct Reply {
    /// The schema of a reply.
    pub describe: Describe,
    /// Fails if `run` could not read this data of a message.
    pub read: &'static dyn Fn(&str) -> Result<(), String>,
    /// Fails unless the function would get all of this data of a message, at any depth, and without the alias of a field. A later
    /// version could drop such an alias, or give it to another field.
    pub check: &'static dyn Fn(&str) -> Result<(), String>,
    /// Takes the data of the message and the reply, as JSON.
    pub run: &'static dyn Fn(&mut Tx<'_>, [&str; 2]) -> Result<()>,
}

impl Reply {
    /// A function that reads the data of messages: that for replies, or else that for failures.
    pub(crate) fn of(table: &TableInfo) -> Option<&'static Self> {
        let reply = OutboxInfo::of(table)?.reply.as_ref();
        reply.or_else(|| Some(&WithFailed::of(table)?.1))
    }
}

impl OutboxInfo {
    /// The default of `attempts`. They take about eight hours.
    pub const ATTEMPTS: u32 = 100;

    /// The `data` of an outbox with `changes`.
    pub const CHANGE: Describe = &typed::referenced::<Change<'_>>;

    /// The layout of an outbox. `stored` is its first name.
    #[must_use]
    pub const fn layout(name: &'static str, stored: &'static str) -> Layout {
        Layout {
            name,
            stored,
            ..*OutboxMessage::LAYOUT
        }
    }

    pub(crate) fn of(table: &TableInfo) -> Option<&'static Self> {
        let plain = (table.rows as &dyn Any).downcast_ref();
        plain.or_else(|| Some(&WithFailed::of(table)?.0))
    }
}

impl BuiltIn for OutboxInfo {
    const ROWS: &'static dyn RowType = table_of::<OutboxMessage>().rows;
}

impl BuiltIn for WithFailed {
    const ROWS: &'static dyn RowType = OutboxInfo::ROWS;
}

/// The outboxes of a service.
pub(crate) fn all(
    definition: &Definition,
) -> impl Iterator<Item = (&'static TableInfo, &'static OutboxInfo)> + use<> {
    definition
        .tables
        .iter()
        .filter_map(|table| Some((table, OutboxInfo::of(table)?)))
}

/// The outboxes that receive the writes of a table.
pub(crate) fn feeds(
    definition: &Definition,
    table: &Layout,
) -> impl Iterator<Item = &'static TableInfo> + use<> {
    let name = table.name;
    all(definition)
        .filter(move |it| it.1.changes.contains(&name))
        .map(|it| it.0)
}

impl Tx<'_> {
    /// Sends a message without Rust types.
    ///
    /// # Errors
    ///
    /// As [`send_in_order`](Self::send_in_order), and [`MALFORMED`](crate::failure::MALFORMED) if the service has no such outbox.
    pub fn send_json(&mut self, outbox: &str, key: Option<String>, data: Vec<u8>) -> Result<()> {
        self.send_json_with_id(outbox, None, key, data)
    }

    /// Like [`send_json`](Self::send_json), optionally with an id as in [`send_with_id`](Self::send_with_id).
    ///
    /// # Errors
    ///
    /// As [`send_in_order`](Self::send_in_order) and [`send_with_id`](Self::send_with_id).
    pub fn send_json_with_id(
        &mut self,
        outbox: &str,
        id: Option<&str>,
        key: Option<String>,
        data: Vec<u8>,
    ) -> Result<()> {
        let table = self.outbox(outbox)?;
        let chosen = id.map(|text| ids::chosen(table, text)).transpose()?;
        check_size(outbox, "data", data.len(), MAX_DATA_BYTES)?;
        check_size(
            outbox,
            "key",
            key.as_ref().map_or(0, String::len),
            MAX_KEY_BYTES,
        )?;
        // Not the data, which may hold the present time, or come from another version in the next run.
        let id = chosen
            .or_else(|| self.repeatable_id(table, key.as_deref().unwrap_or_default().as_bytes()));
        self.append(table, id, key, data);
        Ok(())
    }

    /// In a timer or a reply, the id of the next message about `subject`.
    fn repeatable_id(&mut self, table: &TableInfo, subject: &[u8]) -> Option<Uuid> {
        let origin = self.origin.as_mut()?;
        Some(origin.next(&[table.layout.stored.as_bytes(), subject]))
    }

    fn append(&mut self, table: &TableInfo, id: Option<Uuid>, key: Option<String>, data: Vec<u8>) {
        // Each message consumes an id, so that the others are the same as in modules of earlier SDKs.
        let random = self.message_id();
        let data = String::from_utf8(data)
            .ok()
            .and_then(|it| RawValue::from_string(it).ok());
        let mut message = OutboxMessage {
            number: self.next_id_in(table),
            id: id.unwrap_or(random),
            key,
            data: data.expect("the data of a message is JSON"),
            sent: self.timestamp(),
            attempts: 0,
            ready: None,
            dead: None,
            error: None,
        };
        message.ready = self.is_first(table, &message).then(|| self.now());
        room::insert(self, table, &message);
    }

    /// Sends a change of the row with a packed key to the outboxes that receive the writes of its table.
    pub(crate) fn feed(&mut self, layout: &Layout, key: &[u8], change: &Change<'_>) {
        for table in self.feeds(layout) {
            // With the stored name, the changes of a row stay in order after a rename. Rows whose long keys have the same
            // beginning share their order, which does no harm.
            let name = path_of(layout.stored, key);
            let key = &name[..name.floor_char_boundary(MAX_KEY_BYTES)];
            // A change with other contents is another message.
            let data = json(change);
            let id = self.repeatable_id(table, &data);
            self.append(table, id, Some(key.to_owned()), data);
        }
    }

    /// Updates the backlog after any write of a message, and lets the next message of the key follow one that is gone. `before`
    /// and `after` are the index values of the row, and empty if there is no row.
    pub(crate) fn note_message(
        &mut self,
        table: &TableInfo,
        key: &[u8],
        [before, after]: [&[Option<Vec<u8>>]; 2],
    ) {
        if OutboxInfo::of(table).is_none() {
            return;
        }
        backlog::update(self, table, number_of(key), [before, after]);
        let left = before.get(ORDER).filter(|it| Some(*it) != after.get(ORDER));
        let first = left.and_then(|left| self.first_of(table, left.as_ref()?));
        if let Some(mut next) = first.and_then(|first| self.message(table, first))
            && (next.ready, next.dead) == (None, None)
        {
            next.ready = Some(self.now());
            room::insert(self, table, &next);
        }
    }
}

impl Db<'_> {
    /// The outboxes that get a message for a write of a table now. An import that replaces the table also replaces them.
    fn feeds(&self, layout: &Layout) -> impl Iterator<Item = &'static TableInfo> + use<> {
        let is_replaced = self.catalog.replaces(layout);
        self.declared_feeds(layout).filter(move |_| !is_replaced)
    }

    /// Like [`feeds`], but looks at all tables only once in a call if the service has no feed.
    pub(crate) fn declared_feeds(
        &self,
        layout: &Layout,
    ) -> impl Iterator<Item = &'static TableInfo> + use<> {
        let find = || all(self.definition).any(|it| !it.1.changes.is_empty());
        let has_feeds = *self.has_feeds.get_or_init(find);
        let found = has_feeds.then(|| feeds(self.definition, layout));
        found.into_iter().flatten()
    }

    /// Fails if a row is too large for an outbox that receives the writes of its table.
    pub(crate) fn check_feeds(&self, layout: &Layout, row: &Row) -> Result<()> {
        self.feeds(layout).try_for_each(|feed| {
            check_size(feed.layout.name, "data", row.json.len(), MAX_DATA_BYTES)
        })
    }

    pub(crate) fn outbox(&self, name: &str) -> Result<&'static TableInfo> {
        let found = all(self.definition).find(|it| it.0.layout.name == name);
        let advice = || format!("add {} to the `outboxes` of the service", brief(name));
        Ok(found.ok_or_else(|| malformed(advice()))?.0)
    }

    fn message(&self, table: &TableInfo, number: u64) -> Option<OutboxMessage> {
        let key = packed(number);
        Some(decode(table, &key, &self.stored(table, &key)?))
    }

    /// The number of the oldest message with a packed key.
    fn first_of(&self, table: &TableInfo, key: &[u8]) -> Option<u64> {
        let span = span_of(&within(
            self.index_id(table, &table.layout.indexes[ORDER]),
            key,
        ));
        let (entry, _) = self.map().page(&span, false, 1, 0).pairs.pop()?;
        Some(number_of(skip(&entry, 2)))
    }

    /// Whether no earlier message has the key of this one.
    fn is_first(&self, table: &TableInfo, message: &OutboxMessage) -> bool {
        let first = message.key.as_ref().and_then(|text| {
            let mut key = Vec::new();
            pack_text(text, &mut key);
            self.first_of(table, &key)
        });
        first.is_none_or(|first| first >= message.number)
    }
}

/// Reads the row of a message.
fn decode(table: &TableInfo, key: &[u8], json: &[u8]) -> OutboxMessage {
    row::expect(table.layout, key, parse(json))
}

fn packed(number: u64) -> Vec<u8> {
    let mut key = Vec::new();
    crate::KeyPart::pack(&number, &mut key);
    key
}

pub(crate) fn number_of(mut key: &[u8]) -> u64 {
    Element::take(&mut key)
        .and_then(|it| it.as_u64())
        .unwrap_or_default()
}

fn check_size(outbox: &str, what: &str, bytes: usize, most: usize) -> Result<()> {
    match bytes <= most {
        true => Ok(()),
        false => refuse(
            TOO_LONG,
            format!("the {what} of a message for {outbox} takes {bytes} bytes, more than {most}"),
        ),
    }
}

impl fmt::Debug for OutboxInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OutboxInfo").finish_non_exhaustive()
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply").finish_non_exhaustive()
    }
}
