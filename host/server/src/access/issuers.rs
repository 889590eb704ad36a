//! Identifies end users by their tokens, and keeps the keys of the issuers up to date.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rkv_auth::{IssuerKeys, Kind};
use rkv_raft::Consensus;
use rkv_types::clock;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::jwt::{self, Rejected};
use super::{NO_KEYS, Outsider, discover, freshness};

/// How often the leader fetches the keys of each issuer.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// The shortest time between two fetches of one node from one issuer.
const PAUSE: Duration = Duration::from_secs(5);

/// The number of tokens in each half of [`Verified`].
const MAX_TOKENS: usize = 16_384;

/// Verified tokens, by a digest of the machine and the token. When `recent` is full, it replaces `earlier`.
#[derive(Debug, Default)]
struct Verified {
    recent: HashMap<[u8; 32], Arc<Outsider>>,
    earlier: HashMap<[u8; 32], Arc<Outsider>>,
}

impl Verified {
    fn get(&mut self, digest: [u8; 32]) -> Option<Arc<Outsider>> {
        if let Some(found) = self.recent.get(&digest) {
            return Some(Arc::clone(found));
        }
        let found = self.earlier.remove(&digest)?;
        self.insert(digest, Arc::clone(&found));
        Some(found)
    }

    fn insert(&mut self, digest: [u8; 32], end_user: Arc<Outsider>) {
        if self.recent.len() >= MAX_TOKENS {
            self.earlier = std::mem::take(&mut self.recent);
        }
        self.recent.insert(digest, end_user);
    }
}

/// When the last fetch from an issuer ended. Locked during a fetch.
type LastFetch = Arc<tokio::sync::Mutex<Option<Instant>>>;

#[derive(Debug)]
pub(super) struct Issuers {
    consensus: Arc<Consensus>,
    verified: Mutex<Verified>,
    fetches: Mutex<HashMap<String, LastFetch>>,
}

impl Issuers {
    pub(super) fn start(consensus: &Arc<Consensus>) -> Arc<Self> {
        let issuers = Arc::new(Self {
            consensus: Arc::clone(consensus),
            verified: Mutex::default(),
            fetches: Mutex::default(),
        });
        let refresh = Arc::clone(&issuers).refresh_periodically();
        consensus.node.tasks.spawn("issuers", refresh);
        issuers
    }

    /// The end user of a JWT, or why the token is not valid.
    pub(super) async fn identify(
        &self,
        token: &str,
        machine: &str,
    ) -> Result<Arc<Outsider>, &'static str> {
        let digest = Sha256::new().chain_update(machine).chain_update([0_u8]);
        let digest: [u8; 32] = digest.chain_update(token).finalize().into();
        let known = self.verified.lock().get(digest);
        if let Some(known) = known
            && known.expect_token(&self.consensus.auth()).is_ok()
        {
            return Ok(known);
        }
        // Boxed to keep the future of the common path small.
        let verified = Box::pin(self.verify(token, machine)).await;
        let end_user = Arc::new(verified.map_err(|error| error.reason())?);
        self.verified.lock().insert(digest, Arc::clone(&end_user));
        Ok(end_user)
    }

    async fn verify(&self, token: &str, machine: &str) -> Result<Outsider, Rejected> {
        let attempt = || jwt::verify(&self.consensus.auth(), token, machine, clock::now_ms());
        match attempt() {
            // The issuer or the key may have just been added through another node.
            Err(Rejected::UnknownIssuer | Rejected::UnknownKey(_)) => {
                freshness::current(&self.consensus).await;
            }
            settled => return settled,
        }
        match attempt() {
            Err(Rejected::UnknownKey(issuer)) => self.refresh(issuer).await,
            settled => return settled,
        }
        attempt()
    }

    async fn refresh_periodically(self: Arc<Self>) {
        loop {
            tokio::time::sleep(REFRESH_INTERVAL).await;
            let auth = self.consensus.auth();
            self.fetches
                .lock()
                .retain(|name, _| auth.issuers.contains_key(name));
            if auth.enabled && self.consensus.node.expect_leader().is_ok() {
                let names: Vec<String> = auth.issuers.keys().cloned().collect();
                for name in names {
                    self.refresh(name).await;
                }
            }
        }
    }

    /// Fetches the keys of an issuer, unless this node has just done so. If that fails, the known keys stay.
    async fn refresh(&self, name: String) {
        let fetch = Arc::clone(self.fetches.lock().entry(name.clone()).or_default());
        let mut last = Arc::clone(&fetch).lock_owned().await;
        if last.is_some_and(|last| last.elapsed() < PAUSE) {
            return;
        }
        let consensus = Arc::clone(&self.consensus);
        // In its own task, so that a client that hangs up cannot cancel it.
        self.consensus.node.tasks.spawn("issuer-keys", async move {
            if let Err(reason) = replace_keys(&consensus, &name).await {
                tracing::warn!(issuer = ?name, ?reason, "the keys of an issuer were not refreshed");
            }
            last.replace(Instant::now());
        });
        drop(fetch.lock().await);
    }
}

async fn replace_keys(consensus: &Consensus, name: &str) -> Result<(), String> {
    let auth = consensus.auth();
    let Some(issuer) = auth.issuers.get(name).filter(|known| known.is_discovered) else {
        return Ok(());
    };
    let keys = discover(issuer).await?;
    if keys == issuer.keys {
        return Ok(());
    }
    if keys.is_empty() {
        tracing::warn!(issuer = ?name, reason = NO_KEYS, "all tokens of an issuer are refused until it has a key again");
    }
    let change = Kind::SetKeys(IssuerKeys {
        name: name.to_owned(),
        since: issuer.since,
        keys,
    });
    let proposed = freshness::propose_own(consensus, change).await;
    proposed.map_err(|error| error.to_string())?;
    freshness::current(consensus).await;
    Ok(())
}
