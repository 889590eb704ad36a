//! `rkv machine export`.

use std::io::{self, BufWriter, IsTerminal, Write};

use anyhow::bail;
use rkv_api::machines::pairs::PairsHeader;
use rkv_client::tables::Column;
use rkv_client::{Client, operator};

use super::header::Header;
use super::row::{Fields, Line};
use super::{csv, pairs};
use crate::archive::{self, Reading};
use crate::args::data::{Export, Format};
use crate::common::output::shown;

/// Prints the lines of an export in the format that the user has chosen.
struct Printer {
    out: BufWriter<io::Stdout>,
    is_terminal: bool,
    format: Format,
    /// The columns of the first table, once the header is printed.
    columns: Option<Vec<Column>>,
    /// Whether a row has fields that the CSV lacks.
    has_hidden_fields: bool,
}

impl Printer {
    fn new(format: Format) -> Self {
        Self {
            out: BufWriter::new(io::stdout()),
            is_terminal: io::stdout().is_terminal(),
            format,
            columns: None,
            has_hidden_fields: false,
        }
    }

    fn finish(mut self) -> anyhow::Result<()> {
        if self.has_hidden_fields {
            eprintln!(
                "warning: the CSV lacks the fields that only other versions of the service know"
            );
        }
        Ok(self.out.flush()?)
    }

    fn take(&mut self, line: &[u8]) -> anyhow::Result<()> {
        let line = str::from_utf8(line)?;
        let is_first = self.columns.is_none();
        if is_first && let Ok(header) = serde_json::from_str::<PairsHeader>(line) {
            pairs::warn_if_unfinished(&header);
            self.columns = Some(Vec::new());
        } else if is_first {
            let header = Header::parse(line, &[])?;
            if let Some(warning) = header.warning() {
                eprintln!("warning: {warning}");
            }
            self.columns = Some(header.columns.into_values().next().unwrap_or_default());
        }
        let columns = self.columns.as_deref().unwrap_or_default();
        let mut text = match self.format {
            Format::Ndjson => line.to_owned(),
            Format::Csv if is_first => {
                csv::record(columns.iter().map(|column| column.name.clone()))
            }
            Format::Csv => {
                let Some(row) = serde_json::from_str::<Line<'_>>(line)?.row else {
                    return Ok(());
                };
                let fields: Fields<'_> = serde_json::from_str(row.get())?;
                if !fields.is_current() {
                    bail!(
                        "a row is damaged or not converted yet, and CSV cannot show that: see `rkv machine verify`, or \
                         leave out --format csv"
                    );
                }
                self.has_hidden_fields |= fields.0.len() > columns.len();
                csv::record(columns.iter().enumerate().map(|(at, column)| {
                    let json = fields.0.get(&column.name).map_or("null", |json| json.get());
                    csv::cell(json, column, at == 0)
                }))
            }
        };
        if self.is_terminal && text.contains(char::is_control) {
            text = shown(text.as_bytes());
        }
        Ok(writeln!(self.out, "{text}")?)
    }
}

pub(crate) async fn run(client: &Client, machine: &str, args: &Export) -> anyhow::Result<()> {
    let table = args.table.as_deref();
    match &args.past.from {
        Some(from) => {
            let mut printer = Printer::new(args.format);
            let take = |line: &str| printer.take(line.as_bytes());
            archive::read(&args.past, from, Reading::Rows { machine, table }, take).await?;
            printer.finish()
        }
        None if args.previous => {
            print(client.export_previous_rows(table).await?, args.format).await
        }
        None => print(client.export_rows(table).await?, args.format).await,
    }
}

pub(crate) async fn print(mut export: operator::Export, format: Format) -> anyhow::Result<()> {
    let mut printer = Printer::new(format);
    while let Some(line) = export.next().await? {
        printer.take(&line)?;
    }
    printer.finish()
}
