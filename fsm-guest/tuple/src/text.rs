//! Bytes and UUIDs as text.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

/// The number of digits in each group of a UUID.
const GROUPS: [usize; 5] = [8, 4, 4, 4, 12];

/// Encodes bytes in base64, with padding.
#[must_use]
pub fn to_base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Encodes bytes in base64 for URLs, without padding.
#[must_use]
pub fn to_base64_url(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Decodes the text of [`to_base64`].
#[must_use]
pub fn from_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

/// Writes a UUID with hyphens, in lower case.
#[must_use]
pub fn format_uuid(bits: u128) -> String {
    let mut text = format!("{bits:032x}");
    for at in [20, 16, 12, 8] {
        text.insert(at, '-');
    }
    text
}

/// Reads a UUID with hyphens, in either case.
#[must_use]
pub fn parse_uuid(text: &str) -> Option<u128> {
    if !text.split('-').map(str::len).eq(GROUPS) {
        return None;
    }
    let mut digits = text.chars().filter(|char| *char != '-');
    digits.try_fold(0, |bits: u128, it| {
        Some(bits << 4 | u128::from(it.to_digit(16)?))
    })
}
