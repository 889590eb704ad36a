//! The identity of a node.

use bytes::Bytes;
use prost::Message;

use super::StorageError;
use rkv_types::{ClusterId, InstanceId, NodeId, Secret};
use rkv_wire::{WireError, array, impl_wire};

/// The identity of a node, stored in its data directory. Only `cluster` is set later.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The node's id.
    pub node_id: NodeId,
    /// The id of this data directory: see [`InstanceId`].
    pub instance: InstanceId,
    /// The cluster. `None` until a joining node learns it from its first peer.
    pub cluster: Option<ClusterId>,
    /// How the node was created.
    pub origin: Origin,
}

/// How a node was created. Decides what it does when it starts with an empty log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// It bootstraps a cluster, and continues if that was interrupted.
    Bootstrap,
    /// It waits to be added to a cluster, and never bootstraps one.
    Join,
}

/// [`Identity`] as it is stored.
#[derive(Clone, PartialEq, Message)]
struct IdentityMessage {
    #[prost(uint64, tag = "1")]
    node_id: u64,
    #[prost(bytes = "bytes", tag = "2")]
    instance: Bytes,
    #[prost(bytes = "bytes", optional, tag = "3")]
    cluster: Option<Bytes>,
    #[prost(bool, tag = "4")]
    joined: bool,
}

impl_wire! { Identity as IdentityMessage; }

impl From<&Identity> for IdentityMessage {
    fn from(identity: &Identity) -> Self {
        let cluster = identity.cluster.as_ref();
        Self {
            node_id: identity.node_id,
            instance: Bytes::copy_from_slice(&identity.instance.0),
            cluster: cluster.map(|cluster| Bytes::copy_from_slice(&cluster.0)),
            joined: identity.origin == Origin::Join,
        }
    }
}

impl TryFrom<IdentityMessage> for Identity {
    type Error = WireError;

    fn try_from(message: IdentityMessage) -> Result<Self, WireError> {
        let cluster = message.cluster.as_deref();
        let cluster = cluster.map(|cluster| array(cluster, "a cluster id").map(ClusterId));
        Ok(Self {
            node_id: message.node_id,
            instance: InstanceId(array(&message.instance, "an instance id")?),
            cluster: cluster.transpose()?,
            origin: if message.joined {
                Origin::Join
            } else {
                Origin::Bootstrap
            },
        })
    }
}

/// Sixteen random bytes, for the id of a cluster, a data directory or a file.
///
/// # Errors
/// [`StorageError::Refused`] if the system has none.
pub fn random_bytes() -> Result<[u8; 16], StorageError> {
    random()
}

/// A new secret for a cluster.
///
/// # Errors
/// [`StorageError::Refused`] if the system has no random bytes.
pub fn random_secret() -> Result<Secret, StorageError> {
    random().map(Secret)
}

fn random<const BYTES: usize>() -> Result<[u8; BYTES], StorageError> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes)
        .map_err(|error| StorageError::Refused(format!("cannot get random bytes: {error}")))?;
    Ok(bytes)
}
