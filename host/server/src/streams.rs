//! Ends watches and event streams when this node can no longer learn about changes, so that their clients reconnect
//! instead of waiting forever.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream, Stream, StreamExt};
use rkv_auth::PublicKey;
use rkv_raft::{Consensus, MachineHandle, ReadError};
use rkv_types::{LogIndex, clock};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::admin;

/// How often this node checks its own health.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How long a stream survives without a leader if its client requires one. etcd ends it after three checks, one per
/// election timeout of one second. This is longer, so that an election on slow disks does not end it.
pub(crate) const BRIEF: Duration = Duration::from_secs(5);

/// How long other streams survive without a leader. Browsers then reconnect automatically, possibly to another node.
pub(crate) const LONG: Duration = Duration::from_secs(30);

/// Why a stream ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum End {
    /// This node is shutting down.
    Stopping,
    /// There has been no leader for too long.
    NoLeader,
    /// This node cannot serve the machine's state, for the given reason.
    Unfit(String),
}

/// The result of the latest health check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Health {
    /// Why this node cannot serve the machine `main`, if it cannot.
    unfit: Option<String>,
    /// The number of consecutive checks that found no leader.
    leaderless: u32,
    /// Whether the other voters go on without this node, so that waiting for a leader does not help.
    is_left_behind: bool,
}

impl Health {
    fn lacks_leader(&self, timeout: Duration) -> bool {
        // An etcd client that does not require a leader has no timeout, and would give up its watch after this error.
        (self.is_left_behind && timeout <= LONG) || CHECK_INTERVAL * self.leaderless >= timeout
    }
}

/// The rest of the latest check. Streams of other machines than `main` wait for a change of this, instead of polling.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Others {
    /// The machines that this node cannot serve, by the log index at which they were added.
    unfit: Vec<LogIndex>,
    is_long_leaderless: bool,
    /// The revision of users and roles, and the digests of the valid named tokens. Logins do not change either.
    rights: (u64, Vec<String>),
    /// The keys of each issuer. A refresh changes them, but not the revision.
    keys: Vec<Vec<PublicKey>>,
}

/// Decides when streams end. Clones share the health checks.
#[derive(Debug, Clone)]
pub(crate) struct Streams {
    checks: watch::Receiver<Health>,
    others: watch::Receiver<Others>,
    stop: CancellationToken,
}

impl Streams {
    /// Starts the task that checks this node's health periodically.
    pub(crate) fn start(
        consensus: &Arc<Consensus>,
        admin: Arc<admin::Service>,
        stop: CancellationToken,
    ) -> Self {
        let (sender, checks) = watch::channel(Health::default());
        let (of_others, others) = watch::channel(Others::default());
        let own = Arc::clone(consensus);
        consensus.node.tasks.spawn("streams", async move {
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                let unfit = admin.health().err().map(|error| error.to_string());
                let has_leader = admin.status.has_leader();
                let is_left_behind = admin.status.is_left_behind(BRIEF);
                sender.send_if_modified(|last| {
                    let next = Health {
                        unfit,
                        leaderless: if has_leader { 0 } else { last.leaderless + 1 },
                        is_left_behind,
                    };
                    let has_changed = *last != next;
                    *last = next;
                    has_changed
                });
                let (mut unfit, auth, now_ms) = (own.machines(), own.auth(), clock::now_ms());
                unfit.retain(|machine| admin.health_of(&machine.handle).is_err());
                let tokens = auth.tokens.iter();
                let named =
                    tokens.filter(|(_, token)| !token.name.is_empty() && token.is_valid(now_ms));
                let digests = named.map(|(digest, _)| digest.clone());
                let keys = auth.issuers.values().map(|issuer| issuer.keys.clone());
                let next = Others {
                    unfit: unfit.iter().map(|machine| machine.handle.since()).collect(),
                    is_long_leaderless: sender.borrow().lacks_leader(LONG),
                    rights: (auth.revision(), digests.collect()),
                    keys: keys.collect(),
                };
                if *of_others.borrow() != next {
                    of_others.send_replace(next);
                }
            }
        });
        Self {
            checks,
            others,
            stop,
        }
    }

    /// Changes within half a second after a change of rights, and sometimes for other reasons.
    pub(crate) fn changes(&self) -> watch::Receiver<Others> {
        let mut changes = self.others.clone();
        changes.mark_unchanged();
        changes
    }

    /// Fails if a new stream of any kind would end at once.
    pub(crate) fn expect_fit(
        &self,
        admin: &admin::Service,
        machine: &MachineHandle,
    ) -> Result<(), admin::Error> {
        if self.stop.is_cancelled() {
            let reason = admin.switches.consensus.node.stopped();
            let reason = reason.unwrap_or_else(|| "it is shutting down".to_owned());
            return Err(ReadError::Stopped(reason).into());
        }
        admin.health_of(machine)
    }

    /// Yields `items` until this node stops.
    pub(crate) fn until_stopped<T: Send + 'static>(
        &self,
        items: impl Stream<Item = T> + Send + 'static,
        last: impl FnOnce(End) -> Option<T> + Send + 'static,
    ) -> BoxStream<'static, T> {
        until(items, self.clone().stopped(), last)
    }

    /// Waits until this node stops.
    pub(crate) async fn stopped(self) -> End {
        self.stop.cancelled().await;
        End::Stopping
    }

    /// Yields `items` until this node stops, becomes unhealthy, or has had no leader for `leader_timeout`. `last`
    /// receives the reason, and can return a final item for the client.
    pub(crate) fn until_unavailable<T: Send + 'static>(
        &self,
        items: impl Stream<Item = T> + Send + 'static,
        leader_timeout: Duration,
        last: impl FnOnce(End) -> Option<T> + Send + 'static,
    ) -> BoxStream<'static, T> {
        until(items, self.clone().unavailable(leader_timeout), last)
    }

    /// Waits until this node can no longer follow one machine. The health of other machines does not matter.
    pub(crate) async fn machine_unavailable(
        self,
        handle: MachineHandle,
        admin: Arc<admin::Service>,
    ) -> End {
        if handle.name().is_main() {
            return self.unavailable(LONG).await;
        }
        let mut changes = self.changes();
        loop {
            if let Err(error) = admin.health_of(&handle) {
                return End::Unfit(error.to_string());
            }
            if changes.borrow().is_long_leaderless {
                return End::NoLeader;
            }
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return End::Stopping,
                () = handle.ended() => return End::Unfit("the state machine was removed".to_owned()),
                changed = changes.changed() => if changed.is_err() {
                    return End::Stopping;
                },
            }
        }
    }

    /// Waits until this node can no longer follow the machine `main`.
    pub(crate) async fn unavailable(mut self, leader_timeout: Duration) -> End {
        let is_over =
            |health: &Health| health.unfit.is_some() || health.lacks_leader(leader_timeout);
        tokio::select! {
            () = self.stop.cancelled() => End::Stopping,
            health = self.checks.wait_for(is_over) => match health.as_deref() {
                Ok(Health { unfit: Some(reason), .. }) => End::Unfit(reason.clone()),
                Ok(_) => End::NoLeader,
                Err(_) => End::Stopping,
            },
        }
    }
}

/// Yields `items` until `end` completes, then the item that `last` makes from the reason.
pub(crate) fn until<T: Send + 'static>(
    items: impl Stream<Item = T> + Send + 'static,
    end: impl Future<Output = End> + Send + 'static,
    last: impl FnOnce(End) -> Option<T> + Send + 'static,
) -> BoxStream<'static, T> {
    let parts = Some((Box::pin(items), Box::pin(end), last));
    Box::pin(stream::unfold(parts, async |parts| {
        let (mut items, mut end, last) = parts?;
        tokio::select! {
            biased;
            reason = &mut end => Some((last(reason)?, None)),
            item = items.next() => Some((item?, Some((items, end, last)))),
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn streams() -> (watch::Sender<Health>, Streams) {
        let (sender, checks) = watch::channel(Health::default());
        let stop = CancellationToken::new();
        let others = watch::channel(Others::default()).1;
        (
            sender,
            Streams {
                checks,
                others,
                stop,
            },
        )
    }

    fn ends(streams: &Streams, leader_timeout: Duration) -> BoxStream<'static, End> {
        streams.until_unavailable(stream::pending(), leader_timeout, Some)
    }

    #[tokio::test]
    async fn a_stream_survives_a_brief_leader_loss_unless_its_node_lags_behind() {
        let (sender, streams) = streams();
        let mut brief = ends(&streams, BRIEF);
        let mut long = ends(&streams, LONG);
        let health = |leaderless| Health {
            leaderless,
            ..Health::default()
        };
        sender.send_replace(health(9));
        assert!(futures::poll!(brief.next()).is_pending());
        sender.send_replace(health(10));
        assert_eq!(brief.next().await, Some(End::NoLeader));
        assert_eq!(brief.next().await, None);
        assert!(futures::poll!(long.next()).is_pending());
        sender.send_modify(|health| health.is_left_behind = true);
        assert_eq!(long.next().await, Some(End::NoLeader));
        assert!(futures::poll!(ends(&streams, Duration::MAX).next()).is_pending());
    }

    #[tokio::test]
    async fn a_stream_ends_when_its_node_is_removed_or_stops() {
        let (sender, streams) = streams();
        let mut stream = ends(&streams, LONG);
        let reason = "it was removed".to_owned();
        sender.send_modify(|health| health.unfit = Some(reason.clone()));
        assert_eq!(stream.next().await, Some(End::Unfit(reason)));
        streams.stop.cancel();
        let mut stopped = streams.until_stopped(stream::pending(), Some);
        assert_eq!(stopped.next().await, Some(End::Stopping));
    }
}
