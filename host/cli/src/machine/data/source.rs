//! The contents of a file for `rkv machine import`, in any of its formats.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;

use anyhow::{Context, bail};
use rkv_client::tables::Schema;
use serde_json::value::RawValue;

use super::csv;
use super::header::Header;
use super::ignored::IgnoredFields;
use super::lines::Lines;
use super::remarks::{Remarks, kept_outboxes};
use super::row::{Fields, Line, Row};
use crate::args::data::{Format, Import};

enum Layout {
    Export(Header),
    /// One row on each line, for this table.
    Plain(String),
    Csv(String, csv::Reader),
}

pub(super) struct Source<'a> {
    args: &'a Import,
    schema: &'a Schema,
    lines: Lines,
    layout: Layout,
    /// Whether the last line of an export was read.
    is_complete: bool,
    remarks: Remarks,
    ignored: IgnoredFields,
    /// For each table of an export that has had a row, the fields that get another name.
    renamed: BTreeMap<String, Vec<(String, String)>>,
    /// The counters that were read so far, by their table.
    pub(super) counters: BTreeMap<Option<String>, u64>,
}

fn expect_table(schema: &Schema, name: &str, advice: &str) -> anyhow::Result<()> {
    if !schema.tables.contains_key(name) {
        let names: Vec<&str> = schema.tables.keys().map(String::as_str).collect();
        bail!(
            "the service has no table `{name:.200}`{advice}. Its tables: [{}]",
            names.join(", ")
        );
    }
    Ok(())
}

/// Whether `--table` and `--ignore` select a table of an export, which belongs to the service's table `target`.
fn is_chosen(args: &Import, table: &str, target: Option<&str>) -> bool {
    args.table
        .as_deref()
        .is_none_or(|chosen| Some(chosen) == target)
        && args.ignore.iter().all(|ignored| ignored != table)
}

impl<'a> Source<'a> {
    pub(super) fn open(args: &'a Import, schema: &'a Schema) -> anyhow::Result<Self> {
        let path = &args.file;
        let mut lines = if path == Path::new("-") {
            Lines::new(io::stdin())?
        } else {
            Lines::new(
                File::open(path).with_context(|| format!("cannot read {}", path.display()))?,
            )?
        };
        if let Some(table) = &args.table {
            expect_table(schema, table, "")?;
        }
        let first = lines.peek_text()?.context("the file is empty")?;
        let is_named_csv = path.extension().is_some_and(|extension| {
            extension.eq_ignore_ascii_case("csv") || extension.eq_ignore_ascii_case("tsv")
        });
        let looks_like_json = first.starts_with(['{', '[']) && !is_named_csv;
        let table = || {
            args.table
                .clone()
                .context("the file is not an export, so name its table with --table")
        };
        let guess = if looks_like_json {
            Format::Ndjson
        } else {
            Format::Csv
        };
        let layout = match args.format.unwrap_or(guess) {
            Format::Csv => {
                let table = table()?;
                let (columns, key) = (&schema.columns[&table], &schema.tables[&table].key);
                let reader = csv::Reader::new(&mut lines, columns, key, &args.ignore)?;
                Layout::Csv(table, reader)
            }
            Format::Ndjson if first.starts_with('[') || first == "{" => {
                bail!(
                    "the file must have one JSON object on each line: convert it with `jq -c '.[]'` or `jq -c .`"
                )
            }
            Format::Ndjson if first.contains("\"rkv_export\"") => {
                let header = Header::parse(first, &args.ignore)?;
                lines.next()?;
                Layout::Export(header)
            }
            Format::Ndjson => Layout::Plain(table()?),
        };
        let ignored = match &layout {
            Layout::Export(header) => {
                let is_read = |table: &str| is_chosen(args, table, header.target(schema, table));
                IgnoredFields::of_export(&args.ignore, &header.columns, is_read)
            }
            Layout::Plain(table) => IgnoredFields::of_table(&args.ignore, &schema.columns, table),
            // The reader ignores columns by itself.
            Layout::Csv(..) => IgnoredFields::default(),
        };
        Ok(Self {
            ignored,
            renamed: BTreeMap::new(),
            args,
            schema,
            lines,
            layout,
            is_complete: false,
            remarks: Remarks::new(),
            counters: BTreeMap::new(),
        })
    }

    /// The tables that the file stands for, even if it has no row of them.
    pub(super) fn tables(&self) -> anyhow::Result<Vec<String>> {
        let names: Vec<String> = match &self.layout {
            Layout::Export(header) => {
                let targets = header
                    .names()
                    .filter_map(|name| self.target(header, name).ok().flatten());
                targets.map(str::to_owned).collect()
            }
            Layout::Plain(table) | Layout::Csv(table, _) => vec![table.clone()],
        };
        if let (Some(table), []) = (&self.args.table, &names[..]) {
            bail!("the export has no table {table}");
        }
        Ok(names)
    }

    /// The table of the service for a table of the export. `None` if the user has left the table out.
    fn target(&self, header: &Header, table: &str) -> anyhow::Result<Option<&'a str>> {
        const ADVICE: &str = ": leave the table out with --ignore, or activate a version that has the export's table \
                              and import the whole file (with --replace for an outbox)";
        let target = header.target(self.schema, table);
        if target.is_none() && header.names().all(|name| name != table) {
            let advice = ", and the export has none either: correct the name, or delete the line";
            expect_table(self.schema, table, advice)?;
        }
        if !is_chosen(self.args, table, target) {
            return Ok(None);
        }
        if target.is_none() {
            expect_table(self.schema, table, ADVICE)?;
            bail!(
                "the service's table `{table}` has the same name as the export's table `{table}`, but is a different table{ADVICE}"
            );
        }
        Ok(target)
    }

    /// What the user may not expect from the rows that were read so far.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let of_file = match &self.layout {
            Layout::Export(header) => Vec::from_iter(header.warning()),
            Layout::Csv(_, reader) => reader.warnings(),
            Layout::Plain(_) => Vec::new(),
        };
        of_file
            .into_iter()
            .chain(self.remarks.warnings(self.keeps_fields()))
    }

    /// Whether a row that exists keeps the fields that the file lacks. An export has whole rows, and may omit a null.
    pub(super) fn keeps_fields(&self) -> bool {
        !self.args.replace && !self.is_export()
    }

    /// The fields of an export that are not read, as `table.field`. A row that exists keeps them.
    pub(super) fn ignored_fields(&self) -> &'a [String] {
        if self.args.replace {
            &[]
        } else {
            &self.args.ignore
        }
    }

    /// Whether the file shows that it is whole, even if it has no rows.
    pub(super) fn is_export(&self) -> bool {
        matches!(self.layout, Layout::Export(_))
    }

    /// Whether a cell that was read so far would lose digits or change its meaning.
    pub(super) fn has_loss(&self) -> bool {
        matches!(&self.layout, Layout::Csv(_, reader) if reader.has_loss())
    }

    /// The ways in which an import of these tables may repeat or undo the effect of a reply.
    pub(super) fn reply_warnings(&self, tables: &[String]) -> Vec<String> {
        kept_outboxes(self.schema, tables, self.args.replace, self.is_export())
    }

    pub(super) fn next(&mut self) -> anyhow::Result<Option<Row>> {
        let row = self.read()?;
        row.iter()
            .try_for_each(|row| self.remarks.take(self.schema, row))?;
        Ok(row)
    }

    fn read(&mut self) -> anyhow::Result<Option<Row>> {
        if let Layout::Csv(table, reader) = &mut self.layout {
            let row = |(line, json)| Row {
                line,
                table: table.clone(),
                version: Some(self.schema.tables[table.as_str()].version),
                json,
            };
            let row = reader.next(&mut self.lines)?.map(row);
            // CSV has no end mark, and a cell that is cut off would be a valid value.
            if self.lines.ends_in_line && self.args.file == Path::new("-") {
                bail!(
                    "the input ends in the middle of a line, so the program that produced the input has probably failed. If the last \
                     line is complete, add a line break"
                );
            }
            return Ok(row);
        }
        let mut last_text = self.lines.number;
        while let Some(text) = self.lines.next()? {
            let line = self.lines.number;
            self.lines.expect_text_since(last_text)?;
            if !text.trim().is_empty() {
                last_text = line;
            }
            if let Some(row) = self
                .read_json(line, text.trim())
                .with_context(|| format!("line {line}"))?
            {
                return Ok(Some(row));
            }
        }
        match self.layout {
            Layout::Export(_) if !self.is_complete => {
                bail!("the export is cut short: its last line is not {{\"end\":true}}")
            }
            _ => self.ignored.expect_all_known().map(|()| None),
        }
    }

    fn read_json(&mut self, line: u64, text: &str) -> anyhow::Result<Option<Row>> {
        // serde counts lines from the start of `text`.
        let malformed = |error: serde_json::Error| {
            anyhow::anyhow!("{}", error.to_string().replace(" line 1 column", " column"))
        };
        let (table, version, fields) = match &self.layout {
            _ if text.is_empty() => return Ok(None),
            Layout::Plain(table) | Layout::Csv(table, _) => {
                let Fields(mut fields) = serde_json::from_str(text).map_err(malformed)?;
                fields.retain(|name, _| !self.ignored.take(table, name));
                let version = self.schema.tables[table].version;
                (table.as_str(), Some(version), fields)
            }
            Layout::Export(header) => match serde_json::from_str(text).map_err(malformed)? {
                Line {
                    table: Some(table),
                    row: Some(row),
                    ..
                } => {
                    let Some(target) = self.target(header, &table)? else {
                        return Ok(None);
                    };
                    let Fields(mut fields) = serde_json::from_str(row.get()).map_err(malformed)?;
                    fields.retain(|name, _| !self.ignored.take(&table, name));
                    // A row with its own version has stored names already.
                    if !fields.contains_key("$v") {
                        let names = self.renamed.entry(table.clone()).or_insert_with(|| {
                            let names = header.renamed_fields(self.schema, &table, target);
                            let owned = |(old, new): (&str, &str)| (old.to_owned(), new.to_owned());
                            names.into_iter().map(owned).collect()
                        });
                        rename(&mut fields, names)?;
                    }
                    (target, header.version(&table), fields)
                }
                Line {
                    counter,
                    last: Some(last),
                    ..
                } => {
                    if let Some(table) = counter {
                        let target = self.target(header, &table)?.map(str::to_owned);
                        self.counters
                            .extend(target.map(|table| (Some(table), last)));
                    } else {
                        self.counters.insert(None, last);
                    }
                    return Ok(None);
                }
                Line { end: true, .. } => {
                    self.is_complete = true;
                    return Ok(None);
                }
                _ => bail!(
                    "expected a line of an export: `table` with `row`, a counter, or the end marker"
                ),
            },
        };
        if fields.contains_key("$tag") {
            bail!(
                "a row with `$tag` cannot be imported, because the import would not be repeatable: write the row with `rkv machine put`, \
                 or leave out `$tag` with --ignore"
            );
        }
        let json = serde_json::to_string(&fields)?;
        Ok(Some(Row {
            line,
            table: table.to_owned(),
            version,
            json,
        }))
    }
}

/// Gives fields their new names all at once, because one field may take the old name of another.
fn rename(
    fields: &mut BTreeMap<String, &RawValue>,
    names: &[(String, String)],
) -> anyhow::Result<()> {
    let taken = names
        .iter()
        .filter_map(|(old, new)| Some((old, new, fields.remove(old)?)));
    let taken: Vec<_> = taken.collect();
    for (old, new, value) in taken {
        if fields.insert(new.clone(), value).is_some() {
            bail!(
                "`{old}` and another field of the export both map to the field `{new}` of the service: leave one out with --ignore"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::{Args, FromArgMatches};
    use serde_json::json;

    use super::*;
    use crate::machine::tables::schema_with;

    #[test]
    fn rows_default_to_the_current_table_version_and_an_unknown_table_is_refused() {
        let schema = schema_with(json!({
            "tables": {"t": {"row": {}, "key": ["id"], "version": 3, "indexes": {}}},
            "columns": {"t": [{"name": "id", "type": "integer", "nullable": false, "required": true}]},
        }));
        let file = tempfile::NamedTempFile::new().unwrap();
        let words = ["import", file.path().to_str().unwrap(), "--table", "t"];
        let matches = Import::augment_args(clap::Command::new("import")).get_matches_from(words);
        let args = Import::from_arg_matches(&matches).unwrap();
        for content in ["id\n1\n", "{\"id\":1}\n"] {
            std::fs::write(&file, content).unwrap();
            let row = Source::open(&args, &schema).unwrap().next().unwrap();
            assert_eq!(row.unwrap().version, Some(3));
        }
        let header =
            r#"{"rkv_export":1,"tables":{"t":{"version":3},"other":{"version":1}},"columns":{}}"#;
        for (table, is_known) in [("other", true), ("tt", false)] {
            let row = json!({"table": table, "row": {"id": 1}});
            std::fs::write(&file, format!("{header}\n{row}\n{{\"end\":true}}\n")).unwrap();
            let error = Source::open(&args, &schema).unwrap().next().err();
            let told = error.map(|error| format!("{error:#}"));
            let is_named =
                told.map(|message| message.starts_with("line 2: the service has no table `tt`"));
            assert_eq!(is_named, (!is_known).then_some(true));
        }
    }
}
