//! The keys of tables: tuples whose bytes sort in the same order as their values.
//!
//! The encoding is that of [FoundationDB](https://github.com/apple/foundationdb/blob/main/design/tuple.md), with an
//! additional type for decimals. Modules and the host share this crate, so that both derive the same key from a value.

pub mod cron;
mod decimal;
mod kind;
pub mod text;
pub mod time;

pub use kind::Kind;

/// The type codes, which are the first byte of an element.
const NULL: u8 = 0x00;
const BYTES: u8 = 0x01;
const TEXT: u8 = 0x02;
const LONG_NEGATIVE: u8 = 0x0b;
const ZERO: u8 = 0x14;
const LONG_POSITIVE: u8 = 0x1d;
const FALSE: u8 = 0x26;
const TRUE: u8 = 0x27;
const DECIMAL: u8 = 0x40;

/// Follows a zero byte inside of a string. No element begins with this byte.
const ESCAPE: u8 = 0xff;

/// One value of a tuple.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Element {
    /// A missing value. It sorts before all others.
    Null,
    /// Bytes.
    Bytes(Vec<u8>),
    /// A string.
    Text(String),
    /// Whether an integer is negative, and its absolute value.
    Integer(bool, u128),
    /// A boolean.
    Bool(bool),
    /// A decimal, such as `-12.5`.
    Decimal(String),
}

/// Appends a missing value.
pub fn pack_null(tuple: &mut Vec<u8>) {
    tuple.push(NULL);
}

/// Appends a boolean.
pub fn pack_bool(value: bool, tuple: &mut Vec<u8>) {
    tuple.push(if value { TRUE } else { FALSE });
}

/// Appends bytes.
pub fn pack_bytes(bytes: &[u8], tuple: &mut Vec<u8>) {
    pack_escaped(BYTES, bytes, tuple);
}

/// Appends a string.
pub fn pack_text(text: &str, tuple: &mut Vec<u8>) {
    pack_escaped(TEXT, text.as_bytes(), tuple);
}

fn pack_escaped(code: u8, bytes: &[u8], tuple: &mut Vec<u8>) {
    tuple.push(code);
    for (at, part) in bytes.split(|byte| *byte == 0).enumerate() {
        if at > 0 {
            tuple.extend([0, ESCAPE]);
        }
        tuple.extend_from_slice(part);
    }
    tuple.push(0);
}

/// Appends an integer, given as its sign and its absolute value.
pub fn pack_integer(is_negative: bool, magnitude: u128, tuple: &mut Vec<u8>) {
    let length = 16 - (magnitude.leading_zeros() / 8) as u8;
    match (is_negative, length) {
        (false, ..=8) => tuple.push(ZERO + length),
        (true, ..=8) => tuple.push(ZERO - length),
        (false, _) => tuple.extend([LONG_POSITIVE, length]),
        (true, _) => tuple.extend([LONG_NEGATIVE, !length]),
    }
    let bytes = if is_negative { !magnitude } else { magnitude }.to_be_bytes();
    tuple.extend_from_slice(&bytes[usize::from(16 - length)..]);
}

/// Appends a decimal. Equal numbers get equal bytes, whatever their trailing zeros.
///
/// # Panics
///
/// If `text` is not a decimal of at most 100 characters.
pub fn pack_decimal(text: &str, tuple: &mut Vec<u8>) {
    tuple.push(DECIMAL);
    tuple.extend(decimal::encode(text).expect("a decimal"));
}

impl Element {
    /// Appends this element to a tuple.
    pub fn pack(&self, tuple: &mut Vec<u8>) {
        match self {
            Self::Null => pack_null(tuple),
            Self::Bytes(bytes) => pack_bytes(bytes, tuple),
            Self::Text(text) => pack_text(text, tuple),
            Self::Integer(is_negative, magnitude) => pack_integer(*is_negative, *magnitude, tuple),
            Self::Bool(value) => pack_bool(*value, tuple),
            Self::Decimal(text) => pack_decimal(text, tuple),
        }
    }

    /// Removes the first element of a tuple. `None` if the tuple is empty or malformed.
    pub fn take(tuple: &mut &[u8]) -> Option<Self> {
        Some(match *tuple.split_off_first()? {
            NULL => Self::Null,
            BYTES => Self::Bytes(take_escaped(tuple)?),
            TEXT => Self::Text(String::from_utf8(take_escaped(tuple)?).ok()?),
            LONG_NEGATIVE => take_integer(true, !*tuple.split_off_first()?, tuple)?,
            LONG_POSITIVE => take_integer(false, *tuple.split_off_first()?, tuple)?,
            code @ LONG_NEGATIVE..LONG_POSITIVE => {
                take_integer(code < ZERO, code.abs_diff(ZERO), tuple)?
            }
            FALSE => Self::Bool(false),
            TRUE => Self::Bool(true),
            DECIMAL => Self::Decimal(decimal::take(tuple)?),
            _ => return None,
        })
    }

    /// The value, if this is an integer that fits 64 bits without a sign.
    #[must_use]
    pub fn as_u64(&self) -> Option<u64> {
        match self {
            Self::Integer(false, magnitude) => u64::try_from(*magnitude).ok(),
            _ => None,
        }
    }

    /// The value as plain text, which [`Kind::parse`] reads.
    #[must_use]
    pub fn to_text(&self) -> String {
        match self {
            Self::Null => "null".to_owned(),
            Self::Bytes(bytes) => text::to_base64(bytes),
            Self::Text(text) | Self::Decimal(text) => text.clone(),
            Self::Integer(true, magnitude) => format!("-{magnitude}"),
            Self::Integer(false, magnitude) => magnitude.to_string(),
            Self::Bool(value) => value.to_string(),
        }
    }

    /// The value as JSON. It is text, because `serde_json::Value` cannot hold integers of 128 bits.
    #[must_use]
    pub fn to_json(&self) -> String {
        match self {
            Self::Null | Self::Integer(..) | Self::Bool(_) => self.to_text(),
            _ => serde_json::Value::from(self.to_text()).to_string(),
        }
    }
}

fn take_escaped(tuple: &mut &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        let length = tuple.iter().position(|byte| *byte == 0)?;
        bytes.extend_from_slice(tuple.split_off(..=length)?);
        match tuple.strip_prefix(&[ESCAPE]) {
            Some(rest) => *tuple = rest,
            None => return bytes.pop().map(|_| bytes),
        }
    }
}

fn take_integer(is_negative: bool, length: u8, tuple: &mut &[u8]) -> Option<Element> {
    let bytes = tuple.split_off(..usize::from(length));
    let mask = if is_negative { 0xff } else { 0 };
    let bytes = bytes.filter(|it| it.len() <= 16)?.iter();
    let magnitude = bytes.fold(0, |sum: u128, byte| sum << 8 | u128::from(byte ^ mask));
    Some(Element::Integer(is_negative, magnitude))
}

/// The elements of a tuple, up to the first malformed one.
pub fn elements(mut tuple: &[u8]) -> impl Iterator<Item = Element> {
    std::iter::from_fn(move || Element::take(&mut tuple))
}

/// A tuple without its first `count` elements.
#[must_use]
pub fn skip(mut tuple: &[u8], count: usize) -> &[u8] {
    (0..count).for_each(|_| drop(Element::take(&mut tuple)));
    tuple
}

/// A tuple as a JSON array.
#[must_use]
pub fn to_json(tuple: &[u8]) -> String {
    let parts: Vec<String> = elements(tuple).map(|it| it.to_json()).collect();
    format!("[{}]", parts.join(","))
}

/// Starts a key with the id of a table or index, and reserves capacity for the rest.
#[must_use]
pub fn numbered(id: u32) -> Vec<u8> {
    let mut tuple = Vec::with_capacity(48);
    pack_integer(false, id.into(), &mut tuple);
    tuple
}

/// The exclusive end of the keys that start with the elements of `tuple`. The range excludes longer strings, in which
/// the escape byte follows a zero byte.
#[must_use]
pub fn end_of(tuple: &[u8]) -> Vec<u8> {
    [tuple, &[ESCAPE]].concat()
}

/// The member of a listed row that has its [`tag`].
pub const TAG: &str = "$tag";

/// A fingerprint of a stored row, with which an operator makes a write conditional. It is the 64-bit FNV-1a hash in hex,
/// which detects changes but does not resist a deliberate collision.
#[must_use]
pub fn tag(stored: &[u8]) -> String {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    format!("{:016x}", stored.iter().fold(0xcbf2_9ce4_8422_2325, step))
}
