//! etcd's API, as programs that others wrote use it.

mod clients;
mod configs;
mod etcdctl;
mod gateway;
mod members;
mod range_stream;
mod requests;
mod side_by_side;
mod snapshots;
mod store_flags;
mod strangers;
mod streams;
mod tls;
mod users;
mod watches;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use tonic::transport::Endpoint;

const INSTALL: &str = "hack/setup.sh --etcd";

/// The gRPC endpoint of a node.
fn endpoint(node: SocketAddr) -> Endpoint {
    Endpoint::from_shared(format!("http://{node}")).expect("an address")
}

/// A file of the repository.
fn file(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}
