//! The rules for an operator who writes to an outbox. They keep a reply from running twice on the same rows.

use rkv_tuple::numbered;

use super::{MAX_KEY_BYTES, OutboxInfo, OutboxMessage, check_size, decode, feeds, room};
use crate::definition::{Row, TableInfo};
use crate::failure::{MALFORMED, NOT_FOUND};
use crate::key::span_of;
use crate::typed::parse;
use crate::{Db, Result, refuse};

/// Adapts a row that an operator writes, if it is a message. Its `ready` may be from the clock of another machine.
///
/// Unless all rows are replaced, only a waiting message can be written, because any other may have been acknowledged. The
/// error then has the code [`NOT_FOUND`].
pub(crate) fn accept(
    db: &Db<'_>,
    table: &TableInfo,
    row: Row,
    old: Option<&[u8]>,
    replaces_all: bool,
) -> Result<Row> {
    if OutboxInfo::of(table).is_none() {
        return Ok(row);
    }
    let (name, mut message) = (table.layout.name, decode(table, &row.key, &row.json));
    // A damaged row can be overwritten.
    let waiting = old.and_then(|it| parse::<OutboxMessage>(it).ok());
    if !replaces_all && (old.is_none() || waiting.as_ref().is_some_and(|it| it.id != message.id)) {
        return refuse(
            NOT_FOUND,
            format!(
                "the message {} does not wait in {name}, and may have been delivered. Only the service sends new messages. \
                 In an import, use `--ignore {name}`, or --replace to return to the state of the file",
                message.id
            ),
        );
    }
    let key_bytes = message.key.as_ref().map_or(0, String::len);
    check_size(name, "key", key_bytes, MAX_KEY_BYTES)?;
    // A consumer may hold a lease.
    let ready = waiting.and_then(|it| it.ready).unwrap_or(db.now());
    message.ready = (message.dead.is_none() && db.is_first(table, &message)).then_some(ready);
    Ok(room::with_reserve(&message))
}

/// Fails unless an import may replace `table` together with the tables that are named in `all`.
pub(crate) fn check_replacement(db: &Db<'_>, table: &TableInfo, all: &[String]) -> Result<()> {
    let name = table.layout.name;
    let is_left_out = |it: &&TableInfo| !all.iter().any(|name| name == it.layout.name);
    if let Some(feed) = feeds(db.definition, table.layout).find(is_left_out) {
        let feed = feed.layout.name;
        let message = format!(
            "emptying {name} would send no messages to the outbox {feed}: import without --replace, or replace both"
        );
        return refuse(MALFORMED, message);
    }
    if OutboxInfo::of(table).is_none_or(|it| it.reply.is_none()) {
        return Ok(());
    }
    let mut others = db.definition.tables.iter().filter(is_left_out);
    let has_rows = |it: &TableInfo| db.map().count(&span_of(&numbered(db.place(it).id)), 1) > 0;
    match others.find(|it| OutboxInfo::of(it).is_none() && has_rows(it)) {
        None => Ok(()),
        Some(other) => refuse(
            MALFORMED,
            format!(
                "the replies of the outbox {name} would run again, and may already have written to {}: replace that table \
                 too, or leave the outbox out with `--ignore {name}`",
                other.layout.name
            ),
        ),
    }
}
