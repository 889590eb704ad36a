//! Recognises a steady timer that was set to a time of the wall clock.

use std::ops::Range;

use rkv_tuple::{Element, skip};

/// The years 2017 to 2103 in ms since 1970. A larger time is probably meant as "never". The tables library has the same range.
const WALL_MS: Range<u64> = 1_500_000_000_000..4_200_000_000_000;

/// The part of the warning that follows the name of the timer.
pub(crate) const WALL_CLOCK: &str = "is set to a time of the wall clock, and is due only in decades: count from `tx.now` \
                                     (in Rust, `tx.now()`), or make the field a timestamp";

/// A warning if `entry`, a key of a timer's index, has an implausible time.
pub(crate) fn timer_warning(table: &str, timer: &str, entry: &[u8]) -> Option<String> {
    // The time of a timer on a timestamp is text.
    let ms = Element::take(&mut skip(entry, 1))?.as_u64()?;
    WALL_MS
        .contains(&ms)
        .then(|| format!("the steady timer {table}.{timer} {WALL_CLOCK}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Status;

    #[test]
    fn only_a_time_of_the_wall_clock_gets_a_warning() {
        let warning = |ms: u64| {
            let mut entry = rkv_tuple::numbered(2);
            rkv_tuple::pack_integer(false, ms.into(), &mut entry);
            timer_warning("holds", "until", &entry)
        };
        let text = warning(1_800_000_000_000).unwrap();
        assert!(text.contains("holds.until") && text.contains("`tx.now`"));
        assert_eq!([1_000, u64::MAX].map(warning), [None, None]);
    }

    #[test]
    fn the_status_warns_about_wrong_times_without_names() {
        let timers =
            br#"{"wall_clock":["secret.at"],"retries":{"count":1,"next":[{"stalled":true}]}}"#;
        let warnings = Status::of(None, Some(timers), None).warnings;
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(warnings[0].contains("has passed") && warnings[1].contains("`tx.now`"));
        assert!(!warnings.concat().contains("secret"));
    }
}
