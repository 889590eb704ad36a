//! The recent changes that some watch has not received yet, and the position of each watch in them.
//!
//! Watches of the same range form a group with one queue. A change is thus queued once for any number of equal watches,
//! and no watch looks at the changes of other keys.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use rkv_kv_api::Changes;
use rkv_raft::{KeyRange, RangeMap};

use super::READ_BYTES;
use super::encoded::{Page, Revision, Revisions};
use super::wakeups::{Wakeup, Wakeups};

/// The maximum memory of all queues together. Beyond that, the slowest watches fall back to reading the history.
pub(super) const MAX_BYTES: usize = 16 << 20;

/// The estimated memory of a change in one queue apart from its encoding, in bytes.
pub(super) const ENTRY_BYTES: usize = 256;

/// The result of looking into an inbox.
#[derive(Debug)]
pub(in crate::kv) enum Received {
    /// All changes to the range before `next_revision` that the watch has not received yet.
    Changes {
        revisions: Revisions,
        next_revision: i64,
    },
    /// The watch must read the history, starting at this revision.
    Behind(i64),
}

/// Identifies the inbox of a watch.
#[derive(Debug, Clone, Copy)]
pub(super) struct InboxId {
    group: u64,
    inbox: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Position {
    /// The watch has received all of its changes before [`Recent::next_revision`].
    CaughtUp,
    /// The watch's next change has this revision, and is in the queue of its group.
    Queued(i64),
    /// The watch must read the history, starting at this revision.
    Behind(i64),
}

#[derive(Debug)]
struct Inbox {
    /// The watch wants no change before this revision.
    from_revision: i64,
    wants_previous: bool,
    position: Position,
    wakeup: Wakeup,
}

/// The changes of one page that are in the range of a group. Never empty.
#[derive(Debug)]
struct Part {
    revisions: Arc<Vec<Revision>>,
    first: i64,
    last: i64,
    /// The encoded size of the changes.
    bytes: usize,
}

impl Part {
    fn new(revisions: Vec<Revision>) -> Self {
        let changes = revisions.iter().flat_map(|one| &one.events);
        let bytes = changes.map(|change| change.encoded(true).len()).sum();
        Self {
            first: revisions.first().map_or(0, |one| one.revision),
            last: revisions.last().map_or(0, |one| one.revision),
            bytes,
            revisions: Arc::new(revisions),
        }
    }
}

/// The watches of one range.
#[derive(Debug)]
struct Group {
    range: KeyRange,
    /// The id of the group's entry in [`Recent::ranges`].
    entry: u64,
    queue: VecDeque<Part>,
    inboxes: BTreeMap<u64, Inbox>,
}

impl Group {
    /// Queues a part, and adds the readers that had nothing to receive until now to `to_wake`.
    fn push(&mut self, part: Part, to_wake: &mut Vec<Arc<Wakeups>>) {
        for inbox in self.inboxes.values_mut() {
            if inbox.position == Position::CaughtUp && inbox.from_revision <= part.last {
                inbox.position = Position::Queued(part.first.max(inbox.from_revision));
                to_wake.extend(inbox.wakeup.mark());
            }
        }
        self.queue.push_back(part);
    }

    /// Whether a watch has yet to receive the oldest part.
    fn needs_oldest(&self) -> bool {
        self.queue.front().is_some_and(|part| {
            let mut positions = self.inboxes.values().map(|inbox| inbox.position);
            positions
                .any(|position| matches!(position, Position::Queued(next) if next <= part.last))
        })
    }

    /// Discards the oldest part. The watches that miss it were already woken when it was queued.
    fn discard_oldest(&mut self) {
        let Some(part) = self.queue.pop_front() else {
            return;
        };
        for inbox in self.inboxes.values_mut() {
            if let Position::Queued(next) = inbox.position
                && next <= part.last
            {
                inbox.position = Position::Behind(next);
            }
        }
        if self.queue.is_empty() {
            // A burst must not leave a large allocation in each of thousands of groups.
            self.queue.shrink_to(4);
        }
    }
}

/// A page that has one part in the queue of each of these groups, unless the group has ended.
#[derive(Debug)]
struct QueuedPage {
    groups: Vec<u64>,
    bytes: usize,
}

/// The queues and inboxes of all watches.
#[derive(Debug, Default)]
pub(super) struct Recent {
    /// Every change before this revision was distributed.
    pub(super) next_revision: i64,
    next_id: u64,
    groups: HashMap<u64, Group>,
    /// The groups that receive new changes.
    ranges: RangeMap<u64>,
    /// The number of watches that want previous values.
    wanting_previous: usize,
    /// Oldest first.
    pages: VecDeque<QueuedPage>,
    /// The sum over `pages`.
    pub(super) bytes: usize,
}

impl Recent {
    /// Whether no watch waits for new changes.
    pub(super) fn is_idle(&self) -> bool {
        self.ranges.is_empty()
    }

    /// The query for the next page.
    pub(super) fn request(&self) -> Changes {
        Changes {
            key: vec![0],
            range_end: vec![0],
            from_revision: self.next_revision,
            prev_kv: self.wanting_previous > 0,
            ..Changes::default()
        }
    }

    /// Adds a watch. `range` is the range of `request`.
    pub(super) fn join(&mut self, range: &KeyRange, request: &Changes, wakeup: Wakeup) -> InboxId {
        self.next_id += 1;
        let equal = (self.ranges.get(&request.key).copied())
            .find(|id| self.groups.get(id).is_some_and(|it| it.range == *range));
        let id = InboxId {
            group: equal.unwrap_or(self.next_id),
            inbox: self.next_id,
        };
        let group = self.groups.entry(id.group).or_insert_with(|| Group {
            range: range.clone(),
            entry: self.ranges.insert(range.clone(), id.group),
            queue: VecDeque::new(),
            inboxes: BTreeMap::new(),
        });
        let inbox = Inbox {
            from_revision: request.from_revision,
            wants_previous: request.prev_kv,
            position: Position::CaughtUp,
            wakeup,
        };
        group.inboxes.insert(id.inbox, inbox);
        self.wanting_previous += usize::from(request.prev_kv);
        id
    }

    pub(super) fn leave(&mut self, id: InboxId) {
        let Some(group) = self.groups.get_mut(&id.group) else {
            return;
        };
        if let Some(inbox) = group.inboxes.remove(&id.inbox) {
            self.wanting_previous -= usize::from(inbox.wants_previous);
        }
        if group.inboxes.is_empty() {
            self.ranges.remove(group.entry, &group.range);
            self.groups.remove(&id.group);
            self.trim(MAX_BYTES);
        }
    }

    /// Takes the next changes of a watch: one part, or several with up to [`READ_BYTES`] together.
    pub(super) fn receive(&mut self, id: InboxId) -> Option<Received> {
        let group = self.groups.get_mut(&id.group)?;
        let inbox = group.inboxes.get_mut(&id.inbox)?;
        let mut revisions = Revisions::default();
        let mut next_revision = self.next_revision.max(inbox.from_revision);
        match inbox.position {
            Position::Behind(revision) => return Some(Received::Behind(revision)),
            Position::CaughtUp => {}
            Position::Queued(first) => {
                revisions.first = first;
                inbox.position = Position::CaughtUp;
                let start = group.queue.partition_point(|part| part.last < first);
                let mut bytes = 0;
                for part in group.queue.range(start..) {
                    bytes += part.bytes as u64;
                    if bytes > READ_BYTES && !revisions.parts.is_empty() {
                        inbox.position = Position::Queued(part.first);
                        inbox.wakeup.wake();
                        next_revision = part.first;
                        break;
                    }
                    revisions.parts.push(Arc::clone(&part.revisions));
                }
            }
        }
        Some(Received::Changes {
            revisions,
            next_revision,
        })
    }

    /// Whether a watch has begun, and has received all of its changes before `next_revision`.
    pub(super) fn is_caught_up(&self, id: InboxId) -> bool {
        let group = self.groups.get(&id.group);
        let inbox = group.and_then(|group| group.inboxes.get(&id.inbox));
        inbox.is_some_and(|inbox| {
            inbox.position == Position::CaughtUp && inbox.from_revision <= self.next_revision
        })
    }

    /// Distributes the page that was read for `request`, and returns the readers to wake. Does nothing and returns
    /// `None` if the request is outdated.
    pub(super) fn hand_out(&mut self, request: &Changes, page: &Page) -> Option<Vec<Arc<Wakeups>>> {
        let lacks_previous = !request.prev_kv && self.wanting_previous > 0;
        if lacks_previous || self.next_revision != request.from_revision {
            return None;
        }
        self.next_revision = page.next_revision;
        let mut parts: BTreeMap<u64, Vec<Revision>> = BTreeMap::new();
        let mut entry_bytes = 0;
        for one in &page.revisions {
            let revision = one.revision;
            if entry_bytes > MAX_BYTES / 4 {
                // Many overlapping ranges multiply the entries. The rest of the page is read again.
                self.next_revision = revision;
                break;
            }
            for change in &one.events {
                for group in self.ranges.get(change.key()) {
                    entry_bytes += ENTRY_BYTES;
                    let (part, change) = (parts.entry(*group).or_default(), Arc::clone(change));
                    match part.last_mut() {
                        Some(last) if last.revision == revision => last.events.push(change),
                        _ => part.push(Revision {
                            revision,
                            events: vec![change],
                        }),
                    }
                }
            }
        }
        if !parts.is_empty() {
            let (groups, bytes) = (parts.keys().copied().collect(), page.bytes + entry_bytes);
            self.pages.push_back(QueuedPage { groups, bytes });
            self.bytes += bytes;
        }
        let mut to_wake = Vec::new();
        for (id, revisions) in parts {
            if let Some(group) = self.groups.get_mut(&id) {
                group.push(Part::new(revisions), &mut to_wake);
            }
        }
        self.trim(MAX_BYTES);
        Some(to_wake)
    }

    /// Discards the oldest pages while no watch needs them, or while all pages exceed `max_bytes`.
    fn trim(&mut self, max_bytes: usize) {
        while let Some(page) = self.pages.front() {
            let mut groups = page.groups.iter().filter_map(|id| self.groups.get(id));
            if self.bytes <= max_bytes && groups.any(Group::needs_oldest) {
                return;
            }
            for id in &page.groups {
                if let Some(group) = self.groups.get_mut(id) {
                    group.discard_oldest();
                }
            }
            self.bytes -= page.bytes;
            self.pages.pop_front();
        }
    }

    /// After a failed read, makes every watch read the history itself, so that each sees the error.
    pub(super) fn end_all(&mut self) {
        self.trim(0);
        self.ranges.clear();
        for group in self.groups.values_mut() {
            for inbox in group.inboxes.values_mut() {
                if inbox.position == Position::CaughtUp {
                    inbox.position = Position::Behind(self.next_revision.max(inbox.from_revision));
                    inbox.wakeup.wake();
                }
            }
        }
    }
}
