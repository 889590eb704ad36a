//! Live queries: queries that run again when a key that they have read is written.
//!
//! Every function here that takes the [`Machine`] runs under the machine's lock. A run registers its keys before that lock is
//! released, so no write can fall between the two. Commands only record the keys that they write. Matching these keys and
//! running the queries again happens in slices, between which the handle pauses.
//!
//! An end user or a visitor pays for the runs of a query that no other caller shares. While that *payer* is out of fuel, the
//! query is deferred, and delays no other query.

mod costs;
mod queries;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use rkv_types::{Failure, LogIndex};
use tokio::sync::{Notify, watch};

use crate::apply::{Machine, QueryError};
use crate::events::KeyRange;
use costs::Costs;
use queries::Queries;

/// The largest result of a live query, in bytes.
pub const MAX_LIVE_BYTES: usize = 1 << 20;

/// The most fuel of one run. Commands and other live queries wait while a query runs.
const MAX_FUEL: u64 = 200_000_000;

/// A slice starts no further run after this long.
const SLICE: Duration = Duration::from_millis(2);

/// New live queries are refused while reruns wait this long.
const BEHIND: Duration = Duration::from_secs(2);

/// A live query ends if its rerun has waited this long, so that its client does not take an old result for the current one.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// The subject of a live query. Subscribers of equal sources share their runs.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Source {
    /// A query of the module.
    Query {
        /// The user name that the module sees.
        caller: Option<Arc<str>>,
        /// The encoded query.
        message: Bytes,
    },
    /// Any change of the state. The result is the log index.
    AnyChange,
}

/// The result of a live query at one point of the log.
#[derive(Debug, Clone)]
pub struct LiveResult {
    /// The result reflects exactly the entries up to this index.
    pub index: LogIndex,
    /// The module's response or refusal.
    pub answer: Result<Bytes, Failure>,
}

/// Why a live query was refused, or has ended.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LiveError {
    /// The query has no answer.
    #[error(transparent)]
    Query(#[from] QueryError),
    /// The active module is not a service.
    #[error("the active module is not a service, so it has no live queries")]
    NoService,
    /// The result exceeds [`MAX_LIVE_BYTES`].
    #[error(
        "the result has {0} bytes, and a live query may return at most {MAX_LIVE_BYTES}: return a smaller page, or query without watch"
    )]
    TooLarge(usize),
    /// The query needs too much fuel.
    #[error(
        "the query has used {0} units of fuel, and a live query may use at most {MAX_FUEL}: read fewer rows, or query without watch"
    )]
    TooCostly(u64),
    /// The reruns do not fit into their share of the machine's time.
    #[error(
        "the live queries of this service change faster than this node can run them: use another node, or fewer or cheaper queries"
    )]
    Behind,
    /// The payer of the query is out of fuel, for this much longer.
    #[error(
        "this live query needs more fuel than one caller may use: try again later, or read fewer rows"
    )]
    Unpaid(Duration),
}

/// The id of an end user or a visitor. A service gives it the same results as the caller of the [`Source`].
pub(crate) type Payer = Option<Arc<str>>;

type Outcome = Result<LiveResult, LiveError>;

/// The live queries of one machine.
#[derive(Debug, Default)]
pub(crate) struct Live {
    queries: Mutex<Queries>,
    costs: Mutex<Costs>,
    /// Notified when there may be work for a slice.
    pub(crate) wake: Notify,
}

/// The totals of a machine's live queries on this node.
#[derive(Debug, Clone, Copy, Default)]
pub struct LiveTotals {
    /// The number of live queries that differ in their caller or their arguments.
    pub queries: usize,
    /// The time of all slices.
    pub time: Duration,
}

impl Live {
    /// Reports that the machine has changed.
    pub(crate) fn note_change(&self) {
        if self.totals().queries > 0 {
            self.wake.notify_one();
        }
    }

    pub(crate) fn totals(&self) -> LiveTotals {
        self.queries.lock().totals()
    }

    /// Whether there may be a live query. Does not wait for a slice.
    pub(crate) fn is_in_use(&self) -> bool {
        let queries = self.queries.try_lock();
        queries.is_none_or(|queries| queries.totals().queries > 0)
    }

    /// Fails while reruns are late.
    pub(crate) fn expect_room(&self) -> Result<(), LiveError> {
        let late_at = self.queries.lock().late_at;
        if late_at.is_some_and(|at| at.elapsed() < BEHIND) {
            return Err(LiveError::Behind);
        }
        Ok(())
    }

    /// Runs a query for a new subscriber. The machine has applied the log up to `index`.
    pub(crate) fn subscribe(
        self: &Arc<Self>,
        machine: &mut Machine,
        index: LogIndex,
        source: Source,
        payer: Payer,
    ) -> Result<LiveQuery, LiveError> {
        self.queries.lock().match_writes(machine);
        let run = run(machine, index, &source, &payer, &self.costs);
        let subscribed = self.queries.lock().subscribe(source, payer, run);
        // The writes may have made other queries stale.
        self.note_change();
        let (id, mut outcomes) = subscribed?;
        outcomes.mark_changed();
        Ok(LiveQuery {
            live: Arc::clone(self),
            id,
            outcomes,
        })
    }

    /// When the next deferred query is due.
    pub(crate) fn due_at(&self) -> Option<Instant> {
        self.queries.lock().due_at()
    }

    /// Runs stale queries again, for one slice.
    pub(crate) fn rerun(&self, machine: &mut Machine, index: LogIndex) {
        let (started, calls) = (Instant::now(), machine.calls().unwrap_or_default());
        self.queries.lock().match_writes(machine);
        // The list is not locked during a run, because subscribers lock it on threads of the runtime.
        let next = || {
            self.queries
                .lock()
                .next_stale(|payer, message| calls.wait(payer, message))
        };
        while let Some((id, source, payer)) = next() {
            let run = run(machine, index, &source, &payer, &self.costs);
            self.queries.lock().finish(id, run);
            if started.elapsed() >= SLICE {
                self.wake.notify_one();
                break;
            }
        }
        self.queries.lock().time += started.elapsed();
    }

    /// Ends all live queries.
    pub(crate) fn close(&self) {
        *self.queries.lock() = Queries::default();
    }
}

/// One run of a live query.
struct Run {
    outcome: Outcome,
    reads: Vec<KeyRange>,
    fuel: u64,
}

fn run(
    machine: &mut Machine,
    index: LogIndex,
    source: &Source,
    payer: &Payer,
    costs: &Mutex<Costs>,
) -> Run {
    let before = machine.usage().fuel_burnt;
    let (answer, reads) = match source {
        // Another kind of module could take the message for a request that the caller has no right to.
        _ if !machine.meta.has_tables() => (Err(LiveError::NoService), Vec::new()),
        Source::Query { caller, message } => {
            let caller = payer.as_deref().or(caller.as_deref());
            let (answer, reads) = machine.trace(caller, message);
            (answer.map_err(LiveError::from), reads)
        }
        Source::AnyChange => (Ok(index.to_string().into()), vec![KeyRange::prefix("")]),
    };
    let fuel = machine.usage().fuel_burnt.saturating_sub(before);
    if let (Source::Query { message, .. }, Some(active)) = (source, &machine.meta.active) {
        let (module, bytes) = (active.module, answer.as_ref().map_or(0, Bytes::len));
        let warning = costs.lock().warning(module, message, fuel, bytes);
        if let Some(warning) = warning {
            let messages = machine.context.catalog.stores.registry.messages();
            messages.add(module, "warn", &warning);
            tracing::warn!(target: "rkv::module", %module, "{warning}");
        }
    }
    let answer = match answer {
        Ok(bytes) if bytes.len() > MAX_LIVE_BYTES => Err(LiveError::TooLarge(bytes.len())),
        Ok(_) | Err(LiveError::Query(QueryError::Refused(_))) if fuel > MAX_FUEL => {
            Err(LiveError::TooCostly(fuel))
        }
        Ok(bytes) => Ok(Ok(bytes)),
        Err(LiveError::Query(QueryError::Refused(failure))) => Ok(Err(failure)),
        Err(error) => Err(error),
    };
    let outcome = answer.map(|answer| LiveResult { index, answer });
    Run {
        outcome,
        reads,
        fuel,
    }
}

/// One subscriber of a live query. Only the newest result is kept for it.
#[derive(Debug)]
pub struct LiveQuery {
    live: Arc<Live>,
    id: u64,
    outcomes: watch::Receiver<Outcome>,
}

impl LiveQuery {
    /// Returns the current result at the first call, and then waits for a change. Cancel safe.
    ///
    /// # Errors
    /// If the live query has ended.
    pub async fn next(&mut self) -> Outcome {
        let ended =
            |_| QueryError::Stopped("it was removed, or this node is shutting down".to_owned());
        self.outcomes.changed().await.map_err(ended)?;
        self.outcomes.borrow_and_update().clone()
    }
}

impl Drop for LiveQuery {
    fn drop(&mut self) {
        self.live.queries.lock().unsubscribe(self.id);
    }
}
