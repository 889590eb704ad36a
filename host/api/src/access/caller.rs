//! The response to `/whoami`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::text::{Key, decode, encode};

/// The caller and its rights.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Me {
    /// The name of the user. There is none while authentication is off.
    pub user: Option<String>,
    /// Whether the caller has all rights.
    pub root: bool,
    /// Its roles.
    pub roles: Vec<String>,
    /// Which of the rights `call`, `members`, `modules`, `outbox` and `rules` the caller has.
    pub rights: Vec<String>,
    /// The state machines that it may call without the right `call`.
    pub machines: Vec<String>,
    /// The state machines whose outboxes it may use without the right `outbox`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outboxes: Vec<String>,
    /// The prefixes below which it may have rules without the right `rules`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rule_prefixes: Vec<String>,
    /// The machines that it may deploy without the right `modules`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deploys: Vec<String>,
    /// Single commands and queries that it may call, as `machine/name`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<String>,
    /// The machines in which it may act for end users, each with the prefix of their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub acts: BTreeMap<String, String>,
    /// The caller's rights on ranges of keys.
    pub keys: Vec<Permission>,
}

/// A right on a range of keys, in etcd's notation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(from = "EncodedPermission", into = "EncodedPermission")]
#[non_exhaustive]
pub struct Permission {
    /// `read`, `write` or `readwrite`.
    pub access: String,
    /// The first key.
    pub key: Vec<u8>,
    /// The first key after the range. Empty for one key, `\0` for no end.
    pub range_end: Vec<u8>,
}

impl Permission {
    /// A right with these fields.
    pub fn new(access: &str, key: &[u8], range_end: &[u8]) -> Self {
        Self {
            access: access.to_owned(),
            key: key.to_vec(),
            range_end: range_end.to_vec(),
        }
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
struct EncodedPermission {
    /// `read`, `write` or `readwrite`.
    access: String,
    #[serde(flatten)]
    key: Key,
    /// The first key after the range. Empty for one key, `\0` for no end.
    #[serde(skip_serializing_if = "Option::is_none")]
    range_end: Option<String>,
    /// The end of the range, if it is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    range_end_base64: Option<String>,
}

impl From<Permission> for EncodedPermission {
    fn from(permission: Permission) -> Self {
        let (range_end, range_end_base64) = encode(permission.range_end);
        Self {
            access: permission.access,
            key: permission.key.into(),
            range_end,
            range_end_base64,
        }
    }
}

impl From<EncodedPermission> for Permission {
    fn from(encoded: EncodedPermission) -> Self {
        Self {
            access: encoded.access,
            key: encoded.key.into(),
            range_end: decode(encoded.range_end, encoded.range_end_base64),
        }
    }
}
