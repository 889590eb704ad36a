//! Commands, queries and their results.

use serde::{Deserialize, Serialize};

/// A command.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// `{"take":{"key":"alice","n":1,"capacity":10,"refill_per_second":0.5}}` takes `n` tokens, or
    /// none if there are fewer. Returns [`Taken`].
    Take(Take),
}

/// A request for tokens.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Take {
    /// The key to limit, from 1 to 256 bytes. A new key has a full bucket.
    pub key: String,
    /// The number of tokens, from 1 to `capacity`. Default: 1.
    #[serde(default = "one")]
    pub n: u64,
    /// The capacity of the bucket, from 1 to 1,000,000,000.
    pub capacity: u64,
    /// The refill rate from now on, from 0.001 to 1,000,000, rounded to thousandths.
    pub refill_per_second: f64,
}

fn one() -> u64 {
    1
}

/// The result of a request: `{"allowed":true,"remaining":9,"retry_after_ms":0}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Taken {
    /// Whether the tokens were taken.
    pub allowed: bool,
    /// The number of whole tokens that are left.
    pub remaining: u64,
    /// Time in ms until the tokens are available if no other request takes any. 0 if they were
    /// taken.
    pub retry_after_ms: u64,
}

/// A query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Query {
    /// `{"peek":{"key":"alice","capacity":10}}` returns the content of a bucket as [`Peeked`].
    Peek {
        /// Any key.
        key: String,
        /// The capacity of the bucket, as in [`Take`].
        capacity: u64,
    },
}

/// The content of a bucket at the newest log entry: `{"remaining":9,"full_after_ms":2000}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peeked {
    /// The number of whole tokens in the bucket.
    pub remaining: u64,
    /// Time in ms until the bucket is full if no request takes tokens. 0 if it is full.
    pub full_after_ms: u64,
}

/// The data of the event for a request over its limit: `{"key":"alice","retry_after_ms":2000}`. The
/// key of the event is the limited key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limited {
    /// The limited key.
    pub key: String,
    /// As in [`Taken`].
    pub retry_after_ms: u64,
}

/// Failure codes, besides those of [`rkv_fsm::failure`].
pub mod failure {
    use rkv_fsm::failure::FIRST_OWN;

    /// The key is empty or longer than 256 bytes.
    pub const BAD_KEY: u32 = FIRST_OWN;
    /// The capacity is out of range.
    pub const BAD_CAPACITY: u32 = FIRST_OWN + 1;
    /// The refill rate is out of range.
    pub const BAD_REFILL: u32 = FIRST_OWN + 2;
    /// The number of tokens is 0 or higher than the capacity.
    pub const BAD_NUMBER: u32 = FIRST_OWN + 3;
}
