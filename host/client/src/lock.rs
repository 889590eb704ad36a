//! Locks: a key on a lease, which is created only if it is missing.

use std::time::{Duration, Instant};

use rkv_api::store::LeaseDetails;
use tokio::time::sleep;

use crate::keys::{Condition, HOLD, Step, Txn};
use crate::lease::{Lease, Tenure};
use crate::{Client, Error, KeyValue};

/// The pause between two polls of a lease, or between retries after the cluster has failed.
const PAUSE: Duration = Duration::from_millis(100);

/// A client that waits for a lock tolerates an outage of this many times its timeout: five minutes by default.
const OUTAGE_TIMEOUTS: u32 = 20;

/// A lock: a key that only one client owns at a time.
#[derive(Debug)]
pub struct Lock {
    lease: Lease,
    token: i64,
}

impl Lock {
    /// The fencing token, which increases with each owner. Send it to the protected resource, which must refuse lower
    /// tokens: an earlier owner may not know yet that it has lost the lock.
    pub fn token(&self) -> i64 {
        self.token
    }

    /// How long this client is certain to own the lock.
    pub fn tenure(&self) -> Tenure {
        self.lease.tenure()
    }

    /// Waits until the [`tenure`](Self::tenure) changes. It never changes again after the lock is lost.
    pub async fn changed(&mut self) -> Tenure {
        self.lease.changed().await
    }

    /// Waits until the lock is lost: it could not be renewed in time and is about to be free, or its key was deleted or
    /// overwritten.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Releases the lock.
    ///
    /// # Errors
    /// See [`Error`]. The lock is then free after its TTL.
    pub async fn release(self) -> Result<(), Error> {
        self.lease.end().await
    }
}

/// The result of an attempt: the lock, or else the current owner's key, which is `None` if it was deleted meanwhile.
type Taken = Result<Lock, Option<KeyValue>>;

impl Client {
    /// Acquires a lock, and waits while another client holds it. Other clients can read `value`, so let it name the owner.
    ///
    /// # Errors
    /// See [`Error`]. While waiting, the call fails only after an outage of twenty times the client's timeout.
    pub async fn lock(&self, name: &str, value: &str, ttl: Duration) -> Result<Lock, Error> {
        let outage_timeout = self.timeout.saturating_mul(OUTAGE_TIMEOUTS);
        let (mut owner, mut answered) = (None, None);
        loop {
            let error = match self.contend(name, value, ttl, &mut owner).await {
                Ok(Some(lock)) => return Ok(lock),
                Ok(None) => {
                    answered = Some(Instant::now());
                    continue;
                }
                Err(error) => error,
            };
            let since = match error {
                Error::Unavailable { .. } | Error::Unknown { .. } => answered,
                // The new lease expired before the key was attached to it.
                _ if error.code() == Some("no_such_lease") => {
                    Some(*answered.get_or_insert_with(Instant::now))
                }
                _ => None,
            };
            if self.is_single_round || since.is_none_or(|since| since.elapsed() >= outage_timeout) {
                return Err(error);
            }
            sleep(PAUSE).await;
        }
    }

    /// Takes a lock if it is free. Otherwise returns the revision of its present owner.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn try_lock(
        &self,
        name: &str,
        value: &str,
        ttl: Duration,
    ) -> Result<Result<Lock, i64>, Error> {
        let taken = match self.get(name).await? {
            None => self.take(name, value, ttl).await?,
            owner => Err(owner),
        };
        Ok(taken.map_err(|owner| owner.map_or(0, |owner| owner.revision)))
    }

    /// Waits a few seconds for the last known `owner` to release the lock, and takes the lock if it is free.
    async fn contend(
        &self,
        name: &str,
        value: &str,
        ttl: Duration,
        owner: &mut Option<KeyValue>,
    ) -> Result<Option<Lock>, Error> {
        if let Some(known) = owner
            && !self.wait(name, known.revision, HOLD).await?
        {
            return Ok(None);
        }
        let present = self.get(name).await?;
        if let Some(known) = owner
            && present.as_ref().is_none_or(|it| it.lease != known.lease)
        {
            self.outlast(known.lease).await?;
        }
        *owner = present;
        if owner.is_none() {
            match self.take(name, value, ttl).await? {
                Ok(lock) => return Ok(Some(lock)),
                Err(other) => *owner = other,
            }
        }
        Ok(None)
    }

    /// Waits until the previous owner has stopped working. If a third party deleted the key, the owner either notices
    /// and revokes its lease, or its tenure expires after one TTL.
    async fn outlast(&self, lease: i64) -> Result<(), Error> {
        if lease == 0 {
            return Ok(());
        }
        let began = Instant::now();
        loop {
            let details = self
                .get_json::<LeaseDetails>(&format!("/leases/{lease}"))
                .await;
            match details {
                Ok(details) if began.elapsed().as_secs() < details.granted_ttl.unsigned_abs() => {
                    sleep(PAUSE).await
                }
                // `permission_denied` means that the lease has other keys, so it is not a lock's lease.
                Err(error)
                    if !matches!(error.code(), Some("no_such_lease" | "permission_denied")) =>
                {
                    return Err(error);
                }
                _ => return Ok(()),
            }
        }
    }

    async fn take(&self, name: &str, value: &str, ttl: Duration) -> Result<Taken, Error> {
        let mut renewal = self.begin_lease(ttl).await?;
        let lease = renewal.lease.id;
        let txn = Txn {
            conditions: vec![Condition::exists(name, false)],
            then: vec![Step::put_with(name, value, lease)],
            otherwise: vec![Step::get(name)],
        };
        let token = match self.txn(&txn).await {
            Ok(done) if done.succeeded => Ok(done.revision),
            Ok(done) => Err(done.results.into_iter().flat_map(|it| it.items).next()),
            // The transaction ran, but its answer is lost. It took the lock if the key is attached to our lease.
            Err(error) if error.is_applied() => match self.get(name).await? {
                Some(owner) if owner.lease == lease => Ok(owner.revision),
                owner => Err(owner),
            },
            Err(error) => return Err(error),
        };
        let owner = match token {
            Ok(token) => {
                renewal.key = Some((name.to_owned(), token));
                if renewal.catch_up().await?.is_none() {
                    let lease = Lease::start(renewal);
                    return Ok(Ok(Lock { lease, token }));
                }
                None
            }
            Err(owner) => owner,
        };
        // The lease has no key, and expires by itself if this fails.
        let _ = self.end_lease(lease).await;
        Ok(Err(owner))
    }
}
