//! The contents of a file for `rkv machine import`, in any of its formats.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;

use anyhow::{Context, bail};
use rkv_client::tables::{Column, Schema};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::csv;
use super::lines::Lines;
use crate::args::data::{Format, Import};
use crate::output::shown;

/// The first line of an export.
#[derive(Deserialize)]
pub(super) struct Header {
    rkv_export: u32,
    tables: BTreeMap<String, TableHeader>,
    /// The tables that the exporting module did not use, by their stored names.
    #[serde(default)]
    hidden: Vec<String>,
    pub(super) columns: BTreeMap<String, Vec<Column>>,
}

impl Header {
    /// The name that a table of the export has in the service, which differs after a rename.
    fn name_in(&self, schema: &Schema, table: &str) -> String {
        let stored = self.tables.get(table).and_then(|it| it.stored.as_deref());
        let mut tables = schema.tables.iter();
        let found =
            tables.find(|(name, it)| it.stored.as_ref().unwrap_or(name) == stored.unwrap_or(table));
        found.map_or(table, |it| it.0).to_owned()
    }
}

#[derive(Deserialize)]
struct TableHeader {
    version: u32,
    stored: Option<String>,
}

/// Any further line of an export.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Line<'a> {
    table: Option<String>,
    #[serde(borrow)]
    pub(super) row: Option<&'a RawValue>,
    /// The table of a counter. `None` for that of the service.
    counter: Option<String>,
    last: Option<u64>,
    #[serde(default)]
    end: bool,
}

pub(super) struct Row {
    pub(super) line: u64,
    pub(super) table: String,
    /// The version of the table in the export.
    pub(super) version: Option<u32>,
    pub(super) json: String,
}

enum Layout {
    Export {
        header: Header,
        is_complete: bool,
    },
    /// One row on each line, for this table.
    Plain(String),
    Csv(String, csv::Reader),
}

pub(super) struct Source<'a> {
    args: &'a Import,
    schema: &'a Schema,
    lines: Lines,
    layout: Layout,
    /// The counters that were read so far, by their table.
    pub(super) counters: BTreeMap<Option<String>, u64>,
}

fn expect_table(schema: &Schema, name: &str, advice: &str) -> anyhow::Result<()> {
    if !schema.tables.contains_key(name) {
        let names: Vec<&str> = schema.tables.keys().map(String::as_str).collect();
        bail!(
            "the service has no table `{name:.200}`, only {}{advice}",
            names.join(", ")
        );
    }
    Ok(())
}

impl<'a> Source<'a> {
    pub(super) fn open(args: &'a Import, schema: &'a Schema) -> anyhow::Result<Self> {
        let path = &args.file;
        let mut lines = match path == Path::new("-") {
            true => Lines::new(io::stdin()),
            false => Lines::new(
                File::open(path).with_context(|| format!("cannot read {}", path.display()))?,
            ),
        }?;
        args.table
            .iter()
            .try_for_each(|it| expect_table(schema, it, ""))?;
        let first = lines.peek_text()?.context("the file is empty")?;
        let is_named_csv = path
            .extension()
            .is_some_and(|it| it.eq_ignore_ascii_case("csv") || it.eq_ignore_ascii_case("tsv"));
        let looks_like_json = first.starts_with(['{', '[']) && !is_named_csv;
        let table = || {
            args.table
                .clone()
                .context("the file is not an export, so name its table with --table")
        };
        let layout = match args.format.unwrap_or(if looks_like_json {
            Format::Ndjson
        } else {
            Format::Csv
        }) {
            Format::Csv => {
                let table = table()?;
                let columns = schema
                    .columns
                    .get(&table)
                    .context("the node runs an older version of rkvd: upgrade it")?;
                let (reader, missing) = csv::Reader::new(
                    &mut lines,
                    columns,
                    &schema.tables[&table].key,
                    &args.ignore,
                )?;
                if !missing.is_empty() {
                    let missing = shown(missing.join(", ").as_bytes());
                    eprintln!(
                        "warning: the file lacks {missing}, so each of its rows gets the default there, also a row that exists"
                    );
                }
                Layout::Csv(table, reader)
            }
            Format::Ndjson if first.starts_with('[') || first == "{" => {
                bail!(
                    "the file must have one JSON object on each line: convert it with `jq -c '.[]'` or `jq -c .`"
                )
            }
            Format::Ndjson if first.contains("\"rkv_export\"") => {
                let header: Header = serde_json::from_str(first)
                    .context("the first line is not the header of an export")?;
                if header.rkv_export != 1 {
                    bail!(
                        "the export has format {}, which needs a newer rkv",
                        header.rkv_export
                    );
                }
                lines.next()?;
                Layout::Export {
                    header,
                    is_complete: false,
                }
            }
            Format::Ndjson => Layout::Plain(table()?),
        };
        let counters = BTreeMap::new();
        Ok(Self {
            args,
            schema,
            lines,
            layout,
            counters,
        })
    }

    /// The tables that the file stands for, even if it has no row of them.
    pub(super) fn tables(&self) -> anyhow::Result<Vec<String>> {
        let names: Vec<String> = match &self.layout {
            Layout::Export { header, .. } => header
                .tables
                .keys()
                .chain(&header.hidden)
                .map(|it| header.name_in(self.schema, it))
                .filter(|it| self.is_wanted(it))
                .collect(),
            Layout::Plain(table) | Layout::Csv(table, _) => vec![table.clone()],
        };
        if let (Some(table), []) = (&self.args.table, &names[..]) {
            bail!("the export has no table {table}");
        }
        Ok(names
            .into_iter()
            .filter(|it| self.schema.tables.contains_key(it))
            .collect())
    }

    fn is_wanted(&self, table: &String) -> bool {
        self.args
            .table
            .as_ref()
            .map_or(!self.args.ignore.contains(table), |it| it == table)
    }

    pub(super) fn next(&mut self) -> anyhow::Result<Option<Row>> {
        if let Layout::Csv(table, reader) = &self.layout {
            let row = |(line, json)| Row {
                line,
                table: table.clone(),
                version: None,
                json,
            };
            return Ok(reader.next(&mut self.lines)?.map(row));
        }
        while let Some(text) = self.lines.next()? {
            let line = self.lines.number;
            if let Some(row) = self
                .read_json(line, text.trim())
                .with_context(|| format!("line {line}"))?
            {
                return Ok(Some(row));
            }
        }
        match self.layout {
            Layout::Export {
                is_complete: false, ..
            } => bail!("the export is cut short: its last line is not {{\"end\":true}}"),
            _ => Ok(None),
        }
    }

    fn read_json(&mut self, line: u64, text: &str) -> anyhow::Result<Option<Row>> {
        // serde counts lines from the start of `text`.
        let malformed = |error: serde_json::Error| {
            anyhow::anyhow!("{}", error.to_string().replace(" line 1 column", " column"))
        };
        let (table, version, json) = match &mut self.layout {
            _ if text.is_empty() => return Ok(None),
            Layout::Plain(table) | Layout::Csv(table, _) => (table.clone(), None, text),
            Layout::Export {
                header,
                is_complete,
            } => match serde_json::from_str(text).map_err(malformed)? {
                Line {
                    table: Some(table),
                    row: Some(row),
                    ..
                } => {
                    let version = header.tables.get(&table).map(|it| it.version);
                    (header.name_in(self.schema, &table), version, row.get())
                }
                Line {
                    counter,
                    last: Some(last),
                    ..
                } => {
                    let counter = counter.map(|it| header.name_in(self.schema, &it));
                    if counter.as_ref().is_none_or(|it| self.is_wanted(it)) {
                        counter.iter().try_for_each(|it| {
                            expect_table(self.schema, it, ": leave it out with --ignore")
                        })?;
                        self.counters.insert(counter, last);
                    }
                    return Ok(None);
                }
                Line { end: true, .. } => {
                    *is_complete = true;
                    return Ok(None);
                }
                _ => bail!("expected a table and a row, a counter, or the end"),
            },
        };
        if !self.is_wanted(&table) {
            return Ok(None);
        }
        expect_table(self.schema, &table, ": leave it out with --ignore")?;
        let Fields(mut fields) = serde_json::from_str(json).map_err(malformed)?;
        // In an export, a bare name is a table: other tables may have a field of that name.
        let is_export = matches!(self.layout, Layout::Export { .. });
        let is_ignored = |name: &str, it: &String| {
            it.split_once('.') == Some((&table, name)) || !is_export && it == name
        };
        fields.retain(|name, _| !self.args.ignore.iter().any(|it| is_ignored(name, it)));
        let json = serde_json::to_string(&fields)?;
        Ok(Some(Row {
            line,
            table,
            version,
            json,
        }))
    }
}

/// The fields of a row. A name must not occur twice, because one of its values would be lost.
pub(super) struct Fields<'a>(pub(super) BTreeMap<String, &'a RawValue>);

impl<'a> Deserialize<'a> for Fields<'a> {
    fn deserialize<D: serde::Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self(BTreeMap::new()))
    }
}

impl<'a> serde::de::Visitor<'a> for Fields<'a> {
    type Value = Self;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a row as a JSON object")
    }

    fn visit_map<M: serde::de::MapAccess<'a>>(mut self, mut map: M) -> Result<Self, M::Error> {
        while let Some((name, value)) = map.next_entry::<String, _>()? {
            if self.0.insert(name.clone(), value).is_some() {
                return Err(serde::de::Error::custom(format!(
                    "the field `{name:.100}` occurs twice"
                )));
            }
        }
        Ok(self)
    }
}
