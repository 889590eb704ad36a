//! The header, which every call reads: one byte with the layout version, followed by the store's metadata as varints.

use std::cell::RefCell;

use rkv_fsm::is_equal;
use rkv_fsm::stored::Map;
use rkv_kv_api::HistoryLimits;

use super::layout::HEADER;
use crate::change::{Place, Size};
use crate::data::Head;
use crate::pace::Pace;
use crate::varint::{FixedBuffer, MAX_NUMBER_BYTES, Sink, put_number, take_number};

/// The version of the layout.
pub(super) const LAYOUT: u8 = 1;

/// The version while keys are [hidden](super::hidden). Earlier versions of the store would show those keys, and must refuse
/// the map.
const LAYOUT_WITH_HIDDEN: u8 = 2;

/// The numbers that every header has.
const NUMBERS: usize = 20;

/// The numbers that follow, up to the last one that is not 0. Earlier versions of the store ignore and drop those that they do
/// not know, but the first two must come together.
const LATER_NUMBERS: usize = 10;

// Five of the numbers are flags, and two are debts of at most two bytes. One more byte is for the layout.
const _: () =
    assert!((NUMBERS + LATER_NUMBERS - 7) * MAX_NUMBER_BYTES + 5 + 2 * 2 < FixedBuffer::MAX_BYTES);

thread_local! {
    /// The header that this instance has last read or written, with its encoding. Comparing is faster than decoding.
    static LAST: RefCell<Option<(Vec<u8>, Header)>> = const { RefCell::new(None) };
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) head: Head,
    pub(super) keys: u64,
    pub(super) leases: u64,
    /// The highest number that a large value has had.
    pub(super) last_value: u64,
    /// The size of all changes that were ever added to this map. Their count is the number of the next change.
    pub(super) pushed: Size,
    /// The part of `pushed` that is before [`Head::first`], and so has been discarded.
    pub(super) forgotten: Size,
    /// The value of `forgotten` when the map last had no garbage.
    pub(super) clean: Size,
    /// All blocks before this position are deleted. Scans start here, so that they do not have to skip deleted keys.
    pub(super) collected: Place,
    /// Whether garbage is being deleted, until none is left.
    pub(super) is_collecting: bool,
    /// When the next lease ends, and its id.
    pub(super) next_deadline: Option<(u64, i64)>,
    /// Whether a command has run without the `wake` that was due before it, and none has run since: the clock is paused.
    pub(super) awaits_wake: bool,
    /// The log index of the last call, if that call has left work due. Otherwise 0, as in earlier versions of the store.
    pub(super) left_due_at: u64,
    /// Whether the map has pairs of hidden keys.
    pub(super) has_hidden: bool,
    /// The default unless the map [has waste](Self::has_waste).
    pub(super) collection: Pace,
}

impl Header {
    /// Whether pairs wait to be deleted in steps.
    pub(super) fn has_waste(&self) -> bool {
        self.is_collecting || self.has_hidden
    }

    pub(super) fn has_lease_due(&self, now_ms: u64) -> bool {
        self.next_deadline
            .is_some_and(|(deadline_ms, _)| deadline_ms <= now_ms)
    }

    /// Whether `wake` must run before a command at this time.
    pub(super) fn has_work_due(&self, now_ms: u64) -> bool {
        self.has_waste() || self.has_lease_due(now_ms)
    }

    /// `None` if the map has no header, or has another layout.
    pub(super) fn read(map: &Map) -> Option<Self> {
        let bytes = map.get(HEADER)?;
        LAST.with_borrow_mut(|last| match last {
            Some((known, header)) if is_equal(known, &bytes) => Some(*header),
            _ => {
                let header = Self::decode(&bytes)?;
                *last = Some((bytes, header));
                Some(header)
            }
        })
    }

    pub(super) fn write(&self, map: &mut Map) {
        let mut bytes = FixedBuffer::default();
        self.encode(&mut bytes);
        map.set(HEADER, bytes.as_slice());
        LAST.with_borrow_mut(|last| {
            let (known, header) = last.get_or_insert_default();
            bytes.as_slice().clone_into(known);
            *header = *self;
        });
    }

    fn encode(&self, bytes: &mut FixedBuffer) {
        let (deadline_ms, lease) = self.next_deadline.unwrap_or_default();
        let numbers: [u64; NUMBERS] = [
            self.head.revision,
            self.head.state_since,
            self.head.first,
            self.head.limits.changes,
            self.head.limits.bytes,
            self.keys,
            self.leases,
            self.last_value,
            self.pushed.changes,
            self.pushed.bytes,
            self.forgotten.changes,
            self.forgotten.bytes,
            self.clean.changes,
            self.clean.bytes,
            self.collected.revision,
            self.collected.number,
            self.is_collecting.into(),
            self.next_deadline.is_some().into(),
            deadline_ms,
            lease as u64,
        ];
        bytes.push(if self.has_hidden {
            LAYOUT_WITH_HIDDEN
        } else {
            LAYOUT
        });
        for number in &numbers {
            put_number(*number, bytes);
        }
        let later: [u64; LATER_NUMBERS] = [
            self.head.resumed_ms,
            self.awaits_wake.into(),
            self.head.grace_until_ms,
            self.head.expiry.debt,
            self.head.expiry.settled_ms,
            self.head.expiry.was_tick.into(),
            self.collection.debt,
            self.collection.settled_ms,
            self.collection.was_tick.into(),
            self.left_due_at,
        ];
        if let Some(last) = later.iter().rposition(|number| *number != 0) {
            for number in &later[..=last.max(1)] {
                put_number(*number, bytes);
            }
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let [layout @ (LAYOUT | LAYOUT_WITH_HIDDEN), numbers @ ..] = bytes else {
            return None;
        };
        let mut bytes = numbers;
        let mut numbers = [0; NUMBERS + LATER_NUMBERS];
        for (index, number) in numbers.iter_mut().enumerate() {
            if index >= NUMBERS && bytes.is_empty() {
                break;
            }
            *number = take_number(&mut bytes);
        }
        let mut numbers = numbers.iter();
        let mut next = || numbers.next().copied().unwrap_or_default();
        let mut header = Self {
            head: Head {
                revision: next(),
                state_since: next(),
                first: next(),
                limits: HistoryLimits {
                    changes: next(),
                    bytes: next(),
                },
                ..Head::default()
            },
            keys: next(),
            leases: next(),
            last_value: next(),
            pushed: Size {
                changes: next(),
                bytes: next(),
            },
            forgotten: Size {
                changes: next(),
                bytes: next(),
            },
            clean: Size {
                changes: next(),
                bytes: next(),
            },
            collected: Place {
                revision: next(),
                number: next(),
            },
            is_collecting: next() != 0,
            next_deadline: (next() != 0).then_some((next(), next() as i64)),
            has_hidden: *layout == LAYOUT_WITH_HIDDEN,
            ..Self::default()
        };
        header.head.resumed_ms = next();
        header.awaits_wake = next() != 0;
        header.head.grace_until_ms = next();
        for pace in [&mut header.head.expiry, &mut header.collection] {
            *pace = Pace {
                debt: next(),
                settled_ms: next(),
                was_tick: next() != 0,
            };
        }
        header.left_due_at = next();
        Some(header)
    }
}
