//! The JSON encoding of keys and values: text if they are UTF-8, otherwise base64.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A key with its value and revisions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "RawItem", into = "RawItem")]
pub struct KeyValue {
    /// The key.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
    /// The revision of the key's last change.
    pub revision: i64,
    /// The revision that created the key.
    pub create_revision: i64,
    /// The number of writes since then.
    pub version: i64,
    /// The lease that the key belongs to. 0: none.
    pub lease: i64,
}

/// Bytes in one of two fields: `name`, or `name_base64`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RawKey {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RawValue {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct RawItem {
    #[serde(flatten)]
    key: RawKey,
    #[serde(flatten)]
    value: RawValue,
    #[serde(default)]
    revision: i64,
    #[serde(default)]
    create_revision: i64,
    #[serde(default)]
    version: i64,
    #[serde(
        default,
        skip_serializing_if = "is_none",
        serialize_with = "as_text",
        deserialize_with = "from_text"
    )]
    lease: i64,
}

fn is_none(lease: &i64) -> bool {
    *lease == 0
}

/// Writes a 64-bit number as a string, because JavaScript numbers have only 53 bits.
pub(crate) fn as_text<S: Serializer>(number: &i64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(number)
}

pub(crate) fn from_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    let text = String::deserialize(deserializer)?;
    text.parse().map_err(serde::de::Error::custom)
}

/// Encodes bytes as text if possible, otherwise as base64. Text with control characters also becomes base64: JSON
/// either takes six bytes for each, or leaves them unescaped for a terminal to obey.
fn encode(bytes: &[u8]) -> (Option<String>, Option<String>) {
    let is_plain =
        |text: &&str| !text.contains(|it: char| it.is_control() && !"\n\r\t".contains(it));
    match std::str::from_utf8(bytes).ok().filter(is_plain) {
        Some(text) => (Some(text.to_owned()), None),
        None => (None, Some(BASE64_STANDARD.encode(bytes))),
    }
}

pub(crate) fn decode(text: Option<String>, base64: Option<String>) -> Vec<u8> {
    match (text, base64) {
        (Some(text), _) => text.into_bytes(),
        (None, base64) => BASE64_STANDARD
            .decode(base64.unwrap_or_default())
            .unwrap_or_default(),
    }
}

impl From<&[u8]> for RawKey {
    fn from(bytes: &[u8]) -> Self {
        let (key, key_base64) = encode(bytes);
        Self { key, key_base64 }
    }
}

impl From<&[u8]> for RawValue {
    fn from(bytes: &[u8]) -> Self {
        let (value, value_base64) = encode(bytes);
        Self {
            value,
            value_base64,
        }
    }
}

impl From<RawKey> for Vec<u8> {
    fn from(raw: RawKey) -> Self {
        decode(raw.key, raw.key_base64)
    }
}

impl From<RawItem> for KeyValue {
    fn from(raw: RawItem) -> Self {
        Self {
            key: raw.key.into(),
            value: decode(raw.value.value, raw.value.value_base64),
            revision: raw.revision,
            create_revision: raw.create_revision,
            version: raw.version,
            lease: raw.lease,
        }
    }
}

impl From<KeyValue> for RawItem {
    fn from(kv: KeyValue) -> Self {
        Self {
            key: kv.key[..].into(),
            value: kv.value[..].into(),
            revision: kv.revision,
            create_revision: kv.create_revision,
            version: kv.version,
            lease: kv.lease,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_written_as_they_are_read() {
        let mut kv = KeyValue {
            key: b"a/\"b\"\n".to_vec(),
            value: b"1".to_vec(),
            revision: 3,
            create_revision: 2,
            version: 2,
            lease: i64::MAX,
        };
        let text = serde_json::to_string(&kv).unwrap();
        assert!(text.contains(r#""lease":"9223372036854775807""#), "{text}");
        assert_eq!(serde_json::from_str::<KeyValue>(&text).unwrap(), kv);
        (kv.key, kv.value, kv.lease) = (vec![0xff, 0], Vec::new(), 0);
        let text = serde_json::to_string(&kv).unwrap();
        assert!(
            text.starts_with(r#"{"key_base64":"/wA=","value":"","#),
            "{text}"
        );
        assert_eq!(serde_json::from_str::<KeyValue>(&text).unwrap(), kv);
        kv.value = "\u{9b}2J".into();
        let text = serde_json::to_string(&kv).unwrap();
        assert!(text.contains(r#""value_base64":"wpsySg==""#), "{text}");
        assert_eq!(serde_json::from_str::<KeyValue>(&text).unwrap(), kv);
    }
}
