//! Distributes new changes to all watches that have caught up, so that the history is read only once for all of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rkv_kv_api::etcd::Event;
use rkv_kv_api::{Answer, Changes, ChangesAnswer, Message, RevisionEvents, answer, query};
use rkv_raft::{Consensus, Events, KeyRange, RangeMap, Reads};
use tokio::sync::Notify;

use super::limited;

/// The maximum size of the changes in one read. A single revision may be larger.
pub(super) const READ_BYTES: u64 = 256 << 10;

/// The maximum size of the changes queued for one watch. Beyond that, the watch falls back to reading the history.
const MAX_WAITING_BYTES: usize = 64 << 10;

/// The estimated memory of an event apart from its keys and values, in bytes.
const EVENT_BYTES: usize = 256;

/// The pause after a failed read, whose cause may persist.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The longest pause between two reads. The jump of the revision after a restore emits no event, but must end the watches.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// All changes that a revision made in a range of keys.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Revision {
    pub(crate) revision: i64,
    /// In the order in which they were made.
    pub(crate) events: Vec<Arc<Event>>,
}

impl From<RevisionEvents> for Revision {
    fn from(changes: RevisionEvents) -> Self {
        Self {
            revision: changes.revision,
            events: changes.events.into_iter().map(Arc::new).collect(),
        }
    }
}

/// The inboxes of the watches that have caught up.
#[derive(Debug, Clone)]
pub(super) struct LiveChanges(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    inboxes: Mutex<RangeMap<Arc<Inbox>>>,
    /// Every change before this revision is in the inboxes.
    next_revision: AtomicI64,
    /// The number of watches that want previous values. Only modified while `inboxes` is locked.
    wanting_previous: AtomicUsize,
    joined: Notify,
}

/// The changes queued for one watch.
#[derive(Debug)]
struct Inbox {
    /// The watch wants no change before this revision.
    from_revision: i64,
    waiting: Mutex<Waiting>,
    woken: Notify,
}

#[derive(Debug, Default)]
struct Waiting {
    revisions: Vec<Revision>,
    bytes: usize,
    /// If set, this revision and all later ones are not queued, and must be read from the history.
    missing_from: Option<i64>,
}

impl Inbox {
    fn push(&self, revision: Revision) {
        let mut waiting = self.waiting.lock();
        if revision.revision < self.from_revision || waiting.missing_from.is_some() {
            return;
        }
        waiting.bytes += revision
            .events
            .iter()
            .map(|event| size(event))
            .sum::<usize>();
        if waiting.bytes > MAX_WAITING_BYTES {
            waiting.drop_from(revision.revision);
        } else {
            waiting.revisions.push(revision);
        }
        drop(waiting);
        self.woken.notify_one();
    }

    /// Tells the watch to read the history itself, starting at `revision`.
    fn end(&self, revision: i64) {
        let mut waiting = self.waiting.lock();
        if waiting.missing_from.is_none() {
            waiting.drop_from(revision);
        }
        drop(waiting);
        self.woken.notify_one();
    }
}

impl Waiting {
    /// Discards the queue, because changes from `revision` on will be missing from it.
    fn drop_from(&mut self, revision: i64) {
        let first = self.revisions.first();
        self.missing_from = Some(first.map_or(revision, |first| first.revision));
        self.revisions = Vec::new();
    }
}

fn size(event: &Event) -> usize {
    let kvs = event.kv.iter().chain(&event.prev_kv);
    EVENT_BYTES + kvs.map(|kv| kv.key.len() + kv.value.len()).sum::<usize>()
}

/// What a watch finds in its inbox.
#[derive(Debug, PartialEq)]
pub(super) enum Received {
    /// All changes to the range before `next_revision` that the watch has not received yet.
    Changes {
        revisions: Vec<Revision>,
        next_revision: i64,
    },
    /// The watch must read the history, starting at this revision.
    Behind(i64),
}

/// Lets tasks other than a watch's reader see whether the watch has returned every change.
#[derive(Debug, Clone, Default)]
pub(crate) struct Progress(Arc<Mutex<Option<Arc<Inbox>>>>);

impl Progress {
    /// Switches to the inbox of `subscriber`. `None` while the watch reads the history.
    pub(super) fn follow(&self, subscriber: Option<&Subscriber>) {
        *self.0.lock() = subscriber.map(|subscriber| Arc::clone(&subscriber.inbox));
    }

    /// Whether the watch has taken all changes before `next_revision`. They must all have been distributed already.
    fn is_caught_up(&self, next_revision: i64) -> bool {
        let inbox = self.0.lock();
        inbox.as_ref().is_some_and(|inbox| {
            let waiting = inbox.waiting.lock();
            inbox.from_revision <= next_revision
                && waiting.revisions.is_empty()
                && waiting.missing_from.is_none()
        })
    }
}

/// A watch's subscription to new changes. Unsubscribes when dropped.
#[derive(Debug)]
pub(super) struct Subscriber {
    shared: Arc<Shared>,
    inbox: Arc<Inbox>,
    range: KeyRange,
    id: u64,
    wants_previous: bool,
}

impl Subscriber {
    pub(super) fn receive(&self) -> Received {
        // Load this before reading the inbox, so that the inbox has every change before this revision.
        let next_revision = self.shared.next_revision.load(Ordering::Acquire);
        let mut waiting = self.inbox.waiting.lock();
        if let Some(revision) = waiting.missing_from {
            return Received::Behind(revision.max(self.inbox.from_revision));
        }
        waiting.bytes = 0;
        let revisions = std::mem::take(&mut waiting.revisions);
        let behind_last = revisions.last().map_or(0, |last| last.revision + 1);
        Received::Changes {
            next_revision: next_revision.max(behind_last).max(self.inbox.from_revision),
            revisions,
        }
    }

    /// Completes when there is something to receive since the last call.
    pub(super) async fn woken(&self) {
        self.inbox.woken.notified().await;
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let mut inboxes = self.shared.inboxes.lock();
        inboxes.remove(self.id, &self.range);
        let wanting = &self.shared.wanting_previous;
        wanting.fetch_sub(self.wants_previous.into(), Ordering::Relaxed);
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
    ) -> Option<Subscriber> {
        let mut inboxes = self.0.inboxes.lock();
        if inboxes.is_empty() {
            self.0.next_revision.store(known_until, Ordering::Release);
            self.0.joined.notify_one();
        } else if known_until < self.0.next_revision.load(Ordering::Acquire) {
            return None;
        }
        let inbox = Arc::new(Inbox {
            from_revision: request.from_revision,
            waiting: Mutex::default(),
            woken: Notify::new(),
        });
        let wanting = &self.0.wanting_previous;
        wanting.fetch_add(request.prev_kv.into(), Ordering::Relaxed);
        Some(Subscriber {
            id: inboxes.insert(range.clone(), Arc::clone(&inbox)),
            shared: Arc::clone(&self.0),
            inbox,
            range: range.clone(),
            wants_previous: request.prev_kv,
        })
    }

    /// The revision up to which all these watches have returned every change. `None` if one of them is behind.
    pub(super) fn common_revision<'a>(
        &self,
        mut watches: impl Iterator<Item = &'a Progress>,
    ) -> Option<i64> {
        // Load this before reading the inboxes, so that they have every change before this revision.
        let next_revision = self.0.next_revision.load(Ordering::Acquire);
        let caught_up = watches.all(|watch| watch.is_caught_up(next_revision));
        caught_up.then_some(next_revision - 1)
    }

    async fn serve(self, reads: Reads, events: Events) {
        loop {
            self.0.joined.notified().await;
            // Subscribe before the first read, so that no change is missed.
            let changes = events.subscribe(KeyRange::prefix(""));
            while !self.0.inboxes.lock().is_empty() {
                match self.read(&reads).await {
                    Some(true) => {}
                    Some(false) => tokio::select! {
                        () = changes.changed() => {}
                        // A watch that joins after all others have left resets `next_revision`.
                        () = self.0.joined.notified() => {}
                        () = tokio::time::sleep(IDLE_INTERVAL) => {}
                    },
                    None => {
                        self.end_all();
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                }
            }
        }
    }

    /// Reads and distributes new changes. Returns whether more remain, or `None` if the read failed.
    async fn read(&self, reads: &Reads) -> Option<bool> {
        let request = Changes {
            key: vec![0],
            range_end: vec![0],
            from_revision: self.0.next_revision.load(Ordering::Acquire),
            prev_kv: self.0.wanting_previous.load(Ordering::Relaxed) > 0,
        };
        let query = limited(query::Kind::Changes(request.clone()), READ_BYTES);
        let answer = reads.stale(None, query.encode_to_vec().into()).await.ok()?;
        match Answer::decode(answer).ok()? {
            Answer {
                revision,
                kind: Some(answer::Kind::Changes(changes)),
            } => {
                let has_more = changes.next_revision <= revision;
                Some(!self.hand_out(&request, changes) || has_more)
            }
            _ => None,
        }
    }

    /// Distributes the changes that were read for `request`. Does nothing and returns `false` if the request is
    /// outdated.
    fn hand_out(&self, request: &Changes, changes: ChangesAnswer) -> bool {
        let inboxes = self.0.inboxes.lock();
        let next_revision = &self.0.next_revision;
        let lacks_previous =
            !request.prev_kv && self.0.wanting_previous.load(Ordering::Relaxed) > 0;
        if lacks_previous || next_revision.load(Ordering::Acquire) != request.from_revision {
            return false;
        }
        for change in changes.revisions {
            let revision = change.revision;
            // Group the events by inbox address, so that each inbox receives a revision as a whole.
            let mut receivers: BTreeMap<*const Inbox, (&Inbox, Vec<Arc<Event>>)> = BTreeMap::new();
            for event in change.events.into_iter().map(Arc::new) {
                let key = event.kv.as_ref().map_or(&[][..], |kv| &kv.key);
                for inbox in inboxes.get(key) {
                    let (_, events) = receivers
                        .entry(Arc::as_ptr(inbox))
                        .or_insert((inbox, Vec::new()));
                    events.push(Arc::clone(&event));
                }
            }
            for (inbox, events) in receivers.into_values() {
                inbox.push(Revision { revision, events });
            }
        }
        next_revision.store(changes.next_revision, Ordering::Release);
        true
    }

    /// After a failed read, makes every watch read the history itself, so that each sees the error.
    fn end_all(&self) {
        let mut inboxes = self.0.inboxes.lock();
        let next_revision = self.0.next_revision.load(Ordering::Acquire);
        inboxes.values().for_each(|inbox| inbox.end(next_revision));
        inboxes.clear();
    }
}

#[cfg(test)]
mod tests;
