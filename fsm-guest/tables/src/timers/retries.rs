//! The queue of timers whose function has returned an error, or makes no progress.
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
    /// The code of the failure. Modules of earlier SDKs store none.
    #[serde(default)]
    code: u32,
    /// The function has not failed, but [makes no progress](super::stalls).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    stalled: bool,
}

impl Failed {
    fn new((due, timer): (&Due, Timer), earlier: u32, code: u32, message: String) -> Self {
        let (table, name) = timer.names();
        Self {
            table: table.to_owned(),
            timer: name.to_owned(),
            key: due.key_as_json(),
            attempts: earlier.saturating_add(1),
            message,
            code,
            stalled: false,
        }
    }

    fn pause_ms(&self) -> u64 {
        MAX_PAUSE_MS.min(FIRST_PAUSE_MS << (self.attempts - 1).min(20))
    }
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
    let failed = Failed::new((due, timer), earlier, failure.code, brief(&failure.message));
    log::warn(&format!(
        "the timer {}.{} has failed on the row {}, and is retried in {} s: {}",
        failed.table,
        failed.timer,
        shown(due.key()),
        failed.pause_ms() / 1_000,
        failed.message
    ));
    enqueue(tx, &due.entry, round, &failed);
}

/// Delays `entry`, which the run of `due` has set without making progress. `earlier` is the number of such delays so far.
pub(super) fn hold_back(
    tx: &mut Tx<'_>,
    (due, timer): (&Due, Timer),
    round: u64,
    entry: &[u8],
    earlier: u32,
) {
    let message =
        "the timer keeps setting itself to a time that has passed: set a time after `due`";
    let failed = Failed {
        stalled: true,
        ..Failed::new((due, timer), earlier, 0, message.to_owned())
    };
    log::warn(&format!(
        "the timer {}.{} waits {} s on the row {}: {message}",
        failed.table,
        failed.timer,
        failed.pause_ms() / 1_000,
        shown(due.key())
    ));
    enqueue(tx, entry, round, &failed);
}

fn enqueue(tx: &mut Tx<'_>, entry: &[u8], round: u64, failed: &Failed) {
    let mut mark = Vec::new();
    round.pack(&mut mark);
    (tx.now.steady_ms + failed.pause_ms()).pack(&mut mark);
    cancel(tx, entry);
    tx.write(key_of(&mark, entry), Some(&json(failed)));
    tx.write(entry.to_vec(), Some(&mark));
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

/// The exceptions of the first timers that wait for a retry, each with the name of its timer.
#[cfg(not(target_arch = "wasm32"))]
pub(crate) fn exceptions(db: &Db<'_>) -> Vec<String> {
    let failed = summary(db).into_iter().flat_map(|it| it.next);
    let thrown = failed.filter(|it| it.code == crate::failure::EXCEPTION);
    let text = |it: Failed| {
        format!(
            "the timer {}.{} has thrown: {}",
            it.table, it.timer, it.message
        )
    };
    thrown.map(text).collect()
}

pub(super) fn summary(db: &Db<'_>) -> Option<Summary> {
    let count = db.map().count(&Span::prefix(RETRY), MAX_COUNTED);
    (count > 0).then(|| {
        let first = db.map().scan(Span::prefix(RETRY)).take(MAX_LISTED);
        let next = first.map(|(_, value)| decode(&value)).collect();
        Summary { count, next }
    })
}
