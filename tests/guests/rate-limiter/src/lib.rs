//! A rate limiter with the protocol `rkv:rate-limiter@1`: token buckets.
//!
//! Commands and queries are the JSON of [`Command`] and [`Query`]. Each request contains its limit,
//! so there is nothing to configure. Full buckets are removed, so only keys in use need memory.
//!
//! Buckets refill by the steady clock, so a wall clock that jumps does not fill them.
//!
//! A request over the limit gets an ordinary reply with the time until a retry can succeed. Errors
//! are for invalid requests.

mod bucket;
mod limiter;
mod message;

pub use limiter::RateLimiter;
pub use message::{Command, Limited, Peeked, Query, Take, Taken, failure};

rkv_fsm::export!(RateLimiter);
