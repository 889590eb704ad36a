//! Reads the timers of a table, and the times in the entries of their indexes.

use rkv_api::services::Table;
use rkv_tuple::time::WALL_MS;
use rkv_tuple::{Element, skip};
use rkv_types::clock::Time;

use crate::status::Place;

/// The part of the warning that follows the name of the timer.
pub(crate) const WALL_CLOCK: &str = "is set to a time of the wall clock, and is due only in decades: count from `tx.now` \
                                     (in Rust, `tx.now()`), or make the field a timestamp";

/// The stored name, the declared name and the index id of each timer of a table.
pub(crate) fn timers_of<'a>(table: &'a Table, place: &Place) -> Vec<(&'a str, &'a str, u32)> {
    let timers = table.indexes.iter().filter(|(_, index)| index.timer);
    let timers = timers.filter_map(|(name, index)| {
        let stored = index.stored.as_deref().unwrap_or(name);
        Some((stored, name.as_str(), *place.indexes.get(stored)?))
    });
    timers.collect()
}

/// The time from `now` until a timer is due, in ms. `entry` is a key of the timer's index, without the id of the index.
pub(crate) fn ahead_ms(mut entry: &[u8], now: Time) -> Option<u64> {
    Some(match Element::take(&mut entry)? {
        Element::Text(time) => {
            let ms = u64::try_from(rkv_tuple::time::parse(&time)?);
            ms.unwrap_or_default().saturating_sub(now.wall_ms)
        }
        steady => steady.as_u64()?.saturating_sub(now.steady_ms),
    })
}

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
    fn only_a_timer_set_to_a_wall_clock_timestamp_gives_a_warning() {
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
    fn the_status_warns_about_wrong_timer_times_without_revealing_table_names() {
        let timers =
            br#"{"wall_clock":["secret.at"],"retries":{"count":1,"next":[{"stalled":true}]}}"#;
        let warnings = Status::of(None, Some(timers), None).warnings;
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(warnings[0].contains("has passed") && warnings[1].contains("`tx.now`"));
        assert!(!warnings.concat().contains("secret"));
    }
}
