//! Checks the changes that watchers received.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included};

/// The keys that a revision changed, with their values. `None`: deleted.
pub(crate) type Changes = BTreeMap<String, Option<String>>;

/// The changes that a watcher received for the revisions after `after`, up to `until`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) watcher: u32,
    pub(crate) after: i64,
    pub(crate) until: i64,
    /// In the order of their arrival.
    pub(crate) revisions: Vec<(i64, Changes)>,
}

impl Span {
    /// An empty span for a watcher that starts after the revision `after`.
    pub(crate) fn new(watcher: u32, after: i64) -> Self {
        Self {
            watcher,
            after,
            until: after,
            revisions: Vec::new(),
        }
    }
}

/// Checks that every watcher received each revision once, in order, and with the same changes. The
/// expected revisions are the acknowledged `writes` and those that any watcher received.
pub(crate) fn check_changes(spans: &[Span], writes: &[(i64, Changes)]) -> Result<(), String> {
    let told = spans.iter().flat_map(|span| &span.revisions);
    let mut happened: BTreeMap<i64, &Changes> = BTreeMap::new();
    for (revision, changes) in writes.iter().chain(told) {
        let known = *happened.entry(*revision).or_insert(changes);
        if known != changes {
            return Err(format!(
                "revision {revision} has changed {known:?}, and also {changes:?}"
            ));
        }
    }
    spans
        .iter()
        .try_for_each(|span| check_span(span, &happened))
}

fn check_span(span: &Span, happened: &BTreeMap<i64, &Changes>) -> Result<(), String> {
    let (watcher, mut last) = (span.watcher, span.after);
    let mut told = BTreeSet::new();
    for &(revision, _) in &span.revisions {
        if revision <= last {
            return Err(format!(
                "watcher {watcher} was told revision {revision} after {last}"
            ));
        }
        last = revision;
        told.insert(revision);
    }
    let (after, until) = (span.after, span.until.max(last));
    for (revision, changes) in happened.range((Excluded(after), Included(until))) {
        if !told.contains(revision) {
            return Err(format!(
                "watcher {watcher} was told everything from {after} to {until}, except revision \
                 {revision}, which has changed {changes:?}"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revision(revision: i64, value: Option<&str>) -> (i64, Changes) {
        let changes = Changes::from([("a".to_owned(), value.map(str::to_owned))]);
        (revision, changes)
    }

    fn span(after: i64, until: i64, revisions: &[(i64, Changes)]) -> Span {
        Span {
            watcher: 1,
            after,
            until,
            revisions: revisions.to_vec(),
        }
    }

    #[test]
    fn consistent_watchers_with_different_revision_ranges_are_accepted() {
        let all = [
            revision(3, Some("1")),
            revision(5, None),
            revision(9, Some("2")),
        ];
        let spans = [
            span(1, 7, &all[..2]),
            span(4, 9, &all[1..]),
            span(9, 9, &[]),
            span(5, 8, &[]),
        ];
        assert_eq!(check_changes(&spans, &all), Ok(()));
    }

    #[test]
    fn a_missed_revision_is_detected_from_another_watcher_or_an_acknowledged_write() {
        let all = [revision(3, Some("1")), revision(5, Some("2"))];
        let gap = span(1, 5, &all[1..]);
        assert_eq!(check_changes(std::slice::from_ref(&gap), &[]), Ok(()));
        for found in [
            check_changes(&[gap.clone(), span(1, 5, &all)], &[]),
            check_changes(&[gap], &all[..1]),
        ] {
            assert!(found.is_err_and(|found| found.contains("except revision 3")));
        }
    }

    #[test]
    fn reordered_repeated_or_conflicting_revisions_are_detected() {
        let all = [revision(3, Some("1")), revision(5, Some("2"))];
        let turned = span(1, 5, &[all[1].clone(), all[0].clone()]);
        assert!(check_changes(&[turned], &[]).is_err_and(|found| found.contains("3 after 5")));
        let repeated = span(3, 3, &all[..1]);
        assert!(check_changes(&[repeated], &[]).is_err_and(|found| found.contains("3 after 3")));
        let other = check_changes(&[span(1, 5, &all)], &[revision(5, None)]);
        assert!(other.is_err_and(|found| found.contains("and also")));
    }
}
