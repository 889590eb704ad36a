//! The health of all nodes, and the caller's rights.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::json::{RawKey, decode};
use crate::{Client, Error};

/// A node's report on its own health.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeHealth {
    /// Each check of `/readyz`, with the reason if it fails.
    pub checks: BTreeMap<String, Option<String>>,
    /// Problems that do not stop the node from serving requests.
    pub warnings: Vec<String>,
    /// Its memory and its disk. `None` if its volume has hung since its start.
    pub resources: Option<Resources>,
    /// Its HTTP server. `None` until that has started.
    pub server: Option<Server>,
}

/// A node's memory and disk, in bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Resources {
    /// Its resident memory.
    pub resident_bytes: u64,
    /// The size of the file system with its data.
    pub disk_bytes: u64,
    /// The free space of that file system.
    pub disk_free_bytes: u64,
}

/// The HTTP server of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Server {
    /// The requests since the node started, excluding health probes and status requests.
    pub requests: Requests,
    /// Problems that do not stop the server from serving requests.
    pub warnings: Vec<String>,
}

/// Counts of requests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Requests {
    /// All answered requests.
    pub count: u64,
    /// The requests answered with 429 or a 5xx status.
    pub errors: u64,
    /// A latency histogram: for each bound in microseconds, the number of responses that began within that time.
    pub within_us: Vec<(u64, u64)>,
}

/// The caller and its rights.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Me {
    /// `None` while authentication is off.
    pub user: Option<String>,
    /// Whether the caller has all rights.
    pub root: bool,
    /// Its roles.
    pub roles: Vec<String>,
    /// Which of the rights `call`, `members`, `modules` and `outbox` the caller has.
    pub rights: Vec<String>,
    /// The state machines that it may call without the right `call`.
    pub machines: Vec<String>,
    /// The state machines whose outboxes it may use without the right `outbox`.
    #[serde(default)]
    pub outboxes: Vec<String>,
    /// Single commands and queries that it may call, as `machine/name`.
    #[serde(default)]
    pub commands: Vec<String>,
    /// The machines in which it may act for end users, each with the prefix of their names.
    #[serde(default)]
    pub acts: BTreeMap<String, String>,
    /// The caller's rights on ranges of keys.
    pub keys: Vec<Permission>,
}

/// A range of keys, as etcd writes it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "RawPermission")]
#[non_exhaustive]
pub struct Permission {
    /// `read`, `write` or `readwrite`.
    pub access: String,
    /// The first key.
    pub key: Vec<u8>,
    /// The first key after the range. Empty for one key, `\0` for no end.
    pub range_end: Vec<u8>,
}

#[derive(Deserialize)]
struct RawPermission {
    access: String,
    #[serde(flatten)]
    key: RawKey,
    range_end: Option<String>,
    range_end_base64: Option<String>,
}

impl From<RawPermission> for Permission {
    fn from(raw: RawPermission) -> Self {
        Self {
            access: raw.access,
            key: raw.key.into(),
            range_end: decode(raw.range_end, raw.range_end_base64),
        }
    }
}

impl Client {
    /// The health checks and stats of every member by id, fetched through one member. `None` for a member that does not
    /// answer.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn node_health(&self) -> Result<BTreeMap<u64, Option<NodeHealth>>, Error> {
        #[derive(Deserialize)]
        struct Node {
            id: u64,
            stats: Option<NodeHealth>,
        }
        #[derive(Deserialize)]
        struct Cluster {
            nodes: Vec<Node>,
        }
        let cluster: Cluster = self.get_json("/stats?scope=cluster").await?;
        Ok(cluster
            .nodes
            .into_iter()
            .map(|node| (node.id, node.stats))
            .collect())
    }

    /// The user that this client is authenticated as, and that user's rights.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn whoami(&self) -> Result<Me, Error> {
        self.get_json("/whoami").await
    }
}
