//! Keys and values as bytes, converted from and to their JSON.

use rkv_api::store::Item;
use rkv_api::text::{Key, Value};
use serde::{Deserialize, Serialize};

/// A key with its value and revisions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Item", into = "Item")]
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

impl From<Item> for KeyValue {
    fn from(item: Item) -> Self {
        Self {
            key: item.key.into(),
            value: item.value.into(),
            revision: item.revision,
            create_revision: item.create_revision,
            version: item.version,
            lease: item.lease,
        }
    }
}

impl From<KeyValue> for Item {
    fn from(kv: KeyValue) -> Self {
        Self {
            key: Key::printable(&kv.key),
            value: Value::printable(&kv.value),
            size: None,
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
    fn a_key_value_round_trips_through_json_with_base64_for_binary_data() {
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
