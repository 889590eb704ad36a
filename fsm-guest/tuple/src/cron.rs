//! The expressions of crontab(5), in UTC. The macros of tables check them at compile time, and modules follow them.

use std::str::FromStr;

use crate::time::{DAY_MS, RANGE, days_in_month, number, to_date};

const MINUTE_MS: i64 = 60_000;

const SHORTHANDS: [(&str, &str); 7] = [
    ("@hourly", "0 * * * *"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@weekly", "0 0 * * 0"),
    ("@monthly", "0 0 1 * *"),
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
];

struct Field {
    what: &'static str,
    first: u32,
    last: u32,
    /// The names of the values from `first` on.
    names: &'static str,
}

const fn field(what: &'static str, first: u32, last: u32, names: &'static str) -> Field {
    Field {
        what,
        first,
        last,
        names,
    }
}

const FIELDS: [Field; 5] = [
    field("minute", 0, 59, ""),
    field("hour", 0, 23, ""),
    field("day of the month", 1, 31, ""),
    field(
        "month",
        1,
        12,
        "jan feb mar apr may jun jul aug sep oct nov dec",
    ),
    field("day of the week", 0, 7, "sun mon tue wed thu fri sat"),
];

impl Field {
    fn value(&self, text: &str) -> Option<u32> {
        let mut names = self.names.split_whitespace().zip(self.first..);
        let named = names.find(|it| it.0.eq_ignore_ascii_case(text));
        let value = named.map(|it| it.1).or_else(|| number(text));
        value.filter(|it| (self.first..=self.last).contains(it))
    }

    /// The values of an item such as `1-5/2`, as bits.
    fn item(&self, text: &str) -> Option<u64> {
        let (range, step) = match text.split_once('/') {
            Some((range, step)) => (range, Some(number(step)?)),
            None => (text, None),
        };
        let (first, last) = match range.split_once('-') {
            _ if range == "*" => (self.first, self.last),
            // Sunday also ends a week.
            Some((first, last)) if self.last == 7 && last.eq_ignore_ascii_case("sun") => {
                (self.value(first)?, 7)
            }
            Some((first, last)) => (self.value(first)?, self.value(last)?),
            None if step.is_some() => (self.value(range)?, self.last),
            None => (self.value(range)?, self.value(range)?),
        };
        // `*/90` would mean every hour, which its author does not expect.
        let step =
            Some(step.unwrap_or(1)).filter(|it| (1..=self.last - self.first + 1).contains(it))?;
        let values = (first..=last).step_by(step as usize);
        (first <= last).then(|| values.fold(0, |bits, it| bits | 1 << it))
    }

    fn parse(&self, text: &str) -> Result<u64, String> {
        text.split(',').try_fold(0, |bits, item| match self.item(item) {
            Some(more) => Ok(bits | more),
            None => Err(format!(
                "`{item}` is not a valid {}: use {} to {}, `*`, a rising range such as `1-5`, a step such as `*/2`, or a list of these",
                self.what, self.first, self.last
            )),
        })
    }
}

/// A set of minutes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cron {
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    weekdays: u64,
    /// If both fields for the day are restricted, a day needs to match only one of them.
    takes_either_day: bool,
}

fn has(bits: u64, value: impl Into<i64>) -> bool {
    bits >> value.into() & 1 == 1
}

impl FromStr for Cron {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let shorthand = SHORTHANDS.iter().find(|it| it.0 == text.trim());
        let parts = shorthand.map_or(text, |it| it.1).split_whitespace();
        let Ok(parts) = <[&str; 5]>::try_from(Vec::from_iter(parts.take(6))) else {
            return Err("a cron expression has five fields, as in \"0 9 * * *\": minute, hour, day of the month, month and day of the week".to_owned());
        };
        let parse = |at: usize| FIELDS[at].parse(parts[at]);
        let weekdays = parse(4)?;
        let cron = Self {
            minutes: parse(0)?,
            hours: parse(1)?,
            days: parse(2)?,
            months: parse(3)?,
            // Both 0 and 7 are Sunday.
            weekdays: weekdays | weekdays >> 7,
            takes_either_day: !parts[2].starts_with('*') && !parts[4].starts_with('*'),
        };
        let has_day = |month: u32| {
            has(cron.months, month) && cron.days.trailing_zeros() <= days_in_month(2000, month)
        };
        match cron.takes_either_day || (1..=12).any(has_day) {
            true => Ok(cron),
            false => Err(
                "none of these months has such a day, so the schedule would never run".to_owned(),
            ),
        }
    }
}

impl Cron {
    /// `day` counts from the start of 1970, which was a Thursday.
    fn has_day(&self, day: i64) -> bool {
        let (_, month, of_month) = to_date(day * DAY_MS);
        let (by_month, by_week) = (
            has(self.days, of_month),
            has(self.weekdays, (day + 4).rem_euclid(7)),
        );
        has(self.months, month)
            && match self.takes_either_day {
                true => by_month || by_week,
                false => by_month && by_week,
            }
    }

    /// The start of the first minute of this set that begins after a time in [`RANGE`]. `None` after the year 9999.
    #[must_use]
    pub fn after(&self, ms: i64) -> Option<i64> {
        let days = ms.div_euclid(DAY_MS)..=RANGE.end() / DAY_MS;
        days.filter(|day| self.has_day(*day)).find_map(|day| {
            let hours = (0..24_i64).filter(|it| has(self.hours, *it));
            let minutes = |hour: i64| {
                (0..60_i64)
                    .filter(|it| has(self.minutes, *it))
                    .map(move |it| hour * 60 + it)
            };
            let mut times = hours
                .flat_map(minutes)
                .map(|it| day * DAY_MS + it * MINUTE_MS);
            times.find(|time| *time > ms)
        })
    }
}
