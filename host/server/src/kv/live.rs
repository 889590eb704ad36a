//! Distributes new changes to all watches that have caught up, so that the history is read only once for all of them.

mod encoded;
mod recent;
mod wakeups;

use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt;
use parking_lot::Mutex;
use rkv_kv_api::{Changes, Message, Query};
use rkv_raft::{Consensus, Events, KeyRange, Reads};
use tokio::sync::Notify;

use super::Error;
pub(super) use encoded::Page;
pub(crate) use encoded::{Revision, Revisions};
pub(super) use recent::Received;
use recent::{InboxId, Recent};
pub(crate) use wakeups::{Wakeup, Wakeups};

/// The maximum size of the changes in one read. A single revision may be larger.
const READ_BYTES: u64 = 256 << 10;

/// The pause after a failed read, whose cause may persist.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The longest pause between two reads. The jump of the revision after a restore emits no event, but must end the watches.
/// Each read also frees the changes that all watches have received.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// The source of new changes for the watches that have caught up.
#[derive(Debug, Clone)]
pub(super) struct LiveChanges(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    recent: Mutex<Recent>,
    joined: Notify,
}

/// A watch's subscription to new changes. Unsubscribes when dropped.
#[derive(Debug)]
pub(super) struct Subscriber {
    shared: Arc<Shared>,
    id: InboxId,
    wakeup: Wakeup,
}

impl Subscriber {
    /// Takes the next changes. If more remain, the watch is woken again.
    pub(super) fn receive(&self) -> Received {
        let received = self.shared.recent.lock().receive(self.id);
        received.expect("an inbox lives as long as its subscriber")
    }

    /// Completes when there is something to receive, and sometimes earlier. Only for a reader that has no other watch.
    pub(super) async fn woken(&self) {
        self.wakeup.reader.next().await;
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.shared.recent.lock().leave(self.id);
    }
}

impl LiveChanges {
    pub(super) fn start(consensus: &Consensus) -> Self {
        let live = Self(Arc::default());
        let serve = live.clone().serve(
            consensus.main.reads.clone(),
            consensus.main.handle.events().clone(),
        );
        consensus.node.tasks.spawn("live changes", serve);
        live
    }

    /// Subscribes a watch that has read all changes before `known_until`. Returns `None` if later changes were already
    /// distributed; the watch must then read the history again.
    pub(super) fn join(
        &self,
        range: &KeyRange,
        request: &Changes,
        known_until: i64,
        wakeup: Wakeup,
    ) -> Option<Subscriber> {
        let mut recent = self.0.recent.lock();
        if recent.is_idle() {
            recent.next_revision = known_until;
            self.0.joined.notify_one();
        } else if known_until < recent.next_revision {
            return None;
        }
        Some(Subscriber {
            shared: Arc::clone(&self.0),
            id: recent.join(range, request, wakeup.clone()),
            wakeup,
        })
    }

    /// The revision up to which all these watches have returned every change. `None` if one of them is behind.
    pub(super) fn common_revision<'a>(
        &self,
        mut watches: impl Iterator<Item = Option<&'a Subscriber>>,
    ) -> Option<i64> {
        let recent = self.0.recent.lock();
        let caught_up =
            watches.all(|watch| watch.is_some_and(|watch| recent.is_caught_up(watch.id)));
        caught_up.then_some(recent.next_revision - 1)
    }

    async fn serve(self, reads: Reads, events: Events) {
        loop {
            self.0.joined.notified().await;
            // Subscribe before the first read, so that no change is missed.
            let changes = events.subscribe(KeyRange::prefix(""));
            while !self.0.recent.lock().is_idle() {
                match self.read(&reads).await {
                    Some(true) => {}
                    Some(false) => tokio::select! {
                        () = changes.changed() => {}
                        // A watch that joins after all others have left resets `next_revision`.
                        () = self.0.joined.notified() => {}
                        () = tokio::time::sleep(IDLE_INTERVAL) => {}
                    },
                    None => {
                        self.0.recent.lock().end_all();
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                }
            }
        }
    }

    /// Reads and distributes new changes. Returns whether more remain, or `None` if the read failed.
    async fn read(&self, reads: &Reads) -> Option<bool> {
        let request = self.0.recent.lock().request();
        let ask = |query: Query| {
            let answer = reads.stale(None, query.encode_to_vec().into());
            answer.err_into::<Error>()
        };
        let page = Page::read(&request, ask).await.ok()?;
        // If the state was set back, each watch must find that out from the history.

        let is_set_back = page.store_revision + 1 < request.from_revision;
        (!is_set_back).then(|| self.hand_out(&request, &page))
    }

    /// Distributes the page that was read for `request`, unless the request is outdated. Returns whether more changes
    /// remain to be read.
    fn hand_out(&self, request: &Changes, page: &Page) -> bool {
        let mut recent = self.0.recent.lock();
        let Some(to_wake) = recent.hand_out(request, page) else {
            return true;
        };
        let has_more = recent.next_revision <= page.store_revision;
        // A woken reader takes the lock at once.
        drop(recent);
        for reader in to_wake {
            reader.wake();
        }
        has_more
    }
}

#[cfg(test)]
mod tests;
