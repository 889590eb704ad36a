//! A value between JSON and JavaScript. Unlike both, it has exact integers, times, decimals and bytes.

use std::borrow::Cow;
use std::fmt;

use rkv_tables::untyped::tuple::{pack_bool, pack_integer, pack_null, pack_text};
use rkv_tables::{Bytes, Decimal, KeyPart, Timestamp};
use serde::{Serialize, Serializer};

/// The largest integer that a JavaScript number holds exactly, with both of its neighbours.
pub(crate) const MAX_SAFE: i64 = (1 << 53) - 1;

/// serde_json, which the host and services in Rust use, reads 128 levels.
pub(crate) const MAX_DEPTH: usize = 64;

const MAX_QUOTED_CHARS: usize = 60;

pub(crate) type Members = Vec<(Cow<'static, str>, Data)>;

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) enum Data {
    #[default]
    Null,
    Bool(bool),
    /// A number in JavaScript, of at most [`MAX_SAFE`].
    Int(i64),
    /// A bigint in JavaScript: whether it is negative, and its magnitude.
    Big(bool, Magnitude),
    Float(f64),
    Text(String),
    Time(Timestamp),
    Decimal(Decimal),
    Bytes(Bytes),
    List(Vec<Data>),
    Object(Members),
    /// An object whose keys are data. In JavaScript it has no prototype, so that `constructor` is a key like any other.
    Record(Members),
}

/// Packed, because the allocator of modules is three times slower for lists that are aligned to 16 bytes.
#[derive(Debug, Clone, Copy, PartialEq)]
#[repr(Rust, packed(8))]
pub(crate) struct Magnitude(pub(crate) u128);

/// Why a value was refused, and where.
#[derive(Debug)]
pub(crate) struct Fault {
    path: String,
    reason: String,
}

impl Fault {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        let (path, reason) = (String::new(), reason.into());
        Self { path, reason }
    }

    pub(crate) fn too_large() -> Self {
        Self::new("the integer has more than 128 bits")
    }

    pub(crate) fn too_deep() -> Self {
        Self::new(format!(
            "is nested more than {MAX_DEPTH} levels deep, or contains itself"
        ))
    }

    /// The same fault, seen from the object or list that has the value under `step`.
    pub(crate) fn within(mut self, step: impl fmt::Display) -> Self {
        let (step, dot) = (
            brief(&step.to_string()),
            if self.path.is_empty() { "" } else { "." },
        );
        self.path = brief(&format!("{step}{dot}{}", self.path));
        self
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.is_empty() {
            true => f.write_str(&self.reason),
            false => write!(f, "{}: {}", self.path, self.reason),
        }
    }
}

impl From<Fault> for String {
    fn from(fault: Fault) -> Self {
        fault.to_string()
    }
}

fn brief(text: &str) -> String {
    let printable = |char: char| if char.is_control() { ' ' } else { char };
    text.chars().take(MAX_QUOTED_CHARS).map(printable).collect()
}

impl Data {
    /// Reads the digits of an integer of up to 128 bits.
    pub(crate) fn big(digits: &str) -> Option<Self> {
        let magnitude = digits.strip_prefix('-');
        let digits = magnitude.unwrap_or(digits);
        // WebAssembly multiplies 128 bits in software.
        let short = digits.parse::<u64>().map(u128::from);
        let number: u128 = short.or_else(|_| digits.parse()).ok()?;
        let is_negative = magnitude.is_some() && number > 0;
        (!is_negative || number <= i128::MIN.unsigned_abs())
            .then_some(Self::Big(is_negative, Magnitude(number)))
    }

    /// The sign and the magnitude of an integer.
    pub(crate) fn integer(&self) -> Option<(bool, u128)> {
        match *self {
            Self::Int(number) => Some((number < 0, number.unsigned_abs().into())),
            Self::Big(is_negative, magnitude) => Some((is_negative, magnitude.0)),
            _ => None,
        }
    }

    /// The value of an integer of at most [`MAX_SAFE`].
    pub(crate) fn small(&self) -> Option<i64> {
        let (is_negative, magnitude) = self.integer()?;
        let number = i64::try_from(magnitude).ok().filter(|it| *it <= MAX_SAFE)?;
        Some(if is_negative { -number } else { number })
    }

    pub(crate) fn of_u64(number: u64) -> Self {
        Self::Big(false, Magnitude(number.into()))
    }

    /// A count or a time in milliseconds, which never reaches [`MAX_SAFE`].
    pub(crate) fn of_count(number: impl TryInto<i64>) -> Self {
        Self::Int(number.try_into().map_or(MAX_SAFE, |it| it.min(MAX_SAFE)))
    }

    pub(crate) fn object<const N: usize>(members: [(&'static str, Self); N]) -> Self {
        Self::Object(members.map(|(name, value)| (name.into(), value)).into())
    }

    pub(crate) fn members(&self) -> &[(Cow<'static, str>, Self)] {
        match self {
            Self::Object(members) | Self::Record(members) => members,
            _ => &[],
        }
    }

    /// The member of an object. A missing member is null.
    pub(crate) fn get(&self, name: &str) -> &Self {
        let found = self.members().iter().find(|it| it.0 == name);
        found.map_or(&Self::Null, |it| &it.1)
    }

    pub(crate) fn json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("data has only text keys")
    }

    /// The value as a message quotes it.
    pub(crate) fn shown(&self) -> String {
        brief(&String::from_utf8_lossy(&self.json()))
    }

    /// Appends a value that a type of keys has accepted.
    pub(crate) fn pack(&self, key: &mut Vec<u8>) {
        match self {
            Self::Bool(value) => pack_bool(*value, key),
            Self::Text(text) => pack_text(text, key),
            Self::Time(time) => time.pack(key),
            Self::Decimal(number) => number.pack(key),
            Self::Bytes(bytes) => bytes.pack(key),
            other => match other.integer() {
                Some((is_negative, magnitude)) => pack_integer(is_negative, magnitude, key),
                None => pack_null(key),
            },
        }
    }
}

impl Serialize for Data {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => to.serialize_unit(),
            Self::Bool(value) => value.serialize(to),
            Self::Int(number) => number.serialize(to),
            Self::Big(false, magnitude) => match u64::try_from(magnitude.0) {
                Ok(short) => to.serialize_u64(short),
                Err(_) => to.serialize_u128(magnitude.0),
            },
            Self::Big(true, magnitude) => {
                to.serialize_i128(magnitude.0.cast_signed().wrapping_neg())
            }
            Self::Float(number) => number.serialize(to),
            Self::Text(text) => text.serialize(to),
            Self::Time(time) => time.serialize(to),
            Self::Decimal(number) => number.serialize(to),
            Self::Bytes(bytes) => bytes.serialize(to),
            Self::List(items) => items.serialize(to),
            Self::Object(members) | Self::Record(members) => {
                to.collect_map(members.iter().map(|(name, value)| (name, value)))
            }
        }
    }
}
