//! Dates and times.

use std::fmt;
use std::ops::{Add, Sub};
use std::str::FromStr;
use std::time::Duration;

use rkv_tuple::time::{self, DAY_MS, RANGE};

use super::{described, written_as_text};
use crate::KeyPart;

/// A moment in UTC, to the millisecond, in the years 0 to 9999. In JSON it is a string such as
/// `2027-01-31T08:00:00.000Z` (RFC 3339).
///
/// Arithmetic panics if the result is outside of these years.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(i64);

described!(Timestamp, { "type": "string", "format": "date-time" });
written_as_text!(Timestamp);

impl Timestamp {
    /// The moment that is so many milliseconds after the start of 1970.
    #[must_use]
    pub fn from_unix_ms(ms: i64) -> Option<Self> {
        RANGE.contains(&ms).then_some(Self(ms))
    }

    /// The start of a day. `None` if there is no such day.
    #[must_use]
    pub fn from_date(year: i32, month: u32, day: u32) -> Option<Self> {
        time::from_date(year.into(), month, day).map(Self)
    }

    /// The milliseconds since the start of 1970.
    #[must_use]
    pub fn unix_ms(self) -> i64 {
        self.0
    }

    /// The year, the month from 1 to 12, and the day from 1 to 31.
    #[must_use]
    pub fn date(self) -> (i32, u32, u32) {
        let (year, month, day) = time::to_date(self.0);
        (year as i32, month, day)
    }

    /// Midnight at the start of this day.
    #[must_use]
    pub fn start_of_day(self) -> Self {
        Self(self.0 - self.0.rem_euclid(DAY_MS))
    }

    /// Midnight at the start of this month.
    #[must_use]
    pub fn start_of_month(self) -> Self {
        Self(self.start_of_day().0 - i64::from(self.date().2 - 1) * DAY_MS)
    }

    /// The same day and time in another month, or on the last day of that month if it is too short.
    #[must_use]
    pub fn add_months(self, months: i32) -> Self {
        let (year, month, day) = time::to_date(self.0);
        let months = year * 12 + i64::from(month - 1) + i64::from(months);
        let (year, month) = (months.div_euclid(12), months.rem_euclid(12) as u32 + 1);
        let midnight = time::from_date(year, month, day.min(time::days_in_month(year, month)));
        Self::checked(midnight.map(|ms| ms + self.0.rem_euclid(DAY_MS)))
    }

    /// The wall clock of a call.
    pub(crate) fn of_clock(ms: u64) -> Self {
        Self(ms.min(RANGE.end().unsigned_abs()).cast_signed())
    }

    fn checked(ms: Option<i64>) -> Self {
        let time = ms.and_then(Self::from_unix_ms);
        time.expect("a timestamp is outside of the years 0 to 9999")
    }
}

impl Add<Duration> for Timestamp {
    type Output = Self;

    fn add(self, time: Duration) -> Self {
        let ms = i64::try_from(time.as_millis()).ok();
        Self::checked(ms.and_then(|ms| self.0.checked_add(ms)))
    }
}

impl Sub<Duration> for Timestamp {
    type Output = Self;

    fn sub(self, time: Duration) -> Self {
        let ms = i64::try_from(time.as_millis()).ok();
        Self::checked(ms.and_then(|ms| self.0.checked_sub(ms)))
    }
}

impl Sub for Timestamp {
    type Output = Duration;

    /// Zero if `earlier` is later.
    fn sub(self, earlier: Self) -> Duration {
        Duration::from_millis(u64::try_from(self.0 - earlier.0).unwrap_or_default())
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&time::format(self.0))
    }
}

impl FromStr for Timestamp {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let ms = time::parse(text);
        ms.map(Self)
            .ok_or("expected a time such as 2027-01-31T08:00:00Z, or a date such as 2027-01-31")
    }
}

impl KeyPart for Timestamp {
    fn pack(&self, key: &mut Vec<u8>) {
        rkv_tuple::pack_text(&time::format(self.0), key);
    }
}
