//! Types for fields, arguments and results.

mod bytes;
#[cfg(feature = "decimal")]
mod decimal;
mod timestamp;

use std::ops::{Add, Sub};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::KeyPart;
pub use bytes::{Bytes, Uuid};
#[cfg(feature = "decimal")]
pub use decimal::Decimal;
pub use timestamp::Timestamp;

macro_rules! described {
    ($type:ty, $schema:tt) => {
        impl schemars::JsonSchema for $type {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($type).into()
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!($schema)
            }
        }
    };
}
use described;

/// Makes a type a JSON string, through its `Display` and `FromStr`. `Debug` shows the same text.
macro_rules! written_as_text {
    ($type:ty) => {
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let text = String::deserialize(from)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }

        impl std::fmt::Debug for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(self, f)
            }
        }
    };
}
use written_as_text;

/// The type of a timer's field: [`Steady`] or [`Timestamp`].
#[diagnostic::on_unimplemented(
    message = "a timer needs an `Option<Steady>` or an `Option<Timestamp>`"
)]
pub trait Time {}

impl Time for Steady {}
impl Time for Timestamp {}

/// A moment on the cluster's steady clock, in milliseconds. That clock never jumps, and stands still while the cluster
/// cannot apply commands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Steady(pub u64);

described!(Steady, { "type": "integer", "format": "steady-ms", "minimum": 0 });

impl Add<Duration> for Steady {
    type Output = Self;

    fn add(self, time: Duration) -> Self {
        let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(ms))
    }
}

impl Sub for Steady {
    type Output = Duration;

    /// Zero if `earlier` is later.
    fn sub(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

impl KeyPart for Steady {
    fn pack(&self, key: &mut Vec<u8>) {
        self.0.pack(key);
    }
}

/// A float that JSON can hold: neither NaN nor infinite.
#[derive(Debug, Clone, Copy, Default, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Finite(f64);

described!(Finite, { "type": "number" });

impl Finite {
    /// `None` for NaN and the infinities.
    #[must_use]
    pub fn new(number: f64) -> Option<Self> {
        number.is_finite().then_some(Self(number))
    }

    /// The number.
    #[must_use]
    pub fn get(self) -> f64 {
        self.0
    }
}

/// Where a [`Page`](crate::Page) ends. A client that changes it stays within the rows of its query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Cursor(pub(crate) Vec<u8>);

// The host seals the members with `x-cursor`. A `format` would count as a change of the type.
described!(Cursor, { "type": "string", "x-cursor": true, "description": "The `next` of the page before" });

/// Begins a cursor `START.END`, before the length of its start. No element of a tuple begins with this byte, so no other cursor
/// has it in the fifth place.
const WITH_END: [u8; 5] = [0xff; 5];

impl Cursor {
    /// The position after which a page begins, which is empty for the first page, and any position with which it ends.
    pub(crate) fn bounds(&self) -> (&[u8], Option<&[u8]>) {
        let both = || {
            let (length, rest) = self.0.strip_prefix(&WITH_END)?.split_first_chunk()?;
            rest.split_at_checked(u32::from_be_bytes(*length) as usize)
        };
        both().map_or((&self.0, None), |(start, end)| (start, Some(end)))
    }
}

fn to_hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}

fn from_hex(text: &str) -> Result<Vec<u8>, &'static str> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let byte = |pair: &[u8]| Some((digit(&pair[0])? << 4 | digit(pair.get(1)?)?) as u8);
    let bytes: Option<Vec<u8>> = text.as_bytes().chunks(2).map(byte).collect();
    bytes.ok_or("not the `next` of a page")
}

impl From<Cursor> for String {
    fn from(cursor: Cursor) -> Self {
        match cursor.bounds() {
            (start, Some(end)) => format!("{}.{}", to_hex(start), to_hex(end)),
            (start, None) => to_hex(start),
        }
    }
}

impl TryFrom<String> for Cursor {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let Some((start, end)) = text.split_once('.') else {
            return from_hex(&text).map(Self);
        };
        let (start, end) = (from_hex(start)?, from_hex(end)?);
        let length = (start.len() as u32).to_be_bytes();
        Ok(Self([&WITH_END[..], &length, &start, &end].concat()))
    }
}

/// Some rows, and where the next ones begin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "PageOf{T}")]
pub struct Page<T> {
    /// The rows.
    pub items: Vec<T>,
    /// Pass it on to get the next page. None at the end.
    pub next: Option<Cursor>,
}
