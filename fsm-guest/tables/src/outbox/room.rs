//! Lets an outbox drain while the quota is full, because only delivering its messages frees their space.
//!
//! The row of a message has spaces in its JSON. A lease, a failure or the death of the message takes its bytes from these spaces.

use super::OutboxMessage;
use crate::definition::{Row, TableInfo};
use crate::key::within;
use crate::typed::untyped;
use crate::{Db, Tx};

/// Enough for the longest times and counts with their index entries, and for [`NO_ROOM`].
const RESERVE_BYTES: usize = 96;

/// Stands for the error of an attempt if the quota has no room for its text.
const NO_ROOM: &str = "(quota full)";

fn pad(json: &mut Vec<u8>, bytes: usize) {
    json.splice(1..1, std::iter::repeat_n(b' ', bytes));
}

pub(super) fn with_reserve(message: &OutboxMessage) -> Row {
    let mut row = untyped(message);
    pad(&mut row.json, RESERVE_BYTES);
    row
}

fn store(tx: &mut Tx<'_>, table: &TableInfo, row: &Row) {
    tx.store(table, row, true)
        .expect("a message has a short key and no unique field");
}

/// Writes a message with its whole reserve.
pub(super) fn insert(tx: &mut Tx<'_>, table: &TableInfo, message: &OutboxMessage) {
    store(tx, table, &with_reserve(message));
}

/// Whether the host would undo a command that has begun with `before` bytes in use.
pub(super) fn is_exceeded(db: &Db<'_>, before: u64) -> bool {
    let space = db.usage();
    space.used_bytes > space.quota_bytes.max(before)
}

/// Writes a message that exists. Needs room only for a long error, and only if there is some.
pub(super) fn update(tx: &mut Tx<'_>, table: &TableInfo, message: &mut OutboxMessage) {
    let (before, mut row) = (tx.usage().used_bytes, untyped(message));
    store(tx, table, &row);
    if is_exceeded(tx, before) {
        message.error = message.error.take().map(|_| NO_ROOM.to_owned());
        row = untyped(message);
        store(tx, table, &row);
    }
    // The reserve must not grow without a bound as errors come and go.
    let spare = before
        .saturating_sub(tx.usage().used_bytes)
        .min(2 * RESERVE_BYTES as u64);
    let key = within(tx.place(table).id, &row.key);
    if let Some(mut stored) = tx.map().get(&key) {
        pad(&mut stored, spare as usize);
        tx.write(key, Some(&stored));
    }
}
