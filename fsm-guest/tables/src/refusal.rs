//! Refusals. A module has only a code and a message for them, so their data follows the text in the message.

use serde::Serialize;

use crate::layout::json;
use crate::{Failure, Result};

/// JSON never has this character.
const SEPARATOR: char = '\u{1e}';

/// The host truncates a longer message.
const MAX_BYTES: usize = 1_000;
const MAX_DATA_BYTES: usize = 768;

/// Refuses a command or query. The client gets the code and the message, and the command's writes are undone.
///
/// # Errors
///
/// Always.
pub fn refuse<T>(code: u32, message: impl Into<String>) -> Result<T> {
    // The message may quote a client, who must not be able to add data.
    let message = message.into().replace(SEPARATOR, " ");
    Err(Failure { code, message })
}

/// Like [`refuse`], with data for the client.
///
/// # Errors
///
/// Always.
///
/// # Panics
///
/// If the data has more than 768 bytes as JSON.
pub fn refuse_with<T>(code: u32, message: impl Into<String>, data: &impl Serialize) -> Result<T> {
    Err(with_data(code, &message.into(), &json(data)).unwrap_or_else(|reason| panic!("{reason}")))
}

/// A refusal whose data is JSON.
///
/// # Errors
///
/// If the data is too long.
pub fn with_data(code: u32, text: &str, data: &[u8]) -> Result<Failure, String> {
    if data.len() > MAX_DATA_BYTES {
        return Err(format!(
            "the data of a refusal takes {} bytes, more than {MAX_DATA_BYTES}",
            data.len()
        ));
    }
    let text = text[..text.floor_char_boundary(MAX_BYTES - 1 - data.len())].replace(SEPARATOR, " ");
    let message = format!("{text}{SEPARATOR}{}", String::from_utf8_lossy(data));
    Ok(Failure { code, message })
}

/// The text of a refusal, and its data as JSON.
#[must_use]
pub fn text_and_data(failure: &Failure) -> (&str, Option<&str>) {
    let parts = failure.message.rsplit_once(SEPARATOR);
    parts.map_or((&failure.message, None), |(text, data)| (text, Some(data)))
}
