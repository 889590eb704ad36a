//! The objects of one cluster.

use std::collections::BTreeMap;

use crate::timeline::{CLOCK_ERROR_MS, Timeline};
use crate::{Base, Damage, Name, Point, Segment};

/// What an archive has of one cluster. Segments overlap if two archivers have written them.
#[derive(Debug, Default)]
pub struct History {
    /// The bases that have their mark and all parts. Sorted, as are the next two.
    bases: Vec<Base>,
    parts: Vec<(Base, u64)>,
    segments: Vec<Segment>,
    gaps: Vec<(u64, u64)>,
    /// The objects that cannot be used, with the parts that a marked base lacks.
    damaged: BTreeMap<Name, Damage>,
    timeline: Timeline,
    /// The time of the listing, in ms since 1970.
    now_ms: u64,
    /// The size of all objects, as they are stored.
    pub bytes: u64,
}

/// A range of moments that can all be restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Span {
    /// At least one, oldest first. The span begins at the first.
    pub bases: Vec<Base>,
    /// The first moment.
    pub first: Point,
    /// The last moment.
    pub last: Point,
    /// Why it ends there.
    pub end: End,
}

/// Why a span ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// Nothing later was archived.
    Open,
    /// The cluster had purged the next entries before an archiver read them.
    Gap,
    /// The object with the next entries is missing.
    Missing,
}

impl History {
    pub(crate) fn add(&mut self, name: Name, bytes: u64) {
        self.bytes += bytes;
        match name {
            Name::Base(base) => self.bases.push(base),
            Name::Part(base, number) => self.parts.push((base, number)),
            Name::Segment(segment) => self.segments.push(segment),
            Name::Gap(after, until) => self.gaps.push((after, until)),
        }
    }

    /// Must follow the last [`Self::add`].
    pub(crate) fn settle(&mut self, now_ms: u64) {
        self.bases.sort_unstable();
        self.parts.sort_unstable();
        self.segments.sort_unstable();
        self.now_ms = now_ms;
        self.timeline = Timeline::of(&self.points(), now_ms);
        let parts = self.bases.iter().flat_map(|base| base.parts());
        let is_missing = |name: &Name| matches!(name, Name::Part(base, number) if self.parts.binary_search(&(*base, *number)).is_err());
        for name in parts.filter(is_missing).collect::<Vec<_>>() {
            self.exclude(name, Damage::Missing);
        }
    }

    /// Leaves a damaged object out of all spans.
    pub fn exclude(&mut self, name: Name, damage: Damage) {
        match name {
            Name::Base(base) | Name::Part(base, _) if !self.bases.contains(&base) => return,
            Name::Base(base) | Name::Part(base, _) => self.bases.retain(|other| *other != base),
            Name::Segment(segment) => self.segments.retain(|other| *other != segment),
            Name::Gap(..) => return,
        }
        self.damaged.insert(name, damage);
    }

    /// The points of all bases and segments, sorted.
    fn points(&self) -> Vec<Point> {
        let bases = self.bases.iter().map(|base| base.at);
        let mut points: Vec<Point> = bases
            .chain(self.segments.iter().map(|segment| segment.end))
            .collect();
        points.sort_unstable();
        points
    }

    /// Whether the cluster has probably ended. Until then, a copy of an idle cluster looks like its successor.
    pub(crate) fn has_fallen_silent(&self) -> bool {
        const SILENCE_MS: u64 = 10 * 60 * 1_000;
        let last = self.points().pop().map(|point| self.dated(point));
        last.is_none_or(|last| self.now_ms.saturating_sub(last.time_ms) > SILENCE_MS)
    }

    /// `point` with a time that agrees with the order of the log.
    pub fn dated(&self, point: Point) -> Point {
        self.timeline.dated(point)
    }

    /// The damaged objects, except for segments whose entries a span has nevertheless.
    pub fn damage(&self) -> Vec<(Name, Damage)> {
        let spans = self.spans();
        let is_missed = |name: &Name| match name {
            Name::Segment(segment) => spans
                .iter()
                .any(|span| (segment.after..segment.end.index).contains(&span.last.index)),
            _ => true,
        };
        let missed = self.damaged.iter().filter(|(name, _)| is_missed(name));
        missed
            .map(|(name, damage)| (*name, damage.clone()))
            .collect()
    }

    /// The segments that continue the log from `start` without a hole. Each gets further than the one before it, in its index or
    /// in its time.
    pub fn chain(&self, start: Point) -> impl Iterator<Item = Segment> {
        let mut reached = start;
        let step = move |segment: &Segment| {
            let gets_further = segment.end > reached;
            (segment.after <= reached.index).then(|| {
                reached = reached.max(segment.end);
                gets_further.then_some(*segment)
            })
        };
        self.segments.iter().map_while(step).flatten()
    }

    /// A segment whose last entry has this index.
    pub fn ending_at(&self, index: u64) -> Option<Segment> {
        let mut segments = self.segments.iter().copied();
        segments.rfind(|segment| segment.end.index == index && segment.after < index)
    }

    /// The moments that can be restored, oldest first. Only the order of the log decides that, and no clock.
    pub fn spans(&self) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        for &base in &self.bases {
            match spans.last_mut() {
                Some(span) if base.at.index <= span.last.index => span.bases.push(base),
                _ => spans.push(self.span_from(base)),
            }
        }
        spans
    }

    fn span_from(&self, base: Base) -> Span {
        let first = self.dated(base.at);
        let last = self.chain(base.at).fold(first, |last, segment| Point {
            index: segment.end.index,
            time_ms: last.time_ms.max(self.dated(segment.end).time_ms),
        });
        let is_later = |point: Point| point.index > last.index;
        let has_later = self.segments.iter().any(|segment| is_later(segment.end))
            || self.bases.iter().any(|base| is_later(base.at))
            || self.damaged.keys().any(|name| is_later(last_point(*name)));
        let is_explained = self
            .gaps
            .iter()
            .any(|&(after, until)| (after..until).contains(&last.index));
        let end = match (is_explained, has_later) {
            (true, _) => End::Gap,
            (false, true) => End::Missing,
            (false, false) => End::Open,
        };
        let bases = vec![base];
        Span {
            bases,
            first,
            last,
            end,
        }
    }

    /// The newest whole base that is from `kept_ms` or earlier. All times before it have to agree, because a clock that was behind
    /// makes a new base look old.
    pub(crate) fn last_old_base(&self, kept_ms: u64) -> Option<Base> {
        let first_kept = self.first_kept(kept_ms);
        let is_old = |base: &&Base| {
            first_kept.is_none_or(|kept| base.at < kept) && self.dated(base.at).time_ms <= kept_ms
        };
        self.bases.iter().rfind(is_old).copied()
    }

    /// The first point with a time after `kept_ms`. A time in the future is wrong, and would keep everything.
    fn first_kept(&self, kept_ms: u64) -> Option<Point> {
        let kept = kept_ms.saturating_add(1)..=self.now_ms.saturating_add(CLOCK_ERROR_MS);
        let is_kept =
            |point: &Point| kept.contains(&point.time_ms) || self.dated(*point).time_ms > kept_ms;
        self.points().into_iter().find(is_kept)
    }

    /// The objects that no moment from `kept_ms` on needs. The marks of bases come first, so that an interrupted deletion leaves
    /// no damaged base. With `is_over`, a later cluster has a base from before that time.
    pub(crate) fn outdated(&self, kept_ms: u64, is_over: bool) -> Vec<Name> {
        let oldest = match self.last_old_base(kept_ms) {
            _ if is_over && self.first_kept(kept_ms).is_none() => Point {
                index: u64::MAX,
                time_ms: 0,
            },
            Some(base) => base.at,
            None => return Vec::new(),
        };
        let damaged = self.damaged.keys().map(|name| match name {
            Name::Part(base, _) => Name::Base(*base),
            name => *name,
        });
        let bases = self.bases.iter().copied().map(Name::Base);
        let parts = self.parts.iter().map(|&(base, at)| Name::Part(base, at));
        let segments = self.segments.iter().copied().map(Name::Segment);
        let gaps = self.gaps.iter().map(|&(from, to)| Name::Gap(from, to));
        let all = bases
            .chain(damaged)
            .chain(parts)
            .chain(segments)
            .chain(gaps);
        let mut names = Vec::from_iter(all.filter(|name| last_point(*name) < oldest));
        names.sort_unstable();
        names
    }
}

/// The end of what an object is about.
fn last_point(name: Name) -> Point {
    match name {
        Name::Base(base) | Name::Part(base, _) => base.at,
        Name::Segment(segment) => segment.end,
        Name::Gap(_, until) => Point {
            index: until,
            time_ms: u64::MAX,
        },
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// An entry is written each second.
    fn point(index: u64) -> Point {
        let time_ms = 1_000 * index;
        Point { index, time_ms }
    }

    pub(crate) fn base(index: u64) -> Name {
        let (at, bytes, id) = (point(index), 0, 0);
        Name::Base(Base { at, bytes, id })
    }

    pub(crate) fn segment(after: u64, last: u64) -> Name {
        let (end, bytes) = (point(last), 0);
        Name::Segment(Segment { after, end, bytes })
    }

    fn history(names: &[Name]) -> History {
        let mut history = History::default();
        names.iter().for_each(|name| history.add(*name, 0));
        history.settle(1_000_000);
        history
    }

    #[test]
    fn archive_history_distinguishes_gaps_recorded_by_the_archiver_from_missing_log_segments() {
        let overlapping = [
            segment(5, 9),
            segment(5, 7),
            segment(7, 12),
            base(5),
            base(10),
        ];
        let later = [
            Name::Gap(9, 20),
            base(20),
            segment(20, 25),
            segment(28, 30),
            base(29),
        ];
        let spans = history(&[overlapping, later].concat()).spans();
        let found = spans.iter().map(|span| {
            (
                span.first.index,
                span.last.index,
                span.bases.len(),
                span.end,
            )
        });
        let expected = [
            (5, 12, 2, End::Gap),
            (20, 25, 1, End::Missing),
            (29, 30, 1, End::Open),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn an_incomplete_or_misdated_base_backup_does_not_let_older_backups_be_pruned() {
        let at = point(30);
        let without_part = Base {
            at,
            bytes: 1,
            id: 0,
        };
        let behind = Base {
            at: Point { time_ms: 1, ..at },
            bytes: 0,
            id: 0,
        };
        for (newer, kept_ms) in [(without_part, 35_000), (behind, 15_000)] {
            let names = [
                base(10),
                segment(10, 20),
                segment(20, 30),
                Name::Base(newer),
                segment(30, 40),
            ];
            assert_eq!(history(&names).outdated(kept_ms, false), []);
        }
    }

    #[test]
    fn interrupted_pruning_loses_no_restore_point_within_the_retention_period() {
        for seed in 0..500 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut names = Vec::new();
            for _archiver in 0..rng.u8(1..3) {
                let mut at = rng.u64(1..20);
                names.push(base(at));
                while at < 100 {
                    let next = at + rng.u64(1..6);
                    match rng.u8(..12) {
                        0 => names.extend([Name::Gap(at, next), base(next)]),
                        1 | 2 => names.extend([segment(at, next), base(rng.u64(at..=next))]),
                        _ => names.push(segment(at, next)),
                    }
                    at = next;
                }
            }
            let kept = rng.u64(..120);
            let moments = |names: &[Name]| {
                let spans = history(names).spans();
                let all = spans
                    .iter()
                    .flat_map(|span| span.first.index..=span.last.index);
                all.filter(|moment| *moment >= kept).collect::<Vec<_>>()
            };
            let before = moments(&names);
            for outdated in history(&names).outdated(1_000 * kept, false) {
                names.retain(|name| *name != outdated);
                assert_eq!(moments(&names), before, "seed {seed}");
            }
            let old_bases = history(&names)
                .bases
                .into_iter()
                .filter(|base| base.at.index <= kept);
            assert!(
                old_bases.map(|base| base.at).is_sorted_by(|a, b| a == b),
                "seed {seed}"
            );
        }
    }
}
