//! Finds the cells that have more than one meaning, or that would lose something.

use std::collections::BTreeMap;

/// A way in which a cell is written. Some signs only tell which kind of program has written the file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Sign {
    /// `""` as empty text in a field that can be null.
    QuotedEmpty,
    /// `""` in a field that is not text.
    QuotedNull,
    /// `""` as null in a text field, because the header has quotes too.
    AllQuoted,
    /// Nothing, as null in a text field.
    BareNull,
    /// Nothing, as empty text in a field that cannot be null.
    BareEmpty,
    /// `""` as empty text in a field that cannot be null.
    QuotedText,
    /// `\N`, or tabs as separators.
    MayEscape,
    Backslash,
    NullAsText,
    Apostrophe,
    Index,
    Spaces,
    NoOffset,
    BelowMillisecond,
    RoundedInteger,
    ShortenedText,
    LongDecimal,
    /// Bytes that look hexadecimal, as the base64 of an export may.
    Hexadecimal,
    /// Bytes that begin with `0x`.
    MarkedHexadecimal,
}

impl Sign {
    /// Whether the cell would lose digits or its probable meaning. `rkv machine export` writes no such cell.
    fn is_loss(self) -> bool {
        matches!(
            self,
            Self::Backslash
                | Self::NullAsText
                | Self::Spaces
                | Self::BelowMillisecond
                | Self::RoundedInteger
                | Self::ShortenedText
                | Self::LongDecimal
                | Self::MarkedHexadecimal
        )
    }
}

/// The first line of each sign in each column.
#[derive(Default)]
pub(super) struct Signs(BTreeMap<(Sign, usize), u64>);

impl Signs {
    pub(super) fn add(&mut self, sign: Sign, column: usize, line: u64) {
        self.0.entry((sign, column)).or_insert(line);
    }

    fn has(&self, sign: Sign) -> bool {
        self.0.keys().any(|(seen, _)| *seen == sign)
    }

    /// Whether the writer of the file tells empty text from null.
    fn quotes_empty_text(&self) -> bool {
        self.has(Sign::QuotedEmpty) || self.has(Sign::QuotedText)
    }

    /// Whether one of the warnings is about a loss.
    pub(super) fn has_loss(&self) -> bool {
        self.0
            .keys()
            .any(|(sign, _)| sign.is_loss() && self.doubt(*sign).is_some())
    }

    pub(super) fn warnings(&self, header: &[String]) -> Vec<String> {
        let warning = |(&(sign, column), line): (&(Sign, usize), &u64)| {
            let doubt = self.doubt(sign)?;
            Some(match header[column].as_str() {
                "" => format!("column {}, first in line {line}: {doubt}", column + 1),
                name => format!("{name}, first in line {line}: {doubt}"),
            })
        };
        self.0.iter().filter_map(warning).collect()
    }

    fn doubt(&self, sign: Sign) -> Option<&'static str> {
        Some(match sign {
            Sign::QuotedEmpty if self.has(Sign::QuotedNull) => {
                "\"\" is read as empty text, but is null in other columns. For null, remove the quotes"
            }
            Sign::AllQuoted => {
                "\"\" is read as null, because the header has quotes too. For empty text, remove the quotes of the header"
            }
            Sign::BareNull if !self.quotes_empty_text() => {
                "an empty cell is read as null, but pandas and `psql --csv` write empty text in the same way. For empty text, write \"\""
            }
            Sign::BareEmpty if self.quotes_empty_text() => {
                "an empty cell is read as empty text, because the field cannot be null"
            }
            Sign::Backslash if self.has(Sign::MayEscape) => {
                "a backslash is read as text. If it begins an escape, export the file as CSV without escapes"
            }
            Sign::NullAsText => {
                "\\N, NULL or NA is read as a value. For null, leave the cell empty"
            }
            Sign::Apostrophe => {
                "a leading apostrophe is removed, as `rkv machine export` adds one. If it is part of the text, write it twice"
            }
            Sign::Index => {
                "the column is skipped as the index of a data frame. To import it, give it the name of a field"
            }
            Sign::Spaces => {
                "a line with only spaces in its cells is skipped. If it is a row, put quotes around the key"
            }
            Sign::NoOffset => {
                "a time without an offset is read as UTC. For a local time, add its offset, such as +01:00"
            }
            Sign::BelowMillisecond => "a timestamp keeps milliseconds, and drops further digits",
            Sign::RoundedInteger => {
                "a whole number is written as a float, and may have lost digits. Export the column as integers or text"
            }
            Sign::ShortenedText => {
                "a spreadsheet has probably shortened a long number. Format the column as text, or put quotes around the cell"
            }
            Sign::LongDecimal => "a decimal keeps 28 digits, and this number has more",
            Sign::Hexadecimal | Sign::MarkedHexadecimal => {
                "bytes are read as base64, but look hexadecimal. For hexadecimal, begin the cell with \\x"
            }
            _ => return None,
        })
    }
}
