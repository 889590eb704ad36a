//! The intervals between the flush points of a stored machine, for dry runs and replays. No result depends on them.
//!
//! An instance begins at a flush point. So the map there and the commands since give any call the state and the instance that it had.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rkv_map::Undo;
use rkv_state::{Command, Rules};
use rkv_types::LogIndex;

use crate::meta::MachineMeta;

/// How long commands and old values are kept. They may have data that was erased since.
pub(super) const MAX_AGE: Duration = Duration::from_secs(24 * 60 * 60);

/// The number of recent intervals. Older ones stay only for a failure.
const MAX_RECENT: usize = 32;

/// The old values of the recent intervals, and those of the older ones, may each take this much memory.
const MAX_UNDO_BYTES: usize = 32 << 20;

/// The memory for the commands of one interval, and of all intervals with a failure.
const MAX_COMMAND_BYTES: usize = 64 << 20;

/// The memory for the commands of the intervals without a failure.
const MAX_OTHER_COMMAND_BYTES: usize = 4 << 20;

/// Smaller commands are copied, because each could keep a large buffer of the network alive.
const SHARED_BYTES: usize = 16 << 10;

/// The commands that an instance has got since a flush point.
#[derive(Debug, Clone, Default)]
pub(crate) struct Commands {
    pub(crate) list: Vec<(Command, Rules)>,
    /// The first command that did not fit.
    pub(crate) cut_at: Option<LogIndex>,
    bytes: usize,
}

impl Commands {
    pub(super) fn add(&mut self, run: &[Command], rules: Rules) {
        for command in run {
            let bytes = size_of::<(Command, Rules)>()
                + command.bytes.len()
                + command.caller.as_ref().map_or(0, String::len);
            if self.cut_at.is_some() || self.bytes + bytes > MAX_COMMAND_BYTES {
                self.cut_at.get_or_insert(command.context.index);
                return;
            }
            self.bytes += bytes;
            let bytes = if command.bytes.len() < SHARED_BYTES {
                Bytes::copy_from_slice(&command.bytes)
            } else {
                command.bytes.clone()
            };
            self.list.push((
                Command {
                    bytes,
                    caller: command.caller.clone(),
                    ..*command
                },
                rules,
            ));
        }
    }
}

/// The commands and changes between a flush point and the next interval.
#[derive(Debug, Clone)]
pub(crate) struct Interval {
    /// The metadata at the flush point.
    pub(crate) meta: MachineMeta,
    /// The interval has the state after each of these entries.
    pub(crate) states: Range<LogIndex>,
    pub(crate) commands: Option<Arc<Commands>>,
    /// Revert the map from the next interval to the flush point. Oldest first.
    pub(crate) undos: Vec<Arc<Undo>>,
    pub(crate) ended: Instant,
}

impl Interval {
    fn undo_bytes(&self) -> usize {
        self.undos
            .iter()
            .map(|undo| undo.bytes() + size_of::<Undo>())
            .sum()
    }
}

/// Consecutive intervals that end at the last flush point, oldest first.
#[derive(Debug, Clone, Default)]
pub(crate) struct Intervals(pub(crate) VecDeque<Interval>);

impl Intervals {
    /// Keeps the limits. `has_failure` tells whether a range of states has that of a failed call.
    pub(super) fn trim(&mut self, has_failure: impl Fn(&Range<LogIndex>) -> bool) {
        self.expire();
        let (mut left_for_failures, mut left_for_others) =
            (MAX_COMMAND_BYTES, MAX_OTHER_COMMAND_BYTES);
        for interval in self.0.iter_mut().rev() {
            let left = if has_failure(&interval.states) {
                &mut left_for_failures
            } else {
                &mut left_for_others
            };
            interval.commands.take_if(|commands| commands.bytes > *left);
            *left -= interval
                .commands
                .as_ref()
                .map_or(0, |commands| commands.bytes);
        }
        let mut bytes = 0;
        let is_recent = |interval: &&Interval| {
            bytes += interval.undo_bytes();
            // The dry run of a service uses its recording, so only replays need its intervals.
            bytes <= MAX_UNDO_BYTES && (interval.commands.is_some() || !interval.meta.has_tables())
        };
        let count = self
            .0
            .iter()
            .rev()
            .take(MAX_RECENT)
            .take_while(is_recent)
            .count();
        let recent = self.0.split_off(self.0.len() - count);
        for interval in std::mem::take(&mut self.0) {
            if interval.commands.is_some() && has_failure(&interval.states) {
                self.0.push_back(interval);
            } else if let Some(earlier) = self.0.back_mut() {
                earlier.undos.extend(interval.undos);
            }
        }
        self.shrink();
        self.0.extend(recent);
    }

    pub(super) fn expire(&mut self) {
        while self
            .0
            .pop_front_if(|oldest| oldest.ended.elapsed() > MAX_AGE)
            .is_some()
        {}
    }

    /// Keeps one old value of each key, and drops the oldest intervals if that is not enough. Frees a quarter, so that this is rare.
    fn shrink(&mut self) {
        let bytes = |this: &Self| this.0.iter().map(Interval::undo_bytes).sum::<usize>();
        if bytes(self) <= MAX_UNDO_BYTES {
            return;
        }
        for interval in self
            .0
            .iter_mut()
            .filter(|interval| interval.undos.len() > 1)
        {
            if let Some(joined) = Undo::joined(interval.undos.iter().map(|undo| &**undo)) {
                interval.undos = vec![Arc::new(joined)];
            }
        }
        while bytes(self) > MAX_UNDO_BYTES / 4 * 3 {
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use rkv_map::Map;

    use super::*;

    /// Adds an interval in which `key` gets 1 MiB. Only the interval 0 has a failure.
    fn write(intervals: &mut Intervals, map: &mut Map, key: u64, number: u64) {
        map.set(&key.to_be_bytes(), Some(&vec![number as u8; 1 << 20]))
            .unwrap();
        intervals.0.push_back(Interval {
            meta: MachineMeta::default(),
            states: number..number + 1,
            commands: Some(Arc::default()),
            undos: vec![Arc::new(map.add_flush_point(None).unwrap().unwrap())],
            ended: Instant::now(),
        });
        intervals.trim(|states| states.contains(&0));
        assert!(intervals.0.len() <= MAX_RECENT + 1);
        assert!(intervals.0.iter().map(Interval::undo_bytes).sum::<usize>() <= 2 * MAX_UNDO_BYTES);
    }

    #[test]
    fn the_oldest_state_stays_restorable_until_too_many_distinct_keys_have_changed() {
        let (mut intervals, mut map) = (Intervals::default(), Map::default());
        (0..100_u64).for_each(|key| drop(map.set(&key.to_be_bytes(), Some(&vec![0xff; 1 << 20]))));
        map.add_flush_point(None).unwrap();
        let first = map.stats().live;
        (0..120).for_each(|number| write(&mut intervals, &mut map, number % 3, number));
        assert_eq!(intervals.0[0].states, 0..1);

        let mut copy = Map::from(map.view());
        intervals
            .0
            .iter()
            .flat_map(|interval| &interval.undos)
            .rev()
            .for_each(|undo| copy.take_back(undo));
        assert_eq!(copy.stats().live, first);
        assert_eq!(copy.get(&2_u64.to_be_bytes()).unwrap().unwrap()[0], 0xff);

        (120..220).for_each(|number| write(&mut intervals, &mut map, number - 120, number));
        assert!(intervals.0[0].states.start > 0);
    }
}
