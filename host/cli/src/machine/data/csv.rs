//! Converts between CSV and rows.
//!
//! An empty cell is null. A spreadsheet would run text such as `=1+1` as a formula, so an export puts an apostrophe before
//! such text, and before empty text in a column that can be null. An import removes exactly those apostrophes.
//!
//! The reader is stricter than common ones: an open quote or a missing cell is an error, never a guess.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use rkv_client::tables::Column;
use serde_json::Value;
use serde_json::value::RawValue;

use super::lines::{Lines, MAX_LINE_BYTES};

const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// The header must be within this many lines. Spreadsheets often have a title above it.
const MAX_TITLE_LINES: u64 = 20;

fn is_quoted_in_json(column: &Column) -> bool {
    !["integer", "steady", "number", "boolean", "json"].contains(&&*column.r#type)
}

/// `is_first` is true for the first field of the key. It is never blank, because an import skips a blank line.
fn needs_apostrophe(text: &str, column: &Column, is_first: bool) -> bool {
    match text.trim_start_matches('\'') {
        rest if is_first && rest.trim().is_empty() => true,
        "" => column.nullable,
        rest => {
            column.r#type != "decimal" && rest.starts_with(['=', '+', '-', '@', '\t', '\r', '\n'])
        }
    }
}

/// One line of CSV, without its line break.
pub(super) fn record(cells: impl Iterator<Item = String>) -> String {
    let quoted = |cell: String| match cell.contains(SEPARATORS)
        || cell.contains(['"', '\r', '\n'])
        || cell.trim() != cell
    {
        true => format!("\"{}\"", cell.replace('"', "\"\"")),
        false => cell,
    };
    cells.map(quoted).collect::<Vec<_>>().join(",")
}

/// The cell for a field with this JSON.
pub(super) fn cell(json: &str, column: &Column, is_first: bool) -> String {
    match serde_json::from_str::<String>(json) {
        Ok(text) if is_quoted_in_json(column) && needs_apostrophe(&text, column, is_first) => {
            format!("'{text}")
        }
        Ok(text) if is_quoted_in_json(column) => text,
        _ if json == "null" && column.nullable => String::new(),
        _ => json.to_owned(),
    }
}

/// The JSON for a cell. `None` leaves the field out, so that it gets its default.
fn json_of(cell: &str, column: &Column, is_first: bool) -> Result<Option<String>, String> {
    let is_text = column.r#type == "string";
    let (cell, kind) = (if is_text { cell } else { cell.trim() }, &*column.r#type);
    let unescaped = cell
        .strip_prefix('\'')
        .filter(|it| needs_apostrophe(it, column, is_first));
    let wrong = |expected: &str| format!("expected {expected}, not `{cell:.100}`");
    Ok(Some(match kind {
        _ if cell.is_empty() && column.nullable => "null".to_owned(),
        _ if cell.is_empty() && !is_text && kind != "base64" => {
            return (!column.required)
                .then_some(None)
                .ok_or_else(|| "the cell is empty".to_owned());
        }
        _ if is_quoted_in_json(column) => Value::from(unescaped.unwrap_or(cell)).to_string(),
        "integer" | "steady" => {
            let integer = rkv_tuple::Kind::Integer.parse(cell);
            integer
                .ok_or_else(|| wrong("a whole number without separators"))?
                .to_json()
        }
        "boolean" => cell
            .to_lowercase()
            .parse::<bool>()
            .map_err(|_| wrong("true or false"))?
            .to_string(),
        "number" => {
            let number = cell.parse().ok().and_then(serde_json::Number::from_f64);
            number
                .ok_or_else(|| wrong("a number with a point and without separators"))?
                .to_string()
        }
        _ => serde_json::from_str::<&RawValue>(cell)
            .map_err(|_| wrong("JSON"))?
            .get()
            .replace(['\r', '\n'], " "),
    }))
}

/// Splits lines into cells. A quoted cell can span several lines.
#[derive(Default)]
struct Splitter {
    cells: Vec<String>,
    is_in_quotes: bool,
}

impl Splitter {
    /// Takes a line with its line break. With `is_padded`, spaces around a cell are not part of it.
    fn take(
        &mut self,
        mut line: &str,
        separator: char,
        is_padded: bool,
    ) -> Result<(), &'static str> {
        let padding: &[char] = if is_padded { &[' '] } else { &[] };
        loop {
            if !self.is_in_quotes {
                line = line.trim_start_matches(padding);
                let Some(quoted) = line.strip_prefix('"') else {
                    let (cell, rest) = line
                        .split_once(separator)
                        .map_or((line, None), |it| (it.0, Some(it.1)));
                    self.cells.push(
                        cell.trim_end_matches(['\r', '\n'])
                            .trim_end_matches(padding)
                            .to_owned(),
                    );
                    let Some(rest) = rest else { return Ok(()) };
                    line = rest;
                    continue;
                };
                self.cells.push(String::new());
                (line, self.is_in_quotes) = (quoted, true);
            }
            let (text, rest) = line
                .split_once('"')
                .map_or((line, None), |it| (it.0, Some(it.1)));
            let cell = self.cells.last_mut().expect("a quote has begun a cell");
            cell.push_str(text);
            let Some(rest) = rest else { return Ok(()) };
            if let Some(rest) = rest.strip_prefix('"') {
                cell.push('"');
                line = rest;
                continue;
            }
            self.is_in_quotes = false;
            match rest.trim_start_matches(' ').strip_prefix(separator) {
                Some(rest) => line = rest,
                None if rest.trim().is_empty() => return Ok(()),
                None => {
                    return Err(
                        "text follows a closing quote: write a quote inside of a cell twice",
                    );
                }
            }
        }
    }
}

/// A header as it is compared with the name of a field.
fn normalized(name: &str) -> String {
    name.to_lowercase()
        .chars()
        .filter(|it| it.is_alphanumeric())
        .collect()
}

fn find<'a>(columns: &'a [Column], header: &str) -> Option<&'a Column> {
    let exact = columns.iter().find(|it| it.name == header.trim());
    exact.or_else(|| {
        columns
            .iter()
            .find(|it| normalized(&it.name) == normalized(header))
    })
}

/// Reads the rows of one table.
pub(super) struct Reader {
    separator: char,
    is_padded: bool,
    header: Vec<String>,
    /// For each cell of the header, its field. `None` for a column that is ignored or has no name.
    fields: Vec<Option<Column>>,
    first_of_key: Option<String>,
    /// The line of the header, if there is text above it.
    header_line: Option<u64>,
}

impl Reader {
    /// Reads up to the header: the first line that names all fields of the key.
    pub(super) fn new(
        lines: &mut Lines,
        columns: &[Column],
        key: &[String],
        ignored: &[String],
    ) -> anyhow::Result<Self> {
        let (first, mut titles) = (lines.number, Vec::new());
        let (line, separator, header) = loop {
            let line = lines.next()?.filter(|_| lines.number - first <= MAX_TITLE_LINES).with_context(|| {
                format!("none of the first {MAX_TITLE_LINES} lines is a header with the columns of the key: {}", key.join(", "))
            })?;
            let candidates = SEPARATORS.into_iter().filter_map(|separator| {
                let mut splitter = Splitter::default();
                splitter.take(&line, separator, true).ok()?;
                let names: Vec<_> = splitter
                    .cells
                    .iter()
                    .filter_map(|it| Some(&find(columns, it)?.name))
                    .collect();
                key.iter().all(|it| names.contains(&it)).then_some((
                    names.len(),
                    separator,
                    splitter.cells,
                ))
            });
            if let Some((_, separator, header)) = candidates.rev().max_by_key(|it| it.0) {
                break (line, separator, header);
            }
            if !line.trim().is_empty() {
                titles.push((lines.number, line));
            }
        };
        let (number, mut fields) = (lines.number, Vec::<Option<Column>>::new());
        for name in &header {
            let is_skipped =
                name.is_empty() || ignored.iter().any(|it| normalized(it) == normalized(name));
            let field = find(columns, name).filter(|_| !is_skipped).cloned();
            if field.is_none() && !is_skipped {
                let names: Vec<&str> = columns.iter().map(|it| &*it.name).collect();
                bail!(
                    "line {number}: the column `{name:.100}` is none of {}: rename it, or pass it to --ignore",
                    names.join(", ")
                );
            }
            if field.is_some() && fields.contains(&field) {
                bail!("line {number}: the column `{name}` occurs twice");
            }
            fields.push(field);
        }
        let is_missing =
            |it: &&Column| it.required && !fields.iter().flatten().any(|field| field == *it);
        if let Some(column) = columns.iter().find(is_missing) {
            bail!("line {number}: the header lacks the column {}", column.name);
        }
        if let Some(name) = ignored
            .iter()
            .find(|it| header.iter().all(|name| normalized(it) != normalized(name)))
        {
            bail!("line {number}: the header has no column `{name}` for --ignore");
        }
        let reader = Self {
            separator,
            is_padded: line.split(separator).any(|it| it.starts_with(' ')),
            header,
            fields,
            first_of_key: key.first().cloned(),
            header_line: titles.first().map(|_| number),
        };
        if let Some(at) = (0..titles.len()).find(|at| reader.begins_with_row(&titles[*at..])) {
            let title = titles[at].0;
            bail!(
                "line {title} looks like a row, but the header is in line {number}: move the header to the top"
            );
        }
        Ok(reader)
    }

    /// Whether these lines above the header begin with a valid row. A single cell of text is a title.
    fn begins_with_row(&self, lines: &[(u64, String)]) -> bool {
        let mut splitter = Splitter::default();
        for (_, line) in lines {
            if splitter.take(line, self.separator, self.is_padded).is_err() {
                return false;
            }
            if !splitter.is_in_quotes {
                break;
            }
        }
        let cells = splitter.cells.iter().zip(&self.fields);
        let filled: Vec<_> = cells.filter(|(cell, _)| !cell.trim().is_empty()).collect();
        let is_title = match filled[..] {
            [] => true,
            [(_, column)] => column.as_ref().is_none_or(|it| it.r#type == "string"),
            _ => false,
        };
        !is_title && self.row(&splitter.cells).is_ok()
    }

    pub(super) fn warning(&self) -> Option<String> {
        self.header_line
            .map(|it| format!("the text above the header in line {it} is skipped as a title"))
    }

    /// The next row as JSON, with the number of its first line.
    pub(super) fn next(&self, lines: &mut Lines) -> anyhow::Result<Option<(u64, String)>> {
        loop {
            let (number, mut splitter, mut bytes) = (lines.number + 1, Splitter::default(), 0);
            while bytes == 0 || splitter.is_in_quotes {
                let line = match lines.next()?.filter(|_| bytes <= MAX_LINE_BYTES) {
                    Some(line) => line,
                    None if bytes == 0 => return Ok(None),
                    None => bail!("line {number}: a quote is not closed"),
                };
                bytes += line.len();
                if let Err(reason) = splitter.take(&line, self.separator, self.is_padded) {
                    bail!("line {number}: {reason}");
                }
            }
            if splitter.cells.iter().any(|it| !it.trim().is_empty()) {
                let row = self.row(&splitter.cells);
                return row
                    .map(|row| Some((number, row)))
                    .or_else(|reason| bail!("line {number}: {reason}"));
            }
        }
    }

    fn row(&self, cells: &[String]) -> Result<String, String> {
        let is_unnamed = |at: usize| self.header.get(at).is_none_or(String::is_empty);
        if let Some((at, cell)) = cells
            .iter()
            .enumerate()
            .find(|(at, it)| is_unnamed(*at) && !it.trim().is_empty())
        {
            return Err(format!(
                "the header has no name for cell {}, `{cell:.100}`: put quotes around text that has `{}`",
                at + 1,
                self.separator
            ));
        }
        if let Some(name) = self
            .header
            .iter()
            .skip(cells.len())
            .find(|it| !it.is_empty())
        {
            return Err(format!("the line ends before the column `{name}`"));
        }
        if cells == self.header && cells.len() > 1 {
            return Err("the header is repeated: delete this line".to_owned());
        }
        let mut row = BTreeMap::new();
        for (cell, column) in cells
            .iter()
            .zip(&self.fields)
            .filter_map(|(cell, it)| Some((cell, it.as_ref()?)))
        {
            let json = json_of(
                cell,
                column,
                Some(&column.name) == self.first_of_key.as_ref(),
            )
            .map_err(|reason| format!("{}: {reason}", column.name))?;
            row.extend(json.map(|json| (&column.name, json)));
        }
        let members: Vec<String> = row
            .iter()
            .map(|(name, json)| format!("{}:{json}", Value::from(name.as_str())))
            .collect();
        Ok(format!("{{{}}}", members.join(",")))
    }
}

#[cfg(test)]
mod tests;
