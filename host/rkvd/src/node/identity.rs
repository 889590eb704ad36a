//! Gives a data directory its node: by `--id`, or by asking the nodes of `--initial-cluster`.

use tokio::net::TcpListener;
use tokio::sync::watch;

use super::error::StartError;
use rkv_net::node_tls::NodeTls;
use rkv_raft::{Entrance, Newcomer, Search};
use rkv_server::Sockets;
use rkv_storage::{Database, Identity, Origin, random_bytes};
use rkv_types::config::{Config, InitialCluster};
use rkv_types::{InstanceId, NodeId};

/// The id of the founder of a cluster of nodes with names.
const FOUNDER: NodeId = 1;

/// The sockets of a node, and the addresses that it advertises.
pub(super) struct Addresses {
    pub(super) raft_listener: TcpListener,
    pub(super) sockets: Sockets,
    pub(super) raft_addr: String,
    pub(super) http_addr: String,
}

/// The identity of a node with `--id`.
pub(super) fn by_id(
    config: &Config,
    id: NodeId,
    database: &Database,
) -> Result<Identity, StartError> {
    let origin = if config.joins() {
        Origin::Join
    } else {
        Origin::Bootstrap
    };
    let identity = database
        .identity_of(id)
        .and_then(|identity| match identity {
            Some(identity) => Ok(identity),
            None => database.create_identity(id, origin),
        });
    identity.map_err(|source| StartError::Identity {
        dir: config.data_dir.display().to_string(),
        source,
    })
}

/// Waits until an empty node with a name can found or join a cluster.
pub(super) async fn search(
    listed: &InitialCluster,
    addresses: &Addresses,
    tls: &NodeTls,
) -> Result<Entrance, StartError> {
    let (progress, reason) =
        watch::channel("this node is empty, and asks the other nodes".to_owned());
    let search = Search {
        newcomer: Newcomer {
            name: listed.name.clone(),
            instance: InstanceId(random_bytes()?),
            raft_addr: addresses.raft_addr.clone(),
            http_addr: addresses.http_addr.clone(),
            listed: Newcomer::names_of(listed),
        },
        listed,
        tls,
        progress,
    };
    tokio::select! {
        entrance = search.run(&addresses.raft_listener) => entrance.map_err(StartError::NameInUse),
        never = tls.follow_join_files() => match never {},
        never = addresses.sockets.serve_while_waiting(&reason) => match never {},
    }
}

/// Stores the result of [`search`].
pub(super) fn by_name(entrance: Entrance, database: &Database) -> Result<Identity, StartError> {
    match entrance {
        Entrance::Found => Ok(database.create_identity(FOUNDER, Origin::Bootstrap)?),
        Entrance::Join(identity, authorities) => {
            rkv_types::failpoint::crash_at("enrolled-before-identity");
            database.create_member(&identity, authorities.as_deref())?;
            tracing::info!(
                id = identity.node_id,
                "the cluster has added this node as a learner"
            );
            Ok(identity)
        }
    }
}
