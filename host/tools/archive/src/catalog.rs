//! All that a place has, and the way to a moment.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::timeline::CLOCK_ERROR_MS;
use crate::{Base, End, History, Name, Origin, Segment, Span};

/// How long a gap counts as a fault, in ms. A daily job then notices it.
const NEW_GAP_MS: u64 = 24 * 60 * 60 * 1_000;

/// A point in the history of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// The end of the archive.
    Latest,
    /// Before the first entry with a later time, in ms since 1970.
    Time(u64),
    /// After the entry with this index.
    Index(u64),
}

/// Why a moment cannot be restored.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoMoment(String);

/// The objects of a place, by their clusters.
#[derive(Debug, Default)]
pub struct Catalog(pub BTreeMap<Origin, History>);

/// A span of one cluster.
#[derive(Debug)]
pub struct Way<'a> {
    /// The cluster.
    pub origin: Origin,
    /// The span.
    pub span: Span,
    history: &'a History,
}

impl Moment {
    /// Whether the state at `point` has no entry that this moment lacks.
    pub fn includes(self, point: crate::Point) -> bool {
        match self {
            Self::Latest => true,
            Self::Time(ms) => point.time_ms <= ms,
            Self::Index(index) => point.index <= index,
        }
    }

    /// Whether this moment is known to be later than `point`.
    pub fn is_after(self, point: crate::Point) -> bool {
        match self {
            Self::Latest => false,
            Self::Time(ms) => point.time_ms < ms,
            Self::Index(index) => point.index < index,
        }
    }
}

impl Way<'_> {
    /// The newest base that is not after `moment`, or else the oldest.
    pub fn base_for(&self, moment: Moment) -> Base {
        let bases = &self.span.bases;
        *bases
            .iter()
            .rfind(|base| moment.includes(self.history.dated(base.at)))
            .unwrap_or(&bases[0])
    }

    /// The segments with the entries after `base`, at least up to `moment`. Each comes with the times that its entries can have.
    pub fn segments(&self, base: Base, moment: Moment) -> Vec<(Segment, RangeInclusive<u64>)> {
        let enough = match moment {
            Moment::Time(ms) => Moment::Time(ms.saturating_add(CLOCK_ERROR_MS)),
            exact => exact,
        };
        let (mut segments, mut reached) = (Vec::new(), self.history.dated(base.at));
        for segment in self.history.chain(base.at) {
            if enough != Moment::Latest && !enough.is_after(reached) {
                break;
            }
            let end = self.history.dated(segment.end);
            let times = reached.time_ms.saturating_sub(CLOCK_ERROR_MS)..=end.time_ms;
            segments.extend((end.index > reached.index).then_some((segment, times)));
            reached = end;
        }
        segments
    }

    /// Why there is no later moment in this span.
    pub fn ending(&self) -> String {
        let (index, origin) = (self.span.last.index, self.origin);
        match self.span.end {
            End::Open => {
                format!("nothing of the cluster {origin} was archived after entry {index}")
            }
            End::Gap => format!(
                "there is a gap after entry {index}, because the cluster had purged its log before an archiver read it"
            ),
            End::Missing => format!(
                "the object with the entries after {index} of the cluster {origin} is missing or damaged (put a copy back; a running archiver fetches the newest entries again)"
            ),
        }
    }
}

impl Catalog {
    /// All spans, by their first times.
    ///
    /// # Errors
    /// If there is none, or if the place has unrelated clusters.
    pub fn ways(&self) -> Result<Vec<Way<'_>>, NoMoment> {
        if let Some(first) = self.0.keys().next() {
            self.expect_family(*first)?;
        }
        let mut ways = Vec::new();
        for (&origin, history) in &self.0 {
            ways.extend(history.spans().into_iter().map(|span| Way {
                origin,
                span,
                history,
            }));
        }
        ways.sort_by_key(|way| way.span.first.time_ms);
        match ways.is_empty() {
            true => Err(NoMoment(
                "the place has no complete base, so nothing can be restored: check its name, or start `rkv archive run`".to_owned(),
            )),
            false => Ok(ways),
        }
    }

    /// Fails if two clusters have run at the same time. One of them is then a copy, and no successor.
    ///
    /// # Errors
    /// The two clusters.
    pub fn expect_one_line(&self) -> Result<(), NoMoment> {
        let ways = self.ways().unwrap_or_default();
        for (at, earlier) in ways.iter().enumerate() {
            let overlaps = |later: &&Way<'_>| {
                later.origin != earlier.origin
                    && later.span.first.time_ms < earlier.span.last.time_ms
            };
            if let Some(later) = ways[at..].iter().find(overlaps) {
                return Err(NoMoment(format!(
                    "the clusters {} and {} have run at the same time, so it is not known which is the latest, and nothing is \
                     deleted: move the folder of the copy to a place of its own",
                    earlier.origin, later.origin
                )));
            }
        }
        Ok(())
    }

    /// Why spans end: at a missing object, or at a gap that is less than a day old at `now_ms`.
    pub fn holes(&self, now_ms: u64) -> Vec<String> {
        let ways = self.ways().unwrap_or_default();
        let is_fault = |at: usize| match ways[at].span.end {
            End::Open => false,
            End::Missing => true,
            End::Gap => ways
                .get(at + 1)
                .is_none_or(|next| now_ms.saturating_sub(next.span.first.time_ms) < NEW_GAP_MS),
        };
        (0..ways.len())
            .filter(|at| is_fault(*at))
            .map(|at| ways[at].ending())
            .collect()
    }

    /// Fails unless all clusters in the place are predecessors or successors of `own`.
    ///
    /// # Errors
    /// The other cluster.
    pub fn expect_family(&self, own: Origin) -> Result<(), NoMoment> {
        let Some(other) = self.0.keys().find(|key| key.family != own.family) else {
            return Ok(());
        };
        Err(NoMoment(format!(
            "the place has objects of another cluster, {other}, from which the cluster {own} was not restored: give each of them \
             a place of its own"
        )))
    }

    /// The span that has a moment.
    ///
    /// # Errors
    /// If no span has it, or those of several clusters do. The error names the nearest moments that exist.
    pub fn find(&self, moment: Moment) -> Result<Way<'_>, NoMoment> {
        let mut ways = self.ways()?;
        if moment == Moment::Latest {
            self.expect_one_line()?;
            let newest = ways.pop().expect("there is a span");
            return match newest.span.end {
                End::Open => Ok(newest),
                End::Gap | End::Missing => Err(refusal(Some(&newest), None)),
            };
        }
        let has_it =
            |way: &mut Way<'_>| moment.includes(way.span.first) && !moment.is_after(way.span.last);
        let mut found: Vec<Way<'_>> = ways.extract_if(.., has_it).collect();
        let Some(newest) = found.pop() else {
            let before = ways.iter().rfind(|way| moment.is_after(way.span.last));
            let after = ways.iter().find(|way| !moment.includes(way.span.first));
            return Err(refusal(before, after));
        };
        match found.iter().find(|other| other.origin != newest.origin) {
            None => Ok(newest),
            Some(other) => Err(NoMoment(format!(
                "the clusters {} and {} both have this moment: name it as index:N instead of a time, or the reverse. `rkv archive \
                 log` shows both",
                other.origin, newest.origin
            ))),
        }
    }

    /// The objects that no moment from `kept_ms` on needs, in the order for their deletion. `own` is the running cluster, which
    /// keeps at least one base.
    pub fn outdated(&self, own: Origin, kept_ms: u64) -> Vec<(Origin, Name)> {
        if self.expect_one_line().is_err() {
            return Vec::new();
        }
        let has_old_base = self
            .0
            .get(&own)
            .is_some_and(|history| history.last_old_base(kept_ms).is_some());
        let related = self.0.iter().filter(|(origin, history)| {
            **origin == own || origin.family == own.family && history.has_fallen_silent()
        });
        let of_cluster = |(&origin, history): (&Origin, &History)| {
            let names = history.outdated(kept_ms, has_old_base && origin != own);
            names.into_iter().map(move |name| (origin, name))
        };
        related.flat_map(of_cluster).collect()
    }
}

fn refusal(before: Option<&Way<'_>>, after: Option<&Way<'_>>) -> NoMoment {
    let cause = before.map_or("the archive begins later".to_owned(), Way::ending);
    let nearest = [
        before.map(|way| way.span.last),
        after.map(|way| way.span.first),
    ];
    let nearest: Vec<String> = nearest.iter().flatten().map(ToString::to_string).collect();
    NoMoment(format!(
        "that moment cannot be restored: {cause}. The nearest that can: {}",
        nearest.join(" and ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::tests::{base, segment};

    fn origin(cluster: u128) -> Origin {
        Origin { family: 1, cluster }
    }

    fn catalog(clusters: &[&[Name]]) -> Catalog {
        let mut catalog = Catalog::default();
        for (cluster, names) in (0..).zip(clusters) {
            let history = catalog.0.entry(origin(cluster)).or_default();
            names.iter().for_each(|name| history.add(*name, 0));
            history.settle(1_000_000);
        }
        catalog
    }

    #[test]
    fn a_restore_uses_the_newest_base_backup_before_its_target_and_the_log_segments_up_to_it() {
        let all = catalog(&[&[
            base(1),
            segment(1, 4),
            base(5),
            segment(4, 8),
            segment(8, 9),
            base(9),
        ]]);
        for (moment, first, ends) in [
            (Moment::Index(4), 1, &[4][..]),
            (Moment::Index(5), 5, &[]),
            (Moment::Index(7), 5, &[8]),
            (Moment::Time(7_500), 5, &[8, 9]),
            (Moment::Latest, 9, &[]),
        ] {
            let way = all.find(moment).unwrap();
            let base = way.base_for(moment);
            let found: Vec<u64> = way
                .segments(base, moment)
                .iter()
                .map(|(segment, _)| segment.end.index)
                .collect();
            assert_eq!((base.at.index, &found[..]), (first, ends), "{moment:?}");
        }
    }

    #[test]
    fn an_unrestorable_point_gives_an_error_with_the_cause_and_the_nearest_restore_points() {
        let all = catalog(&[&[
            base(2),
            segment(2, 4),
            Name::Gap(4, 9),
            base(9),
            segment(10, 11),
        ]]);
        for (moment, parts) in [
            (
                Moment::Index(1),
                ["begins later", "can: 1970-01-01T00:00:02.000Z (index:2)"],
            ),
            (
                Moment::Time(4_001),
                [
                    "a gap after entry 4",
                    "(index:4) and 1970-01-01T00:00:09.000Z (index:9)",
                ],
            ),
            (Moment::Index(11), ["after 9 of the cluster", "is missing"]),
            (Moment::Latest, ["is missing", "(index:9)"]),
        ] {
            let text = all.find(moment).unwrap_err().to_string();
            assert!(parts.iter().all(|part| text.contains(part)), "{text}");
        }
    }

    #[test]
    fn a_previous_clusters_objects_are_kept_until_its_successor_covers_the_retention_period() {
        let all = catalog(&[&[base(1), segment(1, 4)], &[base(8), segment(8, 20)]]);
        assert_eq!(all.find(Moment::Time(3_000)).unwrap().origin, origin(0));
        assert_eq!(all.outdated(origin(1), 7_000), []);
        let outdated = [base(1), segment(1, 4)].map(|name| (origin(0), name));
        assert_eq!(all.outdated(origin(1), 99_000), outdated);
        let both = catalog(&[&[base(1), segment(1, 9)], &[base(8), segment(8, 20)]]);
        assert!(
            both.find(Moment::Time(8_500))
                .unwrap_err()
                .to_string()
                .contains("both")
        );
        let idle = catalog(&[&[base(1), segment(1, 900)], &[base(910), segment(910, 990)]]);
        assert_eq!(idle.outdated(origin(1), 950_000), []);
        assert!(both.find(Moment::Latest).is_err());
        assert_eq!(both.outdated(origin(1), 99_000), []);
    }
}
