//! The identity of this node.

use std::sync::OnceLock;
use std::time::Instant;

use parking_lot::Mutex;
use rkv_auth::{Authorities, NewUser};
use rkv_metrics::PeerTraffic;
use rkv_net::node_tls::NodeTls;
use rkv_net::tls::Expiry;
use rkv_storage::{Database, Identity, Origin, StorageError, random_bytes};
use rkv_types::config::InitialCluster;
use rkv_types::{ClusterId, InstanceId, NodeId, NodeInfo, UnknownFields};
use rkv_wire::{next_field, versions};

/// What a node reports about its certificates.
#[derive(Debug, Default)]
pub struct Security {
    /// [`Authorities::steps`] of the certificate authorities that the node has stored and uses.
    pub steps: Option<u64>,
    /// Problems that need an operator's attention.
    pub warnings: Vec<String>,
}

/// The identity and addresses of this node. It has no cluster id until it has founded or joined a cluster.
#[derive(Debug)]
pub struct Local {
    /// This node's id.
    pub id: NodeId,
    /// The id of this node's data directory.
    pub instance: InstanceId,
    /// Where peers reach this node.
    pub raft_addr: String,
    /// Where clients reach this node.
    pub http_addr: String,
    /// How the node came into its cluster.
    pub origin: Origin,
    /// The name of this node and the listed addresses of all nodes, if it has a name.
    pub listed: Option<InitialCluster>,
    /// The certificate that this node presents to its peers.
    pub tls: NodeTls,
    /// The bytes exchanged with each peer.
    pub traffic: PeerTraffic,
    /// Updated by the daemon's task `certificates`.
    pub security: Mutex<Security>,
    /// When the node's certificates and CAs expire. Updated by the daemon's task `expiries`.
    pub expiries: Mutex<Vec<Expiry>>,
    /// A warning for each file that was deleted while in use. Updated by the daemon's task `files`.
    pub lost_files: Mutex<Vec<String>>,
    /// When this process founded the cluster. Unset if another process did.
    pub(crate) founded_at: OnceLock<Instant>,
    cluster: OnceLock<ClusterId>,
    database: Database,
}

impl Local {
    /// The node that `database` belongs to, reached at these addresses.
    pub fn new(
        database: Database,
        identity: &Identity,
        raft_addr: String,
        http_addr: String,
    ) -> Self {
        let cluster = identity.cluster.map(OnceLock::from).unwrap_or_default();
        let (id, instance) = (identity.node_id, identity.instance);
        Self {
            id,
            instance,
            raft_addr,
            http_addr,
            origin: identity.origin,
            listed: None,
            tls: NodeTls::default(),
            traffic: PeerTraffic::default(),
            security: Mutex::default(),
            expiries: Mutex::default(),
            lost_files: Mutex::default(),
            founded_at: OnceLock::new(),
            cluster,
            database,
        }
    }

    /// Gives the node its name, and `tls` for the joins of other nodes.
    #[must_use]
    pub fn named(self, listed: Option<InitialCluster>, tls: NodeTls) -> Self {
        Self {
            listed,
            tls,
            ..self
        }
    }

    /// The name of this node. Empty if it has none.
    pub fn name(&self) -> &str {
        self.listed.as_ref().map_or("", |listed| &listed.name)
    }

    /// The message for the operator of this node after its removal.
    pub(crate) fn removal_advice(&self) -> String {
        let flags = match self.listed {
            None => "a new --id and an empty --data-dir",
            Some(_) => "an empty --data-dir, and with all members in --initial-cluster",
        };
        let id = self.id;
        format!(
            "node {id} was removed from its cluster: to add this machine again, start it with {flags}"
        )
    }

    /// The address that this node's `--initial-cluster` has for the node with this name.
    pub(crate) fn listed_addr(&self, name: &str) -> Option<&String> {
        self.listed.as_ref()?.nodes.get(name)
    }

    /// The certificate authorities that this node has stored.
    pub fn stored_authorities(&self) -> Result<Option<Authorities>, StorageError> {
        self.database.authorities()
    }

    /// The user whose password this node has to set in its cluster.
    pub fn new_password(&self) -> Result<Option<NewUser>, StorageError> {
        self.database.new_password()
    }

    /// Deletes the pending password, once it has been set in the cluster.
    pub fn forget_new_password(&self) -> Result<(), StorageError> {
        self.database.set_new_password(None)
    }

    /// Stores the certificate authorities, and from now on calls other nodes with a certificate.
    /// The node must already belong to a cluster.
    pub async fn use_authorities(&self, authorities: Authorities) -> Result<(), StorageError> {
        self.renew_certificate(&authorities)?;
        let database = self.database.clone();
        let stored = tokio::task::spawn_blocking(move || database.set_authorities(&authorities));
        stored
            .await
            .map_err(|panic| StorageError::Refused(panic.to_string()))?
    }

    /// Issues a new certificate for this node to present to its peers.
    fn renew_certificate(&self, authorities: &Authorities) -> Result<(), StorageError> {
        let Some(cluster) = self.cluster() else {
            return Ok(());
        };
        let renewed = self.tls.renew(authorities, (self.id, cluster));
        renewed.map_err(|error| {
            StorageError::Refused(format!("no certificate for other nodes: {error}"))
        })
    }

    /// The cluster of this node, once it has one.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster.get().copied()
    }

    /// Binds this node to a cluster permanently. The cluster id is on disk when this returns.
    pub async fn adopt_cluster(&self, cluster: ClusterId) -> Result<(), StorageError> {
        let database = self.database.clone();
        let adopted = tokio::task::spawn_blocking(move || database.adopt_cluster(cluster)).await;
        adopted.map_err(|panic| StorageError::Refused(panic.to_string()))??;
        self.cluster.get_or_init(|| cluster);
        Ok(())
    }

    /// Founds a new cluster, with a random id.
    pub async fn found_cluster(&self) -> Result<(), StorageError> {
        self.founded_at.get_or_init(Instant::now);
        self.adopt_cluster(ClusterId(random_bytes()?)).await
    }

    /// This node's entry in the membership.
    pub fn info(&self) -> NodeInfo {
        NodeInfo {
            raft_addr: self.raft_addr.clone(),
            http_addr: self.http_addr.clone(),
            instance: self.instance,
            name: self.name().into(),
            awaits_promotion: false,
            is_forming: false,
            unknown: if versions::is_next() {
                UnknownFields(next_field())
            } else {
                UnknownFields::default()
            },
        }
    }
}
