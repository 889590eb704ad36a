//! Opening a connection to a peer.

pub(super) mod keys;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::connect::{ConnectError, connect};
use super::frame::{Connection, connection};
use super::handshake::{HandshakeError, Hello, Lane, Support, Welcome, greet};
use crate::base::Local;
use rkv_net::stream::NetStream;
use rkv_types::{ClusterId, InstanceId, NodeId, NodeInfo};

/// How long a TCP connection may take, name resolution included.
const CONNECT_DEADLINE: Duration = Duration::from_secs(2);

/// How long a TLS handshake may take.
const TLS_DEADLINE: Duration = Duration::from_secs(2);

/// A silent connection is probed after this time, and closed after three probes without an answer.
const KEEPALIVE_TIME: Duration = Duration::from_secs(5);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEPALIVE_RETRIES: u32 = 3;

/// The node to call.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) id: NodeId,
    /// `host:port`, resolved at each dial.
    pub(crate) addr: String,
    /// The data directory that the node must have; `None` if it is not known yet.
    pub(crate) instance: Option<InstanceId>,
    /// Empty if the node has no name.
    pub(crate) name: Box<str>,
}

impl Target {
    /// A member, as the membership describes it.
    pub(crate) fn of(id: NodeId, node: &NodeInfo) -> Self {
        // A membership that was made by a test or an operator's file may have no instance id.
        let instance = Some(node.instance).filter(|instance| *instance != InstanceId::default());
        Self {
            id,
            addr: node.raft_addr.clone(),
            instance,
            name: node.name.clone(),
        }
    }
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DialError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error("{addr}: {source}")]
    Socket { addr: String, source: io::Error },
    #[error("{addr} has not proved to be node {id} of this cluster: {source}")]
    Tls {
        addr: String,
        id: NodeId,
        source: io::Error,
    },
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error("this node belongs to no cluster yet")]
    NoCluster,
}

impl DialError {
    /// Whether a handshake took too long. A node that starts or is busy causes that, so it is no reason for less
    /// protection.
    pub(super) fn is_timeout(&self) -> bool {
        match self {
            Self::Tls { source, .. } => source.kind() == io::ErrorKind::TimedOut,
            Self::Handshake(HandshakeError::Deadline { .. }) => true,
            _ => false,
        }
    }
}

/// A connection after its handshake, and the greeting of the peer.
type Dialled = Result<(Connection, Welcome), DialError>;

/// Connects to `target` on `lane` and does the handshake.
///
/// If that fails, and `--initial-cluster` has another address for the node, tries that address. When most nodes return
/// with new addresses, they need a leader before the membership can be updated.
pub(crate) async fn dial(local: &Arc<Local>, target: &Target, lane: Lane) -> Dialled {
    let dialled = dial_once(local, target, lane).await;
    match (dialled, local.listed_addr(&target.name)) {
        (Err(error), Some(addr)) if *addr != target.addr => {
            let listed = Target {
                addr: addr.clone(),
                ..target.clone()
            };
            let again = dial_once(local, &listed, lane).await;
            // A refusal tells more than a failed connection.
            again.map_err(|later| match later {
                DialError::Connect(_) => error,
                later => later,
            })
        }
        (dialled, _) => dialled,
    }
}

/// How a connection is protected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protection {
    /// TLS with the certificates of the cluster.
    Cluster,
    /// TLS with the secret or the certificates for joins.
    Join,
    /// No TLS.
    Plain,
}

/// Uses the best protection that both nodes have, until the cluster requires its certificates.
async fn dial_once(local: &Arc<Local>, target: &Target, lane: Lane) -> Dialled {
    if local.tls.is_ready() {
        match dial_with(local, target, lane, Protection::Cluster).await {
            Err(error @ DialError::Tls { .. })
                if !error.is_timeout() && !local.tls.is_required() => {}
            dialled => return dialled,
        }
    }
    if local.tls.join().is_some() {
        match dial_with(local, target, lane, Protection::Join).await {
            // With TLS 1.3, a refused certificate shows only in the first read.
            Err(error @ (DialError::Tls { .. } | DialError::Handshake(_)))
                if !error.is_timeout() => {}
            dialled => return dialled,
        }
    }
    dial_with(local, target, lane, Protection::Plain).await
}

/// Connects to `target` with exactly this protection. Every lane is opened here, so every lane is guarded.
pub(crate) async fn dial_with(
    local: &Local,
    target: &Target,
    lane: Lane,
    protection: Protection,
) -> Dialled {
    let cluster = local.cluster().ok_or(DialError::NoCluster)?;
    let mut stream = open(local, target, cluster, protection).await?;
    local.tls.guard(&mut stream, target.id);
    let mut connection = connection(stream);
    let hello = Hello {
        support: Support::own(),
        cluster,
        from: local.id,
        from_instance: local.instance,
        to: target.id,
        to_instance: target.instance,
        lane,
    };
    let welcome = greet(&mut connection, hello, &target.addr).await?;
    connection.codec_mut().count_in(local.traffic.of(target.id));
    Ok((connection, welcome))
}

async fn open(
    local: &Local,
    target: &Target,
    cluster: ClusterId,
    protection: Protection,
) -> Result<NetStream, DialError> {
    let stream = open_plain(&target.addr).await?;
    let secured = async {
        match (protection, local.tls.join()) {
            (Protection::Cluster, _) => local.tls.connect(stream, target.id, cluster).await,
            (Protection::Join, Some(join)) => join.connect(stream, &target.addr).await,
            (Protection::Join, None) => Err(io::Error::other("this node has no --join-cert")),
            (Protection::Plain, _) => Ok(NetStream::plain(stream)),
        }
    };
    // Boxed, because the state of a handshake would enlarge the future of every forwarded command.
    let secured = timeout(TLS_DEADLINE, Box::pin(secured)).await;
    let secured = secured.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    secured.map_err(|source| DialError::Tls {
        addr: target.addr.clone(),
        id: target.id,
        source,
    })
}

pub(super) async fn open_plain(addr: &str) -> Result<TcpStream, DialError> {
    let stream = connect(addr, CONNECT_DEADLINE).await?;
    tune(&stream).map_err(|source| DialError::Socket {
        addr: addr.to_owned(),
        source,
    })?;
    Ok(stream)
}

/// Makes the kernel send small messages at once, and close the connection if the peer is dead: it neither answers
/// probes nor acknowledges data.
pub(crate) fn tune(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_TIME)
        .with_interval(KEEPALIVE_INTERVAL)
        .with_retries(KEEPALIVE_RETRIES);
    let socket = SockRef::from(stream);
    socket.set_tcp_keepalive(&keepalive)?;
    socket.set_tcp_user_timeout(Some(
        KEEPALIVE_TIME + KEEPALIVE_INTERVAL * KEEPALIVE_RETRIES,
    ))
}
