//! The rows that differ between two exports. Values stay text, so that no number is rounded.

use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use anyhow::{Context, bail, ensure};

use super::header::Header;
use super::lines::Lines;
use super::row::{Fields, Line};

/// The differing rows are kept in memory.
const MAX_BYTES: usize = 1 << 30;

/// One row in both exports. `None` where an export lacks it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Difference {
    pub(super) wrong: Option<String>,
    pub(super) right: Option<String>,
}

pub(super) struct Differences {
    /// By the table, and the key as a JSON array.
    pub(super) rows: BTreeMap<(String, String), Difference>,
    /// That of the right export.
    pub(super) header: Header,
    pub(super) has_other_counters: bool,
}

type Counters = BTreeMap<Option<String>, u64>;

/// Calls `take` with each row of a complete export, and with its table.
fn read(
    path: &Path,
    mut take: impl FnMut(&Header, &str, &str) -> anyhow::Result<()>,
) -> anyhow::Result<(Header, Counters)> {
    let mut read = || {
        let file = File::open(path)?;
        ensure!(
            file.metadata()?.is_file(),
            "it may be read twice, so save the export in a file"
        );
        let mut lines = Lines::new(file)?;
        let header = Header::parse(&lines.next()?.unwrap_or_default(), &[])?;
        let mut counters = Counters::new();
        while let Some(text) = lines.next()? {
            let line: Line<'_> =
                serde_json::from_str(&text).with_context(|| format!("line {}", lines.number))?;
            match (line.table, line.row, line.last) {
                (Some(table), Some(row), _) => take(&header, &table, row.get())?,
                (.., Some(last)) => drop(counters.insert(line.counter, last)),
                _ if line.end => return Ok((header, counters)),
                _ => bail!(
                    "line {} is not a row, a counter or the end marker of an export",
                    lines.number
                ),
            }
        }
        bail!("the export is incomplete (its end is missing): export the data again")
    };
    read().with_context(|| format!("cannot use {}", path.display()))
}

fn key_of(header: &Header, table: &str, row: &str) -> anyhow::Result<(String, String)> {
    let fields: Fields<'_> = serde_json::from_str(row)?;
    let names = header.key(table).filter(|_| fields.is_current());
    let key = names.and_then(|names| fields.key(names)).with_context(|| {
        format!("a row of `{table:.200}` is hidden, damaged or not converted yet: export a later moment, or other tables with --table")
    })?;
    Ok((table.to_owned(), key))
}

impl Differences {
    /// Needs about 40 bytes of memory for each row that is the same in both.
    pub(super) fn between(wrong: &Path, right: &Path) -> anyhow::Result<Self> {
        let hashers = [RandomState::new(), RandomState::new()];
        let hash = |row: (&str, &str)| hashers.each_ref().map(|hasher| hasher.hash_one(row));
        let mut unmatched = HashSet::new();
        let (first, counters) = read(wrong, |_, table, row| {
            unmatched.insert(hash((table, row)));
            Ok(())
        })?;
        let (mut rows, mut bytes) = (BTreeMap::<_, Difference>::new(), 0);
        let mut keep = |row: &str| {
            bytes += row.len();
            ensure!(
                bytes < MAX_BYTES,
                "more than 1 GiB of rows differ: use `rkv machine import --replace`"
            );
            Ok(Some(row.to_owned()))
        };
        let (header, right_counters) = read(right, |header, table, row| {
            if !unmatched.remove(&hash((table, row))) {
                rows.entry(key_of(header, table, row)?).or_default().right = keep(row)?;
            }
            Ok(())
        })?;
        ensure!(
            first.names().eq(header.names())
                && first
                    .names()
                    .all(|table| first.version(table) == header.version(table)),
            "the exports have different tables or versions: export the same tables, at a moment after the fix was shipped"
        );
        read(wrong, |header, table, row| {
            if unmatched.contains(&hash((table, row))) {
                rows.entry(key_of(header, table, row)?).or_default().wrong = keep(row)?;
            }
            Ok(())
        })?;
        let has_other_counters = counters != right_counters;
        Ok(Self {
            rows,
            header,
            has_other_counters,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn between(exports: [&[&str]; 2], end: &str) -> anyhow::Result<Differences> {
        let header = r#"{"rkv_export":1,"tables":{"t":{"key":["id"],"version":1}},"columns":{}}"#;
        let files = exports.map(|rows| {
            let file = tempfile::NamedTempFile::new().unwrap();
            let rows: Vec<String> = rows
                .iter()
                .map(|row| format!("{{\"table\":\"t\",\"row\":{row}}}\n"))
                .collect();
            std::fs::write(&file, format!("{header}\n{}{end}", rows.concat())).unwrap();
            file
        });
        Differences::between(files[0].path(), files[1].path())
    }

    #[test]
    fn a_diff_finds_changed_added_and_removed_rows_without_rounding_large_numbers() {
        let (same, old, new) = (
            r#"{"id":1}"#,
            r#"{"id":2,"n":1234567890123456789}"#,
            r#"{"id":2,"n":1234567890123456788}"#,
        );
        let (removed, added) = (r#"{"id":3}"#, r#"{"id":4}"#);
        let found = between(
            [&[same, old, removed], &[same, new, added]],
            r#"{"end":true}"#,
        )
        .unwrap();
        let found = found
            .rows
            .iter()
            .map(|((_, key), row)| (&**key, row.wrong.as_deref(), row.right.as_deref()));
        let expected = [
            ("[2]", Some(old), Some(new)),
            ("[3]", Some(removed), None),
            ("[4]", None, Some(added)),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_truncated_export_is_an_error_instead_of_a_diff_with_removed_rows() {
        let error = between([&[r#"{"id":1}"#], &[]], "").err().unwrap();
        assert!(format!("{error:#}").contains("its end is missing"));
    }
}
