//! Converts between CSV and rows.
//!
//! An empty cell is null, and `""` is empty text. A spreadsheet would run text such as `=1+1` as a formula, so an
//! export puts an apostrophe before such text, and before empty text in a column that can be null. An import removes an
//! apostrophe only where an export would have added one.
//!
//! The reader is stricter than common ones: an open quote or a missing cell is an error, never a guess.

mod signs;
mod split;
mod values;

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use rkv_client::tables::Column;
use serde_json::Value;

use super::lines::{Lines, MAX_LINE_BYTES};
use signs::{Sign, Signs};
use split::{Cell, Splitter};
use values::json_of;

const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// The header must be within this many lines. Spreadsheets often have a title above it.
const MAX_TITLE_LINES: u64 = 20;

/// The most bytes of the header and the lines above it.
const MAX_HEAD_BYTES: usize = 1 << 20;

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
    let quoted = |cell: String| {
        let needs_quotes = cell.contains(SEPARATORS)
            || cell.contains(['"', '\r', '\n'])
            || cell.trim() != cell
            || values::NULLS.contains(&&*cell)
            || values::is_shortened(&cell);
        if needs_quotes {
            format!("\"{}\"", cell.replace('"', "\"\""))
        } else {
            cell
        }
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

/// Compares a header with the name of a field, by their letters and digits in any case.
fn is_same_name(left: &str, right: &str) -> bool {
    let normalized = |name: &str| {
        name.to_lowercase()
            .replace(|char: char| !char.is_alphanumeric(), "")
    };
    normalized(left) == normalized(right)
}

fn find<'a>(columns: &'a [Column], header: &str) -> Option<&'a Column> {
    let is_similar = |column: &&Column| is_same_name(&column.name, header);
    let exact = columns.iter().find(|column| column.name == header.trim());
    exact.or_else(|| columns.iter().find(is_similar))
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
    /// Whether every cell of the header has quotes. Databases write them only where necessary.
    quotes_all: bool,
    /// The number of columns at the start that are the index of a data frame.
    index_columns: usize,
    signs: Signs,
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
        let mut bytes = 0;
        let (line, separator, header) = loop {
            let line = lines.next()?.filter(|_| lines.number - first <= MAX_TITLE_LINES).with_context(|| {
                format!("none of the first {MAX_TITLE_LINES} lines is a header with the columns of the key: {}", key.join(", "))
            })?;
            bytes += line.len();
            if bytes > MAX_HEAD_BYTES {
                bail!(
                    "line {}: the header must end within the first {} MiB: check the line breaks of the file",
                    lines.number,
                    MAX_HEAD_BYTES >> 20
                );
            }
            let candidates = SEPARATORS.into_iter().filter_map(|separator| {
                let mut splitter = Splitter::default();
                splitter.take(&line, separator, true).ok()?;
                let cells = splitter.cells;
                let named = cells.iter().filter_map(|cell| find(columns, &cell.text));
                let names: Vec<_> = named.map(|column| &column.name).collect();
                let has_key = key.iter().all(|field| names.contains(&field));
                has_key.then_some((names.len(), separator, cells))
            });
            if let Some((_, separator, header)) = candidates.rev().max_by_key(|(count, ..)| *count)
            {
                break (line, separator, header);
            }
            if !line.trim().is_empty() {
                titles.push((lines.number, line));
            }
        };
        let (number, mut fields) = (lines.number, Vec::<Option<Column>>::new());
        let quotes_all = header.iter().all(|cell| cell.is_quoted);
        let header: Vec<String> = header.into_iter().map(|cell| cell.text).collect();
        // pandas writes its index without a name, and calls such a column `Unnamed: 0` when it reads the file again.
        let is_index = |name: &&String| {
            name.is_empty() || name.starts_with("Unnamed: ") && find(columns, name).is_none()
        };
        let index_columns = header.iter().take_while(is_index).count();
        for (at, name) in header.iter().enumerate() {
            let is_skipped = at < index_columns
                || name.is_empty()
                || ignored.iter().any(|field| is_same_name(field, name));
            let field = find(columns, name).filter(|_| !is_skipped).cloned();
            if field.is_none() && !is_skipped {
                let names: Vec<&str> = columns.iter().map(|column| &*column.name).collect();
                bail!(
                    "line {number}: the column `{name:.100}` is not one of the table's columns ({}): rename the column, or skip it with --ignore",
                    names.join(", ")
                );
            }
            if field.is_some() && fields.contains(&field) {
                bail!("line {number}: the column `{name}` occurs twice");
            }
            fields.push(field);
        }

        let is_absent = |field: &&String| header.iter().all(|name| !is_same_name(field, name));
        if let Some(name) = ignored.iter().find(is_absent) {
            bail!(
                "line {number}: the header has no column `{name}` for --ignore to skip: check the name given with --ignore"
            );
        }
        let mut signs = Signs::default();
        if separator == '\t' {
            signs.add(Sign::MayEscape, 0, number);
        }
        let reader = Self {
            quotes_all,
            index_columns,
            signs,
            separator,
            is_padded: line.split(separator).any(|cell| cell.starts_with(' ')),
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
        let filled: Vec<_> = cells.filter(|(cell, _)| !cell.is_blank()).collect();
        let is_title = match filled[..] {
            [] => true,
            [(_, column)] => column.as_ref().is_none_or(|field| field.r#type == "string"),
            _ => false,
        };
        !is_title && self.row(&splitter.cells).is_ok()
    }

    /// The doubts about the rows that were read so far.
    pub(super) fn warnings(&self) -> Vec<String> {
        let title =
            |line| format!("the text above the header in line {line} is skipped as a title");
        let mut warnings = Vec::from_iter(self.header_line.map(title));
        warnings.extend(self.signs.warnings(&self.header));
        warnings
    }

    /// Whether a cell that was read so far would lose digits or change its meaning.
    pub(super) fn has_loss(&self) -> bool {
        self.signs.has_loss()
    }

    /// The next row as JSON, with the number of its first line.
    pub(super) fn next(&mut self, lines: &mut Lines) -> anyhow::Result<Option<(u64, String)>> {
        let start = lines.number;
        loop {
            lines.expect_text_since(start)?;
            let (number, mut splitter, mut bytes) = (lines.number + 1, Splitter::default(), 0);
            while bytes == 0 || splitter.is_in_quotes {
                let line = match lines.next()?.filter(|_| bytes <= MAX_LINE_BYTES) {
                    Some(line) => line,
                    None if bytes == 0 => return Ok(None),
                    None => bail!(
                        "line {number}: a quote is not closed within {} MiB",
                        MAX_LINE_BYTES >> 20
                    ),
                };
                bytes += line.len();
                if let Err(reason) = splitter.take(&line, self.separator, self.is_padded) {
                    bail!("line {number}: {reason}");
                }
            }
            let cells = splitter.cells;
            let has_key = |cell: &Cell| cell.is_quoted && !self.quotes_all;
            if cells.iter().any(|cell| !cell.is_blank())
                || self.text_key(&cells).is_some_and(|(_, key)| has_key(key))
            {
                let (row, signs) = self
                    .row(&cells)
                    .or_else(|reason| bail!("line {number}: {reason}"))?;
                for (sign, at) in signs {
                    self.signs.add(sign, at, number);
                }
                return Ok(Some((number, row)));
            }
            if let Some((at, key)) = self.text_key(&cells)
                && !key.text.is_empty()
            {
                self.signs.add(Sign::Spaces, at, number);
            }
        }
    }

    /// The position and the cell of the first field of the key, if that field is text and no cell is missing.
    fn text_key<'a>(&self, cells: &'a [Cell]) -> Option<(usize, &'a Cell)> {
        let is_key = |field: &Column| {
            field.r#type == "string" && Some(&field.name) == self.first_of_key.as_ref()
        };
        let at = self
            .fields
            .iter()
            .position(|field| field.as_ref().is_some_and(is_key))?;
        (cells.len() >= self.fields.len()).then(|| (at, &cells[at]))
    }

    /// The JSON of a row, and the signs of its cells with their positions.
    fn row(&self, cells: &[Cell]) -> Result<(String, Vec<(Sign, usize)>), String> {
        let is_unnamed = |at: usize| {
            at >= self.index_columns && self.header.get(at).is_none_or(String::is_empty)
        };
        let mut numbered = cells.iter().enumerate();
        let surplus = numbered.find(|(at, cell)| is_unnamed(*at) && !cell.is_blank());
        if let Some((at, Cell { text: cell, .. })) = surplus {
            return Err(format!(
                "the header has no name for cell {}, `{cell:.100}`: put quotes around text that has `{}`",
                at + 1,
                self.separator
            ));
        }
        let mut absent = self.header.iter().skip(cells.len());
        if let Some(name) = absent.find(|name| !name.is_empty()) {
            return Err(format!("the line ends before the column `{name}`"));
        }
        if cells.iter().map(|cell| &cell.text).eq(&self.header) && cells.len() > 1 {
            return Err("the header is repeated: delete this line".to_owned());
        }
        let (mut row, mut all_signs) = (BTreeMap::new(), Vec::new());
        for (at, (cell, column)) in cells.iter().zip(&self.fields).enumerate() {
            if at < self.index_columns && !cell.is_blank() {
                all_signs.push((Sign::Index, at));
            }
            let Some(column) = column else { continue };
            let (is_first, mut signs) =
                (Some(&column.name) == self.first_of_key.as_ref(), Vec::new());
            let json = json_of(cell, column, is_first, self.quotes_all, &mut signs)
                .map_err(|reason| format!("{}: {reason}", column.name))?;
            all_signs.extend(signs.into_iter().map(|sign| (sign, at)));
            row.extend(json.map(|json| (&column.name, json)));
        }
        let members: Vec<String> = row
            .iter()
            .map(|(name, json)| format!("{}:{json}", Value::from(name.as_str())))
            .collect();
        Ok((format!("{{{}}}", members.join(",")), all_signs))
    }
}

#[cfg(test)]
mod dialect_tests;
#[cfg(test)]
mod tests;
