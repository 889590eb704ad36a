//! Commands, queries and their results.

use rkv_tables::data;
use serde_json::value::RawValue;

use crate::limits::FULL_PAGE_BYTES;

/// A command, for clients in Rust.
#[data]
#[derive(Debug, Clone)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Command {
    /// `{"add":{"payload":{"to":"ann"}}}` adds a job. Returns [`Added`].
    Add(Add),
    /// `{"take":{"worker":"worker-1"}}` takes the next jobs of a queue. Returns a [`Page`].
    Take(Take),
    /// `{"extend":{"id":"#17","token":18}}` keeps a job for longer. Returns its [`Status`], as all
    /// that follow.
    Extend(Extend),
    /// `{"done":{"id":"#17","token":18}}` ends a job.
    Done(Done),
    /// `{"fail":{"id":"#17","token":18,"error":"no route"}}` gives a job back.
    Fail(Fail),
    /// `{"requeue":{"id":"#17"}}` makes a dead letter ready again, with all its tries.
    Requeue {
        /// The id of a dead letter.
        id: String,
    },
    /// `{"delete":{"id":"#17"}}` deletes a job that no worker has, such as a dead letter.
    Delete {
        /// The id of a job.
        id: String,
    },
}

/// A new job.
#[data]
#[derive(Debug, Clone)]
#[serde(deny_unknown_fields)]
pub struct Add {
    /// Any JSON value of at most 256 KiB. Workers get the same text.
    pub payload: Box<RawValue>,
    /// From 1 to 256 bytes. Default: `default`.
    #[serde(default = "default_queue")]
    pub queue: String,
    /// A name for the job, from 1 to 256 bytes, without `#` at the beginning. While the job exists,
    /// and for ten minutes after it is done, the same name adds nothing.
    #[serde(default)]
    pub id: Option<String>,
    /// Jobs with a higher priority are taken first. Default: 0.
    #[serde(default)]
    pub priority: i32,
    /// Time in ms until the job is ready, at most a year. Default: 0.
    #[serde(default)]
    pub delay_ms: u64,
    /// How often the job can be taken before it is a dead letter, from 1 to 1000. Default: 5.
    #[serde(default = "default_tries")]
    pub tries: u32,
}

/// A request for jobs.
#[data]
#[derive(Debug, Clone, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct Take {
    /// The queue. Default: `default`.
    #[serde(default = "default_queue")]
    pub queue: String,
    /// Who takes them, for people who look at the queue. From 1 to 256 bytes.
    pub worker: String,
    /// The highest number of jobs, from 1 to 100. Default: 1.
    #[serde(default = "default_n")]
    pub n: u64,
    /// Time in ms after which another worker can take them, at most a day. Default: 30,000.
    #[serde(default = "default_visible_after_ms")]
    pub visible_after_ms: u64,
}

/// Keeps a job for longer.
#[data]
#[derive(Debug, Clone, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct Extend {
    /// The id of the job.
    pub id: String,
    /// The token with which it was taken.
    pub token: u64,
    /// Time from now on, as in [`Take`].
    #[serde(default = "default_visible_after_ms")]
    pub visible_after_ms: u64,
}

/// Ends a job.
#[data]
#[derive(Debug, Clone, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct Done {
    /// The id of the job.
    pub id: String,
    /// The token with which it was taken.
    pub token: u64,
}

/// Gives a job back.
#[data]
#[derive(Debug, Clone, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct Fail {
    /// The id of the job.
    pub id: String,
    /// The token with which it was taken.
    pub token: u64,
    /// Why it failed. The first 1024 bytes are kept.
    pub error: String,
    /// Time in ms until the next try, at most a year. Default: a second after the first try, and
    /// twice as long after each further one, up to an hour.
    #[serde(default)]
    pub delay_ms: Option<u64>,
}

pub(crate) fn default_queue() -> String {
    "default".to_owned()
}

fn default_tries() -> u32 {
    5
}

fn default_n() -> u64 {
    1
}

fn default_visible_after_ms() -> u64 {
    30_000
}

/// Where a job is now: `{"id":"#17","state":"delayed","ready_after_ms":2000}`.
#[data]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The id of the job: its own, or `#` and a number.
    pub id: String,
    /// Its state.
    pub state: State,
    /// Time in ms until the job is ready, for one that is delayed or taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_after_ms: Option<u64>,
}

/// The state of a job.
#[data]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// It can be taken.
    Ready,
    /// It will be ready later.
    Delayed,
    /// A worker has it.
    Taken,
    /// Its tries are used up.
    Dead,
    /// It is done.
    Done,
    /// It was deleted.
    Deleted,
}

impl State {
    pub(crate) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// The result of adding: `{"added":true,"id":"#17","state":"ready"}`.
#[data]
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(deprecated, reason = "a result is not stored")]
pub struct Added {
    /// Whether the job is new. Otherwise the rest tells of the one that has its id.
    pub added: bool,
    /// The job.
    #[serde(flatten)]
    pub job: Status,
}

/// The number of jobs of a queue: `{"ready":2,"delayed":0,"taken":1,"dead":0}`.
#[data]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Those that can be taken.
    pub ready: usize,
    /// Those that will be ready later.
    pub delayed: usize,
    /// Those that workers have.
    pub taken: usize,
    /// Dead letters.
    pub dead: usize,
}

/// A job: `{"id":"#17","queue":"mail","state":"taken","ready_after_ms":30000,"token":18,
/// "worker":"worker-1","priority":0,"tried":1,"tries":5,"error":"","payload":{"to":"ann"}}`.
#[data]
#[derive(Debug, Clone)]
pub struct JobView {
    /// The id of the job.
    pub id: String,
    /// Its queue.
    pub queue: String,
    /// Its state.
    pub state: State,
    /// As in [`Status`], at the newest log entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_after_ms: Option<u64>,
    /// Proves that the worker has the job. Who takes it later has a higher one.
    /// 0 before the first try.
    pub token: u64,
    /// Who took it last. Empty before the first try.
    pub worker: String,
    /// Its priority.
    pub priority: i32,
    /// How often it was taken.
    pub tried: u32,
    /// How often it can be taken.
    pub tries: u32,
    /// Why the last try failed. Empty if none did.
    pub error: String,
    /// As it was added, or `null` after the job is done.
    pub payload: Box<RawValue>,
}

/// Jobs that were taken, or dead letters. At most 100, and about 1 MiB of payloads.
#[data]
#[derive(Debug, Clone, Default)]
pub struct Page {
    /// In the order in which they are taken, or were added.
    pub jobs: Vec<JobView>,
    /// Where the next page of dead letters begins. Missing at the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
}

impl Page {
    pub(crate) fn is_full(&self, max_jobs: usize) -> bool {
        let payloads = self.jobs.iter().map(|job| job.payload.get().len());
        self.jobs.len() >= max_jobs || payloads.sum::<usize>() >= FULL_PAGE_BYTES
    }
}

/// The data of an event: `{"event":"dead","queue":"mail","id":"#17","error":"no route"}`. The key
/// has the queue and the event: `mail/dead`.
#[data]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueEvent {
    /// `ready`: no job of the queue was ready, and this one is now. `dead`: this job is a dead letter
    /// now.
    pub event: State,
    /// The name of the queue.
    pub queue: String,
    /// The id of the job.
    pub id: String,
    /// Why its last try failed. Empty if none did.
    pub error: String,
}

/// Failure codes, besides those of [`rkv_tables::failure`].
pub mod failure {
    use rkv_tables::failure::FIRST_OWN;

    /// There is no such job.
    pub const NO_JOB: u32 = FIRST_OWN;
    /// The job is not taken with this token: its time was over, or it is done or was given back.
    pub const LOST: u32 = FIRST_OWN + 1;
    /// The state of the job does not allow this. The message contains the state.
    pub const WRONG_STATE: u32 = FIRST_OWN + 2;
    /// A name is empty or longer than 256 bytes, or an id begins with `#`.
    pub const BAD_NAME: u32 = FIRST_OWN + 3;
    /// A time is out of range.
    pub const BAD_TIME: u32 = FIRST_OWN + 4;
    /// The number of jobs or of tries is out of range.
    pub const BAD_NUMBER: u32 = FIRST_OWN + 5;
    /// The payload is larger than 256 KiB, or common parsers cannot read it.
    pub const BAD_PAYLOAD: u32 = FIRST_OWN + 6;
    /// No more jobs fit.
    pub const FULL: u32 = FIRST_OWN + 7;
}
