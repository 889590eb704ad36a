//! The calls that have trapped or thrown, and replays of single calls.
//!
//! Inputs, keys and values are for reading: control characters and bytes that are not UTF-8 are escaped, and a long text ends with `…`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The recent failures of a machine on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Failures {
    /// The node.
    pub node: u64,
    /// The group with the newest failure comes first.
    pub groups: Vec<FailureGroup>,
}

/// The failures of one module at one place of its code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailureGroup {
    /// The number of failures.
    pub count: u64,
    /// The time of the first failure, in ms since 1970.
    pub first_ms: u64,
    /// The function of a service, or else `command`, `query` or `timer`.
    pub function: String,
    /// The module that has failed.
    pub module: ModuleName,
    /// The error of the newest failure, as its client got it.
    pub error: String,
    /// The lines of the module's own message and of the stack.
    pub stack: Vec<String>,
    /// The newest calls, newest first.
    pub calls: Vec<RecordedCall>,
}

/// The id of a module, with its name and version.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ModuleName {
    /// The module's sha256.
    pub id: String,
    /// The module's name.
    pub name: String,
    /// The module's version.
    pub version: String,
}

/// A command, a query or a run of timers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecordedCall {
    /// The log index of the command. For a query, that of the last entry before it.
    pub index: u64,
    /// The number of a query on its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query: Option<u64>,
    /// The time in ms since 1970.
    pub time_ms: u64,
    /// The user, if authentication was on.
    pub caller: Option<String>,
    /// The message for the module. Empty for timers.
    pub input: String,
    /// The fuel of the call, with the timers and rules of its entry. A trap counts as using all of its fuel.
    pub fuel: u64,
}

/// How a call has ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "CallEnding")]
pub enum Ending {
    /// The module has answered.
    #[default]
    Succeeded,
    /// The module or a rule has refused the call.
    Refused,
    /// The call, or a timer before it, has trapped or thrown.
    Failed,
}

/// One call, run again on a copy of the state that it saw.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "CallReplay")]
pub struct Replay {
    /// The call, with the fuel of the replay.
    pub call: RecordedCall,
    /// The module that has run the replay.
    pub module: ModuleName,
    /// How the replay has ended.
    pub ending: Ending,
    /// The answer, the refusal or the error.
    pub result: String,
    /// The lines of the module's own message and of the stack, after a failure.
    pub stack: Vec<String>,
    /// The module's other messages, each after its level.
    pub log: Vec<String>,
    /// The pairs that a stored machine has read, as they were before the call, in the order of their keys.
    pub reads: Vec<ReadPair>,
    /// The pairs that a stored machine has written, in the order of their keys.
    pub writes: Vec<WrittenPair>,
    /// The events, each as its key and its data.
    pub events: Vec<String>,
    /// Whether some reads, writes or events are not listed.
    pub more: bool,
}

/// A pair that a call has read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReadPair {
    /// The key, or a range without pairs as `START .. END`. For a service: the table or index, and the key as JSON.
    pub key: String,
    /// Null if there was no such pair.
    pub value: Option<String>,
}

/// A pair that a call has written. Both values are equal if the write was undone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WrittenPair {
    /// The key, as for a read.
    pub key: String,
    /// The value before the call. Null if there was none.
    pub old: Option<String>,
    /// The value after the call. Null if there is none.
    pub new: Option<String>,
}

/// A recent failure, as a dry run has run it with the new module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RetriedFailure {
    /// The log index of the newest call of a group.
    pub index: u64,
    /// The function of a service, or else `command`, `query` or `timer`.
    pub function: String,
    /// The number of failures in the group.
    pub count: u64,
    /// How the call ends in the new module. Null if it was not tried, because its state is gone or the time was over.
    pub ending: Option<Ending>,
}
