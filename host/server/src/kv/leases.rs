//! Leases. Keepalives of many clients share log entries.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use rkv_kv_api::etcd::{
    LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use rkv_kv_api::{
    Command, KeepAlive, LeasesQuery, Message, PROTOCOL, Reply, answer, command, query, reply,
};
use rkv_raft::{ClientCommand, Consensus, Pace, ProposeError, serve_in_rounds};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::rights::Rights;
use super::{Consistency, Error, Service};
use crate::access;

/// The maximum number of keepalives queued on this node. Further ones are refused.
const MAX_WAITING: usize = 16_384;

/// The maximum number of keepalives in one command.
const MAX_BATCH: usize = 4_096;

/// The bytes of pages that one keepalive can change: its lease, and the old and the new entry of its deadline.
const CHANGED_BYTES: u64 = 3 * 4096;

/// The size of a batch on a full disk. It changes no more pages than the leader assumes for any command.
const MIN_BATCH: usize = 40;

/// How long to wait for a response before sending a renewal again.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(1);

/// The longest pause after a round, in which the keepalives for the next round gather.
const MAX_PAUSE: Duration = Duration::from_millis(5);

/// A renewed lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Renewed {
    /// In seconds. 0 if the lease does not exist.
    pub(crate) ttl: i64,
    /// The revision of the store.
    pub(crate) revision: i64,
}

/// A queued keepalive: the lease id and the channel for the result.
type Waiting = (i64, oneshot::Sender<Result<Renewed, ProposeError>>);

/// Batches the keepalives that arrive before the next round starts.
#[derive(Debug)]
pub(super) struct KeepAlives(mpsc::Sender<Waiting>);

impl KeepAlives {
    pub(super) fn start(consensus: &Arc<Consensus>, timeout: Duration) -> Self {
        let (queue, waiting) = mpsc::channel(MAX_WAITING);
        let (node, served) = (Arc::clone(&consensus.node), Arc::clone(consensus));
        let pace = move || match node.flush_room_of_each_node() {
            None => node.pace(MAX_BATCH),
            // The flush has room for only one batch.
            Some(room) => Pace::serial(batch_size(room)),
        };
        let round = move |batch: Vec<Waiting>| serve(Arc::clone(&served), batch, timeout);
        let tasks = &consensus.node.tasks;
        tasks.spawn(
            "keepalives",
            serve_in_rounds(tasks.clone(), waiting, pace, round),
        );
        Self(queue)
    }

    async fn renew(&self, id: i64) -> Result<Renewed, ProposeError> {
        let (answer, answered) = oneshot::channel();
        let queued = self.0.try_send((id, answer));
        let overloaded = |_| ProposeError::Overloaded { limit: MAX_WAITING };
        queued.map_err(overloaded)?;
        let stopped = |_| ProposeError::Unknown("this node is shutting down".to_owned());
        answered.await.map_err(stopped)?
    }
}

async fn serve(consensus: Arc<Consensus>, batch: Vec<Waiting>, timeout: Duration) {
    let (started, count) = (Instant::now(), batch.len());
    let (ids, clients): (Vec<i64>, Vec<_>) = batch.into_iter().unzip();
    let command = Command::from(command::Kind::KeepAlive(KeepAlive { ids }));
    let command = Bytes::from(command.encode_to_vec());
    let renewed = with_attempts(timeout, |left| renew_once(&consensus, &command, left)).await;
    for (position, client) in clients.into_iter().enumerate() {
        let renewed = match &renewed {
            Ok((revision, ttls)) => Ok(Renewed {
                ttl: ttls.get(position).copied().unwrap_or_default(),
                revision: *revision,
            }),
            Err(error) => Err(error.clone()),
        };
        // The client may have disconnected.
        let _ = client.send(renewed);
    }
    // A log entry costs the cluster far more than a keepalive in it, and a lease lasts for seconds. Without a pause, a few
    // thousand leases would keep the log busy all the time. A larger round may be full, and have a backlog.
    if (2..MIN_BATCH).contains(&count) {
        tokio::time::sleep(started.elapsed().min(MAX_PAUSE)).await;
    }
}

/// The most keepalives whose flush fits into `room` bytes.
fn batch_size(room: u64) -> usize {
    let fitting = usize::try_from(room / CHANGED_BYTES);
    fitting.map_or(MAX_BATCH, |it| it.clamp(MIN_BATCH, MAX_BATCH))
}

/// Starts another attempt each second until one succeeds or all have failed. Earlier attempts keep running. This gets
/// past a hung leader that has been replaced, and is safe because renewals are idempotent. `renew` gets the rest of
/// `timeout`, and must end within that time.
async fn with_attempts<T, F>(
    timeout: Duration,
    renew: impl Fn(Duration) -> F,
) -> Result<T, ProposeError>
where
    F: Future<Output = Result<T, ProposeError>>,
{
    let started = Instant::now();
    let left = || timeout.saturating_sub(started.elapsed());
    let mut attempts = FuturesUnordered::from_iter([renew(timeout)]);
    let mut unknown = None;
    loop {
        tokio::select! {
            Some(renewed) = attempts.next() => match renewed {
                // An earlier or a later attempt may still succeed.
                Err(error @ ProposeError::Unknown(_)) if !attempts.is_empty() => unknown = Some(error),
                Err(_) if !attempts.is_empty() => {}
                // If another attempt may have been applied, the overall outcome is unknown.
                Err(error) => return Err(unknown.unwrap_or(error)),
                renewed => return renewed,
            },
            () = tokio::time::sleep(ATTEMPT_INTERVAL), if left() > ATTEMPT_INTERVAL => {
                attempts.push(renew(left()));
            }
        }
    }
}

/// Renews leases. Returns the revision of the store and their TTLs.
async fn renew_once(
    consensus: &Consensus,
    command: &Bytes,
    timeout: Duration,
) -> Result<(i64, Vec<i64>), ProposeError> {
    let checked = || async {
        Ok::<_, ProposeError>(ClientCommand {
            // Each client was authorized before its keepalive joined the batch.
            auth_revision: consensus.auth().checked_revision(),
            bytes: Bytes::clone(command),
            protocol: Some(PROTOCOL.to_owned()),
            // 0 would mean the whole request timeout.
            timeout_ms: timeout.as_millis().max(1) as u64,
            is_small: true,
            is_renewal: true,
            ..ClientCommand::default()
        })
    };
    let proposed = access::propose_checked(consensus, &consensus.main.commands, checked);
    match Reply::decode(proposed.await?) {
        Ok(Reply {
            revision,
            kind: Some(reply::Kind::KeepAlive(kept)),
        }) => Ok((revision, kept.ttls)),
        _ => Err(ProposeError::OtherProtocol(PROTOCOL.to_owned())),
    }
}

impl Service {
    /// Creates a lease, and returns its id and the revision of the store.
    pub(crate) async fn grant(
        &self,
        ttl: i64,
        id: Option<i64>,
        client: ClientCommand,
    ) -> Result<(i64, i64), Error> {
        let id = id.unwrap_or_default();
        let grant = command::Kind::Grant(LeaseGrantRequest { ttl, id });
        let reply = self.command(grant, client).await?;
        match reply.kind {
            Some(reply::Kind::Grant(granted)) => Ok((granted.id, reply.revision)),
            _ => Err(Error::BrokenModule),
        }
    }

    /// Renews a lease to its full TTL, if it exists.
    pub(crate) async fn keep_alive(&self, id: i64) -> Result<Renewed, Error> {
        self.expect_kv().await?;
        if self.is_guarded() {
            let renew = command::Kind::KeepAlive(KeepAlive { ids: vec![id] });
            let rights = Rights::of_command(&renew);
            self.authorize(&rights, Consistency::Stale).await?;
        }
        Ok(self.keep_alives.renew(id).await?)
    }

    /// Revokes a lease and deletes its keys. Returns the store's revision.
    pub(crate) async fn revoke(&self, id: i64, client: ClientCommand) -> Result<i64, Error> {
        let revoke = command::Kind::Revoke(LeaseRevokeRequest { id });
        Ok(self.command(revoke, client).await?.revision)
    }

    /// The remaining time of a lease, -1 if it does not exist, and its keys. Also returns the revision of the
    /// store.
    pub(crate) async fn lease(
        &self,
        request: LeaseTimeToLiveRequest,
        consistency: Consistency,
    ) -> Result<(i64, LeaseTimeToLiveResponse), Error> {
        let query = query::Kind::TimeToLive(request);
        match self.ask(query, consistency).await? {
            (revision, answer::Kind::TimeToLive(lease)) => Ok((revision, lease)),
            _ => Err(Error::BrokenModule),
        }
    }

    /// The revision of the store, and the ids of all leases.
    pub(crate) async fn leases(&self, consistency: Consistency) -> Result<(i64, Vec<i64>), Error> {
        let query = query::Kind::Leases(LeasesQuery {});
        match self.ask(query, consistency).await? {
            (revision, answer::Kind::Leases(leases)) => Ok((revision, leases.ids)),
            _ => Err(Error::BrokenModule),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    /// The result of two attempts that overlap.
    async fn both(results: [Result<(), ProposeError>; 2]) -> Result<(), ProposeError> {
        let attempts = RefCell::new(results.into_iter().zip([1_200, 500]));
        with_attempts(TIMEOUT, |_| {
            let (result, ms) = attempts.borrow_mut().next().unwrap();
            async move {
                tokio::time::sleep(Duration::from_millis(ms)).await;
                result
            }
        })
        .await
    }

    #[test]
    fn the_keepalive_batch_size_shrinks_with_the_disk_space_left_for_a_flush() {
        let rooms = [1 << 30, 12 << 20, 0];
        assert_eq!(rooms.map(batch_size), [4_096, 1_024, 40]);
    }

    #[tokio::test(start_paused = true)]
    async fn retries_stop_at_the_timeout_and_return_the_error() {
        let attempts = with_attempts(TIMEOUT, |left| async move {
            tokio::time::sleep(left).await;
            Err::<(), _>(ProposeError::NoLeader)
        });
        let ended = tokio::time::timeout(TIMEOUT + ATTEMPT_INTERVAL / 2, attempts).await;
        assert_eq!(ended, Ok(Err(ProposeError::NoLeader)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_is_reported_as_failed_only_if_every_attempt_definitely_failed() {
        let unknown = || Err(ProposeError::Unknown("no answer".to_owned()));
        let failed = || Err(ProposeError::NoLeader);
        assert_eq!(both([unknown(), failed()]).await, unknown());
        assert_eq!(both([failed(), unknown()]).await, unknown());
        assert_eq!(both([failed(), failed()]).await, failed());
        assert_eq!(both([unknown(), Ok(())]).await, Ok(()));
    }
}
