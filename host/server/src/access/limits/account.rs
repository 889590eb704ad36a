//! What one caller is using at present, and what it has not paid for yet.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::fuel::Debts;

/// The time at which a rate will have paid for all uses so far.
#[derive(Debug)]
pub(super) struct Meter(Mutex<Instant>);

impl Meter {
    fn new() -> Self {
        Self(Mutex::new(Instant::now()))
    }

    /// Adds a cost, and returns the debt, which is at most `max_debt`.
    pub(super) fn add(&self, cost: Duration, max_debt: Duration) -> Duration {
        let (now, mut paid_at) = (Instant::now(), self.0.lock());
        *paid_at = (now.max(*paid_at) + cost).min(now + max_debt);
        *paid_at - now
    }

    /// Adds a cost unless the debt would exceed `max_debt`. Otherwise returns the excess.
    pub(super) fn try_add(&self, cost: Duration, max_debt: Duration) -> Result<(), Duration> {
        let (now, mut paid_at) = (Instant::now(), self.0.lock());
        let next = now.max(*paid_at) + cost;
        if next > now + max_debt {
            return Err(next - (now + max_debt));
        }
        *paid_at = next;
        Ok(())
    }
}

/// The most that one caller may hold at once.
#[derive(Debug)]
pub(super) struct Shares {
    pub(super) calls: usize,
    pub(super) running: usize,
    pub(super) body_bytes: usize,
    pub(super) live: usize,
    pub(super) live_bytes: usize,
}

#[derive(Debug)]
pub(super) struct Account {
    pub(super) requests: Meter,
    /// Messages on sockets. They have their own rate, so that live queries cannot use up that of the commands.
    pub(super) messages: Meter,
    pub(super) refusals: Meter,
    pub(super) fuel: Mutex<Debts>,
    /// Calls that run, wait, or are still sending their bodies.
    pub(super) calls: Arc<Semaphore>,
    /// Few calls run at once, because a call cannot be stopped when the one before it turns out to be costly.
    pub(super) running: Arc<Semaphore>,
    pub(super) body_bytes: Arc<Semaphore>,
    pub(super) live: Arc<Semaphore>,
    pub(super) live_bytes: Arc<Semaphore>,
}

impl Account {
    pub(super) fn new(shares: &Shares) -> Self {
        let permits = |count: usize| Arc::new(Semaphore::new(count));
        Self {
            requests: Meter::new(),
            messages: Meter::new(),
            refusals: Meter::new(),
            fuel: Mutex::new(Debts::new()),
            calls: permits(shares.calls),
            running: permits(shares.running),
            body_bytes: permits(shares.body_bytes),
            live: permits(shares.live),
            live_bytes: permits(shares.live_bytes),
        }
    }

    pub(super) fn is_paid(&self, now: Instant) -> bool {
        let meters = [&self.requests, &self.messages, &self.refusals];
        meters.iter().all(|meter| *meter.0.lock() <= now) && self.fuel.lock().is_repaid()
    }
}
