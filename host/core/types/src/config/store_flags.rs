//! A node's flags for the store. Nodes report them to each other, because the store's limits are replicated.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The quota and the retention that a node was started with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreFlags {
    /// `--quota-bytes`.
    pub quota_bytes: Option<u64>,
    /// `--keep-history`.
    pub keep_history: Option<Retention>,
}

/// How much history the store keeps, as far as its quota allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Retention {
    /// Everything that no client has compacted.
    All,
    /// The revisions of so many milliseconds.
    Millis(u64),
    /// So many revisions before the newest.
    Revisions(u64),
}

impl FromStr for Retention {
    type Err = &'static str;

    /// As in etcd, zero turns automatic compaction off.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const VALID: &str =
            "write a duration such as 7d, 8h or 1h30m, a number of revisions, or `all`";
        match text.parse::<u64>() {
            Ok(0) => Ok(Self::All),
            Ok(count) => Ok(Self::Revisions(count)),
            Err(_) if text == "all" => Ok(Self::All),
            Err(_) => match rounded_up(text).ok_or(VALID)? {
                0 => Ok(Self::All),
                ms => Ok(Self::Millis(ms)),
            },
        }
    }
}

fn rounded_up(duration: &str) -> Option<u64> {
    let nanoseconds = humantime::parse_duration(duration).ok()?.as_nanos();
    nanoseconds.div_ceil(1_000_000).try_into().ok()
}

/// Reads a duration in Go's syntax, such as `1m30s`, and rounds it up. humantime refuses etcd's `.5s`, and reads `30M` as months.
pub fn milliseconds(mut text: &str) -> Option<u64> {
    if text == "0" {
        return Some(0);
    }
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut sum = 0.0_f64;
    loop {
        let (number, rest) = text.split_at(text.find(|c| !is_numeric(c))?);
        let (unit, rest) = rest.split_at(rest.find(is_numeric).unwrap_or(rest.len()));
        let factor = match unit {
            "ns" => 1e-6,
            "us" | "µs" => 1e-3,
            "ms" => 1.0,
            "s" => 1e3,
            "m" => 60e3,
            "h" => 3_600e3,
            _ => return None,
        };
        sum += number.parse::<f64>().ok()? * factor;
        if rest.is_empty() {
            return Some(sum.ceil() as u64);
        }
        text = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::Retention::{self, All, Millis, Revisions};

    #[test]
    fn a_retention_is_a_duration_or_a_number_of_revisions() {
        for (text, expected) in [
            ("8h", Millis(28_800_000)),
            ("1h30m", Millis(5_400_000)),
            ("7d", Millis(604_800_000)),
            ("1.5s", Millis(1_500)),
            ("1ns", Millis(1)),
            ("1000", Revisions(1_000)),
            ("5000000ns", Millis(5)),
            ("0", All),
            ("0h", All),
            ("all", All),
        ] {
            assert_eq!(text.parse::<Retention>(), Ok(expected), "{text}");
        }
        for text in ["", "h", "-1", "-1h", "1h30", "1.5"] {
            assert!(text.parse::<Retention>().is_err(), "{text}");
        }
    }
}
