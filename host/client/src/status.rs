//! The health of all nodes, and the caller's rights.

use std::collections::BTreeMap;

pub use rkv_api::access::{Me, Permission};
use rkv_api::cluster::ClusterStats;
use serde::{Deserialize, Serialize};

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

impl Client {
    /// The health checks and stats of every member by id, fetched through one member. `None` for a member that does not
    /// answer.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn node_health(&self) -> Result<BTreeMap<u64, Option<NodeHealth>>, Error> {
        let cluster: ClusterStats<NodeHealth> = self.get_json("/stats?scope=cluster").await?;
        let nodes = cluster.nodes.into_iter();
        Ok(nodes.map(|node| (node.id, node.stats)).collect())
    }

    /// The user that this client is authenticated as, and that user's rights.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn whoami(&self) -> Result<Me, Error> {
        self.get_json("/whoami").await
    }
}
