//! Checks that revisions grow in real time.

use super::register::Timestamp;

/// An answer with a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Moment {
    pub(crate) invoked: Timestamp,
    pub(crate) returned: Timestamp,
    pub(crate) revision: i64,
    /// Whether the request made this revision.
    pub(crate) is_write: bool,
}

/// Checks that each response has a revision at least as high as all responses received before its
/// request. For a write, the revision must be higher.
pub(crate) fn check_revisions(moments: &[Moment]) -> Result<(), String> {
    let mut by_start = moments.to_vec();
    by_start.sort_unstable_by_key(|moment| moment.invoked);
    let mut by_end = moments.to_vec();
    by_end.sort_unstable_by_key(|moment| moment.returned);
    let mut by_end = by_end.into_iter().peekable();
    let mut newest: Option<Moment> = None;
    for moment in by_start {
        while let Some(ended) = by_end.next_if(|ended| ended.returned < moment.invoked) {
            if newest.is_none_or(|newest| newest.revision < ended.revision) {
                newest = Some(ended);
            }
        }
        let Some(newest) = newest else { continue };
        if newest.revision + i64::from(moment.is_write) > moment.revision {
            return Err(format!(
                "revision {} was answered after {}: {moment:?} after {newest:?}",
                moment.revision, newest.revision
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moment(invoked: Timestamp, returned: Timestamp, revision: i64, is_write: bool) -> Moment {
        Moment {
            invoked,
            returned,
            revision,
            is_write,
        }
    }

    #[test]
    fn concurrent_requests_may_return_revisions_in_any_order() {
        let history = [
            moment(0, 9, 5, true),
            moment(1, 8, 4, true),
            moment(2, 3, 3, false),
            moment(10, 11, 5, false),
            moment(12, 13, 6, true),
        ];
        assert_eq!(check_revisions(&history), Ok(()));
    }

    #[test]
    fn a_stale_read_and_a_reused_revision_are_found() {
        let write = moment(0, 1, 5, true);
        assert!(check_revisions(&[write, moment(2, 3, 4, false)]).is_err());
        assert!(check_revisions(&[moment(2, 3, 5, true), write]).is_err());
    }
}
