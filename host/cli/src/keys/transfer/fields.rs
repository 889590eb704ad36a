//! A JSON reader that reports errors with their line numbers.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Read;

use anyhow::{Context, anyhow, bail};
use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::common::input::decoded;

/// Concatenated files can also have one in the middle.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Line feeds are counted in blocks of this size. An offset for each could take eight times the size of the file.
const BLOCK_BYTES: usize = 256;

/// The most fields of an object.
const MAX_FIELDS: usize = 1_000;

/// A position in a file. Both numbers count from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) line: usize,
    /// The position in a list, which may be one long line.
    pub(super) item: Option<usize>,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}", self.line)?;
        match self.item {
            Some(item) => write!(f, " (item {item})"),
            None => Ok(()),
        }
    }
}

/// The text of a file.
pub(super) struct Text {
    text: String,
    /// The number of line feeds before each block, and in the whole text.
    breaks: Vec<usize>,
}

impl Text {
    /// Reads UTF-8, or UTF-16 with a byte-order mark, which is what `>` of Windows PowerShell writes.
    pub(super) fn decode(bytes: &[u8]) -> anyhow::Result<Self> {
        let mut utf8 = Vec::with_capacity(bytes.len());
        decoded(bytes).read_to_end(&mut utf8)?;
        let text = String::from_utf8(utf8).map_err(|error| {
            let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
            anyhow!("line {}: the input is not UTF-8", line_feeds(valid) + 1)
        })?;
        let (mut breaks, mut total) = (vec![0], 0);
        for block in text.as_bytes().chunks(BLOCK_BYTES) {
            total += line_feeds(block);
            breaks.push(total);
        }

        Ok(Self { text, breaks })
    }

    /// The line in which a slice of this text begins.
    pub(super) fn line(&self, part: &str) -> usize {
        let offset = part.as_ptr().addr() - self.text.as_ptr().addr();
        let block = offset / BLOCK_BYTES;
        self.breaks[block] + line_feeds(&self.text.as_bytes()[block * BLOCK_BYTES..offset]) + 1
    }

    /// Splits the text into consecutive JSON values, each of which may span several lines. An error repeats without end.
    pub(super) fn values(&self) -> impl Iterator<Item = anyhow::Result<&RawValue>> {
        let mut rest = self.text.as_str();
        std::iter::from_fn(move || {
            rest = rest
                .trim_start_matches(|char: char| char.is_whitespace() || char == BYTE_ORDER_MARK);
            if rest.is_empty() {
                return None;
            }
            let value = <&RawValue>::deserialize(&mut serde_json::Deserializer::from_str(rest));
            let value = value.map_err(|error| {
                let (first, reason) = (self.line(rest), reason(&error));
                match error.line().saturating_sub(1) {
                    0 => anyhow!("line {first}: the input is not JSON: {reason}"),
                    more => anyhow!(
                        "line {first}: the record that begins here is not JSON: {reason} in line {}",
                        first + more
                    ),
                }
            });
            if let Ok(value) = &value {
                rest = &rest[value.get().len()..];
            }
            Some(value)
        })
    }
}

fn line_feeds(bytes: &[u8]) -> usize {
    bytes.iter().filter(|byte| **byte == b'\n').count()
}

/// The error's message without its position, which is relative to the value and not to the file.
fn reason(error: &serde_json::Error) -> String {
    let position = format!(" at line {} column {}", error.line(), error.column());
    error.to_string().trim_end_matches(&position).to_owned()
}

pub(super) fn parse<'a, T: Deserialize<'a>>(value: &'a RawValue) -> anyhow::Result<T> {
    serde_json::from_str(value.get()).map_err(|error| anyhow!(reason(&error)))
}

/// The fields of an object that have not been consumed yet.
pub(super) struct Fields<'a>(BTreeMap<String, &'a RawValue>);

impl<'a> Fields<'a> {
    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// `None` if it is missing or `null`.
    pub(super) fn take<T: Deserialize<'a>>(&mut self, name: &str) -> anyhow::Result<Option<T>> {
        let value = self.0.remove(name);
        let value = value.map_or(Ok(None), parse);
        value.with_context(|| format!("`{name}`"))
    }

    /// Fails if any field is left, except those in `ignored`, which have no meaning in another cluster.
    pub(super) fn finish(&self, ignored: &[&str]) -> anyhow::Result<()> {
        match self.0.keys().find(|name| !ignored.contains(&name.as_str())) {
            Some(name) => bail!("the field `{name}` is unknown"),
            None => Ok(()),
        }
    }
}

// Written by hand to reject duplicate fields. A map would silently keep the last one.
impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(BTreeMap::new()))
    }
}

impl<'de> Visitor<'de> for Fields<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with a key and its value")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry::<String, _>()? {
            if self.0.len() == MAX_FIELDS {
                return Err(de::Error::custom(format!(
                    "an object has at most {MAX_FIELDS} fields"
                )));
            }
            if self.has(&name) {
                return Err(de::Error::custom(format!("`{name}` is there twice")));
            }
            self.0.insert(name, value);
        }
        Ok(self)
    }
}
