//! Uploaded modules, and the messages that they log.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The name and the versions of a module.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Description {
    /// The module's name, which is the same in all its versions.
    pub name: String,
    /// The version of the module.
    pub version: String,
    /// The schema version of the state that the module writes.
    pub schema: u32,
    /// The schema versions that the module can read.
    pub reads_schemas: Vec<u32>,
}

/// A module's description of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ModuleDescription {
    /// The name and the versions.
    #[serde(flatten)]
    pub description: Description,
    /// The protocols that the module supports, such as `rkv:kv@2`.
    #[serde(default)]
    pub protocols: Vec<String>,
    /// Whether the nodes keep the module's state on disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stored: bool,
}

/// An uploaded module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UploadedModule {
    /// The module's sha256.
    pub module: String,
    /// The size in bytes.
    pub size: u64,
    /// Null while the node compiles the module.
    pub description: Option<ModuleDescription>,
    /// How long compiling and checking took, in ms. Only in the response to an upload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compile_ms: Option<u64>,
}

/// A message that a module has logged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ModuleMessage")]
pub struct Message {
    /// Increases with each message on the node.
    pub id: u64,
    /// The time, in ms since the Unix epoch.
    pub time_ms: u64,
    /// `error`, `warn`, `info`, `debug` or `trace`.
    pub level: String,
    /// The module.
    pub module: String,
    /// The text of the message.
    pub text: String,
}
