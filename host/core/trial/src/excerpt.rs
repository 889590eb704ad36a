//! The beginning of a result, as text that is safe to show.

use std::fmt::Write;

/// The maximum length of an excerpt, in characters.
pub(crate) const MAX_CHARS: usize = 200;

pub(crate) fn excerpt(bytes: &[u8]) -> String {
    let mut text = String::new();
    push(&mut text, bytes);
    truncate(text)
}

/// Like [`excerpt`], for a text that is shown by itself.
pub(crate) fn long_excerpt(bytes: &[u8]) -> String {
    const MAX_BYTES: usize = 4 << 10;
    let mut text = String::new();
    push_until(&mut text, bytes, |text| text.len() > MAX_BYTES);
    if text.len() > MAX_BYTES {
        text.truncate(text.floor_char_boundary(MAX_BYTES));
        text.push('…');
    }
    text
}

/// Whether `text` has certainly more characters than are shown.
pub(crate) fn is_long(text: &str) -> bool {
    text.len() > MAX_CHARS * char::MAX.len_utf8()
}

/// Appends `bytes` to `text` until `is_long` is true. Escapes control characters and invalid UTF-8.
pub(crate) fn push(text: &mut String, bytes: &[u8]) {
    push_until(text, bytes, is_long);
}

fn push_until(text: &mut String, bytes: &[u8], is_long: impl Fn(&str) -> bool) {
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            if is_long(text) {
                return;
            }
            match u8::try_from(letter) {
                Ok(byte) if byte.is_ascii_control() => {
                    text.extend(byte.escape_ascii().map(char::from));
                }
                _ if letter.is_control() => text.extend(letter.escape_default()),
                _ => text.push(letter),
            }
        }
        // Writing to a string cannot fail.
        let _ = write!(text, "{}", chunk.invalid().escape_ascii());
        if is_long(text) {
            return;
        }
    }
}

pub(crate) fn truncate(mut text: String) -> String {
    if text.chars().nth(MAX_CHARS).is_some() {
        let end = text.char_indices().nth(MAX_CHARS - 1);
        text.truncate(end.map_or(0, |(end, _)| end));
        text.push('…');
    }
    text
}
