//! Counts the messages of each outbox. The host reads these counts for its metrics and warnings.

use std::collections::BTreeMap;

use rkv_tuple::{numbered, skip};
use serde::{Deserialize, Serialize};

use super::{DEAD, OutboxMessage, number_of};
use crate::definition::TableInfo;
use crate::key::span_of;
use crate::layout::{self, OUTBOXES, json};
use crate::typed::parse;
use crate::{Db, Tx};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Backlog {
    pub(super) messages: u64,
    pub(super) dead: u64,
    /// The number of the oldest message, and when it was sent, in ms since 1970.
    first: Option<u64>,
    pub(super) oldest_ms: Option<u64>,
}

/// By the id of the table, so that an outbox which was deleted or emptied leaves no count behind.
type Backlogs = BTreeMap<u32, Backlog>;

pub(super) fn of(db: &Db<'_>, table: &TableInfo) -> Backlog {
    let mut all: Backlogs = layout::read(db.map(), OUTBOXES);
    all.remove(&db.place(table).id).unwrap_or_default()
}

/// Counts a write of the message `number`, given the index values of its row before and after that write.
pub(super) fn update(
    tx: &mut Tx<'_>,
    table: &TableInfo,
    number: u64,
    values: [&[Option<Vec<u8>>]; 2],
) {
    let [before, after] = values.map(|it| {
        (
            u64::from(!it.is_empty()),
            u64::from(it.get(DEAD).is_some_and(Option::is_some)),
        )
    });
    if before == after {
        return;
    }
    let (mut all, id): (Backlogs, _) = (layout::read(tx.map(), OUTBOXES), tx.place(table).id);
    all.retain(|id, _| tx.catalog.tables.values().any(|table| table.id == *id));
    let own = all.entry(id).or_default();
    own.messages = (own.messages + after.0).saturating_sub(before.0);
    own.dead = (own.dead + after.1)
        .saturating_sub(before.1)
        .min(own.messages);
    if own.first.is_none_or(|first| number <= first) {
        let first = tx
            .map()
            .page(&span_of(&numbered(id)), false, 1, 0)
            .pairs
            .pop();
        own.first = first.as_ref().map(|(key, _)| number_of(skip(key, 1)));
        let message = first.and_then(|(_, row)| parse::<OutboxMessage>(&row).ok());
        own.oldest_ms = message.map(|it| it.sent.unix_ms().max(0).unsigned_abs());
    }
    tx.write(OUTBOXES.to_vec(), Some(&json(&all)));
}
