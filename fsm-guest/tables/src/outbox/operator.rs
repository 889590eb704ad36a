//! The rules for an operator who writes to an outbox. They keep a reply from running twice on the same rows.

use super::{
    MAX_KEY_BYTES, OutboxInfo, OutboxMessage, Reply, check_size, decode, delivery, feeds, room,
};
use crate::columns::{Columns, Shapes};
use crate::definition::{Row, TableInfo};
use crate::failure::{BUILDING, MALFORMED, NOT_FOUND};
use crate::key::path_of;
use crate::layout::{Import, json};
use crate::text::brief;
use crate::typed::parse;
use crate::{Db, Result, refuse, row};

/// The most that a message about a change takes of the quota, without the row and its key.
const CHANGE_BYTES: usize = 450;

/// Adapts a message that an operator writes, by an import or else directly. Its `ready` may be from the clock of another machine.
///
/// Unless all rows are replaced, only a waiting message can be written, because any other may have been acknowledged. Also returns
/// the number of the message if its data is new, and not known to be data that the active version could have sent.
pub(crate) fn accept(
    db: &Db<'_>,
    (table, shapes): (&TableInfo, &Shapes),
    row: &Row,
    old: Option<&[u8]>,
    import: Option<Import>,
) -> Result<(Row, Option<u64>)> {
    let (name, mut message) = (table.layout.name, decode(table, &row.key, &row.json));
    // A damaged row can be overwritten.
    let waiting = old.and_then(|old| parse::<OutboxMessage>(old).ok());
    let is_other = old.is_none()
        || waiting
            .as_ref()
            .is_some_and(|waiting| waiting.id != message.id);
    if import != Some(Import::Replace) {
        expect_order(db, table)?;
        if is_other {
            return refuse(
                NOT_FOUND,
                format!(
                    "the message {} does not wait in {name}, and may have been delivered. Only the service sends new messages. \
                     In an import, leave the outbox out with --ignore, or return to the state of the file with --replace",
                    message.id
                ),
            );
        }
    }
    let key_bytes = message.key.as_ref().map_or(0, String::len);
    check_size(name, "key", key_bytes, MAX_KEY_BYTES)?;
    let data = message.data.get();
    let is_edited = waiting.as_ref().is_none_or(|it| it.data.get() != data)
        && Reply::of(table).is_none_or(|it| (it.check)(data).is_err());
    if is_edited {
        check_data(table, shapes, data)?;
    }
    // A consumer may hold a lease.
    let ready = waiting.as_ref().and_then(|it| it.ready).unwrap_or(db.now());
    if let Some(it) = waiting.filter(|_| import == Some(Import::Merge)) {
        (message.attempts, message.dead, message.error) = (it.attempts, it.dead, it.error);
    }
    message.ready = (message.dead.is_none() && db.is_first(table, &message)).then_some(ready);
    Ok((
        room::with_reserve(&message),
        is_edited.then_some(message.number),
    ))
}

/// Refuses data that the function for replies would misread. After a rename, it would get a field's default instead of its value.
fn check_data(table: &TableInfo, shapes: &Shapes, data: &str) -> Result<()> {
    let stored = shapes.tables.get(table.layout.stored);
    let both = stored
        .and_then(|stored| stored.messages.as_ref())
        .zip(Reply::of(table));
    match both.and_then(|(columns, reply)| misreading(columns, Some(reply), data)) {
        Some(difference) => refuse(
            MALFORMED,
            format!(
                "the data of the message {difference}: write it while the version that has sent it is active, or correct it"
            ),
        ),
        None => Ok(()),
    }
}

/// Why the function for replies cannot read the data in the row of a message.
pub(crate) fn unreadable_data(table: &TableInfo, row: &[u8]) -> Option<String> {
    (Reply::of(table)?.read)(parse::<OutboxMessage>(row).ok()?.data.get()).err()
}

/// Like [`misreading`], for the row of a message.
pub(crate) fn misreading_of_row(
    columns: &Columns,
    reply: Option<&Reply>,
    row: &[u8],
) -> Option<String> {
    misreading(columns, reply, parse::<OutboxMessage>(row).ok()?.data.get())
}

/// Describes data that has an unknown field and lacks a declared one at any depth, or that `reply` would not get whole.
fn misreading(columns: &Columns, reply: Option<&Reply>, data: &str) -> Option<String> {
    let misfit = |reason: String| format!("does not fit its type ({reason})");
    let whole = match reply.map(|it| (it.check)(data)) {
        // Such data can have a field that the schema lacks, like the tag of a struct.
        Some(Ok(())) => return None,
        checked => checked.and_then(Result::err).map(misfit),
    };
    let is_declared = |name: &str| columns.used().any(|it| it == name);
    if is_declared(WHOLE_DATA) {
        return whole;
    }
    let Ok(mut fields) = row::object(data.as_bytes()) else {
        return Some("is no object".to_owned());
    };
    let Some(unknown) = fields.keys().find(|name| !is_declared(name)) else {
        return whole;
    };
    let lacking = columns.used().find_map(|name| match fields.get(name) {
        Some(value) => {
            let value = parse(value.get().as_bytes()).ok()?;
            let nested = columns.get(name)?.shape.lacking_in(&value)?;
            Some(format!("`{nested}` in `{name}`"))
        }
        None => Some(format!("`{name}`")),
    });
    if let Some(lacking) = lacking {
        return Some(format!("has `{}`, and lacks {lacking}", brief(unknown)));
    }
    // A version may remove a top-level field while messages wait.
    fields.retain(|name, _| is_declared(name));
    let (reply, declared) = (reply?, json(&fields));
    let checked =
        (reply.read)(data).and_then(|()| (reply.check)(&String::from_utf8_lossy(&declared)));
    checked.err().map(misfit)
}

/// The name under which data that is no plain object counts as one field.
pub(crate) const WHOLE_DATA: &str = "$data";

/// Fails if this is an outbox that cannot find the next message of a key at present.
pub(crate) fn expect_order(db: &Db<'_>, table: &TableInfo) -> Result<()> {
    OutboxInfo::of(table).map_or(Ok(()), |_| delivery::expect_order(db, table))
}

/// Holds the consumers of an outbox back while an import writes to it. The import would overwrite the effects of replies.
pub(crate) fn expect_no_import(db: &Db<'_>, table: &TableInfo) -> Result<()> {
    match db.catalog.imports(table.layout) {
        true => refuse(
            BUILDING,
            "an import writes to this outbox: if it was interrupted, repeat it, or end it with `rkv machine retry`",
        ),
        false => Ok(()),
    }
}

/// An upper bound of the quota that the messages about the write of a row take.
pub(crate) fn fed_bytes(db: &Db<'_>, table: &TableInfo, row: &Row) -> usize {
    // The key is in the message twice, and once in an index.
    let of_message =
        |_| CHANGE_BYTES + row.json.len() + 3 * path_of(table.layout.stored, &row.key).len();
    feeds(db.definition, table.layout).map(of_message).sum()
}

/// Fails unless an import may replace `table` together with the tables `all`.
pub(crate) fn check_replacement(
    db: &Db<'_>,
    (table, shapes): (&TableInfo, &Shapes),
    all: &[&TableInfo],
) -> Result<()> {
    let name = table.layout.name;
    let is_left_out = |stored: &str| all.iter().all(|it| it.layout.stored != stored);
    if let Some(feed) =
        feeds(db.definition, table.layout).find(|feed| is_left_out(feed.layout.stored))
    {
        let message = format!(
            "emptying {name} would send no messages to the outbox {}: import without --replace, replace both, or import under a \
             version without this feed",
            feed.layout.name
        );
        return refuse(MALFORMED, message);
    }
    // This includes the tables and the replies that only other versions of the service have.
    let has_replies = shapes
        .tables
        .get(table.layout.stored)
        .is_some_and(|it| it.has_replies);
    // A table may be empty because it is newer than the export, but also because a reply has deleted its rows.
    let is_alone = all.iter().all(|it| OutboxInfo::of(it).is_some());
    let has_rows = |stored: &str| db.catalog.rows(db.map(), stored, 1) > 0;
    // The rows of an unfinished replacement are from its file, and must not keep it from being repeated.
    let has_messages = !db.catalog.replaces(table.layout) && has_rows(table.layout.stored);
    for (stored, other) in shapes.tables.iter().filter(|it| is_left_out(it.0)) {
        let may_have_effects = has_rows(stored) || (is_alone && other.messages.is_none());
        let is_fed = other.feeds.contains(table.layout.stored);
        let effect = if has_replies && may_have_effects {
            "run replies again that may already have written to"
        } else if is_fed && (may_have_effects || has_messages) {
            "lose changes of"
        } else {
            continue;
        };
        let message = format!(
            "replacing the outbox {name} would {effect} {}: replace that table too, under a version that has it, or import the whole \
             file into a new machine. If that table is empty or an outbox, first deliver the waiting messages",
            if other.name.is_empty() {
                stored
            } else {
                &other.name
            }
        );
        return refuse(MALFORMED, message);
    }
    Ok(())
}
