//! The raw pairs of a stored machine: exports, and changes by an operator.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::text::{self, Value};

/// The first line of an export of raw pairs. A [`PairEdit`] for each pair follows, and then `{"end":true}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairsHeader {
    /// The format, which is 1.
    pub rkv_pairs: u32,
    /// The name of the module that has written the pairs.
    pub module: String,
    /// The schema of that module.
    pub schema: u32,
    /// The steady time at which the module wanted to run next.
    pub wake_ms: Option<u64>,
    /// Whether an import or a repair had begun and not ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unfinished_import: bool,
}

/// Changes of raw pairs, in one transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PairEdits {
    /// Applied in this order.
    pub pairs: Vec<PairEdit>,
    /// First deletes the timer and up to 4,096 pairs. Needs `hold`. Repeat it until no pair is left.
    pub clear: bool,
    /// True makes the machine refuse all calls and pause its timers, for changes that need several requests. False ends that.
    pub hold: Option<bool>,
    /// Refuses the changes unless the machine is held already.
    pub continues: bool,
    /// A steady time at which the module's `wake` must run at the latest.
    pub wake_ms: Option<u64>,
}

/// The change of one pair. It has a key, and either a value or `delete`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PairEdit {
    /// The key, if it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The key, if it is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    /// The new value, if it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The new value, if it is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    /// Deletes the pair.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub delete: bool,
    /// The value that the key must have, or `{}` if it must be missing. Otherwise all changes are refused with code 10.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expect: Option<Value>,
}

/// The response to [`PairEdits`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EditedPairs {
    /// The number of pairs that the machine has now.
    pub pairs: u64,
}

impl PairEdit {
    /// Sets a key, or without a value deletes it.
    pub fn new(key: &[u8], value: Option<&[u8]>) -> Self {
        let ((key, key_base64), delete) = (text::encode_printable(key), value.is_none());
        let (value, value_base64) = value.map(text::encode_printable).unwrap_or_default();
        Self {
            key,
            key_base64,
            value,
            value_base64,
            delete,
            expect: None,
        }
    }

    /// The key, and the value unless the pair is deleted.
    ///
    /// # Errors
    /// If a field is missing, is given twice, or is not base64.
    pub fn into_pair(self) -> Result<(Vec<u8>, Option<Vec<u8>>), String> {
        let key = text::decode_input("key", self.key, self.key_base64)?;
        let key = key.ok_or("a pair needs `key` or `key_base64`")?;
        match text::decode_input("value", self.value, self.value_base64)? {
            value if value.is_none() == self.delete => Ok((key, value)),
            _ => Err("a pair needs one of `value`, `value_base64` and `delete`".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_key_value_edit_is_refused_instead_of_deleting_or_emptying_the_key() {
        let read = |json: &str| {
            serde_json::from_str::<PairEdit>(json)
                .ok()?
                .into_pair()
                .ok()
        };
        assert_eq!(
            read(r#"{"key":"a","delete":true}"#),
            Some((b"a".to_vec(), None))
        );
        for json in [
            r#"{"key":"a"}"#,
            r#"{"key":"a","valeu":"1"}"#,
            r#"{"key":"a","value_base64":"?"}"#,
            r#"{"key":"a","value":"1","delete":true}"#,
            r#"{"value":"1"}"#,
        ] {
            assert_eq!(read(json), None, "{json}");
        }
        let binary = (vec![0xff, 0], Some(vec![0x1b]));
        assert_eq!(
            PairEdit::new(&binary.0, binary.1.as_deref()).into_pair(),
            Ok(binary)
        );
    }
}
