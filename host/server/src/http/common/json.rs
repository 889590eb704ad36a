//! Keys and values as JSON: text where they are UTF-8, else base64.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rkv_kv_api::etcd::{Event, EventType, KeyValue};
use serde::{Serialize, Serializer};

/// How much of each value a client wants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Values {
    None,
    /// At most this many bytes.
    Preview(usize),
    Whole,
}

/// A key with its value and revisions.
#[derive(Debug, Serialize)]
pub(crate) struct Item<'a> {
    #[serde(flatten)]
    pub(crate) key: Key<'a>,
    #[serde(flatten)]
    pub(crate) value: Option<Value<'a>>,
    /// The size of the whole value in bytes. Only sent with a preview.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) size: Option<usize>,
    pub(crate) revision: i64,
    pub(crate) create_revision: i64,
    pub(crate) version: i64,
    /// Serialized as a string, because JavaScript numbers have only 53 bits.
    #[serde(skip_serializing_if = "is_none", serialize_with = "as_text")]
    pub(crate) lease: i64,
}

#[derive(Debug, Serialize)]
pub(crate) enum Key<'a> {
    #[serde(rename = "key")]
    Text(&'a str),
    #[serde(rename = "key_base64")]
    Base64(String),
}

#[derive(Debug, Serialize)]
pub(crate) enum Value<'a> {
    #[serde(rename = "value")]
    Text(&'a str),
    #[serde(rename = "value_base64")]
    Base64(String),
}

fn is_none(lease: &i64) -> bool {
    *lease == 0
}

fn as_text<S: Serializer>(number: &i64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(number)
}

impl<'a> From<&'a [u8]> for Key<'a> {
    fn from(key: &'a [u8]) -> Self {
        match std::str::from_utf8(key) {
            Ok(text) => Self::Text(text),
            Err(_) => Self::Base64(BASE64_STANDARD.encode(key)),
        }
    }
}

impl<'a> From<&'a [u8]> for Value<'a> {
    fn from(value: &'a [u8]) -> Self {
        match std::str::from_utf8(value) {
            Ok(text) => Self::Text(text),
            Err(_) => Self::Base64(BASE64_STANDARD.encode(value)),
        }
    }
}

/// The first bytes of a value. UTF-8 text is cut at a character boundary, so that it stays valid.
pub(crate) fn preview(value: &[u8], bytes: usize) -> &[u8] {
    let cut = &value[..bytes.min(value.len())];
    match str::from_utf8(cut) {
        Err(error) if error.error_len().is_none() && cut.len() < value.len() => {
            &cut[..error.valid_up_to()]
        }
        _ => cut,
    }
}

impl<'a> Item<'a> {
    pub(crate) fn of(kv: &'a KeyValue, values: Values) -> Self {
        let (value, size) = match values {
            Values::None => (None, None),
            Values::Preview(bytes) => (Some(preview(&kv.value, bytes)), Some(kv.value.len())),
            Values::Whole => (Some(&kv.value[..]), None),
        };
        Self {
            key: kv.key.as_slice().into(),
            value: value.map(Into::into),
            size,
            revision: kv.mod_revision,
            create_revision: kv.create_revision,
            version: kv.version,
            lease: kv.lease,
        }
    }
}

impl<'a> From<&'a KeyValue> for Item<'a> {
    fn from(kv: &'a KeyValue) -> Self {
        Self::of(kv, Values::Whole)
    }
}

/// A change of one key.
#[derive(Debug, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(crate) enum Change<'a> {
    Put(Item<'a>),
    Delete(Key<'a>),
}

impl<'a> Change<'a> {
    pub(crate) fn of(event: &'a Event, values: Values) -> Option<Self> {
        let kv = event.kv.as_ref()?;
        Some(if event.r#type == i32::from(EventType::Delete) {
            Self::Delete(kv.key.as_slice().into())
        } else {
            Self::Put(Item::of(kv, values))
        })
    }
}

/// One line of JSON.
pub(crate) fn line(value: &impl Serialize) -> String {
    // Serializing strings, numbers and lists cannot fail.
    serde_json::to_string(value).unwrap_or_default() + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_text_where_they_can_be() {
        let mut kv = KeyValue {
            key: b"a".to_vec(),
            value: b"1".to_vec(),
            mod_revision: 3,
            create_revision: 2,
            version: 2,
            lease: i64::MAX,
        };
        assert_eq!(
            line(&Item::from(&kv)),
            "{\"key\":\"a\",\"value\":\"1\",\"revision\":3,\"create_revision\":2,\"version\":2,\
             \"lease\":\"9223372036854775807\"}\n"
        );
        (kv.key, kv.value, kv.lease) = (vec![0xff], vec![0xff, 0], 0);
        assert_eq!(
            line(&Item::from(&kv)),
            "{\"key_base64\":\"/w==\",\"value_base64\":\"/wA=\",\"revision\":3,\
             \"create_revision\":2,\"version\":2}\n"
        );
    }

    #[test]
    fn a_preview_of_text_ends_between_characters() {
        assert_eq!(preview("aü".as_bytes(), 2), b"a");
        assert_eq!(preview("aü".as_bytes(), 9), "aü".as_bytes());
        assert_eq!(preview(b"\xff\xc3\xbc", 2), b"\xff\xc3");
        assert_eq!(preview(b"a\xc3", 2), b"a\xc3");
    }

    #[test]
    fn a_deletion_has_only_the_key() {
        let event = Event {
            r#type: EventType::Delete.into(),
            kv: Some(KeyValue {
                key: b"a".to_vec(),
                ..KeyValue::default()
            }),
            prev_kv: None,
        };
        let json = line(&Change::of(&event, Values::Whole).unwrap());
        assert_eq!(json, "{\"type\":\"delete\",\"key\":\"a\"}\n");
    }
}
