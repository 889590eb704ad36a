//! Leases that renew themselves, and locks and elections on top of them.
//!
#![doc = "```no_run"]
#![doc = include_str!("../examples/lock.rs")]
#![doc = "```"]

use std::time::{Duration, Instant};

use http::Method;
use serde::{Deserialize, Deserializer, Serialize};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::call::Repeat;
use crate::json::{as_text, from_text};
pub use crate::lock::Lock;
use crate::renewal::Renewal;
use crate::transport::Call;
use crate::{Client, Error};

/// A lease that was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub struct Granted {
    /// Its id, for [`Step::put_with`](crate::keys::Step::put_with).
    #[serde(deserialize_with = "from_text")]
    pub id: i64,
    /// How long it lasts after each renewal. The store rounds up to whole seconds.
    #[serde(deserialize_with = "seconds")]
    pub ttl: Duration,
}

/// A lease in the list of all.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Listed {
    /// Its id.
    #[serde(serialize_with = "as_text", deserialize_with = "from_text")]
    pub id: i64,
    /// The seconds that are left.
    pub ttl: i64,
    /// The seconds that it has after a renewal.
    pub granted_ttl: i64,
    /// The number of its keys.
    pub keys: u64,
}

fn seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    u64::deserialize(deserializer).map(Duration::from_secs)
}

/// How long a lease or a lock belongs to this client for certain.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tenure {
    /// Work that needs it has to stop at this time, unless there is a renewal. The cluster can end the lease a tenth of its
    /// TTL later, and at least 200 ms. `Instant` does not count the time for which a machine is suspended.
    pub until: Instant,
    /// Why the last renewal has failed, if it has.
    pub trouble: Option<String>,
}

/// A lease that is renewed until this is dropped. Its keys are deleted when it ends.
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

    /// How long it lasts for certain.
    pub fn tenure(&self) -> Tenure {
        self.tenure.borrow().clone()
    }

    /// Waits until the [`tenure`](Self::tenure) changes. After the loss it no longer does.
    pub async fn changed(&mut self) -> Tenure {
        if self.tenure.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        self.tenure()
    }

    /// Waits until its [`tenure`](Self::tenure) is over: it has ended, or could not be renewed in time and is about to.
    pub async fn lost(&self) {
        // An error means that the renewal has ended, which it does only for that reason.
        let _ = self.tenure.clone().wait_for(|_| false).await;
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

impl Client {
    /// Creates a lease, and renews it until the result is dropped.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn lease(&self, ttl: Duration) -> Result<Lease, Error> {
        let mut renewal = self.begin_lease(ttl).await?;
        // If it has ended already, the first renewal tells that.
        renewal.catch_up().await?;
        Ok(Lease::start(renewal))
    }

    /// Creates a lease that nobody renews yet.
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
            // Nobody knows the id of that lease, so it ends without keys.
            Err(error) if error.is_applied() => self.call(call.once(), Repeat::Safe).await,
            answer => answer,
        };
        answer?.json()
    }

    /// The next leases in the order of their ids, from the first or after one. None after the last.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn leases(&self, after: Option<i64>) -> Result<Vec<Listed>, Error> {
        #[derive(Deserialize)]
        struct Page {
            items: Vec<Listed>,
        }
        let after = after.map(|id| format!("&after={id}")).unwrap_or_default();
        Ok(self
            .get_json::<Page>(&format!("/leases?details=true{after}"))
            .await?
            .items)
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
        let call = Call::new(Method::DELETE, format!("/leases/{id}")).once();
        match self.call(call, Repeat::Safe).await {
            Err(error) if !error.is_applied() => Err(error),
            _ => Ok(()),
        }
    }
}
