//! Reads a text file line by line, in the encodings and with the line breaks that editors and spreadsheets write.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};

use anyhow::{Context, bail};

/// The longest line, and the longest record of CSV. A node accepts far less.
pub(super) const MAX_LINE_BYTES: usize = 64 << 20;

pub(super) struct Lines {
    input: Box<dyn BufRead>,
    /// The number of the last line that was read, from 1.
    pub(super) number: u64,
    /// A line that was read and given back.
    ahead: Option<String>,
}

impl Lines {
    /// Accepts UTF-8, and UTF-16 with a byte order mark.
    pub(super) fn new(mut input: impl Read + 'static) -> anyhow::Result<Self> {
        let mut start = Vec::new();
        input.by_ref().take(4).read_to_end(&mut start)?;
        let rest =
            |from: usize| BufReader::new(io::Cursor::new(start[from..].to_vec()).chain(input));
        let input: Box<dyn BufRead> = match start[..] {
            [0xef, 0xbb, 0xbf, ..] => Box::new(rest(3)),
            [0xff, 0xfe, ..] => Box::new(from_utf16(rest(2), u16::from_le_bytes)?),
            [0xfe, 0xff, ..] => Box::new(from_utf16(rest(2), u16::from_be_bytes)?),
            [b'P', b'K', 3, 4] | [0xd0, 0xcf, 0x11, 0xe0] => {
                bail!("the file is a workbook or an archive: save it as CSV UTF-8")
            }
            [0x1f, 0x8b, ..] => {
                bail!("the file is compressed: pipe it through `gunzip`, and import `-`")
            }
            _ if start.contains(&0) => {
                bail!("the file is not UTF-8 text, and has no byte order mark: save it as UTF-8")
            }
            _ => Box::new(rest(0)),
        };
        Ok(Self {
            input,
            number: 0,
            ahead: None,
        })
    }

    /// The next line with its line break, which is LF, CRLF or CR.
    pub(super) fn next(&mut self) -> anyhow::Result<Option<String>> {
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
                .position(|it| b"\r\n".contains(it))
                .map_or(buffer.len(), |at| at + 1);
            line.extend_from_slice(&buffer[..length]);
            self.input.consume(length);
            if line.len() > MAX_LINE_BYTES {
                bail!(
                    "line {} has more than {} MiB",
                    self.number,
                    MAX_LINE_BYTES >> 20
                );
            }
        }
        let line = String::from_utf8(line).ok().with_context(|| {
            format!("line {} is not UTF-8, perhaps Windows-1252: save the file as UTF-8, or convert it with `iconv`", self.number)
        })?;
        Ok(Some(line).filter(|it| !it.is_empty()))
    }

    /// The next line that is not blank. It is returned again by the next call.
    pub(super) fn peek_text(&mut self) -> anyhow::Result<Option<&str>> {
        while let Some(line) = self.next()? {
            if !line.trim().is_empty() {
                self.number -= 1;
                return Ok(Some(self.ahead.insert(line).trim()));
            }
        }
        Ok(None)
    }
}

/// Converts the input to a temporary file in UTF-8.
fn from_utf16(input: impl BufRead, unit: fn([u8; 2]) -> u16) -> anyhow::Result<BufReader<File>> {
    let (mut bytes, mut failure) = (input.bytes(), None);
    let units = std::iter::from_fn(|| {
        let first = bytes.next()?;
        let second = bytes
            .next()
            .unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()));
        first
            .and_then(|first| Ok(unit([first, second?])))
            .map_err(|error| failure = Some(error))
            .ok()
    });
    let mut out = BufWriter::new(tempfile::tempfile()?);
    for character in char::decode_utf16(units) {
        write!(
            out,
            "{}",
            character.context("the file is not valid UTF-16")?
        )?;
    }
    failure
        .map_or(Ok(()), Err)
        .context("cannot read the file as UTF-16")?;
    let mut file = out.into_inner()?;
    file.rewind()?;
    Ok(BufReader::new(file))
}
