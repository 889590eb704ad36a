//! Members, health and statistics.

pub mod activity;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A member, and its connection to the node that reports it.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Member {
    /// Its id.
    pub id: u64,
    /// Its `--name`, if it has one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Its address for other nodes.
    pub addr: String,
    /// Its address for clients. Empty until it has started.
    pub http_addr: String,
    /// `voter` or `learner`.
    pub role: String,
    /// Whether it leads, as far as the reporting node knows.
    pub leader: bool,
    /// Whether it answers the reporting node.
    pub reachable: bool,
    /// Milliseconds since it last answered. Null if it never has.
    pub last_contact_ms: Option<u64>,
}

/// The leader and its term.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Leadership {
    /// The id of the leader.
    pub leader: u64,
    /// Its term.
    pub term: u64,
}

/// An invitation, with which one node can join.
#[derive(Serialize, Deserialize, JsonSchema)]
#[expect(missing_debug_implementations, reason = "has a secret")]
pub struct Invitation {
    /// The argument for `rkvd --join`.
    pub join: String,
    /// When it expires, in ms since 1970.
    pub expires_ms: u64,
}

/// A finished upgrade.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Upgrade {
    /// The log version that the cluster uses from now on.
    pub log_version: u32,
}

/// The health of a node, in etcd's format.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Health {
    /// The text `true` or `false`.
    pub health: String,
    /// Why the node is not healthy. Otherwise absent or empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl Health {
    /// The body with this verdict.
    pub fn new(is_healthy: bool, reason: Option<String>) -> Self {
        let health = is_healthy.to_string();
        Self { health, reason }
    }
}

/// The statistics of one node. The server has their fields, and each reader declares those that it needs.
pub type NodeStats = serde_json::Map<String, serde_json::Value>;

/// The statistics of all members.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStats<S = NodeStats> {
    /// Every member.
    pub nodes: Vec<MemberStats<S>>,
    /// Present if fewer than a majority of the voters answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub no_majority: Option<Outage>,
}

/// The statistics of one member.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct MemberStats<S> {
    /// Its id.
    pub id: u64,
    /// Whether it has answered.
    #[serde(default)]
    pub reachable: bool,
    /// Its response to `/stats`, if it has answered.
    pub stats: Option<S>,
}

/// The loss of the majority, and the way out.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Outage {
    /// How many nodes answer, and how many are needed.
    pub summary: String,
    /// The steps, in the order in which to try them.
    pub steps: Vec<OutageStep>,
}

/// A step that may end an outage.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct OutageStep {
    /// The advice.
    pub text: String,
    /// Its command for a shell, if it has one.
    pub command: Option<String>,
}
