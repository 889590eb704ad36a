//! etcd's API: its gRPC services, generated from the `.proto` files in this package.
//!
//! Messages that are passed to the store unchanged come from `rkv_kv_api`.

#![allow(
    missing_docs,
    clippy::doc_markdown,
    clippy::too_many_lines,
    clippy::allow_attributes_without_reason,
    reason = "generated"
)]

mod codec;

use std::sync::LazyLock;

use prost_reflect::DescriptorPool;

pub use rkv_kv_api::etcd as store;

/// Keys, watches, leases, members, maintenance and users.
pub mod server {
    tonic::include_proto!("etcdserverpb");

    impl WatchResponse {
        /// Decodes `events`, each of which is an encoded [`Event`](crate::store::Event).
        pub fn decode_events(&self) -> Result<Vec<crate::store::Event>, prost::DecodeError> {
            let events = self.events.iter().cloned();
            events
                .map(<crate::store::Event as prost::Message>::decode)
                .collect()
        }
    }
}

/// Locks.
pub mod lock {
    tonic::include_proto!("v3lockpb");
}

/// Elections.
pub mod election {
    tonic::include_proto!("v3electionpb");
}

/// Messages about permissions.
pub mod authpb {
    tonic::include_proto!("authpb");
}

/// An encoded `FileDescriptorSet` with all services.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// All services and messages.
pub static SERVICES: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).expect("the build wrote them"));
