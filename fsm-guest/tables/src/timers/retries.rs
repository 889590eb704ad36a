//! The queue of timers whose function has returned an error.
//!
//! A retry has the key `(0, "retry", round, time, entry…)`. The tuple `(round, time)` is its *mark*, and is also the value
//! of the timer's entry. A retry whose entry lacks that mark is outdated.

use rkv_fsm::log;
use rkv_fsm::stored::Span;
use rkv_tuple::skip;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::due::{Due, Timer};
use crate::key::shown;
use crate::layout::{RETRY, json};
use crate::text::brief;
use crate::{Db, Failure, KeyPart, Tx};

/// The pause after the first failure. It doubles with each further one, up to the maximum.
const FIRST_PAUSE_MS: u64 = 1_000;
const MAX_PAUSE_MS: u64 = 300_000;

/// A [`Summary`] counts up to this many retries, and lists up to this many.
const MAX_COUNTED: u64 = 1_000;
const MAX_LISTED: usize = 10;

/// The value of a retry.
#[derive(Debug, Serialize, Deserialize)]
struct Failed {
    table: String,
    timer: String,
    key: Box<RawValue>,
    attempts: u32,
    message: String,
}

/// A retry in the queue.
#[derive(Debug)]
pub(super) struct Retry {
    mark: Vec<u8>,
    attempts: u32,
}

/// The queue as the host shows it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Summary {
    count: u64,
    next: Vec<Failed>,
}

fn key_of(mark: &[u8], entry: &[u8]) -> Vec<u8> {
    [RETRY, mark, entry].concat()
}

fn round_and_time(key: &[u8]) -> [u64; 2] {
    let mut numbers = rkv_tuple::elements(&key[RETRY.len()..]).map(|it| it.as_u64());
    [(); 2].map(|()| {
        numbers
            .next()
            .flatten()
            .expect("a retry has a round and a time")
    })
}

fn decode(value: &[u8]) -> Failed {
    serde_json::from_slice(value).expect("a retry is JSON")
}

/// The retries in the order in which they are due: each with its steady time and the timer's entry.
pub(super) fn queued(db: &Db<'_>, round: u64) -> impl Iterator<Item = (u64, Vec<u8>, Retry)> {
    let pairs = db.map().scan(Span::prefix(RETRY)).expecting(1);
    pairs.map(move |(key, value)| {
        let ([own_round, ms], entry) = (round_and_time(&key), skip(&key[RETRY.len()..], 2));
        let mark = key[RETRY.len()..key.len() - entry.len()].to_vec();
        let attempts = decode(&value).attempts;
        let ms = if own_round == round { ms } else { 0 };
        (ms, entry.to_vec(), Retry { mark, attempts })
    })
}

/// A round that is later than that of every retry.
pub(super) fn next_round(db: &Db<'_>) -> u64 {
    let last = db.map().page(&Span::prefix(RETRY), true, 1, 0).pairs.pop();
    last.map_or(0, |(key, _)| round_and_time(&key)[0] + 1)
}

/// Whether the entry still exists, and is not waiting for another retry.
pub(super) fn is_ready(db: &Db<'_>, due: &Due) -> bool {
    let mark = due.retry.as_ref().map_or(&[][..], |it| &it.mark);
    db.map().get(&due.entry).is_some_and(|value| value == mark)
}

/// Queues the next attempt after a failure.
pub(super) fn schedule(
    tx: &mut Tx<'_>,
    (due, timer): (&Due, Timer),
    round: u64,
    failure: &Failure,
) {
    let earlier = due.retry.as_ref().map_or(0, |it| it.attempts);
    let pause_ms = MAX_PAUSE_MS.min(FIRST_PAUSE_MS << earlier.min(20));
    let (table, name) = timer.names();
    let message = brief(&failure.message);
    log::warn(&format!(
        "the timer {table}.{name} has failed on the row {}, and is retried in {} s: {message}",
        shown(due.key()),
        pause_ms / 1_000
    ));
    let failed = Failed {
        table: table.to_owned(),
        timer: name.to_owned(),
        key: due.key_as_json(),
        attempts: earlier.saturating_add(1),
        message,
    };
    let mut mark = Vec::new();
    round.pack(&mut mark);
    (tx.now.steady_ms + pause_ms).pack(&mut mark);
    cancel(tx, &due.entry);
    tx.write(key_of(&mark, &due.entry), Some(&json(&failed)));
    tx.write(due.entry.clone(), Some(&mark));
}

/// Removes the retry of an entry from the queue, if it has one.
pub(crate) fn cancel(tx: &mut Tx<'_>, entry: &[u8]) {
    if let Some(mark) = tx.map().get(entry).filter(|it| !it.is_empty()) {
        tx.write(key_of(&mark, entry), None);
    }
}

/// Removes a retry that will not run from the queue. Its entry stays, and is due again after the next restart.
pub(super) fn release(tx: &mut Tx<'_>, due: &Due) {
    let Some(retry) = &due.retry else { return };
    if is_ready(tx, due) {
        tx.write(due.entry.clone(), Some(&[]));
    }
    tx.write(key_of(&retry.mark, &due.entry), None);
}

pub(super) fn summary(db: &Db<'_>) -> Option<Summary> {
    let count = db.map().count(&Span::prefix(RETRY), MAX_COUNTED);
    (count > 0).then(|| {
        let first = db.map().scan(Span::prefix(RETRY)).take(MAX_LISTED);
        let next = first.map(|(_, value)| decode(&value)).collect();
        Summary { count, next }
    })
}
