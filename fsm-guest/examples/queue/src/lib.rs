//! A job queue with the protocol `rkv:queue@1`: priorities, delays, retries and dead letters.
//!
//! Commands and queries are the functions of [`Queues`]. A worker takes jobs for a while,
//! and marks them done. If it is silent for longer, or fails, the job is ready again, until its
//! tries are used up: then it is a dead letter. So each job is done at least once. Who takes it gets
//! a token, and one whose time is over can no longer mark it done.
//!
//! Times are measured with the steady clock, so a wall clock that jumps ends none of them. That
//! clock stands still while the cluster cannot apply commands.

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
