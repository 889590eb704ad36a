//! Extends login tokens while they are in use, as etcd does. Extensions go through the log, so that all nodes see them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rkv_auth::{Auth, Kind, Prolongation};
use rkv_raft::Consensus;
use tokio::sync::Notify;

use super::freshness::propose_own;

/// How long a token from a login is valid after its last use, in ms.
pub(crate) const LOGIN_MS: u64 = 5 * 60 * 1_000;

/// Extra lifetime in ms, so that a token in constant use needs a log entry only this often.
const SPARE_MS: u64 = 20_000;

/// The minimum time between two log entries that one node proposes for extensions.
const PAUSE: Duration = Duration::from_secs(1);

/// The maximum number of tokens in one entry. The rest follow in the next entry.
const MAX_DIGESTS: usize = 10_000;

/// The expiry time of a login token that is created or used now.
pub(super) fn expiry(now_ms: u64) -> u64 {
    now_ms + LOGIN_MS + SPARE_MS
}

/// The login tokens that were used on this node and are due for an extension.
#[derive(Debug, Default)]
pub(super) struct Logins {
    used: Mutex<BTreeSet<String>>,
    /// The time of the latest of these uses. The extension counts from here, however late it is proposed.
    used_ms: AtomicU64,
    news: Notify,
}

impl Logins {
    pub(super) fn start(consensus: &Arc<Consensus>) -> Arc<Self> {
        let logins = Arc::new(Self::default());
        let prolong = Arc::clone(&logins).prolong(Arc::clone(consensus));
        consensus.node.tasks.spawn("logins", prolong);
        logins
    }

    /// Records that a request used the token with this digest.
    pub(super) fn note_use(&self, auth: &Auth, digest: &str, now_ms: u64) {
        let token = auth.tokens.get(digest);
        if token.is_some_and(|token| token.name.is_empty() && token.expires_ms < now_ms + LOGIN_MS)
        {
            self.used_ms.store(now_ms, Ordering::Relaxed);
            self.used.lock().insert(digest.to_owned());
            self.news.notify_one();
        }
    }

    async fn prolong(self: Arc<Self>, consensus: Arc<Consensus>) {
        loop {
            let digests: Vec<String> = {
                let mut used = self.used.lock();
                std::iter::from_fn(|| used.pop_first())
                    .take(MAX_DIGESTS)
                    .collect()
            };
            if digests.is_empty() {
                self.news.notified().await;
                continue;
            }
            let expires_ms = expiry(self.used_ms.load(Ordering::Relaxed));
            let change = Kind::Prolong(Prolongation {
                digests,
                expires_ms,
            });
            if let Err(error) = propose_own(&consensus, change).await {
                tracing::debug!(%error, "logins are prolonged at their next use");
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
