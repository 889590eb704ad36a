//! Leases that renew themselves, and locks and elections on top of them.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/lock.rs")]
#![doc = "```"]

use std::time::{Duration, Instant};

use http::Method;
use rkv_api::store::LeasePage;
pub use rkv_api::store::LeaseSummary as Listed;
use serde::{Deserialize, Deserializer};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::call::Repeat;
pub use crate::lock::Lock;
use crate::renewal::Renewal;
use crate::transport::Call;
use crate::{Client, Error};

/// A lease that was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub struct Granted {
    /// Its id, for [`Step::put_with`](crate::keys::Step::put_with).
    #[serde(with = "rkv_api::text::number")]
    pub id: i64,
    /// How long it lasts after each renewal. The store rounds up to whole seconds.
    #[serde(deserialize_with = "seconds")]
    pub ttl: Duration,
}

fn seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    u64::deserialize(deserializer).map(Duration::from_secs)
}

/// How long this client can be certain that it owns a lease or a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tenure {
    /// Work that depends on the lease must stop at this time, unless the lease is renewed. The cluster may expire the
    /// lease a tenth of its TTL later, but at least 200 ms later. `Instant` does not advance while the host is
    /// suspended.
    pub until: Instant,
    /// Why the last renewal has failed, if it has.
    pub trouble: Option<String>,
}

/// A lease that is renewed until this value is dropped. Its keys are deleted when it expires.
#[derive(Debug)]
pub struct Lease {
    client: Client,
    id: i64,
    tenure: watch::Receiver<Tenure>,
    renewal: AbortHandle,
}

impl Lease {
    pub(crate) fn start(renewal: Renewal) -> Self {
        let (client, id) = (renewal.client.clone(), renewal.lease.id);
        let (sender, tenure) = watch::channel(renewal.tenure());
        #[allow(
            clippy::disallowed_methods,
            reason = "the lease owns it, and aborts it when dropped"
        )]
        let renewal = tokio::spawn(renewal.run(sender)).abort_handle();
        Self {
            client,
            id,
            tenure,
            renewal,
        }
    }

    /// Its id, for [`Step::put_with`](crate::keys::Step::put_with).
    pub fn id(&self) -> i64 {
        self.id
    }

    /// How long the lease is certain to last.
    pub fn tenure(&self) -> Tenure {
        self.tenure.borrow().clone()
    }

    /// Waits until the [`tenure`](Self::tenure) changes. It never changes again after the lease is lost.
    pub async fn changed(&mut self) -> Tenure {
        if self.tenure.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        self.tenure()
    }

    /// Waits until the lease is lost: it has expired or was revoked, or it could not be renewed in time and is about to
    /// expire.
    pub async fn lost(&self) {
        // An error means that the renewal task has stopped, which happens only when the lease is lost.
        let _ = self.tenure.clone().wait_for(|_| false).await;
    }

    /// Revokes the lease, and deletes its keys.
    ///
    /// # Errors
    /// See [`Error`]. The lease then expires after its TTL.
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

impl Client {
    /// Creates a lease, and renews it until the result is dropped.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn lease(&self, ttl: Duration) -> Result<Lease, Error> {
        let mut renewal = self.begin_lease(ttl).await?;
        // If the lease has expired already, the first renewal detects that.
        renewal.catch_up().await?;
        Ok(Lease::start(renewal))
    }

    /// Creates a lease without starting its renewal.
    pub(crate) async fn begin_lease(&self, ttl: Duration) -> Result<Renewal, Error> {
        let renewed = Instant::now();
        Ok(Renewal {
            client: self.clone(),
            lease: self.grant_lease(ttl).await?,
            renewed,
            key: None,
        })
    }

    /// Creates a lease that the caller renews.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn grant_lease(&self, ttl: Duration) -> Result<Granted, Error> {
        let call = Call::new(Method::POST, format!("/leases?ttl={}ms", ttl.as_millis()));
        let answer = match self.call(call.clone().once(), Repeat::Safe).await {
            // The response with the lease's id is lost. That lease has no keys and expires by itself.
            Err(error) if error.is_applied() => self.call(call.once(), Repeat::Safe).await,
            answer => answer,
        };
        answer?.json()
    }

    /// A page of leases in the order of their ids: the first page, or the one after an id. Empty after the last lease.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn leases(&self, after: Option<i64>) -> Result<Vec<Listed>, Error> {
        let after = after.map(|id| format!("&after={id}")).unwrap_or_default();
        let page: LeasePage = self
            .get_json(&format!("/leases?details=true{after}"))
            .await?;
        Ok(page.items)
    }

    /// Resets the remaining time of a lease to its TTL.
    ///
    /// # Errors
    /// See [`Error`]. The code is `no_such_lease` if the lease has expired or was revoked.
    pub async fn renew_lease(&self, id: i64) -> Result<(), Error> {
        let call = Call::new(Method::PUT, format!("/leases/{id}"));
        self.call(call, Repeat::Safe).await.map(drop)
    }

    /// Revokes a lease, and deletes its keys.
    ///
    /// # Errors
    /// See [`Error`]. The code is `no_such_lease` if the lease has expired or was revoked.
    pub async fn end_lease(&self, id: i64) -> Result<(), Error> {
        let call = Call::new(Method::DELETE, format!("/leases/{id}")).once();
        match self.call(call, Repeat::Safe).await {
            Err(error) if !error.is_applied() => Err(error),
            _ => Ok(()),
        }
    }
}
