//! The section of a backup about its origin.

use bytes::Bytes;
use prost::Message;
use rkv_types::{ClusterId, NodeId};
use rkv_wire::{WireError, array, impl_wire};

/// The origin of a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Provenance {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node that wrote it.
    pub node: NodeId,
    /// That node's wall clock, in ms since 1970.
    pub time_ms: u64,
    /// The version of rkvd that wrote it.
    pub version: String,
}

/// [`Provenance`] as it is stored.
#[derive(Clone, PartialEq, Message)]
struct ProvenanceMessage {
    #[prost(bytes = "bytes", tag = "1")]
    cluster: Bytes,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(uint64, tag = "3")]
    time_ms: u64,
    #[prost(string, tag = "4")]
    version: String,
}

impl_wire! { Provenance as ProvenanceMessage; }

impl From<&Provenance> for ProvenanceMessage {
    fn from(provenance: &Provenance) -> Self {
        Self {
            cluster: Bytes::copy_from_slice(&provenance.cluster.0),
            node: provenance.node,
            time_ms: provenance.time_ms,
            version: provenance.version.clone(),
        }
    }
}

impl TryFrom<ProvenanceMessage> for Provenance {
    type Error = WireError;

    fn try_from(message: ProvenanceMessage) -> Result<Self, WireError> {
        Ok(Self {
            cluster: ClusterId(array(&message.cluster, "a cluster id")?),
            node: message.node,
            time_ms: message.time_ms,
            version: message.version,
        })
    }
}
