//! What one end user, or the visitors at one address, may use of this node. Users of the cluster pass every check.
//!
//! All limits are multiples of one rate. The fuel of a call is not known here, and its duration includes the wait for the
//! calls of others. So only calls that have exhausted a limit of their module are charged with their duration.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rkv_metrics::Page;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use super::Caller;
use crate::request::Problem;

/// A higher rate is as good as none.
const MAX_RATE: usize = 10_000_000;

/// A caller may send the requests of this time at once.
const BURST: Duration = Duration::from_secs(5);

/// After a call that has exhausted its module, the caller is refused for this many times the call's duration.
const PAUSE_FACTOR: u32 = 20;
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(5 * 60);

/// A machine remembers 8 MiB of responses, each of up to 16 KiB, for the retries of all callers. At the plain rate, one burst
/// would displace them all. So this many bytes of a response count as a further request.
const BYTES_PER_REQUEST: usize = 512;
const MAX_REMEMBERED_BYTES: usize = 16 << 10;

/// A client that ignores `Retry-After` sends its next request as soon as it is refused. Without this delay, refusing it takes
/// as much of the processors as serving all others.
const REFUSAL_DELAY: Duration = Duration::from_millis(20);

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
}

/// In the order of [`Limit`].
const LABELS: [&str; 5] = ["rate", "calls", "fuel", "live", "callers"];

#[derive(Debug)]
struct Account {
    /// When the rate will have paid for all requests so far.
    paid_at: Mutex<Instant>,
    paused_until: Mutex<Instant>,
    /// Calls that run or wait.
    calls: Arc<Semaphore>,
    /// Few calls run at once, because a call cannot be stopped when the one before it turns out to be an endless loop.
    running: Arc<Semaphore>,
    live: Arc<Semaphore>,
}

#[derive(Debug)]
struct Accounts {
    by_id: HashMap<String, Arc<Account>>,
    swept_at: Instant,
}

/// The permission to run one call.
#[derive(Debug)]
pub(crate) struct Turn {
    account: Arc<Account>,
    started: Instant,
    _permits: [OwnedSemaphorePermit; 2],
}

impl Turn {
    /// Pauses the caller, because this call has exhausted a limit of its module.
    pub(crate) fn charge(&self) {
        let pause = (self.started.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE);
        let mut until = self.account.paused_until.lock();
        *until = Instant::now().max(*until) + pause;
    }
}

/// A live query or a socket, which counts for its caller until this is dropped.
#[derive(Debug)]
pub(crate) struct Held {
    _account: Arc<Account>,
    _permit: OwnedSemaphorePermit,
}

#[derive(Debug)]
pub(crate) struct Limits {
    /// Requests per second.
    rate: usize,
    /// How long a call waits for its turn.
    patience: Duration,
    accounts: Mutex<Accounts>,
    refusals: [AtomicU64; LABELS.len()],
}

impl Limits {
    pub(super) fn new(rate: usize, patience: Duration) -> Self {
        Self {
            rate: rate.clamp(1, MAX_RATE),
            patience,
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
        self.expect_unpaused(&account)?;
        let (now, mut paid_at) = (Instant::now(), account.paid_at.lock());
        let next = now.max(*paid_at) + self.time_of(1);
        if next > now + BURST {
            return Err(self.refuse(Limit::Rate, next - (now + BURST)));
        }
        *paid_at = next;
        Ok(())
    }

    /// Like [`Self::admit`], but delays a refusal. Not for a socket, whose other live queries would wait too.
    pub(crate) async fn admit_paced(&self, caller: &Caller) -> Result<(), Problem> {
        let admitted = self.admit(caller);
        if admitted.is_err() {
            sleep(REFUSAL_DELAY).await;
        }
        admitted
    }

    /// Counts the response to a command.
    pub(crate) fn count_response(&self, caller: &Caller, bytes: usize) {
        self.count(caller, bytes.min(MAX_REMEMBERED_BYTES) / BYTES_PER_REQUEST);
    }

    /// Counts requests that are not refused.
    pub(crate) fn count(&self, caller: &Caller, requests: usize) {
        if requests > 0
            && let Ok(Some(account)) = self.account(caller)
        {
            let mut paid_at = account.paid_at.lock();
            let now = Instant::now();
            *paid_at = (now.max(*paid_at) + self.time_of(requests)).min(now + MAX_PAUSE);
        }
    }

    /// Waits until the caller may run another call.
    pub(crate) async fn turn(&self, caller: &Caller) -> Result<Option<Turn>, Problem> {
        let Some(account) = self.account(caller)? else {
            return Ok(None);
        };
        let busy = || self.refuse(Limit::Calls, Duration::ZERO);
        let call = Arc::clone(&account.calls).try_acquire_owned();
        let call = call.map_err(|_| busy())?;
        let running = timeout(self.patience, Arc::clone(&account.running).acquire_owned()).await;
        self.expect_unpaused(&account)?;
        let running = running.ok().and_then(Result::ok).ok_or_else(busy)?;
        Ok(Some(Turn {
            account,
            started: Instant::now(),
            _permits: [call, running],
        }))
    }

    /// Counts a live query or a socket.
    pub(crate) fn hold(&self, caller: &Caller) -> Result<Option<Held>, Problem> {
        let Some(account) = self.account(caller)? else {
            return Ok(None);
        };
        let permit = Arc::clone(&account.live).try_acquire_owned();
        Ok(Some(Held {
            _permit: permit.map_err(|_| self.refuse(Limit::Live, Duration::ZERO))?,
            _account: account,
        }))
    }

    pub(crate) fn measure(&self, page: &mut Page) {
        let labels = LABELS.map(|it| [("limit", it)]);
        let rows = labels.iter().zip(&self.refusals);
        page.counters(
            "rkv_caller_refusals_total",
            "Requests of end users and visitors that a limit for each caller has refused.",
            rows.map(|(labels, count)| (&labels[..], count.load(Ordering::Relaxed) as f64)),
        );
    }

    fn time_of(&self, requests: usize) -> Duration {
        Duration::from_secs(requests as u64) / self.rate as u32
    }

    fn expect_unpaused(&self, account: &Account) -> Result<(), Problem> {
        let until = *account.paused_until.lock();
        let left = until.saturating_duration_since(Instant::now());
        match left.is_zero() {
            true => Ok(()),
            false => Err(self.refuse(Limit::Fuel, left)),
        }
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
            accounts.by_id.retain(|_, it| {
                Arc::strong_count(it) > 1
                    || *it.paid_at.lock() > now
                    || *it.paused_until.lock() > now
            });
        }
        if accounts.by_id.len() >= MAX_ACCOUNTS {
            return Err(self.refuse(Limit::Callers, SWEEP_INTERVAL));
        }
        let permits = |count: usize| Arc::new(Semaphore::new(count));
        let account = Arc::new(Account {
            paid_at: Mutex::new(now),
            paused_until: Mutex::new(now),
            calls: permits(self.rate * 3),
            running: permits(self.rate.div_ceil(50)),
            live: permits(self.rate * 10),
        });
        let id = outsider.id().to_owned();
        accounts.by_id.insert(id, Arc::clone(&account));
        Ok(Some(account))
    }

    fn refuse(&self, limit: Limit, wait: Duration) -> Problem {
        self.refusals[limit as usize].fetch_add(1, Ordering::Relaxed);
        let reason = match limit {
            Limit::Rate => "this caller sends more requests than --max-caller-rate allows",
            Limit::Calls => "this caller has too many calls in progress",
            Limit::Fuel => "a call of this caller has run out of fuel or memory",
            Limit::Live => "this caller has too many live queries, so close some",
            Limit::Callers => "this node serves too many callers",
        };
        Problem::rate_limited(reason, wait)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::pin::pin;

    use tokio::time::advance;

    use super::*;

    fn visitor(number: usize) -> Caller {
        Caller::visitor(Ipv4Addr::from_bits(number as u32).into())
    }

    fn limits() -> Limits {
        Limits::new(100, Duration::from_secs(5))
    }

    /// How many of 1,000 requests pass.
    fn admitted(limits: &Limits, caller: &Caller) -> usize {
        (0..1_000).filter(|_| limits.admit(caller).is_ok()).count()
    }

    #[tokio::test(start_paused = true)]
    async fn each_caller_has_a_burst_and_then_the_rate() {
        let limits = limits();
        assert_eq!(admitted(&limits, &visitor(1)), 500);
        advance(Duration::from_secs(1)).await;
        assert_eq!(admitted(&limits, &visitor(2)), 500);
        assert_eq!(admitted(&limits, &visitor(1)), 100);
        assert_eq!(admitted(&limits, &Caller::Nobody), 1_000);
        limits.count_response(&visitor(3), 1 << 20);
        assert_eq!(admitted(&limits, &visitor(3)), 500 - 32);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_refusal_is_delayed() {
        let (limits, caller, start) = (limits(), visitor(1), Instant::now());
        for _ in 0..500 {
            limits.admit_paced(&caller).await.unwrap();
        }
        assert_eq!(start.elapsed(), Duration::ZERO);
        limits.admit_paced(&caller).await.unwrap_err();
        assert_eq!(start.elapsed(), REFUSAL_DELAY);
    }

    #[tokio::test(start_paused = true)]
    async fn an_endless_loop_pauses_its_caller_and_the_calls_that_wait() {
        let (limits, caller) = (limits(), visitor(1));
        let first = limits.turn(&caller).await.unwrap().unwrap();
        let second = limits.turn(&caller).await.unwrap();
        let mut third = pin!(limits.turn(&caller));
        assert!(futures::poll!(&mut third).is_pending());
        advance(Duration::from_secs(2)).await;
        first.charge();
        drop((first, second));
        let refused = third.await.unwrap_err();
        assert_eq!(refused.document("")["retry_after"], 40);
        advance(Duration::from_secs(39)).await;
        assert!(limits.admit(&visitor(2)).is_ok() && limits.admit(&caller).is_err());
        advance(Duration::from_secs(1)).await;
        assert!(limits.admit(&caller).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_table_drops_only_idle_callers() {
        let (limits, caller) = (limits(), visitor(0));
        let mut held: Vec<_> = (0..1_000).map(|_| limits.hold(&caller).unwrap()).collect();
        assert!((1..MAX_ACCOUNTS).all(|it| limits.admit(&visitor(it)).is_ok()));
        assert!(limits.admit(&visitor(MAX_ACCOUNTS)).is_err());
        advance(SWEEP_INTERVAL).await;
        assert!(limits.admit(&visitor(MAX_ACCOUNTS)).is_ok());
        assert!(limits.hold(&caller).is_err());
        held.pop();
        assert!(limits.hold(&caller).is_ok());
    }
}
