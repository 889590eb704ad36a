//! Leases, acknowledgements, retries and dead letters.

use std::time::Duration;

use serde_json::value::RawValue;

use super::bodies::{
    Ack, Acknowledged, After, Discard, Fail, Handled, Leased, Nothing, Refused, Retry, Status,
    Take, Taken,
};
use super::failure::{WithFailed, conclude, give_up};
use super::{DEAD, ORDER, OutboxInfo, OutboxMessage, READY, backlog, decode, packed, room};
use crate::definition::TableInfo;
use crate::failure::{MALFORMED, NOT_FOUND};
use crate::scan::Found;
use crate::text::{brief, malformed};
use crate::{Db, Page, Result, Steady, Timestamp, Tx, Uuid, refuse};

/// The most messages of one call.
const MAX_MESSAGES: u32 = 1_000;
const DEFAULT_MESSAGES: u32 = 100;

/// A call reads no further message once it has read this many bytes.
const FULL_BYTES: usize = 2 << 20;

const DEFAULT_LEASE_MS: u32 = 30_000;

/// The longest lease, and the longest time that a consumer may set before the next attempt.
const MAX_DELAY_MS: u32 = 24 * 60 * 60 * 1_000;

const FIRST_BACKOFF_MS: u32 = 1_000;
const MAX_BACKOFF_MS: u32 = 5 * 60 * 1_000;

/// Names a message and a lease. A rollback can give the number to another message, but not the id.
struct Receipt {
    number: u64,
    until: Steady,
    /// Whether the consumer was asked for a reply.
    wants_reply: bool,
    id: Uuid,
}

impl Receipt {
    fn parse(text: &str) -> Result<Self> {
        let mut parts = text.splitn(4, '.');
        let mut parsed = || {
            Some(Self {
                number: parts.next()?.parse().ok()?,
                until: Steady(parts.next()?.parse().ok()?),
                wants_reply: parts.next()? == "r",
                id: parts.next()?.parse().ok()?,
            })
        };
        let wrong = || format!("`{}` is not the receipt of a message", brief(text));
        parsed().ok_or_else(|| malformed(wrong()))
    }

    fn message(&self, db: &Db<'_>, table: &TableInfo) -> Option<OutboxMessage> {
        db.message(table, self.number).filter(|it| it.id == self.id)
    }
}

fn info(table: &TableInfo) -> &'static OutboxInfo {
    OutboxInfo::of(table).expect("the table is an outbox")
}

fn expect_within(name: &str, value: usize, range: std::ops::RangeInclusive<u32>) -> Result<()> {
    if u32::try_from(value).is_ok_and(|it| range.contains(&it)) {
        return Ok(());
    }
    let (least, most) = range.into_inner();
    let message = format!("{name} must be from {least} to {most}, not {value}");
    refuse(MALFORMED, message)
}

fn expect_few<T>(list: &[T]) -> Result<()> {
    expect_within("the number of messages", list.len(), 0..=MAX_MESSAGES)
}

/// Fails while an operator rebuilds the index that keeps the messages of a key in order.
pub(super) fn expect_order(db: &Db<'_>, table: &TableInfo) -> Result<()> {
    db.complete_index(table, &table.layout.indexes[ORDER])
        .map(drop)
}

/// Decodes the first rows, up to [`FULL_BYTES`].
fn first_messages(
    table: &TableInfo,
    rows: impl Iterator<Item = Found>,
    most: u32,
) -> Vec<OutboxMessage> {
    let (mut messages, mut bytes) = (Vec::new(), 0);
    for found in rows.take(most as usize) {
        messages.push(decode(table, &found.key, &found.json));
        bytes += found.json.len();
        if bytes >= FULL_BYTES {
            break;
        }
    }
    messages
}

pub(super) fn take(tx: &mut Tx<'_>, table: &'static TableInfo, asked: Take) -> Result<Taken> {
    let (limit, lease_ms) = (
        asked.limit.unwrap_or(DEFAULT_MESSAGES),
        asked.lease_ms.unwrap_or(DEFAULT_LEASE_MS),
    );
    expect_within("limit", limit as usize, 1..=MAX_MESSAGES)?;
    expect_within("lease_ms", lease_ms as usize, 1..=MAX_DELAY_MS)?;
    expect_order(tx, table)?;
    let until = tx.now() + Duration::from_millis(lease_ms.into());
    let end = std::ops::Bound::Included(packed(tx.now().0));
    let ready = tx
        .scan(table, Some(READY), &[])?
        .range(std::ops::Bound::Unbounded, end);
    let mut messages = Vec::new();
    for mut message in first_messages(table, ready, limit) {
        if !tx.is_first(table, &message) {
            // An operator has written an earlier message with this key.
            message.ready = None;
        } else if message.attempts >= info(table).attempts {
            give_up(tx, table, message, "the lease has ended", false);
            continue;
        } else {
            (message.ready, message.attempts) = (Some(until), message.attempts + 1);
        }
        room::update(tx, table, &mut message);
        let OutboxMessage {
            number,
            id,
            key,
            data,
            sent,
            attempts: attempt,
            ready,
            ..
        } = message;
        let wants_reply = info(table).reply.is_some();
        let receipt = format!(
            "{number}.{}.{}.{id}",
            until.0,
            if wants_reply { 'r' } else { 'n' }
        );
        messages.extend(ready.map(|_| Leased {
            id,
            key,
            data,
            sent,
            attempt,
            receipt,
            wants_reply,
        }));
    }
    Ok(Taken { messages })
}

/// Also accepts a receipt whose lease has ended, because the message was delivered all the same.
pub(super) fn ack(tx: &mut Tx<'_>, table: &'static TableInfo, asked: Ack) -> Result<Acknowledged> {
    expect_few(&asked.messages)?;
    expect_order(tx, table)?;
    let mut refused = Vec::new();
    for delivered in asked.messages {
        let receipt = Receipt::parse(&delivered.receipt)?;
        // A restore may have brought back an earlier message of the key, whose reply must run first.
        let Some(message) = receipt
            .message(tx, table)
            .filter(|it| tx.is_first(table, it))
        else {
            continue;
        };
        let Some(function) = &info(table).reply else {
            tx.remove(table, &packed(message.number));
            continue;
        };
        let done = match delivered.reply.as_deref().map(RawValue::get) {
            None if !receipt.wants_reply => refuse(
                0,
                "it is missing, because the outbox took no replies when the message was taken",
            ),
            reply => conclude(tx, table, &message, function, reply.unwrap_or("null")),
        };
        if let Err(failure) = done {
            let error = format!("the service has refused the reply: {}", failure.message);
            give_back(tx, table, (message, &receipt), &error, Next::Backoff);
            refused.push(Refused {
                receipt: delivered.receipt,
                error,
                code: failure.code,
            });
        }
    }
    Ok(Acknowledged { refused })
}

pub(super) fn fail(tx: &mut Tx<'_>, table: &'static TableInfo, asked: Fail) -> Result<()> {
    expect_few(&asked.messages)?;
    if WithFailed::of(table).is_some() {
        expect_order(tx, table)?;
    }
    for failed in asked.messages {
        expect_within(
            "after_ms",
            failed.after_ms.unwrap_or_default() as usize,
            0..=MAX_DELAY_MS,
        )?;
        let next = match failed.dead {
            true => Next::Never,
            false => failed.after_ms.map_or(Next::Backoff, Next::After),
        };
        let receipt = Receipt::parse(&failed.receipt)?;
        if let Some(message) = receipt.message(tx, table) {
            give_back(tx, table, (message, &receipt), &failed.error, next);
        }
    }
    Ok(())
}

/// When a message is tried again.
enum Next {
    Backoff,
    /// After this many milliseconds.
    After(u32),
    Never,
}

/// Records a failed attempt, unless the message has had another lease or failure since.
fn give_back(
    tx: &mut Tx<'_>,
    table: &TableInfo,
    (mut message, receipt): (OutboxMessage, &Receipt),
    error: &str,
    next: Next,
) {
    if message.ready != Some(receipt.until) {
        return;
    }
    let delay_ms = match next {
        Next::Backoff => Some(
            FIRST_BACKOFF_MS
                .saturating_mul(2_u32.saturating_pow(message.attempts.saturating_sub(1)))
                .min(MAX_BACKOFF_MS),
        ),
        Next::After(ms) => Some(ms),
        Next::Never => None,
    };
    let Some(delay_ms) = delay_ms.filter(|_| message.attempts < info(table).attempts) else {
        return give_up(tx, table, message, error, delay_ms.is_none());
    };
    message.ready = Some(tx.now() + Duration::from_millis(delay_ms.into()));
    message.error = Some(brief(error));
    room::update(tx, table, &mut message);
}

/// The dead letters with these numbers. Fails if one is missing.
fn dead_letters(
    db: &Db<'_>,
    table: &TableInfo,
    mut numbers: Vec<u64>,
) -> Result<Vec<OutboxMessage>> {
    expect_few(&numbers)?;
    numbers.sort_unstable();
    numbers.dedup();
    let find = |number| match db.message(table, number).filter(|it| it.dead.is_some()) {
        Some(message) => Ok(message),
        None => refuse(
            NOT_FOUND,
            format!(
                "{} has no dead letter with the number {number}",
                table.layout.name
            ),
        ),
    };
    numbers.into_iter().map(find).collect()
}

fn handled(db: &Db<'_>, table: &TableInfo, messages: &[OutboxMessage]) -> Handled {
    Handled {
        handled: messages.len() as u32,
        dead: backlog::of(db, table).dead,
    }
}

pub(super) fn retry(tx: &mut Tx<'_>, table: &'static TableInfo, asked: Retry) -> Result<Handled> {
    let mut messages = match asked.numbers {
        Some(numbers) => dead_letters(tx, table, numbers)?,
        None => first_messages(table, tx.scan(table, Some(DEAD), &[])?, MAX_MESSAGES),
    };
    for message in &mut messages {
        (message.attempts, message.ready, message.dead, message.error) =
            (0, Some(tx.now()), None, None);
        room::update(tx, table, message);
    }
    Ok(handled(tx, table, &messages))
}

pub(super) fn discard(
    tx: &mut Tx<'_>,
    table: &'static TableInfo,
    asked: Discard,
) -> Result<Handled> {
    expect_order(tx, table)?;
    let messages = dead_letters(tx, table, asked.numbers)?;
    for message in &messages {
        tx.remove(table, &packed(message.number));
    }
    Ok(handled(tx, table, &messages))
}

pub(super) fn backlog(db: &Db<'_>, table: &'static TableInfo, _: Nothing) -> Result<Status> {
    let counts = backlog::of(db, table);
    let index = db.complete_index(table, &table.layout.indexes[READY])?;
    let ready_ms = db.first_number(index, false);
    Ok(Status {
        messages: counts.messages,
        dead: counts.dead,
        oldest: counts.oldest_ms.map(Timestamp::of_clock),
        ready_in_ms: ready_ms
            .map(|ms| u32::try_from(ms.saturating_sub(db.now().0)).unwrap_or(u32::MAX)),
    })
}

pub(super) fn dead(
    db: &Db<'_>,
    table: &'static TableInfo,
    asked: After,
) -> Result<Page<OutboxMessage>> {
    let (rows, next) = db
        .scan(table, Some(DEAD), &[])?
        .page(asked.after, DEFAULT_MESSAGES as usize)?;
    let items = rows.iter().map(|row| decode(table, &row.key, &row.json));
    Ok(Page {
        items: items.collect(),
        next,
    })
}

/// The data of all messages in their order, for tests.
#[cfg(not(target_arch = "wasm32"))]
pub(crate) fn waiting(db: &Db<'_>, outbox: &str) -> Result<Vec<Box<RawValue>>> {
    let table = db.outbox(outbox)?;
    let rows = db.scan(table, None, &[])?;
    Ok(rows
        .map(|it| decode(table, &it.key, &it.json).data)
        .collect())
}

/// The oldest message, for tests.
#[cfg(not(target_arch = "wasm32"))]
fn oldest(db: &Db<'_>, table: &'static TableInfo) -> Result<OutboxMessage> {
    match first_messages(table, db.scan(table, None, &[])?, 1).pop() {
        Some(message) => Ok(message),
        None => refuse(NOT_FOUND, format!("{} has no message", table.layout.name)),
    }
}

/// Rejects the oldest message, for tests.
#[cfg(not(target_arch = "wasm32"))]
pub(crate) fn reject_first(tx: &mut Tx<'_>, outbox: &str, error: &str) -> Result<()> {
    let table = tx.outbox(outbox)?;
    let message = oldest(tx, table)?;
    let Some(WithFailed(_, failed)) = WithFailed::of(table) else {
        return refuse(MALFORMED, format!("{outbox} has no function `failed`"));
    };
    conclude(
        tx,
        table,
        &message,
        failed,
        &serde_json::Value::from(error).to_string(),
    )
}

/// Acknowledges the oldest message, for tests.
#[cfg(not(target_arch = "wasm32"))]
pub(crate) fn acknowledge_first(tx: &mut Tx<'_>, outbox: &str, reply: &RawValue) -> Result<()> {
    let table = tx.outbox(outbox)?;
    let message = oldest(tx, table)?;
    tx.remove(table, &packed(message.number));
    info(table).reply.iter().try_for_each(|it| {
        tx.run_as(message.id, |tx| {
            (it.run)(tx, [message.data.get(), reply.get()])
        })
    })
}
