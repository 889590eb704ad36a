//! Raw access to the raft port, for messages that no node sends.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use crate::connection::Ended;

/// Magic bytes before the protobuf message of the handshake.
const MAGIC: [u8; 4] = *b"rkvR";

/// Largest answer that is accepted.
const MAX_FRAME_BYTES: usize = 4 << 10;

/// The purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaftLane {
    /// Votes, heartbeats, status.
    Control = 1,
    /// Replication.
    Append = 2,
    /// Snapshots.
    Snapshot = 3,
}

/// The first message of a connection. Numbers are below 128, so that each is encoded in one byte.
#[derive(Debug, Clone)]
pub struct RaftHello {
    /// The protocol version.
    pub version: u8,
    /// The cluster id.
    pub cluster: [u8; 16],
    /// The id of the sender.
    pub from: u8,
    /// The instance id of the sender's data directory.
    pub from_instance: [u8; 16],
    /// The id of the receiver.
    pub to: u8,
    /// The purpose of the connection.
    pub lane: RaftLane,
}

impl RaftHello {
    /// A handshake from an unknown node of an unknown cluster.
    pub fn to(node: u64) -> Self {
        Self {
            version: 3,
            cluster: [0; 16],
            from: 77,
            from_instance: [7; 16],
            to: u8::try_from(node).expect("an id of one byte"),
            lane: RaftLane::Control,
        }
    }

    /// The encoded frame.
    pub fn frame(&self) -> Vec<u8> {
        let mut body = MAGIC.to_vec();
        let number = |field: u8, value: u8| [field << 3, value];
        let sixteen = |field: u8, bytes: [u8; 16]| [&[field << 3 | 2, 16][..], &bytes].concat();
        // Oldest and newest protocol version, newest log version.
        body.extend(number(1, self.version));
        body.extend(number(2, self.version));
        body.extend(number(3, 13));
        body.extend(sixteen(4, self.cluster));
        body.extend(number(5, self.from));
        body.extend(sixteen(6, self.from_instance));
        // Field 8, the receiver's instance id, is optional.
        body.extend(number(7, self.to));
        body.extend(number(9, self.lane as u8));
        frame(&body)
    }
}

/// The content of a length-delimited field. Only supports messages whose numbers and lengths are
/// below 128.
fn field(message: &[u8], number: u8) -> Option<&[u8]> {
    let mut rest = message;
    while let [key, value, tail @ ..] = rest {
        if key & 7 == 0 {
            rest = tail;
            continue;
        }
        let (content, tail) = tail.split_at_checked(usize::from(*value))?;
        if key >> 3 == number {
            return Some(content);
        }
        rest = tail;
    }
    None
}

/// The answer to a handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HandshakeReply {
    /// Accepted, with the instance id of the data directory that answered.
    Welcome([u8; 16]),
    /// Refused, with the id of the node's cluster.
    OtherCluster([u8; 16]),
    /// Refused for another reason.
    Refused,
}

/// Puts the length before `body`.
pub fn frame(body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).expect("a short frame");
    [&length.to_be_bytes()[..], body].concat()
}

/// A connection to the raft port of a node.
#[derive(Debug)]
pub struct RaftSocket {
    stream: TcpStream,
}

impl RaftSocket {
    /// Connects from this local address.
    ///
    /// # Panics
    ///
    /// If the node does not accept.
    pub async fn open(from: IpAddr, to: SocketAddr) -> Self {
        let connect = async {
            let socket = TcpSocket::new_v4()?;
            socket.bind(SocketAddr::new(from, 0))?;
            socket.connect(to).await
        };
        let stream = connect.await;
        let stream = stream.unwrap_or_else(|error| panic!("connect {from} to {to}: {error}"));
        Self { stream }
    }

    /// Sends bytes as they are.
    ///
    /// # Errors
    ///
    /// [`Ended::Closed`] if the connection is closed.
    pub async fn send(&mut self, bytes: &[u8]) -> Result<(), Ended> {
        let sent = self.stream.write_all(bytes).await;
        sent.map_err(|_| Ended::Closed)
    }

    /// Sends the handshake and waits for the answer.
    ///
    /// # Errors
    ///
    /// [`Ended`] if there is no answer within the timeout.
    pub async fn handshake(
        &mut self,
        hello: &RaftHello,
        within: Duration,
    ) -> Result<HandshakeReply, Ended> {
        self.send(&hello.frame()).await?;
        let answer = timeout(within, self.read_frame());
        let answer = answer.await.map_err(|_| Ended::StillOpen)??;
        let answer = &answer[MAGIC.len()..];
        let sixteen = |bytes: &[u8]| bytes.try_into().expect("sixteen bytes");
        let instance = field(answer, 5).and_then(|node| field(node, 3));
        let cluster = field(answer, 6).and_then(|refusal| field(refusal, 4));
        Ok(match (instance, cluster) {
            (Some(instance), _) => HandshakeReply::Welcome(sixteen(instance)),
            (None, Some(cluster)) => HandshakeReply::OtherCluster(sixteen(cluster)),
            (None, None) => HandshakeReply::Refused,
        })
    }

    async fn read_frame(&mut self) -> Result<Vec<u8>, Ended> {
        let length = self.stream.read_u32().await.map_err(|_| Ended::Closed)?;
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        assert!(length <= MAX_FRAME_BYTES, "a frame of {length} bytes");
        let mut body = vec![0; length];
        let read = self.stream.read_exact(&mut body).await;
        read.map_err(|_| Ended::Closed)?;
        Ok(body)
    }

    /// Waits until the node closes the connection, and ignores what it sends.
    ///
    /// # Errors
    ///
    /// [`Ended::StillOpen`] if it stays open.
    pub async fn closed(&mut self, within: Duration) -> Result<(), Ended> {
        let mut received = [0; 4096];
        let read_all = async { while let Ok(1..) = self.stream.read(&mut received).await {} };
        let closed = timeout(within, read_all).await;
        closed.map_err(|_| Ended::StillOpen)
    }
}
