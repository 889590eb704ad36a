//! A job queue with the protocol `rkv:queue@1`: priorities, delays, retries and dead letters.
//!
//! Commands and queries are the functions of [`Queues`]. A worker takes a job for a limited time, and marks it done. If
//! the time runs out or the worker reports a failure, the job becomes ready again. After its last try it becomes a dead
//! letter. So each job is done at least once. Each `take` returns a new token, and an earlier token can no longer mark
//! the job done.
//!
//! Times use the steady clock, so a jump of the wall clock causes no timeouts. The steady clock stands still while the
//! cluster cannot apply commands.

mod job;
mod jobs;
mod limits;
mod message;
mod queues;

pub use message::{
    Add, Added, Command, Counts, Done, Extend, Fail, JobView, Page, QueueEvent, State, Status,
    Take, failure,
};
pub use queues::Queues;
