//! Splits lines into cells.

use crate::machine::data::lines::MAX_FIELDS;

pub(super) struct Cell {
    pub(super) text: String,
    /// Databases write null as nothing, and empty text as `""`.
    pub(super) is_quoted: bool,
}

impl Cell {
    pub(super) fn is_blank(&self) -> bool {
        self.text.trim().is_empty()
    }
}

/// A quoted cell can span several lines.
#[derive(Default)]
pub(super) struct Splitter {
    pub(super) cells: Vec<Cell>,
    pub(super) is_in_quotes: bool,
}

impl Splitter {
    /// Takes a line with its line break. With `is_padded`, spaces around a cell are not part of it.
    pub(super) fn take(
        &mut self,
        mut line: &str,
        separator: char,
        is_padded: bool,
    ) -> Result<(), String> {
        let padding: &[char] = if is_padded { &[' '] } else { &[] };
        loop {
            if !self.is_in_quotes {
                if self.cells.len() == MAX_FIELDS {
                    return Err(format!(
                        "a row has at most {MAX_FIELDS} cells: check the line breaks of the file"
                    ));
                }
                line = line.trim_start_matches(padding);
                let Some(quoted) = line.strip_prefix('"') else {
                    let (text, rest) = split(line, separator);
                    let text = text.trim_end_matches(['\r', '\n']);
                    self.cells.push(Cell {
                        text: text.trim_end_matches(padding).to_owned(),
                        is_quoted: false,
                    });
                    let Some(rest) = rest else { return Ok(()) };
                    line = rest;
                    continue;
                };
                self.cells.push(Cell {
                    text: String::new(),
                    is_quoted: true,
                });
                (line, self.is_in_quotes) = (quoted, true);
            }
            let (text, rest) = split(line, '"');
            let cell = self.cells.last_mut().expect("a quote has begun a cell");
            cell.text.push_str(text);
            let Some(rest) = rest else { return Ok(()) };
            if let Some(rest) = rest.strip_prefix('"') {
                cell.text.push('"');
                line = rest;
                continue;
            }
            self.is_in_quotes = false;
            match rest.trim_start_matches(' ').strip_prefix(separator) {
                Some(rest) => line = rest,
                None if rest.trim().is_empty() => return Ok(()),
                None => {
                    return Err(
                        "text follows a closing quote: write a quote inside of a cell twice"
                            .to_owned(),
                    );
                }
            }
        }
    }
}

fn split(text: &str, at: char) -> (&str, Option<&str>) {
    text.split_once(at)
        .map_or((text, None), |(before, after)| (before, Some(after)))
}
