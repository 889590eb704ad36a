//! Corrects the times of an archive by the order of its log. A clock can be wrong for a while, in either direction.

use std::collections::BTreeMap;

use crate::Point;

/// How far the clocks of the nodes and of a reader may differ, in ms.
pub(crate) const CLOCK_ERROR_MS: u64 = 60_000;

/// The times that contradict the others, each with the time that counts instead.
#[derive(Debug, Default)]
pub(crate) struct Timeline(BTreeMap<Point, u64>);

impl Timeline {
    /// Trusts the most of the sorted `points` whose times rise with their indexes and are not after `now_ms`. Another point gets
    /// the time of the next trusted one, at which it is known to have existed.
    pub(crate) fn of(points: &[Point], now_ms: u64) -> Self {
        // For each length, the end of the rising sequence with the earliest last time. For each point, its predecessor.
        let (mut ends, mut before) = (Vec::<usize>::new(), vec![None; points.len()]);
        for (at, point) in points.iter().enumerate() {
            if point.time_ms <= now_ms.saturating_add(CLOCK_ERROR_MS) {
                let length = ends.partition_point(|end| points[*end].time_ms <= point.time_ms);
                before[at] = ends[..length].last().copied();
                ends.resize(ends.len().max(length + 1), at);
                ends[length] = at;
            }
        }
        let mut trusted = ends.last().copied();
        let Some(mut later_ms) = trusted.map(|at| points[at].time_ms + 1) else {
            return Self::default();
        };
        let mut corrections = BTreeMap::new();
        for (at, point) in points.iter().enumerate().rev() {
            if trusted == Some(at) {
                (later_ms, trusted) = (point.time_ms, before[at]);
            } else {
                corrections.insert(*point, later_ms);
            }
        }
        Self(corrections)
    }

    pub(crate) fn dated(&self, point: Point) -> Point {
        let time_ms = self.0.get(&point).copied().unwrap_or(point.time_ms);
        Point { time_ms, ..point }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outlier_timestamp_is_replaced_by_the_next_plausible_one() {
        for (minutes, expected) in [
            ([10, 11, 12, 13, 14], [10, 11, 12, 13, 14]),
            ([10, 11, 19, 13, 14], [10, 11, 13, 13, 14]),
            ([10, 11, 1, 13, 14], [10, 11, 13, 13, 14]),
            ([10, 130, 131, 132, 14], [10, 14, 14, 14, 14]),
            ([10, 11, 12, 13, 130], [10, 11, 12, 13, 13]),
        ] {
            let point = |(index, minute): (u64, u64)| Point {
                index,
                time_ms: minute * 60_000,
            };
            let points: Vec<Point> = (0..).zip(minutes).map(point).collect();
            let timeline = Timeline::of(&points, 20 * 60_000);
            let dated = points
                .iter()
                .map(|point| timeline.dated(*point).time_ms / 60_000);
            assert_eq!(dated.collect::<Vec<_>>(), expected);
        }
    }
}
