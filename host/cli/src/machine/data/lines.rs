//! Reads a text file line by line, in the encodings and with the line breaks that editors and spreadsheets write.

use std::io::{self, BufRead, BufReader, Read};

use anyhow::{Context, bail};

use crate::common::input::decoded;

/// The longest line, and the longest record of CSV. A node accepts far less.
pub(super) const MAX_LINE_BYTES: usize = 64 << 20;

/// The most cells or fields of a row. Each takes far more memory than the one byte of its separator.
pub(super) const MAX_FIELDS: usize = 1 << 16;

/// The most blank lines in a row. A spreadsheet may write a million.
const MAX_BLANK_LINES: u64 = 2_000_000;

pub(crate) struct Lines {
    input: Box<dyn BufRead>,
    /// The number of the last line that was read, from 1.
    pub(crate) number: u64,
    /// A line that was read and given back.
    ahead: Option<String>,
    /// Whether the input has ended within a line.
    pub(super) ends_in_line: bool,
}

impl Lines {
    /// Accepts UTF-8, and UTF-16 with a byte order mark.
    pub(crate) fn new(mut input: impl Read + 'static) -> anyhow::Result<Self> {
        let mut start = Vec::new();
        input.by_ref().take(4).read_to_end(&mut start)?;
        match start[..] {
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {}
            [b'P', b'K', 3, 4] | [0xd0, 0xcf, 0x11, 0xe0] => {
                bail!("the file is a workbook or an archive: save it as CSV UTF-8")
            }
            [0x1f, 0x8b, ..] => {
                bail!(
                    "the file is compressed: pipe it through `gunzip`, and pass `-` as the file name"
                )
            }
            _ if start.contains(&0) => {
                bail!("the file is not UTF-8 text, and has no byte order mark: save it as UTF-8")
            }
            _ => {}
        }
        Ok(Self {
            input: Box::new(BufReader::new(decoded(io::Cursor::new(start).chain(input)))),
            number: 0,
            ahead: None,
            ends_in_line: false,
        })
    }

    /// The next line with its line break, which is LF, CRLF or CR.
    pub(crate) fn next(&mut self) -> anyhow::Result<Option<String>> {
        self.number += 1;
        if let Some(line) = self.ahead.take() {
            return Ok(Some(line));
        }
        let mut line = Vec::new();
        while !line.ends_with(b"\n") {
            let buffer = self.input.fill_buf()?;
            if buffer.is_empty() || line.ends_with(b"\r") && buffer[0] != b'\n' {
                break;
            }
            let length = buffer
                .iter()
                .position(|byte| b"\r\n".contains(byte))
                .map_or(buffer.len(), |at| at + 1);
            line.extend_from_slice(&buffer[..length]);
            self.input.consume(length);
            if line.len() > MAX_LINE_BYTES {
                bail!(
                    "line {} has more than {} MiB, the limit of a line: put each row on its own line",
                    self.number,
                    MAX_LINE_BYTES >> 20
                );
            }
        }
        self.ends_in_line |= line.last().is_some_and(|byte| !b"\r\n".contains(byte));
        let line = String::from_utf8(line).ok().with_context(|| {
            format!("line {} is not UTF-8, perhaps Windows-1252: save the file as UTF-8, or convert it with `iconv`", self.number)
        })?;
        Ok(Some(line).filter(|line| !line.is_empty()))
    }

    /// Fails if too many lines were read after the line `start`, all of which the caller has found blank.
    pub(crate) fn expect_text_since(&self, start: u64) -> anyhow::Result<()> {
        if self.number - start > MAX_BLANK_LINES {
            bail!(
                "line {}: more than {MAX_BLANK_LINES} blank lines follow each other: delete them",
                start + 1
            );
        }
        Ok(())
    }

    /// The next line that is not blank. It is returned again by the next call.
    pub(super) fn peek_text(&mut self) -> anyhow::Result<Option<&str>> {
        let start = self.number;
        while let Some(line) = self.next()? {
            self.expect_text_since(start)?;
            if !line.trim().is_empty() {
                self.number -= 1;
                return Ok(Some(self.ahead.insert(line).trim()));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf16_input_is_decoded_as_a_stream_without_waiting_for_its_end() {
        let start: Vec<u8> = "\u{feff}a😀\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        let mut lines = Lines::new(io::Cursor::new(start).chain(io::repeat(b'a'))).unwrap();
        assert_eq!(lines.next().unwrap().unwrap(), "a😀\n");
    }

    #[test]
    #[ignore = "needs much time"]
    fn endless_input_is_refused_and_the_error_names_the_limit() {
        for (byte, reason) in [(b'\n', "2000000 blank lines"), (b'a', "64 MiB")] {
            let error = Lines::new(io::repeat(byte))
                .unwrap()
                .peek_text()
                .unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
    }
}
