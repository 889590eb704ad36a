//! What a call may do with its map, and what that costs.
//!
//! Fuel and limits depend on arguments and pairs, never on what is cached or flushed. So a call
//! hits a limit on all nodes or on none.

use rkv_map::{Count, Data, Map, MapError, Span};
use rkv_types::{Limits, TrapKind};

use crate::limits::MAX_RESPONSE_BYTES;
use crate::rule::{Reports, Touches};
use crate::trace::{Reads, Written};

// The constants of this file decide results. Other values need a new log version.

pub(super) const READ_FUEL: u64 = 1_000;
pub(super) const WRITE_FUEL: u64 = 2_000;
pub(super) const PAIR_FUEL: u64 = 100;
const BYTE_FUEL: u64 = 1;

/// The host reads and hashes values that are replaced, counted or left for the next page. This many
/// bytes cost one unit of fuel.
const CHECKED_BYTES_PER_FUEL: u64 = 8;

/// What one call may write, replace and delete, in bytes.
pub const MAX_WRITTEN_BYTES: u64 = 1 << 30;

/// The changes of a call may use host memory up to twice the module's memory limit, clamped to
/// these bounds.
const MIN_HELD_BYTES: u64 = 256 << 20;
const MAX_HELD_BYTES: u64 = MAX_WRITTEN_BYTES;

/// Room beyond the quota for pairs that a call deletes again before it ends.
const SCRATCH_BYTES: u64 = 32 << 20;

/// Limits host memory: each pair of a page takes about 100 bytes in addition to its key and value.
const MAX_PAGE_PAIRS: usize = 1 << 18;

/// The kinds of calls, by what they may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Call {
    /// Queries are not replicated, so the limits of log version 10 always apply to them.
    Query,
    Read,
    Write,
    /// May use `MAX_HELD_BYTES` regardless of the module's memory limit, because a failing `wake`
    /// stops all timers.
    Wake,
}

/// Why the host has ended a call.
#[derive(Debug)]
pub(super) enum Stop {
    Trap(TrapKind),
    Map(MapError),
}

impl From<MapError> for Stop {
    fn from(error: MapError) -> Self {
        Self::Map(error)
    }
}

/// The result of an import, and its fuel.
pub(super) type Charged<T> = Result<(T, u64), Stop>;

/// The pairs of a scan, and whether there are more.
pub(super) type Pairs = (Vec<(Vec<u8>, Vec<u8>)>, bool);

/// The limits of a call that may write.
#[derive(Debug, Clone, Copy)]
struct Budget {
    /// What is left of [`MAX_WRITTEN_BYTES`].
    writable_bytes: u64,
    /// The limit for [`Map::held_bytes`].
    max_held_bytes: u64,
    /// The map size above which the call is stopped early, because it is not expected to end within
    /// its quota.
    max_used_bytes: u64,
}

/// A map, and what calls may do with it.
#[derive(Debug)]
pub struct Access {
    /// The map. Its owner sets a [mark](Map::mark) before a call that may write.
    pub map: Map,
    /// The limits of the module. The owner of the map enforces the quota when a call has ended.
    pub limits: Limits,
    /// The bytes that a call may write before the module is told that its quota is zero.
    pub disk_room: Option<u64>,
    /// See [`crate::ApplyEntry::salt`].
    pub salt: Option<u128>,
    /// If set, calls add the keys that they read.
    pub reads: Option<Reads>,
    /// The keys that calls have changed.
    pub written: Written,
    /// The changes of a store's keys that rules want to see.
    pub reports: Reports,
    /// The reads and writes of rules.
    pub touches: Touches,
    call: Call,
    /// `None` in a call that must not write.
    budget: Option<Budget>,
    pub(super) stop: Option<Stop>,
}

impl Access {
    /// Boxed, because it moves into the instance for each call.
    pub fn new(map: Map, limits: &Limits) -> Box<Self> {
        Box::new(Self {
            map,
            limits: limits.clone(),
            disk_room: None,
            salt: None,
            reads: None,
            written: Written::default(),
            reports: Reports::default(),
            touches: Touches::default(),
            call: Call::Read,
            budget: None,
            stop: None,
        })
    }

    pub(super) fn begin(&mut self, call: Call) {
        self.call = call;
        self.budget = matches!(call, Call::Write | Call::Wake).then(|| self.new_budget());
    }

    fn is_bounded(&self) -> bool {
        self.call == Call::Query || self.map.is_bounded()
    }

    fn new_budget(&self) -> Budget {
        if !self.is_bounded() {
            return Budget {
                writable_bytes: MAX_WRITTEN_BYTES,
                max_held_bytes: u64::MAX,
                max_used_bytes: u64::MAX,
            };
        }
        let memory_bytes = match self.call {
            Call::Wake => MAX_HELD_BYTES,
            _ => (self.limits.memory_bytes.saturating_mul(2)).clamp(MIN_HELD_BYTES, MAX_HELD_BYTES),
        };
        let (used, quota) = (self.used_bytes(), self.limits.quota_bytes);
        // `wake` may exceed the quota by a tenth. Adding `used` allows for a call that still
        // deletes all pairs that the map has now.
        let allowed = quota.saturating_add(quota / 10).max(used);
        Budget {
            writable_bytes: MAX_WRITTEN_BYTES,
            max_held_bytes: self.map.held_bytes() + memory_bytes,
            max_used_bytes: allowed.saturating_add(used + SCRATCH_BYTES),
        }
    }

    /// The quota that is reported to the module. It is zero once the call has used up `disk_room`,
    /// and stays zero while the module discards data.
    pub(super) fn reported_quota(&mut self) -> u64 {
        match &mut self.disk_room {
            Some(room) if self.map.held_bytes() >= *room => {
                *room = 0;
                0
            }
            _ => self.limits.quota_bytes,
        }
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.map.stats().live.used_bytes()
    }

    /// The bytes that the call may still write.
    pub(super) fn writable_bytes(&self) -> u64 {
        self.budget.map_or(0, |budget| {
            let memory_bytes = budget.max_held_bytes.saturating_sub(self.map.held_bytes());
            budget.writable_bytes.min(memory_bytes)
        })
    }

    fn budget(&self) -> Result<Budget, Stop> {
        self.budget.ok_or(Stop::Trap(TrapKind::ReadOnly))
    }

    /// Records that the call depends on the keys of a span.
    pub(super) fn note_read(&mut self, span: Span<'_>) {
        if let Some(reads) = &mut self.reads {
            reads.add(span.start, span.end);
        }
    }

    pub(super) fn get(&mut self, key: &[u8]) -> Charged<Option<Data>> {
        if let Some(reads) = &mut self.reads {
            reads.add(key, Some(&[key, &[0]].concat()));
        }
        let value = self.map.get(key)?;
        let bytes = key.len() + value.as_ref().map_or(0, |value| value.len());
        Ok((value, READ_FUEL + BYTE_FUEL * bytes as u64))
    }

    pub(super) fn write(&mut self, key: &[u8], value: Option<&[u8]>) -> Charged<()> {
        let (mut budget, replaced) = (self.budget()?, self.map.replaced_bytes());
        let old = self.map.set(key, value)?;
        if old.as_deref() != value {
            self.written.add(key);
        }
        let written = (key.len() + value.map_or(0, <[u8]>::len)) as u64;
        let moved = written + old.map_or(0, |old| old.len() as u64);
        let left = budget.writable_bytes.checked_sub(moved);
        budget.writable_bytes = left.ok_or(Stop::Trap(TrapKind::TooManyWrites))?;
        self.budget = Some(budget);
        if self.used_bytes() > budget.max_used_bytes {
            return Err(Stop::Trap(TrapKind::OverQuota));
        }
        if self.map.held_bytes() > budget.max_held_bytes {
            return Err(Stop::Trap(if budget.max_held_bytes < MAX_HELD_BYTES {
                // A higher memory limit helps.
                TrapKind::OutOfMemory
            } else {
                TrapKind::TooManyWrites
            }));
        }
        let checked = check_fuel(self.is_bounded(), self.map.replaced_bytes() - replaced);
        Ok(((), WRITE_FUEL + BYTE_FUEL * written + checked))
    }

    pub(super) fn scan(
        &mut self,
        span: Span<'_>,
        max_pairs: u32,
        max_bytes: u32,
    ) -> Charged<Pairs> {
        let max_bytes = MAX_RESPONSE_BYTES.min(max_bytes as usize);
        let max_pairs = if self.is_bounded() {
            MAX_PAGE_PAIRS.min(max_pairs as usize)
        } else {
            max_pairs as usize
        };
        let (mut pairs, mut bytes, mut next_bytes) = (Vec::new(), 0, None);
        let (is_traced, mut next_key) = (self.reads.is_some(), None);
        self.map.scan(span, |key, value| {
            let size = key.len() + value.len();
            let is_full = pairs.len() >= max_pairs || bytes + size > max_bytes;
            if is_full && !pairs.is_empty() {
                next_bytes = Some(size as u64);
                next_key = is_traced.then(|| [key, &[0]].concat());
                return false;
            }
            bytes += size;
            pairs.push((key.to_vec(), value.to_vec()));
            true
        })?;
        // The page also depends on the pair after it, which decides whether there are more.
        self.note_read(match &next_key {
            Some(after) if span.backwards => Span {
                start: &after[..after.len() - 1],
                ..span
            },
            Some(after) => Span {
                end: Some(after),
                ..span
            },
            None => span,
        });
        let returned = PAIR_FUEL * pairs.len() as u64 + BYTE_FUEL * bytes as u64;
        let fuel =
            fuel_of(span) + returned + check_fuel(self.is_bounded(), next_bytes.unwrap_or(0));
        Ok(((pairs, next_bytes.is_some()), fuel))
    }

    /// Counts up to `at_most` pairs. Stops early once the cost exceeds `fuel_left`.
    pub(super) fn count(&mut self, span: Span<'_>, at_most: u64, fuel_left: u64) -> Charged<u64> {
        self.note_read(span);
        let is_bounded = self.is_bounded();
        let fuel = |count: Count| {
            let pairs = PAIR_FUEL * count.pairs.min(at_most);
            fuel_of(span) + pairs + check_fuel(is_bounded, count.bytes)
        };
        let goes_on = |count: Count| count.pairs < at_most && fuel(count) <= fuel_left;
        let count = self.map.count(span, goes_on)?;
        Ok((count.pairs.min(at_most), fuel(count)))
    }

    pub(super) fn wake_at(&mut self, steady_ms: Option<u64>) -> Charged<()> {
        self.budget()?;
        self.map.wake_at(steady_ms);
        Ok(((), PAIR_FUEL))
    }
}

/// The fuel for bytes that the host reads but does not pass to the module.
fn check_fuel(is_bounded: bool, bytes: u64) -> u64 {
    if is_bounded {
        bytes / CHECKED_BYTES_PER_FUEL
    } else {
        0
    }
}

fn fuel_of(span: Span<'_>) -> u64 {
    READ_FUEL + BYTE_FUEL * (span.start.len() + span.end.map_or(0, <[u8]>::len)) as u64
}

#[cfg(test)]
mod tests {
    use rkv_map::{MAX_ROLLBACK_BYTES, RollbackState};

    use super::*;

    const MIB: usize = 1 << 20;

    /// A call that has begun on a map with values of these sizes, under the keys 0, 1...
    fn begun(call: Call, is_bounded: bool, quota_bytes: u64, sizes: &[usize]) -> Box<Access> {
        let limits = Limits {
            memory_bytes: 16 << 20,
            quota_bytes,
            ..Limits::DEFAULT
        };
        let mut access = Access::new(Map::default(), &limits);
        for (key, size) in (0..).zip(sizes) {
            access.map.set(&[key], Some(&vec![0; *size])).unwrap();
        }
        access.map.set_bounded(is_bounded);
        access.map.mark();
        access.begin(call);
        access
    }

    /// The number of new values of 1 MiB that are written, up to 300, and the trap after them.
    fn fill(access: &mut Access) -> (u32, Option<TrapKind>) {
        let value = vec![1; MIB];
        for number in 0..300_u32 {
            if let Err(Stop::Trap(kind)) = access.write(&number.to_be_bytes(), Some(&value)) {
                return (number, Some(kind));
            }
        }
        (300, None)
    }

    #[test]
    fn a_call_that_cannot_fit_its_quota_is_stopped_early() {
        let stopped = |sizes| fill(&mut begun(Call::Write, true, 1 << 20, sizes));
        assert_eq!(stopped(&[]), (33, Some(TrapKind::OverQuota)));
        // The limit is higher, because the call could still delete the existing pairs.
        assert_eq!(stopped(&[MIB; 10]), (41, Some(TrapKind::OverQuota)));
        let unbounded = fill(&mut begun(Call::Write, false, 1 << 20, &[]));
        assert_eq!(unbounded, (300, None));
    }

    #[test]
    fn the_memory_limit_bounds_the_changes_of_a_command_but_not_those_of_a_timer() {
        let mut command = begun(Call::Write, true, u64::MAX, &[]);
        command.write(b"tiny", Some(b"")).unwrap();
        assert_eq!(command.writable_bytes(), MIN_HELD_BYTES - 5 - 192);
        assert_eq!(fill(&mut command), (255, Some(TrapKind::OutOfMemory)));
        drop(command);
        assert_eq!(fill(&mut begun(Call::Wake, true, u64::MAX, &[])).1, None);
    }

    #[test]
    fn bytes_read_but_not_returned_to_the_module_cost_fuel_only_in_a_bounded_map() {
        for (is_bounded, extra) in [(false, 0), (true, MIB as u64 / 8)] {
            let mut access = begun(Call::Write, is_bounded, u64::MAX, &[0, MIB, MIB]);
            let ((_, more), fuel) = access.scan(Span::default(), 1, u32::MAX).unwrap();
            assert_eq!((more, fuel), (true, 1_101 + extra));
            let mut count = |fuel_left| access.count(Span::default(), 9, fuel_left).unwrap();
            assert_eq!(count(u64::MAX), (3, 1_300 + 2 * extra));
            assert_eq!(count(1_199), (2, 1_200 + extra));
            let state = RollbackState::new(1, false, MAX_ROLLBACK_BYTES);
            access.map.keep_rollback_state(state);
            assert_eq!(access.write(&[1], None).unwrap().1, 2_001 + extra);
            // This write reads the old value in the rollback state, to compare it with the new one.
            assert_eq!(access.write(&[1], Some(b"")).unwrap().1, 2_001 + extra);
        }
    }

    #[test]
    fn a_scan_records_a_read_range_covering_the_returned_keys_and_the_next_key() {
        for (backwards, expected) in [(false, (vec![], Some(vec![2, 0]))), (true, (vec![3], None))]
        {
            let mut access = begun(Call::Query, true, u64::MAX, &[0; 6]);
            access.reads = Some(Reads::default());
            let span = Span {
                backwards,
                ..Span::default()
            };
            access.scan(span, 2, u32::MAX).unwrap();
            assert_eq!(access.reads.unwrap().into_ranges(), [expected]);
        }
    }

    #[test]
    fn a_scan_in_a_query_returns_at_most_the_maximum_page_size() {
        let mut map = Map::default();
        for number in 0..=MAX_PAGE_PAIRS as u32 {
            map.set(&number.to_be_bytes(), Some(b"")).unwrap();
        }
        let mut access = Access::new(map, &Limits::DEFAULT);
        for (call, extra) in [(Call::Read, 1), (Call::Query, 0)] {
            access.begin(call);
            let ((pairs, more), _) = access.scan(Span::default(), u32::MAX, u32::MAX).unwrap();
            assert_eq!((pairs.len(), more), (MAX_PAGE_PAIRS + extra, extra == 0));
        }
    }
}
