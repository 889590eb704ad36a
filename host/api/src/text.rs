//! Bytes and large numbers in JSON. Bytes are text if they are UTF-8, and otherwise base64 in another field.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A key, in one of two fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Key {
    /// The key, if it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The key, if it is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
}

/// A value, in one of two fields. Both are absent if the client has not asked for values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Value {
    /// The value, if it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The value, if it is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
}

/// Returns the bytes as text or as base64, as a node writes them.
pub fn encode(bytes: impl Into<Vec<u8>>) -> (Option<String>, Option<String>) {
    match String::from_utf8(bytes.into()) {
        Ok(text) => (Some(text), None),
        Err(error) => (None, Some(BASE64_STANDARD.encode(error.as_bytes()))),
    }
}

/// Like [`encode`], but text with control characters also becomes base64: JSON either takes six bytes for each, or leaves
/// them unescaped for a terminal to obey.
pub fn encode_printable(bytes: &[u8]) -> (Option<String>, Option<String>) {
    let is_control = |character: char| character.is_control() && !"\n\r\t".contains(character);
    match encode(bytes) {
        (Some(text), _) if text.contains(is_control) => (None, Some(BASE64_STANDARD.encode(text))),
        encoded => encoded,
    }
}

/// The bytes that a user has given in the field `name` or in `{name}_base64`. `None` if both are absent.
///
/// # Errors
/// If both fields are given, or the second is not base64.
pub fn decode_input(
    name: &str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Option<Vec<u8>>, String> {
    match (text, base64) {
        (text, None) => Ok(text.map(String::into_bytes)),
        (None, Some(base64)) => BASE64_STANDARD
            .decode(base64)
            .map(Some)
            .map_err(|error| format!("`{name}_base64` is not base64: {error}")),
        (Some(_), Some(_)) => Err(format!("give `{name}` or `{name}_base64`, not both")),
    }
}

/// The bytes in a pair of fields that a node has written.
pub fn decode(text: Option<String>, base64: Option<String>) -> Vec<u8> {
    let decoded = || BASE64_STANDARD.decode(base64?).ok();
    text.map(String::into_bytes)
        .or_else(decoded)
        .unwrap_or_default()
}

impl Key {
    /// See [`encode_printable`].
    pub fn printable(bytes: &[u8]) -> Self {
        let (key, key_base64) = encode_printable(bytes);
        Self { key, key_base64 }
    }
}

impl Value {
    /// See [`encode_printable`].
    pub fn printable(bytes: &[u8]) -> Self {
        let (value, value_base64) = encode_printable(bytes);
        Self {
            value,
            value_base64,
        }
    }
}

impl<B: Into<Vec<u8>> + AsRef<[u8]>> From<B> for Key {
    fn from(bytes: B) -> Self {
        let (key, key_base64) = encode(bytes);
        Self { key, key_base64 }
    }
}

impl<B: Into<Vec<u8>> + AsRef<[u8]>> From<B> for Value {
    fn from(bytes: B) -> Self {
        let (value, value_base64) = encode(bytes);
        Self {
            value,
            value_base64,
        }
    }
}

impl From<Key> for Vec<u8> {
    fn from(key: Key) -> Self {
        decode(key.key, key.key_base64)
    }
}

impl From<Value> for Vec<u8> {
    fn from(value: Value) -> Self {
        decode(value.value, value.value_base64)
    }
}

/// For `#[serde(with)]`: a 64-bit number as a string, because JavaScript numbers have only 53 bits.
pub mod number {
    use serde::{Deserialize, Deserializer, Serializer};

    /// Writes the number as a string.
    pub fn serialize<S: Serializer>(number: &i64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(number)
    }

    /// Reads the number from a string.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}
