//! Arguments of `rkv archive`, and of the exports that read the past.

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use rkv_archive::{Moment, now_ms};

use super::duration;

/// The fewest digits that name a module.
const MIN_ID_DIGITS: usize = 6;

#[derive(Debug, Subcommand)]
pub(crate) enum Archive {
    /// Copy backups and the log of the cluster to a place, until this program is stopped
    ///
    /// Needs the role root. The place gets all data, the private keys of the CAs and the cluster's secret. S3 takes its settings
    /// from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT and AWS_ALLOW_HTTP.
    Run {
        /// A folder, or s3://BUCKET/PREFIX
        place: String,
        /// Delete the objects that only older moments need [default: delete nothing]
        #[arg(long, value_name = "TIME", value_parser = retention)]
        keep_for: Option<Duration>,
    },
    /// Show the times that can be restored, the gaps, the size and the lag
    ///
    /// Exits with 1 if nothing can be restored, if an object is missing or cut off, or if there is a gap of the last day.
    Status {
        /// A folder, or s3://BUCKET/PREFIX
        place: String,
    },
    /// List the changes: time, index, user, machine, and the function or the keys. Needs rkvd on this machine
    Log {
        /// A folder, or s3://BUCKET/PREFIX
        place: String,
        /// The first moment: a time such as 2027-01-05T09:30:00Z, an age such as 4h, or index:N
        #[arg(long, value_name = "TIME", value_parser = moment, default_value = "1h")]
        since: Moment,
        /// The last moment
        #[arg(long, value_name = "TIME", value_parser = moment, default_value = "latest")]
        until: Moment,
    },
    /// Replay the newest base and its log, and compare the results with the cluster's. Needs rkvd on this machine
    ///
    /// Exits with 1 if the replay fails or differs, or if `status` would.
    Verify {
        /// A folder, or s3://BUCKET/PREFIX
        place: String,
        /// Also exit with 1 if the newest moment is older than this
        #[arg(long, value_name = "TIME", value_parser = with_unit)]
        max_lag: Option<Duration>,
    },
    /// Write the backup of a moment, for `rkvd restore`. Needs rkvd on this machine
    Backup {
        /// A folder, or s3://BUCKET/PREFIX
        place: String,
        /// The file, which is replaced once the backup is complete. `-` is standard output
        file: PathBuf,
        /// The moment: a time such as 2027-01-05T09:30:00Z, an age such as 3h, index:N, or latest
        #[arg(long, value_name = "TIME", value_parser = moment, default_value = "latest")]
        at: Moment,
        /// Replace FILE even if it is not a backup of the same cluster and of an earlier moment
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Past {
    /// Read a file of `rkv backup`, or with --at an archive, instead of the cluster. Needs rkvd on this machine
    #[arg(long, value_name = "BACKUP|PLACE")]
    pub(crate) from: Option<PathBuf>,
    /// The moment in the archive: a time such as 2027-01-05T09:30:00Z, an age such as 3h, index:N, or latest
    #[arg(long, value_name = "TIME", value_parser = moment, requires = "from")]
    pub(crate) at: Option<Moment>,
    /// Replay the archive with SOURCE wherever the module BAD_ID was activated. The start of the id is enough. Separate several ids by commas
    #[arg(long, value_name = "BAD_ID=SOURCE", value_parser = instead, requires = "at")]
    pub(crate) instead: Option<Instead>,
}

#[derive(Debug, Clone)]
pub(crate) struct Instead {
    pub(crate) bad: String,
    pub(crate) source: PathBuf,
}

fn instead(text: &str) -> Result<Instead, String> {
    let is_id = |id: &str| {
        (MIN_ID_DIGITS..=64).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    match text.split_once('=') {
        Some((bad, source)) if bad.split(',').all(is_id) && !source.is_empty() => Ok(Instead {
            bad: bad.to_ascii_lowercase(),
            source: source.into(),
        }),
        _ => Err(format!(
            "write at least {MIN_ID_DIGITS} digits of the bad module's id, `=`, and the corrected script, folder or module"
        )),
    }
}

/// A bare number could be meant as days, or as an index.
fn with_unit(text: &str) -> Result<Duration, String> {
    if text.ends_with(|last: char| last.is_ascii_digit()) {
        return Err("add a unit, as in 30min, 3h or 14d".to_owned());
    }
    duration(text)
}

/// Taking minutes for months would delete the archive at once.
fn retention(text: &str) -> Result<Duration, String> {
    if text
        .strip_suffix('m')
        .is_some_and(|number| number.trim().parse::<f64>().is_ok())
    {
        return Err("`m` could be minutes or months: write 30d for a month, or 90min".to_owned());
    }
    with_unit(text)
}

fn moment(text: &str) -> Result<Moment, String> {
    if text == "latest" {
        return Ok(Moment::Latest);
    }
    let now = Duration::from_millis(now_ms());
    let of_age = |age| Moment::Time(now.saturating_sub(age).as_millis() as u64);
    // A date alone has no zone either.
    let ms = rkv_tuple::time::parse(text).filter(|_| text.contains(':'));
    let time = ms.map(|ms| Moment::Time(u64::try_from(ms).unwrap_or_default()));
    let index = text
        .strip_prefix("index:")
        .and_then(|index| index.parse().ok());
    let found = time
        .or(index.map(Moment::Index))
        .or(with_unit(text).ok().map(of_age));
    found.ok_or_else(|| {
        "use a time with its zone (2027-01-05T09:30:00Z or 2027-01-05T10:30:00+01:00), an age (90m or 3h), index:N, or latest"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_in_time_must_be_a_zoned_timestamp_a_log_index_or_a_duration() {
        assert_eq!(moment("1970-01-01T01:00:02+01:00"), Ok(Moment::Time(2_000)));
        assert_eq!(moment("index:7"), Ok(Moment::Index(7)));
        assert_eq!(moment("99999d"), Ok(Moment::Time(0)));
        for wrong in [
            "2027-01-05T09:30:00",
            "2027-01-05",
            "305",
            "index:",
            "09:30",
        ] {
            assert!(moment(wrong).is_err(), "{wrong}");
        }
    }
}
