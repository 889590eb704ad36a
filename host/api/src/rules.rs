//! Rules on keys.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::text::Key;

/// The settings in a request. A value that is no string stands for its JSON text, and null removes a setting.
pub type SettingEdits = BTreeMap<String, serde_json::Value>;

/// A rule on the keys below a prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rule {
    /// Its name. Rules run in the order of their names.
    pub name: String,
    /// It judges the keys that begin with this.
    pub prefix: String,
    /// It can read the keys that begin with this, and the right `rules` for this prefix can change it.
    pub scope: String,
    /// The sha256 of its module.
    pub module: String,
    /// The name of the ready rule that the module is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<String>,
    /// Its settings.
    pub settings: BTreeMap<String, String>,
    /// Whether it only counts and logs instead of refusing.
    pub warn: bool,
    /// `starting` while it reads the existing keys, then `active`. `failed` if it has trapped on one of these keys.
    pub state: String,
    /// Why it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The commands that it has refused or warned of, since it got its module.
    pub refusals: u64,
    /// The message of the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_refusal: Option<String>,
    /// The size of its private pairs in bytes.
    pub pair_bytes: u64,
    /// Whether a rollback has a version to return to.
    pub has_previous: bool,
    /// The log index of its last change.
    pub since: u64,
    /// The time of that change in ms since 1970.
    pub time_ms: u64,
    /// The user who made that change, if the caller may change the rule too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The message of its version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The result of a change of a rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RuleOutcome {
    /// `false` if the rule was as requested already.
    pub changed: bool,
    /// The rule as it is now. Null after a removal.
    pub rule: Option<Rule>,
    /// The findings of the dry run among the first existing keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<Violations>,
}

/// The existing keys that a rule would refuse.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Violations {
    /// The number of keys that the rule has judged.
    pub checked: u64,
    /// Whether these were all keys below the prefix.
    pub complete: bool,
    /// The number of keys that it would refuse.
    pub count: u64,
    /// The first of them.
    pub keys: Vec<Violation>,
    /// Why the rule has stopped at a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// An existing key that a rule would refuse.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Violation {
    /// The key.
    #[serde(flatten)]
    pub key: Key,
    /// The code of the refusal.
    pub code: u32,
    /// Its message.
    pub message: String,
}
