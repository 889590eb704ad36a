//! How all nodes fare, and what the caller may do.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::json::{RawKey, decode};
use crate::{Client, Error};

/// What a node says of itself. Older ones leave most of it out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct NodeHealth {
    /// Each check of `/readyz`, with the reason if it fails.
    pub checks: BTreeMap<String, Option<String>>,
    /// What is wrong although it serves requests.
    pub warnings: Vec<String>,
    /// Its memory and its disk.
    pub resources: Option<Resources>,
    /// Its HTTP server.
    pub server: Option<Server>,
}

/// What a node has of its machine, in bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Resources {
    /// Its resident memory.
    pub resident_bytes: u64,
    /// The size of the file system with its data.
    pub disk_bytes: u64,
    /// What it can still write there.
    pub disk_free_bytes: u64,
}

/// The HTTP server of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Server {
    /// Since the node has started, without probes and status.
    pub requests: Requests,
    /// What is wrong although it serves requests.
    pub warnings: Vec<String>,
}

/// Counts of requests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Requests {
    /// All that were answered.
    pub count: u64,
    /// Those with the status 429, or one from 500 on.
    pub errors: u64,
    /// For each bound in microseconds, the requests whose answer began within it.
    pub within_us: Vec<(u64, u64)>,
}

/// The caller and its rights.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Me {
    /// `None` while authentication is off.
    pub user: Option<String>,
    /// Whether it may do everything.
    pub root: bool,
    /// Its roles.
    pub roles: Vec<String>,
    /// Those of `call`, `members` and `modules` that it has.
    pub rights: Vec<String>,
    /// The state machines that it may call without the right `call`.
    pub machines: Vec<String>,
    /// Single commands and queries that it may call, as `machine/name`.
    #[serde(default)]
    pub commands: Vec<String>,
    /// What it may do with keys.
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
    /// The checks and figures of every member by its id, through one of them. `None` for one that does not answer.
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
            .map(|it| (it.id, it.stats))
            .collect())
    }

    /// As whom the cluster takes this client, and what that user may do.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn whoami(&self) -> Result<Me, Error> {
        self.get_json("/whoami").await
    }
}
