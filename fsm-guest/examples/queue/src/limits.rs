//! Limits of requests, and of the size of the queue.

use std::ops::RangeInclusive;

use rkv_tables::{Db, Result, refuse};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::failure;

const MAX_PAYLOAD_BYTES: u64 = 256 << 10;
const MAX_ERROR_BYTES: usize = 1024;

const HOUR_MS: u64 = 60 * 60 * 1000;
pub(crate) const DELAYS_MS: RangeInclusive<u64> = 0..=365 * 24 * HOUR_MS;
/// The allowed range of `visible_after_ms`: how long a worker can keep a job without extending it.
pub(crate) const SILENCES_MS: RangeInclusive<u64> = 1..=24 * HOUR_MS;

/// How long the id of a job that is done is remembered.
pub(crate) const REMEMBERED_MS: u64 = HOUR_MS / 6;

/// The maximum number of jobs in an answer, and the payload bytes after which an answer takes no further job.
pub(crate) const MAX_PAGE_JOBS: usize = 100;
pub(crate) const FULL_PAGE_BYTES: usize = 1 << 20;
pub(crate) const MAX_PAGE_QUEUES: usize = 1000;

/// Refuses new jobs well below the quota. Taking a job makes its row larger, which the host would refuse at the quota.
pub(crate) fn check_room(db: &Db) -> Result<()> {
    let space = db.usage();
    if space.used_bytes <= space.quota_bytes / 2 {
        return Ok(());
    }
    refuse(
        failure::FULL,
        "no more jobs fit: they take half of the quota",
    )
}

pub(crate) fn check(code: u32, what: &str, value: u64, range: RangeInclusive<u64>) -> Result<()> {
    if range.contains(&value) {
        return Ok(());
    }
    let (min, max) = range.into_inner();
    let message = format!("{what}: {value} is not from {min} to {max}");
    refuse(code, message)
}

pub(crate) fn check_name(what: &str, name: &str) -> Result<()> {
    let what = format!("bytes of the {what}");
    check(failure::BAD_NAME, &what, name.len() as u64, 1..=256)
}

pub(crate) fn check_time(what: &str, ms: u64, range: RangeInclusive<u64>) -> Result<()> {
    check(failure::BAD_TIME, what, ms, range)
}

/// Refuses a payload that common JSON parsers cannot read, such as the number 1e999. A worker could not parse an answer
/// that contains it, and so could not do the other jobs in that answer either.
pub(crate) fn check_payload(payload: &RawValue) -> Result<()> {
    let (code, bytes) = (failure::BAD_PAYLOAD, payload.get().len() as u64);
    check(code, "bytes of the payload", bytes, 1..=MAX_PAYLOAD_BYTES)?;
    // Nest the payload as deeply as an answer does, because parsers limit the depth.
    let answer = format!(r#"{{"jobs":[{{"payload":{payload}}}]}}"#);
    match serde_json::from_str::<Value>(&answer) {
        Ok(_) => Ok(()),
        Err(error) => {
            let message = format!("common parsers cannot read the payload: {error}");
            refuse(code, message)
        }
    }
}

/// Truncates an error message, which can be a long backtrace.
pub(crate) fn shortened(mut error: String) -> String {
    error.truncate(error.floor_char_boundary(MAX_ERROR_BYTES));
    error
}

/// The delay of the next try, unless the worker sets one.
pub(crate) fn backoff_ms(tried: u32) -> u64 {
    let doublings = tried.saturating_sub(1).min(12);
    (1000 << doublings).min(HOUR_MS)
}
