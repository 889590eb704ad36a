//! Times in UTC, as milliseconds since 1970 and as text in the format of RFC 3339.

/// The length of a day in milliseconds.
pub const DAY_MS: i64 = 86_400_000;

/// The first and the last millisecond of the years 0 to 9999, which RFC 3339 can express.
pub const RANGE: std::ops::RangeInclusive<i64> = -62_167_219_200_000..=253_402_300_799_999;

/// The years 2017 to 2103. A steady time in this range was probably taken from the wall clock, and a larger time means "never".
pub const WALL_MS: std::ops::Range<u64> = 1_500_000_000_000..4_200_000_000_000;

/// The number of days in a month, which is from 1 to 12.
#[must_use]
pub fn days_in_month(year: i64, month: u32) -> u32 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// The days from the start of 1970 to the start of a year from 0 on.
fn days_before(year: i64) -> i64 {
    let leap_years = (year + 3) / 4 - (year + 99) / 100 + (year + 399) / 400;
    year * 365 + leap_years + RANGE.start() / DAY_MS
}

/// The time at which a day begins. `None` if there is no such day in the years 0 to 9999.
#[must_use]
pub fn from_date(year: i64, month: u32, day: u32) -> Option<i64> {
    let exists = (0..=9999).contains(&year)
        && (1..=12).contains(&month)
        && (1..=days_in_month(year, month)).contains(&day);
    exists.then(|| {
        let earlier: u32 = (1..month).map(|it| days_in_month(year, it)).sum();
        (days_before(year) + i64::from(earlier + day - 1)) * DAY_MS
    })
}

/// The year, month and day of a time in [`RANGE`].
#[must_use]
pub fn to_date(ms: i64) -> (i64, u32, u32) {
    let days = ms.div_euclid(DAY_MS);
    // 400 years have 146,097 days. The estimate is wrong by at most one year.
    let mut year = (days - days_before(0)) * 400 / 146_097 + 1;
    while days_before(year) > days {
        year -= 1;
    }
    let (mut month, mut day) = (1, (days - days_before(year)) as u32);
    while day >= days_in_month(year, month) {
        day -= days_in_month(year, month);
        month += 1;
    }
    (year, month, day + 1)
}

/// Writes a time as `2027-01-31T08:00:00.000Z`. All such texts have the same length, so they sort by time. A time
/// outside of [`RANGE`] is written as the nearest time inside.
#[must_use]
pub fn format(ms: i64) -> String {
    let ms = ms.clamp(*RANGE.start(), *RANGE.end());
    let ((year, month, day), ms) = (to_date(ms), ms.rem_euclid(DAY_MS));
    let (hour, minute, second, ms) = (
        ms / 3_600_000,
        ms / 60_000 % 60,
        ms / 1_000 % 60,
        ms % 1_000,
    );
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z")
}

pub(crate) fn number(digits: &str) -> Option<u32> {
    let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| is_plain)
}

/// Numbers of two digits between colons, as milliseconds. The first number is hours.
fn clock(text: &str, parts: usize) -> Option<i64> {
    let units = [(24, 3_600_000), (60, 60_000), (60, 1_000)];
    if !text
        .split(':')
        .map(str::len)
        .eq(std::iter::repeat_n(2, parts))
    {
        return None;
    }
    let ms = text.split(':').zip(units).map(|(digits, (end, unit_ms))| {
        Some(i64::from(number(digits).filter(|it| *it < end)?) * unit_ms)
    });
    ms.sum()
}

/// Reads a time with an offset or `Z`, or a date alone as the start of that day in UTC. Digits after the milliseconds are
/// dropped.
#[must_use]
pub fn parse(text: &str) -> Option<i64> {
    let (date, rest) = text.split_at_checked(10)?;
    if !date.split('-').map(str::len).eq([4, 2, 2]) {
        return None;
    }
    let (year, month, day) = (
        number(&date[..4])?,
        number(&date[5..7])?,
        number(&date[8..])?,
    );
    let midnight = from_date(year.into(), month, day)?;
    if rest.is_empty() {
        return Some(midnight);
    }
    let (time, rest) = rest.strip_prefix(['T', 't', ' '])?.split_at_checked(8)?;
    let (fraction, zone) = rest.split_at(rest.find(['Z', 'z', '+', '-'])?);
    let fraction_ms = match fraction.strip_prefix('.') {
        None if fraction.is_empty() => 0,
        Some(digits) if !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()) => {
            number(&format!("{digits:0<3.3}"))?
        }
        _ => return None,
    };
    let offset_ms = match zone.split_at(1) {
        ("Z" | "z", "") => 0,
        ("+", offset) => clock(offset, 2)?,
        ("-", offset) => -clock(offset, 2)?,
        _ => return None,
    };
    let ms = midnight + clock(time, 3)? + i64::from(fraction_ms) - offset_ms;
    RANGE.contains(&ms).then_some(ms)
}
