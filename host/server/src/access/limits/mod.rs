//! Charges each cost to the end user, or to the visitors at the address, that causes it. Users of the cluster pass every check.
//!
//! | cost | charged by | beyond the share |
//! | --- | --- | --- |
//! | a request, with the bytes of its body and response | [`Limits::admit`], [`Limits::count_bytes`] | 429 |
//! | a call in progress, with the memory of its body | [`Limits::enter`], [`Limits::turn`] | 429 |
//! | fuel, also of the runs of a live query | the machine, through [`rkv_raft::Accounts`] | 429 for that function |
//! | a live query or a socket, with the memory of its results | [`Limits::hold`], [`Limits::grow`] | 429 |
//! | a message on a socket | [`Limits::count_message`] | the next one is read later |
//! | a refused request, also one with bad credentials | [`Limits::pace_refusal`] | the answer comes later |

mod account;
mod fuel;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rkv_metrics::Page;
use rkv_raft::MAX_LIVE_BYTES;
use rkv_types::config::RequestLimits;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use super::Caller;
use crate::request::Problem;
use crate::request::body::{Budget, MAX_BODIES_BYTES};
use account::{Account, Shares};

/// A higher rate is as good as none.
const MAX_RATE: usize = 10_000_000;

/// A caller may use the share of this time at once.
const BURST: Duration = Duration::from_secs(5);

const MAX_DEBT: Duration = Duration::from_secs(5 * 60);

/// The fuel per second for each request per second. At the default rate, that is about a twentieth of a machine's time.
const FUEL_PER_REQUEST: u64 = 4_000_000;
/// A lower rate does not lower the fuel, because single calls need as much.
const LEAST_FUEL_RATE: usize = 100;

/// This many bytes of a body count as a further request. The body of a command goes into the log, even if it is refused.
const BODY_BYTES_PER_REQUEST: usize = 32 << 10;

/// A machine remembers 8 MiB of responses, each of up to 16 KiB, for the retries of all callers. At the plain rate, one burst
/// would displace them all. So this many bytes of a response count as a further request.
const RESPONSE_BYTES_PER_REQUEST: usize = 512;
const MAX_REMEMBERED_BYTES: usize = 16 << 10;

/// This many bytes of a message count as a further message.
const BYTES_PER_MESSAGE: usize = 4 << 10;

/// A client that ignores `Retry-After` sends its next request as soon as it is refused, and refusing it would take as much of
/// the processors as serving all others. So the refusals of this time are free, and further ones wait at most as long.
const REFUSAL_DELAY: Duration = Duration::from_secs(1);

const MAX_ACCOUNTS: usize = 100_000;

/// How often idle accounts are dropped.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
enum Limit {
    Rate,
    Calls,
    Fuel,
    Live,
    Callers,
    Bodies,
}

/// In the order of [`Limit`].
const LABELS: [&str; 6] = ["rate", "calls", "fuel", "live", "callers", "bodies"];

#[derive(Debug)]
struct Accounts {
    by_id: HashMap<String, Arc<Account>>,
    swept_at: Instant,
}

/// A call in progress, which counts for its caller until this is dropped.
#[derive(Debug)]
pub(crate) struct Entered {
    account: Arc<Account>,
    _permit: OwnedSemaphorePermit,
}

/// A live query or a socket, which counts for its caller until this is dropped.
#[derive(Debug)]
pub(crate) struct Held {
    account: Arc<Account>,
    _permit: OwnedSemaphorePermit,
    memory: Option<OwnedSemaphorePermit>,
}

#[derive(Debug)]
pub(crate) struct Limits {
    /// Requests per second.
    rate: usize,
    /// How long a call waits for its turn.
    patience: Duration,
    shares: Shares,
    /// All end users and visitors together leave half of the memory for bodies to the users of the cluster.
    body_bytes: Arc<Semaphore>,
    accounts: Mutex<Accounts>,
    refusals: [AtomicU64; LABELS.len()],
}

impl Limits {
    pub(super) fn new(limits: &RequestLimits) -> Self {
        let (rate, patience) = (limits.max_caller_rate, limits.request_timeout);
        Self::with(
            rate,
            patience,
            limits.max_body_bytes,
            limits.max_answer_bytes,
        )
    }

    fn with(
        rate: usize,
        patience: Duration,
        max_body_bytes: usize,
        max_answer_bytes: usize,
    ) -> Self {
        let rate = rate.clamp(1, MAX_RATE);
        Self {
            rate,
            patience,
            shares: Shares {
                calls: rate * 3,
                running: rate.div_ceil(50),
                body_bytes: max_body_bytes.max(MAX_BODIES_BYTES / 32),
                live: rate * 10,
                live_bytes: (max_answer_bytes / 4).max(2 * MAX_LIVE_BYTES),
            },
            body_bytes: Arc::new(Semaphore::new(MAX_BODIES_BYTES / 2)),
            accounts: Mutex::new(Accounts {
                by_id: HashMap::new(),
                swept_at: Instant::now(),
            }),
            refusals: Default::default(),
        }
    }

    /// Counts a request.
    pub(crate) fn admit(&self, caller: &Caller) -> Result<(), Problem> {
        let Some(account) = self.account(caller)? else {
            return Ok(());
        };
        let added = account.requests.try_add(self.time_of(1), BURST);
        added.map_err(|wait| self.refuse(Limit::Rate, wait))
    }

    /// Counts the body of a call, and the response to a command.
    pub(crate) fn count_bytes(&self, call: &Entered, body: usize, response: usize) {
        let requests = body / BODY_BYTES_PER_REQUEST
            + response.min(MAX_REMEMBERED_BYTES) / RESPONSE_BYTES_PER_REQUEST;
        call.account.requests.add(self.time_of(requests), MAX_DEBT);
    }

    /// Counts a message on a socket. Returns how long the socket must wait before it reads the next one.
    pub(crate) fn count_message(&self, caller: &Caller, bytes: usize) -> Duration {
        // A live query takes two messages: one to begin it, and one to end it.
        let cost = self.time_of(1 + bytes / BYTES_PER_MESSAGE) / 2;
        let account = self.account(caller).ok().flatten();
        let debt = account.map(|account| account.messages.add(cost, MAX_DEBT));
        debt.unwrap_or_default().saturating_sub(BURST)
    }

    /// Counts a refusal, and waits if this caller gets refusals faster than the rate.
    pub(crate) async fn pace_refusal(&self, caller: &Caller) {
        let account = self.account(caller).ok().flatten();
        let debt = account.map(|account| account.refusals.add(self.time_of(1), 2 * REFUSAL_DELAY));
        if let Some(delay) = debt.filter(|debt| *debt > REFUSAL_DELAY) {
            sleep(delay.saturating_sub(REFUSAL_DELAY)).await;
        }
    }

    /// Begins a call, before its body is read.
    pub(crate) fn enter(
        &self,
        caller: &Caller,
        function: &str,
    ) -> Result<Option<Entered>, Problem> {
        let Some(account) = self.account(caller)? else {
            return Ok(None);
        };
        self.expect_fuel(&account, function)?;
        let permit = Arc::clone(&account.calls).try_acquire_owned();
        Ok(Some(Entered {
            _permit: permit.map_err(|_| self.refuse(Limit::Calls, Duration::ZERO))?,
            account,
        }))
    }

    /// The memory that the body of a call may take.
    pub(crate) fn budget(&self, call: &Entered) -> Budget<'_> {
        Budget {
            pools: [&call.account.body_bytes, &self.body_bytes].map(Arc::clone),
            refusal: Box::new(|| self.refuse(Limit::Bodies, Duration::ZERO)),
        }
    }

    /// Waits until a call may run. It keeps its turn until the permit is dropped.
    pub(crate) async fn turn(
        &self,
        call: &Entered,
        function: &str,
    ) -> Result<OwnedSemaphorePermit, Problem> {
        let running = Arc::clone(&call.account.running).acquire_owned();
        let running = timeout(self.patience, running).await;
        self.expect_fuel(&call.account, function)?;
        let running = running.ok().and_then(Result::ok);
        running.ok_or_else(|| self.refuse(Limit::Calls, Duration::ZERO))
    }

    /// Counts a live query or a socket.
    pub(crate) fn hold(&self, caller: &Caller) -> Result<Option<Held>, Problem> {
        let Some(account) = self.account(caller)? else {
            return Ok(None);
        };
        let permit = Arc::clone(&account.live).try_acquire_owned();
        Ok(Some(Held {
            _permit: permit.map_err(|_| self.refuse(Limit::Live, Duration::ZERO))?,
            account,
            memory: None,
        }))
    }

    /// Lets a live query count with at least this much memory.
    pub(crate) fn grow(&self, held: &mut Held, bytes: usize) -> Result<(), Problem> {
        let known = held
            .memory
            .as_ref()
            .map_or(0, |memory| memory.num_permits());
        let more = u32::try_from(bytes.saturating_sub(known)).unwrap_or(u32::MAX);
        let more = Arc::clone(&held.account.live_bytes).try_acquire_many_owned(more);
        let more = more.map_err(|_| self.refuse(Limit::Live, Duration::ZERO))?;
        match &mut held.memory {
            Some(memory) => memory.merge(more),
            None => held.memory = Some(more),
        }
        Ok(())
    }

    pub(crate) fn measure(&self, page: &mut Page) {
        let rows = LABELS.iter().zip(&self.refusals);
        page.counters(
            "rkv_caller_refusals_total",
            "Requests of end users and visitors that a limit for each caller has refused.",
            rows.map(|(limit, count)| ([("limit", limit)], count.load(Ordering::Relaxed) as f64)),
        );
    }

    fn time_of(&self, requests: usize) -> Duration {
        Duration::from_secs(requests as u64) / self.rate as u32
    }

    fn expect_fuel(&self, account: &Account, function: &str) -> Result<(), Problem> {
        let wait = account.fuel.lock().wait(function);
        if wait.is_zero() {
            return Ok(());
        }
        Err(self.refuse(Limit::Fuel, wait))
    }

    /// `None` for a caller without limits.
    fn account(&self, caller: &Caller) -> Result<Option<Arc<Account>>, Problem> {
        let Some(outsider) = caller.outsider() else {
            return Ok(None);
        };
        let mut accounts = self.accounts.lock();
        if let Some(account) = accounts.by_id.get(outsider.id()) {
            return Ok(Some(Arc::clone(account)));
        }
        let now = Instant::now();
        if now >= accounts.swept_at + SWEEP_INTERVAL {
            accounts.swept_at = now;
            (accounts.by_id)
                .retain(|_, account| Arc::strong_count(account) > 1 || !account.is_paid(now));
        }
        if accounts.by_id.len() >= MAX_ACCOUNTS {
            return Err(self.refuse(Limit::Callers, SWEEP_INTERVAL));
        }
        let account = Arc::new(Account::new(&self.shares));
        let id = outsider.id().to_owned();
        accounts.by_id.insert(id, Arc::clone(&account));
        Ok(Some(account))
    }

    fn known(&self, id: &str) -> Option<Arc<Account>> {
        self.accounts.lock().by_id.get(id).cloned()
    }

    fn refuse(&self, limit: Limit, wait: Duration) -> Problem {
        self.refusals[limit as usize].fetch_add(1, Ordering::Relaxed);
        let reason = match limit {
            Limit::Rate => "this caller sends more requests or bytes than --max-caller-rate allows",
            Limit::Calls => "this caller has too many calls in progress",
            Limit::Fuel => "this function has used more fuel than one caller may use",
            Limit::Live => {
                "the live queries of this caller are too many or too large, so close some"
            }
            Limit::Callers => "this node serves too many callers",
            Limit::Bodies => "too many large requests are on their way",
        };
        Problem::rate_limited(reason, wait)
    }
}

/// Every node applies every command. Only a node that the caller is using has an account for it.
impl rkv_raft::Accounts for Limits {
    fn charge(&self, caller: &str, function: &str, fuel: u64) {
        let per_second = FUEL_PER_REQUEST * self.rate.max(LEAST_FUEL_RATE) as u64;
        let cost = Duration::from_secs_f64(fuel as f64 / per_second as f64);
        if let Some(account) = self.known(caller) {
            account.fuel.lock().add(function, cost);
        }
    }

    fn wait(&self, caller: &str, function: &str) -> Duration {
        let wait = self
            .known(caller)
            .map(|account| account.fuel.lock().wait(function));
        wait.unwrap_or_default()
    }
}
