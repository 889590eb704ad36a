//! Renews a lease, and tracks until when the lease is certainly valid.
//!
//! The TTL is counted from before each request is sent, so the client considers the lease lost before the cluster does.

use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::{sleep, sleep_until, timeout, timeout_at};

use crate::lease::{Granted, Tenure};
use crate::{Client, Error};

/// Renewals per TTL. The interval between two renewals is also each node's timeout.
const RENEWALS: u32 = 5;

/// The minimum timeout of a renewal on one node.
const MIN_ATTEMPT: Duration = Duration::from_millis(400);

/// The pause after all nodes have failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The minimum time between the end of a tenure and the lease's expiry, in which the owner must stop its work. For
/// longer TTLs the margin is a tenth of the TTL, to allow for clock drift.
const MIN_MARGIN: Duration = Duration::from_millis(200);

/// How long a wait for a change of the key may delay a renewal.
const LATE: Duration = Duration::from_millis(100);

/// Why a lease or its key is gone for certain.
type Gone = &'static str;

/// A lease that is kept alive.
#[derive(Debug)]
pub(crate) struct Renewal {
    pub(crate) client: Client,
    pub(crate) lease: Granted,
    /// The time just before the last successful request was sent.
    pub(crate) renewed: Instant,
    /// The key of a lock, with its revision.
    pub(crate) key: Option<(String, i64)>,
}

impl Renewal {
    pub(crate) fn tenure(&self) -> Tenure {
        let ttl = self.lease.ttl;
        Tenure {
            until: self.renewed + ttl.saturating_sub(MIN_MARGIN.max(ttl / 10)),
            trouble: None,
        }
    }

    fn interval(&self) -> Duration {
        self.lease.ttl / RENEWALS
    }

    /// Renews a new lease at once if its creation took a large part of its TTL.
    pub(crate) async fn catch_up(&mut self) -> Result<Option<Gone>, Error> {
        match self.renewed.elapsed() > self.interval() {
            true => self.renew(&self.client.clone()).await,
            false => Ok(None),
        }
    }

    /// Renews the lease until it is lost.
    pub(crate) async fn run(mut self, tenure: watch::Sender<Tenure>) {
        let brisk = Client {
            timeout: self.interval().max(MIN_ATTEMPT),
            finds_members: false,
            ..self.client.single_round()
        };
        loop {
            let until = self.tenure().until;
            let renewed = async {
                self.pause().await;
                loop {
                    match self.renew(&brisk).await {
                        Ok(gone) => return gone,
                        Err(error) => {
                            tenure.send_modify(|tenure| tenure.trouble = Some(error.to_string()))
                        }
                    }
                    sleep(RETRY_PAUSE).await;
                }
            };
            match timeout_at(until.into(), renewed).await {
                Ok(None) => drop(tenure.send_replace(self.tenure())),
                Ok(Some(gone)) => {
                    return tenure.send_modify(|it| {
                        it.until = until.min(Instant::now());
                        it.trouble = Some(gone.to_owned());
                    });
                }
                Err(_) => return,
            }
        }
    }

    /// Waits until the next renewal is due, or the key has changed.
    async fn pause(&self) {
        let due = self.renewed + self.interval();
        let left = due.saturating_duration_since(Instant::now());
        if let Some((key, revision)) = self.key.as_ref().filter(|_| !left.is_zero()) {
            let changed = timeout(left + LATE, self.client.wait(key, *revision, left));
            if matches!(changed.await, Ok(Ok(true))) {
                return;
            }
        }
        sleep_until(due.into()).await;
    }

    /// Also checks the lock's key on each renewal, so that a tenure ends at most one TTL after the key was deleted.
    async fn renew(&mut self, client: &Client) -> Result<Option<Gone>, Error> {
        let asked = Instant::now();
        if let Some((key, revision)) = &mut self.key
            && client.wait(key, *revision, Duration::ZERO).await?
        {
            match client.get(key.as_str()).await? {
                Some(kv) if kv.lease == self.lease.id => *revision = kv.revision,
                Some(_) => return Ok(Some("its key has another owner, or was overwritten")),
                None => return Ok(Some("its key was deleted, or its lease has ended")),
            }
        }
        match client.renew_lease(self.lease.id).await {
            Ok(()) => self.renewed = asked,
            Err(error) if error.code() == Some("no_such_lease") => {
                return Ok(Some("its lease has ended"));
            }
            Err(error) => return Err(error),
        }
        Ok(None)
    }
}
