//! Reports a message that cannot be delivered to the service, instead of making it a dead letter.

use std::any::Any;

use rkv_fsm::log;

use super::{OutboxInfo, OutboxMessage, Reply, packed, room};
use crate::definition::TableInfo;
use crate::layout::json;
use crate::text::brief;
use crate::{Tx, refuse};

/// The longest error that the function gets.
const MAX_ERROR_BYTES: usize = 1 << 10;

/// An outbox with a function for the messages that cannot be delivered. That function gets the error as a reply that is a string.
#[derive(Debug)]
pub struct WithFailed(pub OutboxInfo, pub Reply);

impl WithFailed {
    pub(crate) fn of(table: &TableInfo) -> Option<&'static Self> {
        (table.rows as &dyn Any).downcast_ref()
    }
}

/// Ends the delivery of a message. `is_rejected` is false if its attempts have run out, so that the outcome may be unknown.
pub(super) fn give_up(
    tx: &mut Tx<'_>,
    table: &TableInfo,
    mut message: OutboxMessage,
    error: &str,
    is_rejected: bool,
) {
    message.error = Some(brief(error));
    // A restore may have brought back an earlier message of the key, whose function must run first.
    if let Some(WithFailed(_, failed)) =
        WithFailed::of(table).filter(|_| tx.is_first(table, &message))
    {
        let error = match is_rejected {
            true => error.to_owned(),
            false => format!("gave up after {} attempts: {error}", message.attempts),
        };
        let quoted = json(&&error[..error.floor_char_boundary(MAX_ERROR_BYTES)]);
        let Err(refusal) = conclude(
            tx,
            table,
            &message,
            failed,
            &String::from_utf8_lossy(&quoted),
        ) else {
            return;
        };
        let reason = brief(&format!(
            "`failed` has refused it: {}. The error was: {error}",
            refusal.message
        ));
        log::error(&format!(
            "the message {} of {} is a dead letter, because {reason}",
            message.number, table.layout.name
        ));
        message.error = Some(reason);
    }
    (message.ready, message.dead) = (None, Some(tx.timestamp()));
    room::update(tx, table, &mut message);
}

/// Deletes a message and calls a function with its data and `reply`, or does neither.
pub(super) fn conclude(
    tx: &mut Tx<'_>,
    table: &TableInfo,
    message: &OutboxMessage,
    function: &Reply,
    reply: &str,
) -> crate::Result<()> {
    let before = tx.usage().used_bytes;
    tx.attempt(|tx| {
        tx.remove(table, &packed(message.number));
        tx.run_as(message.id, |tx| {
            (function.run)(tx, [message.data.get(), reply])
        })?;
        // The host would also undo the call for the other messages.
        match room::is_exceeded(tx, before) {
            true => refuse(0, "the quota or the disks are full"),
            false => Ok(()),
        }
    })
}
