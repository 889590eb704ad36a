//! Rules on keys, as the log and the metadata of a machine have them. From log version 13.

use bytes::Bytes;
use prost::Message;
use rkv_types::{LogIndex, ModuleId, Settings};

/// A rule with its way back.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Rule {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The rule judges the keys that begin with this.
    #[prost(string, tag = "2")]
    pub prefix: String,
    /// The prefix for which the rule's author had the right `rules`. The rule reads only such keys, and only that right changes it.
    #[prost(string, tag = "3")]
    pub scope: String,
    /// `None` if the rule was removed.
    #[prost(message, optional, tag = "4")]
    pub current: Option<RuleVersion>,
    /// The version to which a rollback returns. `None` for a new rule, and after a rollback.
    #[prost(message, optional, tag = "5")]
    pub previous: Option<RuleVersion>,
    /// Whether the last change was a rollback.
    #[prost(bool, tag = "6")]
    pub is_rolled_back: bool,
    /// The time of the last change, in ms since 1970.
    #[prost(uint64, tag = "7")]
    pub time_ms: u64,
    /// The user who asked for that change.
    #[prost(string, optional, tag = "8")]
    pub user: Option<String>,
    /// The entry of that change. 0 in the entry itself.
    #[prost(uint64, tag = "9")]
    pub since: LogIndex,
    /// The entry since which the rule has the same private pairs. 0 in an entry that begins new ones.
    #[prost(uint64, tag = "10")]
    pub pairs_since: LogIndex,
    /// An earlier version that checks writes until the current one has built its private pairs.
    #[prost(message, optional, tag = "11")]
    pub outgoing: Option<RuleVersion>,
    /// Like `pairs_since`, for the outgoing version.
    #[prost(uint64, tag = "12")]
    pub outgoing_since: LogIndex,
}

/// The code of a rule.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RuleVersion {
    /// The id of the module.
    #[prost(bytes = "bytes", tag = "1")]
    pub module: Bytes,
    /// The name of the ready rule that the module is.
    #[prost(string, optional, tag = "2")]
    pub ready: Option<String>,
    /// The settings.
    #[prost(btree_map = "string, string", tag = "3")]
    pub settings: Settings,
    /// Whether refusals are only counted and logged.
    #[prost(bool, tag = "4")]
    pub warns: bool,
    /// Whether the module has promised to need only the sizes of values.
    #[prost(bool, tag = "5")]
    pub ignores_values: bool,
    /// The author's message.
    #[prost(string, optional, tag = "6")]
    pub message: Option<String>,
}

impl RuleVersion {
    /// The module. A malformed id becomes one that no uploaded module has.
    pub fn module_id(&self) -> ModuleId {
        self.module[..].try_into().map(ModuleId).unwrap_or_default()
    }
}

impl Rule {
    /// The module that runs.
    pub fn module(&self) -> Option<ModuleId> {
        self.current.as_ref().map(RuleVersion::module_id)
    }

    /// The modules that a node loads for this rule.
    pub fn loaded_modules(&self) -> impl Iterator<Item = ModuleId> {
        self.outgoing
            .iter()
            .chain(&self.current)
            .map(RuleVersion::module_id)
    }

    /// The size in the metadata of a machine, in bytes.
    pub fn bytes(&self) -> usize {
        self.encoded_len()
    }
}
