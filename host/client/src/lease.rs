//! Leases that renew themselves, and locks and elections on top of them.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/lock.rs")]
#![doc = "```"]

use std::time::{Duration, Instant};

use http::Method;
use serde::{Deserialize, Deserializer};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::call::Repeat;
use crate::json::from_text;
use crate::keys::{Condition, Step, Txn};
use crate::transport::Call;
use crate::{Client, Error};

/// How long a client that waits for a lock waits at a time.
const WAIT: Duration = Duration::from_secs(60);

/// The pause after a failed renewal.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A lease that was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub struct Granted {
    /// Its id, for [`Step::put_with`].
    #[serde(deserialize_with = "from_text")]
    pub id: i64,
    /// How long it lasts after each renewal. The store rounds up to whole seconds.
    #[serde(deserialize_with = "seconds")]
    pub ttl: Duration,
}

fn seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    u64::deserialize(deserializer).map(Duration::from_secs)
}

/// A lease that is renewed until this is dropped. Its keys are deleted when it ends.
#[derive(Debug)]
pub struct Lease {
    client: Client,
    id: i64,
    lost: watch::Receiver<bool>,
    renewal: AbortHandle,
}

impl Lease {
    /// Its id, for [`Step::put_with`].
    pub fn id(&self) -> i64 {
        self.id
    }

    /// Waits until the lease may have ended: it could not be renewed in time.
    pub async fn lost(&self) {
        // An error means that the renewal has ended, which it does only for that reason.
        let _ = self.lost.clone().wait_for(|lost| *lost).await;
    }

    /// Ends the lease now, and deletes its keys.
    ///
    /// # Errors
    /// See [`Error`]. The lease then ends after its TTL.
    pub async fn end(self) -> Result<(), Error> {
        self.renewal.abort();
        match self.client.end_lease(self.id).await {
            Err(error) if error.code() != Some("no_such_lease") => Err(error),
            _ => Ok(()),
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

/// A key that only one client has at a time.
#[derive(Debug)]
pub struct Lock {
    lease: Lease,
    token: i64,
}

impl Lock {
    /// Grows with each owner. Send it to what the lock protects, which refuses lower ones: the owner of a lost lock may not
    /// know of that yet.
    pub fn token(&self) -> i64 {
        self.token
    }

    /// Waits until the lock may belong to somebody else.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Gives the lock to the next one.
    ///
    /// # Errors
    /// See [`Error`]. The lock is then free after its TTL.
    pub async fn release(self) -> Result<(), Error> {
        self.lease.end().await
    }
}

impl Client {
    /// Creates a lease, and renews it until the result is dropped.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn lease(&self, ttl: Duration) -> Result<Lease, Error> {
        let asked = Instant::now();
        let Granted { id, ttl } = self.grant_lease(ttl).await?;
        let (lose, lost) = watch::channel(false);
        let renewal = renew(self.clone(), id, ttl, asked, lose);
        #[allow(
            clippy::disallowed_methods,
            reason = "the lease owns it, and aborts it when dropped"
        )]
        let renewal = tokio::spawn(renewal).abort_handle();
        Ok(Lease {
            client: self.clone(),
            id,
            lost,
            renewal,
        })
    }

    /// Creates a lease that the caller renews.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn grant_lease(&self, ttl: Duration) -> Result<Granted, Error> {
        let call = Call::new(Method::POST, format!("/leases?ttl={}ms", ttl.as_millis()));
        let answer = match self.call(call.clone().once(), Repeat::Safe).await {
            // Nobody knows the id of that lease, so it ends without keys.
            Err(error) if error.is_applied() => self.call(call.once(), Repeat::Safe).await,
            answer => answer,
        };
        answer?.json().await
    }

    /// Gives a lease its whole time again.
    ///
    /// # Errors
    /// See [`Error`]. The code is `no_such_lease` if it has ended.
    pub async fn renew_lease(&self, id: i64) -> Result<(), Error> {
        let call = Call::new(Method::PUT, format!("/leases/{id}"));
        self.call(call, Repeat::Safe).await.map(drop)
    }

    /// Ends a lease now, and deletes its keys.
    ///
    /// # Errors
    /// See [`Error`]. The code is `no_such_lease` if it has ended.
    pub async fn end_lease(&self, id: i64) -> Result<(), Error> {
        let call = Call::new(Method::DELETE, format!("/leases/{id}"));
        self.call(call, Repeat::Safe).await.map(drop)
    }

    /// Acquires a lock, and waits while another client holds it. Other clients can read `value`, so let it name the owner.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn lock(&self, name: &str, value: &str, ttl: Duration) -> Result<Lock, Error> {
        loop {
            match self.try_lock(name, value, ttl).await? {
                Ok(lock) => return Ok(lock),
                Err(owner) => {
                    self.wait(name, owner, WAIT).await?;
                }
            }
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
        if let Some(owner) = self.get(name).await? {
            return Ok(Err(owner.revision));
        }
        let lease = self.lease(ttl).await?;
        let txn = Txn {
            conditions: vec![Condition::exists(name, false)],
            then: vec![Step::put_with(name, value, lease.id())],
            otherwise: vec![Step::get(name)],
        };
        let done = match self.txn(&txn).await {
            // The transaction ran, but its answer is lost. It took the lock if the key is attached to our lease.
            Err(error) if error.is_applied() => {
                let owner = self.get(name).await?;
                let token = owner.as_ref().map_or(0, |owner| owner.revision);
                if owner.is_some_and(|owner| owner.lease == lease.id()) {
                    return Ok(Ok(Lock { lease, token }));
                }
                lease.end().await?;
                return Ok(Err(token));
            }
            done => done?,
        };
        if done.succeeded {
            let token = done.revision;
            return Ok(Ok(Lock { lease, token }));
        }
        lease.end().await?;
        let owner = done
            .results
            .into_iter()
            .flat_map(|result| result.items)
            .next();
        Ok(Err(owner.map_or(0, |owner| owner.revision)))
    }
}

/// Renews a lease until it is lost. Time is counted from before each request, so the client knows of the loss first.
async fn renew(
    client: Client,
    id: i64,
    ttl: Duration,
    mut renewed: Instant,
    lose: watch::Sender<bool>,
) {
    loop {
        let end = renewed + ttl;
        tokio::time::sleep(ttl / 3).await;
        loop {
            let asked = Instant::now();
            let left = end.saturating_duration_since(asked);
            if left.is_zero() {
                lose.send_replace(true);
                return;
            }
            match client.with_timeout(left).renew_lease(id).await {
                Ok(()) => {
                    renewed = asked;
                    break;
                }
                Err(error) if error.code() == Some("no_such_lease") => {
                    lose.send_replace(true);
                    return;
                }
                Err(_) => tokio::time::sleep(RETRY_PAUSE.min(left)).await,
            }
        }
    }
}
