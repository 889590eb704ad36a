//! The messages of the handshake.

use bytes::Bytes;
use prost::{Message, Oneof};

use crate::peers::handshake::{Answer, Hello, Lane, Refusal, Support, Welcome};
use rkv_types::{ClusterId, InstanceId, NodeInfo};
use rkv_wire::schema::Nothing;
use rkv_wire::{Wire, WireError, array, impl_wire};

impl_wire! {
    Hello as HelloMessage;
    Answer as AnswerMessage;
}

#[derive(Clone, PartialEq, Message)]
struct HelloMessage {
    #[prost(uint32, tag = "1")]
    oldest_protocol: u32,
    #[prost(uint32, tag = "2")]
    newest_protocol: u32,
    #[prost(uint32, tag = "3")]
    newest_log: u32,
    #[prost(bytes = "bytes", tag = "4")]
    cluster: Bytes,
    #[prost(uint64, tag = "5")]
    from: u64,
    #[prost(bytes = "bytes", tag = "6")]
    from_instance: Bytes,
    #[prost(uint64, tag = "7")]
    to: u64,
    #[prost(bytes = "bytes", optional, tag = "8")]
    to_instance: Option<Bytes>,
    /// A [`Lane`].
    #[prost(int32, tag = "9")]
    lane: i32,
}

#[derive(Clone, PartialEq, Message)]
struct AnswerMessage {
    #[prost(uint32, tag = "1")]
    oldest_protocol: u32,
    #[prost(uint32, tag = "2")]
    newest_protocol: u32,
    #[prost(uint32, tag = "3")]
    newest_log: u32,
    #[prost(uint64, tag = "4")]
    id: u64,
    /// A [`rkv_wire::schema::Node`]. Missing from a refusal.
    #[prost(bytes = "bytes", optional, tag = "5")]
    node: Option<Bytes>,
    #[prost(message, optional, tag = "6")]
    refusal: Option<RefusalMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct RefusalMessage {
    /// The reason as text, for a node that does not know this kind of `reason`.
    #[prost(string, tag = "1")]
    text: String,
    #[prost(oneof = "Reason", tags = "2, 3, 4, 5, 6, 7, 8")]
    reason: Option<Reason>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Reason {
    #[prost(message, tag = "2")]
    Protocol(ProtocolMessage),
    #[prost(uint32, tag = "3")]
    OldBuild(u32),
    #[prost(bytes = "bytes", tag = "4")]
    OtherCluster(Bytes),
    #[prost(uint64, tag = "5")]
    OtherNode(u64),
    #[prost(uint64, tag = "6")]
    OtherInstance(u64),
    #[prost(message, tag = "7")]
    NotInvited(Nothing),
    #[prost(uint64, tag = "8")]
    Retired(u64),
}

/// The versions of the dialling side; the answer has those of the accepting side.
#[derive(Clone, Copy, PartialEq, Message)]
struct ProtocolMessage {
    #[prost(uint32, tag = "1")]
    oldest: u32,
    #[prost(uint32, tag = "2")]
    newest: u32,
}

impl From<&Hello> for HelloMessage {
    fn from(hello: &Hello) -> Self {
        let to_instance = hello.to_instance.as_ref();
        Self {
            oldest_protocol: hello.support.oldest_protocol,
            newest_protocol: hello.support.newest_protocol,
            newest_log: hello.support.newest_log,
            cluster: Bytes::copy_from_slice(&hello.cluster.0),
            from: hello.from,
            from_instance: Bytes::copy_from_slice(&hello.from_instance.0),
            to: hello.to,
            to_instance: to_instance.map(|instance| Bytes::copy_from_slice(&instance.0)),
            lane: hello.lane.into(),
        }
    }
}

impl TryFrom<HelloMessage> for Hello {
    type Error = WireError;

    fn try_from(message: HelloMessage) -> Result<Self, WireError> {
        let instance = |bytes: &[u8]| array(bytes, "an instance id").map(InstanceId);
        Ok(Self {
            support: Support {
                oldest_protocol: message.oldest_protocol,
                newest_protocol: message.newest_protocol,
                newest_log: message.newest_log,
            },
            cluster: ClusterId(array(&message.cluster, "a cluster id")?),
            from: message.from,
            from_instance: instance(&message.from_instance)?,
            to: message.to,
            to_instance: message.to_instance.as_deref().map(instance).transpose()?,
            lane: Lane::try_from(message.lane).map_err(|_| WireError::UnknownKind("a lane"))?,
        })
    }
}

impl From<&Answer> for AnswerMessage {
    fn from(answer: &Answer) -> Self {
        match &answer.0 {
            Ok(welcome) => Self {
                oldest_protocol: welcome.support.oldest_protocol,
                newest_protocol: welcome.support.newest_protocol,
                newest_log: welcome.support.newest_log,
                id: welcome.id,
                node: Some(welcome.node.to_wire().into()),
                refusal: None,
            },
            Err(refusal) => {
                let own = Support::own();
                let (oldest_protocol, newest_protocol) = match refusal {
                    Refusal::Protocol { accepting, .. } => *accepting,
                    _ => (own.oldest_protocol, own.newest_protocol),
                };
                Self {
                    oldest_protocol,
                    newest_protocol,
                    newest_log: own.newest_log,
                    refusal: Some(refusal.into()),
                    ..Self::default()
                }
            }
        }
    }
}

impl TryFrom<AnswerMessage> for Answer {
    type Error = WireError;

    fn try_from(message: AnswerMessage) -> Result<Self, WireError> {
        if let Some(refusal) = message.refusal {
            let Some(reason) = refusal.reason else {
                return Ok(Self(Err(Refusal::Other(refusal.text))));
            };
            return Ok(Self(Err(match reason {
                Reason::Protocol(dialling) => Refusal::Protocol {
                    accepting: (message.oldest_protocol, message.newest_protocol),
                    dialling: (dialling.oldest, dialling.newest),
                },
                Reason::OldBuild(needed) => Refusal::OldBuild { needed },
                Reason::OtherCluster(id) => {
                    Refusal::OtherCluster(ClusterId(array(&id, "a cluster id")?))
                }
                Reason::OtherNode(id) => Refusal::OtherNode(id),
                Reason::OtherInstance(id) => Refusal::OtherInstance(id),
                Reason::NotInvited(Nothing {}) => Refusal::NotInvited,
                Reason::Retired(id) => Refusal::Retired(id),
            })));
        }
        Ok(Self(Ok(Welcome {
            support: Support {
                oldest_protocol: message.oldest_protocol,
                newest_protocol: message.newest_protocol,
                newest_log: message.newest_log,
            },
            id: message.id,
            node: NodeInfo::read(message.node.ok_or(WireError::Missing("a node"))?)?,
        })))
    }
}

impl From<&Refusal> for RefusalMessage {
    fn from(refusal: &Refusal) -> Self {
        let reason = match refusal {
            Refusal::Protocol { dialling, .. } => Some(Reason::Protocol(ProtocolMessage {
                oldest: dialling.0,
                newest: dialling.1,
            })),
            Refusal::OldBuild { needed } => Some(Reason::OldBuild(*needed)),
            Refusal::OtherCluster(id) => Some(Reason::OtherCluster(Bytes::copy_from_slice(&id.0))),
            Refusal::OtherNode(id) => Some(Reason::OtherNode(*id)),
            Refusal::OtherInstance(id) => Some(Reason::OtherInstance(*id)),
            Refusal::NotInvited => Some(Reason::NotInvited(Nothing {})),
            Refusal::Retired(id) => Some(Reason::Retired(*id)),
            Refusal::Other(_) => None,
        };
        Self {
            text: refusal.to_string(),
            reason,
        }
    }
}
