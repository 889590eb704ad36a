//! Requests of nodes with a name, which may have neither an id nor a cluster yet.
//!
//! An inquiry takes the place of the handshake on a Raft address: one frame of JSON in each direction.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use serde::{Deserialize, Serialize};

use super::dial::open_plain;
use super::frame::{Connection, connection, invalid_data};
use crate::base::{ChangeError, Declined, Newcomer};
use rkv_net::node_tls::{NodeTls, Proof};
use rkv_net::stream::NetStream;
use rkv_types::{ClusterId, InstanceId, NodeId};

/// The prefix of an inquiry.
const MAGIC: &[u8] = b"rkvI";

/// How long a node may take to report whether it has data.
pub(crate) const REPORT_DEADLINE: Duration = Duration::from_secs(3);

/// The longest response, in bytes. It fits the CAs during a rotation, and the longest list of names.
pub(super) const MAX_RESPONSE_BYTES: usize = 64 << 10;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Inquiry {
    /// Asks whether the node has data.
    Report,
    /// Asks a member for an id.
    Enrol(Newcomer),
    /// Asks a member to tell the leader the sender's address.
    Announce {
        cluster: ClusterId,
        id: NodeId,
        instance: InstanceId,
        raft_addr: String,
    },
}

/// Does not implement `Debug`, because it can contain private keys.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Response {
    Report(Report),
    Enrolled {
        id: NodeId,
        cluster: ClusterId,
        /// [`rkv_auth::Authorities`] as protobuf.
        authorities: Option<Vec<u8>>,
    },
    Announced,
    Declined(ChangeError),
}

/// Whether a node has data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Report {
    /// The node has no data, and no request to join is in flight.
    Empty {
        name: String,
        /// Differs after each start.
        process: InstanceId,
        /// The names in the node's `--initial-cluster`, sorted.
        names: Vec<String>,
    },
    /// The node has no data yet, and expects to get it from an existing cluster.
    Joining,
    /// The node has asked a member for an id, and this request is in flight.
    Enrolling(InstanceId),
    /// The node belongs to this cluster.
    Member(ClusterId),
}

pub(super) fn encode(inquiry: &Inquiry) -> Bytes {
    let json = serde_json::to_vec(inquiry).expect("an inquiry has only texts and numbers");
    [MAGIC, &json].concat().into()
}

/// Decodes the first frame of a connection. `None` if it is not an inquiry.
pub(crate) fn decode(frame: &[u8]) -> Option<io::Result<Inquiry>> {
    let inquiry = serde_json::from_slice(frame.strip_prefix(MAGIC)?);
    // Without the parser's message, which quotes the caller's text.
    Some(inquiry.map_err(|_| invalid_data("an inquiry that this build does not know".to_owned())))
}

/// Fails if this node authenticates joins, and the caller is not authenticated.
pub(crate) fn expect_proof(tls: &NodeTls, proof: &Proof) -> Result<(), ChangeError> {
    if tls.join().is_some() && *proof != Proof::Joiner {
        let reason = "it has a --cluster-secret-file or a --join-cert: give this node the same";
        return Err(Declined::Conflict.because(reason));
    }
    Ok(())
}

pub(crate) async fn respond(
    connection: &mut Connection,
    response: Result<Response, ChangeError>,
) -> io::Result<()> {
    let json = serde_json::to_vec(&response.unwrap_or_else(Response::Declined))?;
    connection.codec_mut().set_max_bytes(MAX_RESPONSE_BYTES);
    connection.send(Bytes::from(json)).await
}

/// Asks the node at `addr` whether it has data.
pub(crate) async fn report_of(tls: &NodeTls, addr: &str) -> Result<Report, String> {
    match inquire(tls, addr, &Inquiry::Report, REPORT_DEADLINE).await {
        Ok(Response::Report(report)) => Ok(report),
        Ok(_) => Err(format!("{addr} sent an answer of the wrong kind")),
        Err(error) => Err(error.reason),
    }
}

/// Sends an inquiry to the node at `addr`. The error's reason contains that address.
pub(crate) async fn inquire(
    tls: &NodeTls,
    addr: &str,
    inquiry: &Inquiry,
    deadline: Duration,
) -> Result<Response, ChangeError> {
    let exchange = async {
        let stream = open_plain(addr).await.map_err(io::Error::other)?;
        let mut connection = connection(match tls.join() {
            Some(join) => join.connect(stream, addr).await?,
            None => NetStream::plain(stream),
        });
        connection.send(encode(inquiry)).await?;
        connection.codec_mut().set_max_bytes(MAX_RESPONSE_BYTES);
        let closed = || {
            io::Error::other(
                "it closed the connection: is this the Raft address of a current rkvd?",
            )
        };
        let frame = connection.next().await.ok_or_else(closed)??;
        Ok::<Response, io::Error>(serde_json::from_slice(&frame)?)
    };
    let (kind, reason) = match tokio::time::timeout(deadline, exchange).await {
        Ok(Ok(Response::Declined(error))) => (error.kind, error.reason),
        Ok(Ok(response)) => return Ok(response),
        Ok(Err(error)) => (Declined::Unknown, error.to_string()),
        Err(_) => (Declined::Unknown, format!("no answer within {deadline:?}")),
    };
    if reason.contains(addr) && kind == Declined::Unknown {
        return Err(kind.because(reason));
    }
    Err(kind.because(format!("{addr}: {reason}")))
}
