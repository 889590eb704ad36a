//! Watches, and the store's history of changes.

use std::pin::Pin;
use std::time::Duration;

use rkv_kv_api::etcd::{CompactionRequest, TxnRequest};
use rkv_kv_api::snapshot::revision_after_loss;
use rkv_kv_api::{
    Changes, Command, HistoryLimits, Message, PROTOCOL, StatusAnswer, StatusQuery, answer, command,
    prefix_end, query,
};
use rkv_raft::{ClientCommand, KeyRange};
use rkv_types::failpoint;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep};

use super::live::{Page, Received, Revisions, Subscriber, Wakeup};
use super::{Consistency, Error, Service};

/// Reads the changes to a key range as they happen. A watch that is behind reads the history page by page.
#[derive(Debug)]
pub(crate) struct Watch {
    range: KeyRange,
    request: Changes,
    /// Set once the watch has caught up.
    subscriber: Option<Subscriber>,
    wakeup: Wakeup,
    /// The auth revision at which the caller was last allowed to read the range.
    auth_revision: u64,
    /// Kept between waits, because postponing a timer is much cheaper than registering one.
    timer: Pin<Box<Sleep>>,
    _permit: OwnedSemaphorePermit,
}

impl Watch {
    /// Every change before this revision was returned.
    pub(crate) fn next_revision(&self) -> i64 {
        self.request.from_revision
    }

    /// Continues from a revision.
    pub(crate) fn seek(&mut self, revision: i64) {
        let skipped = i64::from(failpoint::is_armed("watch-skips"));
        self.request.from_revision = revision + skipped;
        self.subscriber = None;
    }

    /// Makes a new watch one of several that share a reader. That reader calls [`Service::take_changes`] when it is woken.
    pub(crate) fn wake_through(&mut self, wakeup: Wakeup) {
        self.wakeup = wakeup;
    }
}

impl Service {
    /// Starts watching a key range in etcd's notation. With `prev_kv`, events include the previous value. Without it,
    /// they still may.
    pub(crate) async fn watch(
        &self,
        key: Vec<u8>,
        range_end: Vec<u8>,
        prev_kv: bool,
    ) -> Result<Watch, Error> {
        let auth_revision = self.expect_readable(&key, &range_end).await?;
        let range = match &range_end[..] {
            [] => KeyRange::key(&key[..]),
            [0] => KeyRange::between(key.clone(), None),
            end => KeyRange::between(key.clone(), Some(end.to_vec())),
        };
        let request = Changes {
            key,
            range_end,
            from_revision: 1,
            prev_kv,
            ..Changes::default()
        };
        Ok(Watch {
            range,
            request,
            subscriber: None,
            wakeup: Wakeup::default(),
            auth_revision,
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            _permit: self.listeners.admit()?,
        })
    }

    /// Begins to watch all keys with a prefix.
    pub(crate) async fn watch_prefix(&self, prefix: &[u8]) -> Result<Watch, Error> {
        // A key has at least one byte.
        let first = if prefix.is_empty() { &[0] } else { prefix };
        self.watch(first.to_vec(), prefix_end(prefix), false).await
    }

    /// Waits for the next changes, as whole revisions in order. Returns an empty list after the timeout.
    pub(crate) async fn next_changes(
        &self,
        watch: &mut Watch,
        timeout: Duration,
    ) -> Result<Revisions, Error> {
        let deadline = Instant::now() + timeout;
        loop {
            let is_late = Instant::now() >= deadline;
            match (self.take_changes(watch)?, &watch.subscriber) {
                (Some(revisions), Some(subscriber)) if revisions.is_empty() && !is_late => {
                    // After a timeout, one more iteration advances the watch to the current revision.
                    watch.timer.as_mut().reset(deadline);
                    tokio::select! {
                        biased;
                        () = subscriber.woken() => {}
                        () = watch.timer.as_mut() => {}
                    }
                }
                (Some(revisions), _) => return Ok(revisions),
                (None, _) => {
                    let revisions = self.read_history(watch).await?;
                    if !revisions.is_empty() {
                        return Ok(revisions);
                    }
                }
            }
        }
    }

    /// Takes the next changes, if any, without waiting. `None` if the watch is behind, and needs [`Self::read_history`].
    pub(crate) fn take_changes(&self, watch: &mut Watch) -> Result<Option<Revisions>, Error> {
        match watch.subscriber.as_ref().map(Subscriber::receive) {
            None => Ok(None),
            Some(Received::Behind(revision)) => {
                watch.request.from_revision = revision;
                watch.subscriber = None;
                Ok(None)
            }
            Some(Received::Changes {
                revisions,
                next_revision,
            }) => {
                watch.request.from_revision = next_revision;
                // The caller may have lost the right before these changes were made.
                self.check_again(watch)?;
                Ok(Some(revisions))
            }
        }
    }

    /// Fails if the caller may no longer read what it watches.
    fn check_again(&self, watch: &mut Watch) -> Result<(), Error> {
        let Changes { key, range_end, .. } = &watch.request;
        watch.auth_revision = self.expect_still_readable(key, range_end, watch.auth_revision)?;
        Ok(())
    }

    /// The revision up to which all these watches have returned every change. `None` if one of them is behind or
    /// absent, or if there are none.
    pub(crate) fn watched_revision<'a>(
        &self,
        watches: impl Iterator<Item = Option<&'a Watch>>,
    ) -> Option<i64> {
        let mut watches = watches.map(|watch| watch?.subscriber.as_ref()).peekable();
        watches.peek()?;
        self.live.common_revision(watches)
    }

    /// Reads the next changes from the history. If they are the last ones, subscribes the watch to live changes.
    pub(crate) async fn read_history(&self, watch: &mut Watch) -> Result<Revisions, Error> {
        let ask = |query| self.ask_encoded(query, Consistency::Stale);
        // Boxed to keep the future of the common path small.
        let changes = Box::pin(Page::read(&watch.request, ask)).await?;

        let revision = changes.store_revision;
        if watch.request.from_revision > revision + 1 {
            // Boxed to keep the future of the common path small.
            Box::pin(self.skip_lost_revisions(revision.cast_unsigned())).await?;
        }
        watch.request.from_revision = changes.next_revision;
        // Under constant writes, no read would ever be empty.
        if changes.next_revision > revision {
            let wakeup = watch.wakeup.clone();
            watch.subscriber = self
                .live
                .join(&watch.range, &watch.request, revision + 1, wakeup);
        }
        Ok(changes.revisions.into())
    }

    /// After a restore, a rollback or a reset, the store skips the lost revisions at its next command, and so ends all
    /// watches. A watcher that is ahead of the store may have lost values, and must not wait for another client's write.
    async fn skip_lost_revisions(&self, revision: u64) -> Result<(), Error> {
        let set_back_at = self.consensus.main.handle.view().set_back_at;
        if revision < revision_after_loss(revision, set_back_at) {
            let nothing = Command::from(command::Kind::Txn(TxnRequest::default()));
            let command = ClientCommand {
                is_small: true,
                bytes: nothing.encode_to_vec().into(),
                protocol: Some(PROTOCOL.to_owned()),
                auth_revision: self.consensus.auth().checked_revision(),
                ..ClientCommand::default()
            };
            self.write(command).await?;
        }
        Ok(())
    }

    /// Waits until the store on this node has every write that was acknowledged before this call. Requires no rights.
    pub(crate) async fn catch_up(&self) -> Result<(), Error> {
        Ok(self.consensus.main.reads.catch_up().await?)
    }

    /// The store's revision on this node. Requires no rights.
    pub(crate) async fn revision(&self) -> Result<i64, Error> {
        self.expect_kv().await?;
        let query = query::Kind::Status(StatusQuery {}).into();
        Ok(self.ask_unguarded(query, Consistency::Stale).await?.0)
    }

    /// Like [`Self::status`] on this node, but requires no rights. `None` if there is no store that answers.
    pub(crate) async fn figures(&self) -> Option<(i64, StatusAnswer)> {
        self.expect_kv().await.ok()?;
        let query = query::Kind::Status(StatusQuery {}).into();
        match self.ask_unguarded(query, Consistency::Stale).await.ok()? {
            (revision, answer::Kind::Status(status)) => Some((revision, status)),
            _ => None,
        }
    }

    /// Revisions and sizes, with the revision of the store.
    pub(crate) async fn status(
        &self,
        consistency: Consistency,
    ) -> Result<(i64, StatusAnswer), Error> {
        let query = query::Kind::Status(StatusQuery {});
        match self.ask(query, consistency).await? {
            (revision, answer::Kind::Status(status)) => Ok((revision, status)),
            _ => Err(Error::BrokenModule),
        }
    }

    /// Discards the history before a revision. Returns the store's revision.
    pub(crate) async fn compact(&self, revision: i64, client: ClientCommand) -> Result<i64, Error> {
        let request = CompactionRequest {
            revision,
            physical: false,
        };
        let compact = command::Kind::Compact(request);
        Ok(self.command(compact, client).await?.revision)
    }

    /// Sets how much history is kept.
    pub(crate) async fn limit_history(
        &self,
        limits: HistoryLimits,
        client: ClientCommand,
    ) -> Result<(), Error> {
        self.command(command::Kind::LimitHistory(limits), client)
            .await?;
        Ok(())
    }
}
