//! The newest events that commands emitted, in a ring buffer in memory.
//!
//! Event ids are the same on all nodes. Each node fills its own ring as it applies entries. The ring remembers the
//! id up to which events may be missing, because it dropped them or because a snapshot replaced their entries.

mod key_range;
mod listeners;
mod range_map;

use std::collections::VecDeque;
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;
use std::sync::Arc;

use parking_lot::RwLock;
use tokio::time::{Duration, Instant, timeout_at};

pub use key_range::KeyRange;
use listeners::Listeners;
pub use listeners::Subscription;
pub use range_map::RangeMap;

use rkv_types::LogIndex;
use rkv_wasm::{Context, Event};

/// Maximum content of a ring.
#[derive(Debug, Clone, Copy)]
struct RingLimits {
    events: usize,
    /// Memory that the events take, in bytes.
    bytes: usize,
}

/// Enough for a few seconds of a busy cluster, so that a reader can reconnect or fall behind briefly.
const RING: RingLimits = RingLimits {
    events: 65_536,
    bytes: 16 << 20,
};

/// Maximum number and bytes of events in one read. Commands wait while the ring is locked, and a stalled reader
/// keeps the events in memory.
const READ_EVENTS: usize = 1_024;
const READ_BYTES: usize = 256 << 10;

/// The position of an event: the index of its log entry, and its number among the events of that entry.
///
/// The text form is `INDEX.POSITION`. `INDEX` alone is the position after all events of the entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct EventId {
    index: LogIndex,
    position: u32,
}

impl EventId {
    /// Before all events. The first entry of a log is a membership, which emits none.
    const START: Self = Self::new(0, 0);

    /// `position` counts from 0.
    const fn new(index: LogIndex, position: u32) -> Self {
        Self { index, position }
    }

    /// After all events of the entry at `index`.
    const fn end_of(index: LogIndex) -> Self {
        Self::new(index, u32::MAX)
    }

    /// The index of the entry.
    pub fn index(self) -> LogIndex {
        self.index
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.position == u32::MAX {
            write!(f, "{}", self.index)
        } else {
            write!(f, "{}.{}", self.index, self.position)
        }
    }
}

/// The text is not an event id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid event id: an event id is INDEX.POSITION, or INDEX for the end of an entry of the log"
)]
pub struct InvalidEventId;

impl From<ParseIntError> for InvalidEventId {
    fn from(_: ParseIntError) -> Self {
        Self
    }
}

impl FromStr for EventId {
    type Err = InvalidEventId;

    fn from_str(text: &str) -> Result<Self, InvalidEventId> {
        // `u64::from_str` would accept a leading `+`.
        if text.contains('+') {
            return Err(InvalidEventId);
        }
        match text.split_once('.') {
            None => Ok(Self::end_of(text.parse()?)),
            Some((index, position)) => Ok(Self::new(index.parse()?, position.parse()?)),
        }
    }
}

/// An event and its id.
#[derive(Debug, PartialEq, Eq)]
pub struct EmittedEvent {
    /// The same on every node.
    pub id: EventId,
    /// The time of its entry in ms since 1970.
    pub time_ms: u64,
    /// What the event is about. Readers filter by it.
    pub key: Vec<u8>,
    /// The payload, in the module's own encoding.
    pub data: Vec<u8>,
}

impl EmittedEvent {
    /// The events that the entry of `context` emitted.
    pub(crate) fn of(context: &Context, events: Vec<Event>) -> impl Iterator<Item = Self> {
        let (index, time_ms) = (context.index, context.time.wall_ms);
        (0..).zip(events).map(move |(position, event)| Self {
            id: EventId::new(index, position),
            time_ms,
            key: event.key,
            data: event.data,
        })
    }

    /// Approximate memory in bytes.
    fn size(&self) -> usize {
        size_of::<Self>() + self.key.len() + self.data.len()
    }
}

/// This node does not have all events after the requested id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "this node no longer has all events after {after}: the oldest id to continue from is {oldest}"
)]
pub struct EventsGone {
    /// The requested id.
    pub after: EventId,
    /// This node has all events after this id.
    pub oldest: EventId,
}

/// A part of the ring.
#[derive(Debug)]
struct Batch {
    events: Vec<Arc<EmittedEvent>>,
    /// The batch has all matching events up to this id.
    upto: EventId,
    /// Whether the ring has no later events.
    complete: bool,
}

#[derive(Debug)]
struct Ring {
    limits: RingLimits,
    /// In the order of their ids.
    events: VecDeque<Arc<EmittedEvent>>,
    bytes: usize,
    /// Events up to this id may be missing.
    floor: EventId,
    /// The last id that was pushed or skipped.
    seen: EventId,
}

impl Ring {
    fn new(limits: RingLimits) -> Self {
        Self {
            limits,
            events: VecDeque::new(),
            bytes: 0,
            floor: EventId::START,
            seen: EventId::START,
        }
    }

    /// Adds an event, unless it was pushed before.
    fn push(&mut self, event: Arc<EmittedEvent>) {
        if event.id <= self.seen {
            return;
        }
        self.seen = event.id;
        self.bytes += event.size();
        self.events.push_back(event);
        while self.events.len() > self.limits.events || self.bytes > self.limits.bytes {
            let Some(dropped) = self.events.pop_front() else {
                break;
            };
            self.bytes -= dropped.size();
            self.floor = dropped.id;
        }
    }

    /// Records that the events up to the entry at `index` are unknown, because a snapshot replaced the entries.
    fn jump(&mut self, index: LogIndex) {
        let end = EventId::end_of(index);
        if end > self.seen {
            self.events.clear();
            self.bytes = 0;
            (self.floor, self.seen) = (end, end);
        }
    }

    fn expect_complete(&self, after: EventId) -> Result<(), EventsGone> {
        let oldest = self.floor;
        if after < oldest {
            return Err(EventsGone { after, oldest });
        }
        Ok(())
    }

    fn read(&self, after: EventId, range: &KeyRange) -> Result<Batch, EventsGone> {
        self.expect_complete(after)?;
        let first = self.events.partition_point(|event| event.id <= after);
        let mut batch = Batch {
            events: Vec::new(),
            upto: after,
            complete: false,
        };
        let mut bytes = 0;
        for event in self.events.range(first..).take(READ_EVENTS) {
            batch.upto = event.id;
            if range.contains(&event.key) {
                bytes += event.size();
                batch.events.push(Arc::clone(event));
                if bytes >= READ_BYTES {
                    break;
                }
            }
        }
        let newest = self.events.back();
        if newest.is_none_or(|newest| newest.id <= batch.upto) {
            batch.complete = true;
            batch.upto = batch.upto.max(self.seen);
        }
        Ok(batch)
    }
}

/// The recent events of one state machine on this node. Clones share the events.
#[derive(Debug, Clone)]
pub struct Events(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    ring: RwLock<Ring>,
    listeners: Listeners,
}

impl Default for Events {
    fn default() -> Self {
        Self::with(RING)
    }
}

impl Events {
    fn with(limits: RingLimits) -> Self {
        Self(Arc::new(Shared {
            ring: RwLock::new(Ring::new(limits)),
            listeners: Listeners::default(),
        }))
    }

    /// Adds the events of applied entries. Ignores those that were added before.
    pub(crate) fn push(&self, events: Vec<EmittedEvent>) {
        if events.is_empty() {
            return;
        }
        let events: Vec<_> = events.into_iter().map(Arc::new).collect();
        let mut ring = self.0.ring.write();
        for event in &events {
            ring.push(Arc::clone(event));
        }
        drop(ring);
        let keys = events.iter().map(|event| &event.key[..]);
        self.0.listeners.wake(keys);
    }

    /// Records that all events up to the entry at `index` were pushed.
    pub(crate) fn advance(&self, index: LogIndex) {
        let mut ring = self.0.ring.write();
        ring.seen = ring.seen.max(EventId::end_of(index));
    }

    /// Records that the events up to the entry at `index` are unknown, unless they were pushed.
    pub(crate) fn jump(&self, index: LogIndex) {
        self.0.ring.write().jump(index);
        self.0.listeners.wake_all();
    }

    /// Waits for events of these keys, without reading them.
    pub fn subscribe(&self, range: KeyRange) -> Subscription {
        self.0.listeners.subscribe(range)
    }

    pub(crate) fn has_listeners(&self) -> bool {
        !self.0.listeners.is_empty()
    }

    /// Returns a reader for the events in `range` after the id `after`. Without an id, reads only new events.
    ///
    /// # Errors
    /// If this node no longer has all of them.
    pub fn read(&self, after: Option<EventId>, range: KeyRange) -> Result<EventReader, EventsGone> {
        let ring = self.0.ring.read();
        let cursor = after.unwrap_or(ring.seen);
        ring.expect_complete(cursor)?;
        Ok(EventReader {
            events: self.clone(),
            subscription: self.subscribe(range),
            cursor,
        })
    }
}

/// The result of one read.
#[derive(Debug, PartialEq, Eq)]
pub enum EventNews {
    /// The next events, at least one.
    Events(Vec<Arc<EmittedEvent>>),
    /// Events up to this id may be missing, because the reader or this node was too slow. The reader continues
    /// after this id.
    Missed(EventId),
}

/// Reads events in order, as they are emitted.
#[derive(Debug)]
pub struct EventReader {
    events: Events,
    subscription: Subscription,
    cursor: EventId,
}

impl EventReader {
    /// The last id that was read or skipped. A new reader can continue after it.
    pub fn cursor(&self) -> EventId {
        self.cursor
    }

    /// Waits for the next events. `None` after the timeout. The cursor may then have moved past events of other
    /// keys.
    pub async fn next(&mut self, timeout: Duration) -> Option<EventNews> {
        let deadline = Instant::now() + timeout;
        loop {
            let is_late = Instant::now() >= deadline;
            let batch = {
                let ring = self.events.0.ring.read();
                ring.read(self.cursor, self.subscription.range())
            };
            let batch = match batch {
                Ok(batch) => batch,
                Err(EventsGone { oldest, .. }) => {
                    self.cursor = oldest;
                    return Some(EventNews::Missed(oldest));
                }
            };
            self.cursor = batch.upto;
            if !batch.events.is_empty() {
                return Some(EventNews::Events(batch.events));
            }
            if !batch.complete {
                tokio::task::yield_now().await;
            } else if is_late {
                return None;
            } else {
                // Ignore the result: the next read shows whether there is an event. An event since the last read
                // ends this wait at once.
                let _ = timeout_at(deadline, self.subscription.changed()).await;
            }
        }
    }
}

#[cfg(test)]
mod tests;
