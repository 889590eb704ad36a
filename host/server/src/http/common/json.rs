//! Converts the store's keys and events to the types of the API.

use rkv_api::store::{Change, Item};
use rkv_api::text::Value;
use rkv_kv_api::etcd::{Event, EventType, KeyValue};
use serde::Serialize;

/// How much of each value a client wants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Values {
    None,
    /// At most this many bytes.
    Preview(usize),
    Whole,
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

/// Takes the key and the value without a copy.
pub(crate) fn item(kv: KeyValue, values: Values) -> Item {
    let (value, size) = match values {
        Values::None => (Value::default(), None),
        Values::Preview(bytes) => (preview(&kv.value, bytes).into(), Some(kv.value.len())),
        Values::Whole => (kv.value.into(), None),
    };
    Item {
        key: kv.key.into(),
        value,
        size,
        revision: kv.mod_revision,
        create_revision: kv.create_revision,
        version: kv.version,
        lease: kv.lease,
    }
}

pub(crate) fn items(kvs: Vec<KeyValue>, values: Values) -> Vec<Item> {
    kvs.into_iter().map(|kv| item(kv, values)).collect()
}

/// `dates_deletions` gives a deletion its revision.
pub(crate) fn change(event: Event, values: Values, dates_deletions: bool) -> Option<Change> {
    let kv = event.kv?;
    Some(if event.r#type == i32::from(EventType::Delete) {
        Change::Delete {
            key: kv.key.into(),
            revision: dates_deletions.then_some(kv.mod_revision),
        }
    } else {
        Change::Put(item(kv, values))
    })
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
    fn keys_and_values_are_text_if_utf8_and_base64_otherwise() {
        let mut kv = KeyValue {
            key: b"a".to_vec(),
            value: b"1".to_vec(),
            mod_revision: 3,
            create_revision: 2,
            version: 2,
            lease: i64::MAX,
        };
        assert_eq!(
            line(&item(kv.clone(), Values::Whole)),
            "{\"key\":\"a\",\"value\":\"1\",\"revision\":3,\"create_revision\":2,\"version\":2,\
             \"lease\":\"9223372036854775807\"}\n"
        );
        (kv.key, kv.value, kv.lease) = (vec![0xff], vec![0xff, 0], 0);
        assert_eq!(
            line(&item(kv.clone(), Values::Whole)),
            "{\"key_base64\":\"/w==\",\"value_base64\":\"/wA=\",\"revision\":3,\
             \"create_revision\":2,\"version\":2}\n"
        );
    }

    #[test]
    fn a_text_preview_is_truncated_at_a_character_boundary() {
        assert_eq!(preview("aü".as_bytes(), 2), b"a");
        assert_eq!(preview("aü".as_bytes(), 9), "aü".as_bytes());
        assert_eq!(preview(b"\xff\xc3\xbc", 2), b"\xff\xc3");
        assert_eq!(preview(b"a\xc3", 2), b"a\xc3");
    }

    #[test]
    fn a_delete_event_is_serialized_with_only_its_type_and_key() {
        let event = Event {
            r#type: EventType::Delete.into(),
            kv: Some(KeyValue {
                key: b"a".to_vec(),
                ..KeyValue::default()
            }),
            prev_kv: None,
        };
        let json = line(&change(event, Values::Whole, false).unwrap());
        assert_eq!(json, "{\"type\":\"delete\",\"key\":\"a\"}\n");
    }
}
