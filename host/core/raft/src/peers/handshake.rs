//! The first frame in each direction of a connection: the identity and versions of both nodes.
//!
//! A peer is refused if it belongs to another cluster, has an unsupported version, or has a
//! different data directory from the one recorded in the membership. Both nodes log the reason.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::SinkExt;

use super::frame::{
    Connection, MAX_HANDSHAKE_BYTES, decode_message, invalid_data, next_frame, overdue,
};
use rkv_types::{ClusterId, InstanceId, NodeId, NodeInfo};
use rkv_wire::{Wire, versions};

/// The prefix of a greeting, followed by [`Hello`] or the answer to it. In every version, the
/// protocol versions are fields 1 and 2 of both messages.
const MAGIC: &[u8] = b"rkvR";

/// How long a handshake may take, on both sides.
pub(crate) const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(5);

/// How long the dialling side may take to send its hello. A correct peer sends it at once. Until
/// then, the connection occupies one of the slots for unauthenticated connections.
const HELLO_DEADLINE: Duration = Duration::from_secs(2);

/// What a connection is for. Each lane has connections of its own, so that a snapshot or a large
/// append never delays a vote or a heartbeat. The numbers are sent in the [`Hello`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
pub(crate) enum Lane {
    Control = 1,
    Append = 2,
    Snapshot = 3,
    /// Asks a node for its identity, and invites it into the cluster if it waits for one.
    Invite = 4,
    /// Commands that a follower sends to the leader.
    Forward = 5,
    /// Whole requests that another node passes on to the leader, as HTTP instead of frames.
    Http = 6,
}

impl Lane {
    /// The longest frame, in bytes. No correct peer sends more, and a longer frame is refused before it is read.
    pub(super) fn max_frame_bytes(self) -> usize {
        match self {
            // Votes, heartbeats without entries, node status.
            Self::Control => 1 << 20,
            // An entry is at most the largest HTTP body, 32 MiB, and is sent with at most 1 MiB of
            // other entries.
            Self::Append => 64 << 20,
            // A command is at most the largest HTTP body, 32 MiB.
            Self::Forward => 33 << 20,
            // Parts of 1 MiB.
            Self::Snapshot => 2 << 20,
            Self::Invite | Self::Http => MAX_HANDSHAKE_BYTES,
        }
    }
}

/// The versions that a build supports: see [`versions`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Support {
    pub(crate) oldest_protocol: u32,
    pub(crate) newest_protocol: u32,
    pub(crate) newest_log: u32,
}

impl Support {
    /// What this build supports.
    pub(crate) fn own() -> Self {
        Self {
            oldest_protocol: versions::OLDEST_PROTOCOL,
            newest_protocol: versions::newest_protocol(),
            newest_log: versions::newest_log(),
        }
    }

    fn protocols(&self) -> (u32, u32) {
        (self.oldest_protocol, self.newest_protocol)
    }

    /// Whether both sides support a common protocol version. They use the newest common version.
    fn overlaps(&self, other: &Self) -> bool {
        self.oldest_protocol <= other.newest_protocol
            && other.oldest_protocol <= self.newest_protocol
    }

    /// Refuses a build from before the previous release, which may speak the same protocol.
    fn expect_recent(&self) -> Result<(), Refusal> {
        let needed = versions::OLDEST_LOG;
        if self.newest_log < needed {
            return Err(Refusal::OldBuild { needed });
        }
        Ok(())
    }
}

/// The dialling side's greeting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(crate) support: Support,
    pub(crate) cluster: ClusterId,
    pub(crate) from: NodeId,
    pub(crate) from_instance: InstanceId,
    pub(crate) to: NodeId,
    /// The data directory that the membership knows for `to`; `None` on the invite lane.
    pub(crate) to_instance: Option<InstanceId>,
    pub(crate) lane: Lane,
}

/// The accepting side's answer: its identity and addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Welcome {
    pub(crate) support: Support,
    pub(crate) id: NodeId,
    pub(crate) node: NodeInfo,
}

/// Why a peer refused a connection. Repeating it does not help until an operator changes something.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    /// Oldest and newest version of both sides.
    #[error(
        "the accepting node speaks versions {} to {} of the raft protocol, the dialling node {} to {}: \
         update the older one",
        accepting.0, accepting.1, dialling.0, dialling.1
    )]
    Protocol {
        accepting: (u32, u32),
        dialling: (u32, u32),
    },
    #[error(
        "the cluster uses log version {needed}, and the refused node is too old for that version: \
         start a newer rkvd there"
    )]
    OldBuild { needed: u32 },
    #[error("it belongs to cluster {0}")]
    OtherCluster(ClusterId),
    #[error("that address belongs to node {0}, not to the expected node")]
    OtherNode(NodeId),
    #[error(
        "the data directory of node {0} is not the one that the cluster knows for that node: a wiped node must \
         come back under a new id"
    )]
    OtherInstance(NodeId),
    #[error(
        "the node at that address belongs to no cluster yet, and waits for an invitation into a cluster"
    )]
    NotInvited,
    #[error("node {0} was removed from the cluster: a removed node can rejoin only under a new id")]
    Retired(NodeId),
    #[error("{0}")]
    Other(String),
}

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("turned away by {addr}: {refusal}")]
    Refused { addr: String, refusal: Refusal },
    #[error("no answer from {addr} within {HANDSHAKE_DEADLINE:?}")]
    Deadline { addr: String },
    #[error("{addr}: {source}")]
    Io { addr: String, source: io::Error },
}

/// A message of a handshake, as one frame.
pub(super) fn greeting(message: &impl Wire) -> Bytes {
    let mut frame = MAGIC.to_vec();
    message.write(&mut frame);
    frame.into()
}

/// Sends the hello and waits for the answer.
pub(crate) async fn greet(
    connection: &mut Connection,
    hello: Hello,
    addr: &str,
) -> Result<Welcome, HandshakeError> {
    let lane = hello.lane;
    let exchange = async {
        connection.send(greeting(&hello)).await?;
        decode_greeting::<Answer>(next_frame(connection).await?)
    };
    let io = |source| HandshakeError::Io {
        addr: addr.to_owned(),
        source,
    };
    let refused = |refusal| HandshakeError::Refused {
        addr: addr.to_owned(),
        refusal,
    };
    match tokio::time::timeout(HANDSHAKE_DEADLINE, exchange).await {
        Err(_) => Err(HandshakeError::Deadline {
            addr: addr.to_owned(),
        }),
        Ok(Err(source)) => Err(io(source)),
        Ok(Ok(Answer(Err(refusal)))) => Err(refused(refusal)),
        Ok(Ok(Answer(Ok(welcome)))) => {
            welcome.support.expect_recent().map_err(refused)?;
            connection.codec_mut().set_max_bytes(lane.max_frame_bytes());
            Ok(welcome)
        }
    }
}

/// The answer to a [`Hello`].
#[derive(Debug)]
pub(crate) struct Answer(pub(crate) Result<Welcome, Refusal>);

/// Reads the first frame of an accepted connection.
pub(crate) async fn first_frame(connection: &mut Connection) -> io::Result<Bytes> {
    let frame = tokio::time::timeout(HELLO_DEADLINE, next_frame(connection)).await;
    frame.map_err(|_| overdue("no handshake", HELLO_DEADLINE))?
}

/// Answers the hello in `frame` with the decision of `decide`.
pub(crate) async fn answer_hello(
    connection: &mut Connection,
    frame: Bytes,
    decide: impl AsyncFnOnce(&Hello) -> Result<Welcome, Refusal>,
) -> io::Result<Result<Hello, Refusal>> {
    let exchange = async {
        let hello: Hello = decode_greeting(frame)?;
        let own = Support::own();
        let decision = if !own.overlaps(&hello.support) {
            Err(Refusal::Protocol {
                accepting: own.protocols(),
                dialling: hello.support.protocols(),
            })
        } else if let Err(refusal) = hello.support.expect_recent() {
            Err(refusal)
        } else {
            decide(&hello).await.map(|welcome| (hello, welcome))
        };
        let (outcome, answer) = match decision {
            Ok((hello, welcome)) => (Ok(hello), Ok(welcome)),
            Err(refusal) => (Err(refusal.clone()), Err(refusal)),
        };
        connection.send(greeting(&Answer(answer))).await?;
        Ok::<_, io::Error>(outcome)
    };
    let outcome = tokio::time::timeout(HANDSHAKE_DEADLINE, exchange)
        .await
        .map_err(|_| overdue("the handshake was not finished", HANDSHAKE_DEADLINE))??;
    if let Ok(hello) = &outcome {
        let max_bytes = hello.lane.max_frame_bytes();
        connection.codec_mut().set_max_bytes(max_bytes);
    }
    Ok(outcome)
}

pub(super) fn decode_greeting<M: Wire>(mut frame: Bytes) -> io::Result<M> {
    if !frame.starts_with(MAGIC) {
        return Err(invalid_data("not an rkv raft connection".to_owned()));
    }
    decode_message(frame.split_off(MAGIC.len()))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;
    use crate::peers::testing::{accept_hello, connections, welcome};

    fn hello(support: Support) -> Hello {
        Hello {
            support,
            cluster: ClusterId([1; 16]),
            from: 1,
            from_instance: InstanceId([2; 16]),
            to: 2,
            to_instance: None,
            lane: Lane::Control,
        }
    }

    /// The outcome for the dialling side, which has this `support`, and for the accepting side.
    async fn meet(
        support: Support,
        decision: Result<Welcome, Refusal>,
    ) -> (Result<Welcome, HandshakeError>, Result<Hello, Refusal>) {
        let (mut dialler, mut acceptor) = connections().await;
        let greeted = greet(&mut dialler, hello(support), "peer");
        let (greeted, received) = tokio::join!(greeted, accept_hello(&mut acceptor, decision));
        (greeted, received.unwrap())
    }

    #[tokio::test]
    async fn both_sides_learn_the_identity_of_the_other() {
        let mut welcome = welcome();
        (welcome.node.raft_addr, welcome.node.http_addr) = ("a:1".to_owned(), "a:2".to_owned());
        let (greeted, received) = meet(Support::own(), Ok(welcome.clone())).await;
        assert_eq!(greeted.unwrap(), welcome);
        assert_eq!(received, Ok(hello(Support::own())));
    }

    #[tokio::test]
    async fn a_refusal_reaches_the_dialler_with_its_reason() {
        let (greeted, received) = meet(Support::own(), Err(Refusal::OtherNode(7))).await;
        let error = greeted.unwrap_err().to_string();
        assert_eq!(
            error,
            "turned away by peer: that address belongs to node 7, not to the expected node"
        );
        assert_eq!(received, Err(Refusal::OtherNode(7)));
    }

    #[test]
    fn builds_work_together_if_their_protocol_versions_overlap() {
        let support = |oldest_protocol, newest_protocol| Support {
            oldest_protocol,
            newest_protocol,
            newest_log: 1,
        };
        for (one, other, expected) in [
            (support(1, 1), support(1, 2), true),
            (support(1, 2), support(2, 3), true),
            (support(1, 1), support(2, 3), false),
        ] {
            assert_eq!(one.overlaps(&other), expected);
            assert_eq!(other.overlaps(&one), expected);
        }
    }

    #[tokio::test]
    async fn a_build_that_is_too_new_is_refused_with_the_supported_versions() {
        let mut new = Support::own();
        (new.oldest_protocol, new.newest_protocol) = (98, 99);
        let (greeted, received) = meet(new, Ok(welcome())).await;
        let refusal = Refusal::Protocol {
            accepting: (versions::OLDEST_PROTOCOL, versions::newest_protocol()),
            dialling: (98, 99),
        };
        assert_eq!(received, Err(refusal.clone()));
        let error = greeted.unwrap_err().to_string();
        assert!(error.contains(&refusal.to_string()), "{error}");
    }

    #[tokio::test]
    async fn a_build_from_before_the_previous_release_is_refused_in_both_directions() {
        let needed = versions::OLDEST_LOG;
        let old = Support {
            newest_log: needed - 1,
            ..Support::own()
        };
        for (dialling, accepting) in [(old, Support::own()), (Support::own(), old)] {
            let mut welcome = welcome();
            welcome.support = accepting;
            let (greeted, _) = meet(dialling, Ok(welcome)).await;
            let Err(HandshakeError::Refused { refusal, .. }) = greeted else {
                panic!("{greeted:?}")
            };
            assert_eq!(refusal, Refusal::OldBuild { needed });
        }
    }

    #[tokio::test]
    async fn a_partial_hello_or_a_foreign_protocol_gives_an_io_error() {
        for (sent, kind) in [
            ("\0\0\0\x3crk", io::ErrorKind::TimedOut),
            ("\0\0\0\x0eGET / HTTP/1.1", io::ErrorKind::InvalidData),
        ] {
            let (mut dialler, mut acceptor) = connections().await;
            dialler.get_mut().write_all(sent.as_bytes()).await.unwrap();
            let received = accept_hello(&mut acceptor, Ok(welcome())).await;
            assert_eq!(received.unwrap_err().kind(), kind);
        }
    }
}
