//! A client's command, in the form that is passed from the HTTP or gRPC handler to the leader.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use rkv_auth::Change;

/// A command for a state machine, and how to carry it out. Followers send it to the leader as it is.
///
/// The handlers of HTTP and gRPC set the request id, the idempotency key and the timeout. `server::kv` sets the other
/// fields.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct ClientCommand {
    /// The command, in the module's own encoding.
    #[prost(bytes = "bytes", tag = "1")]
    pub bytes: Bytes,
    /// How much longer the client waits. 0 means the node's request timeout, which is also the
    /// upper limit.
    #[prost(uint64, tag = "2")]
    pub timeout_ms: u64,
    /// Names the request in the logs of the nodes. Printable ASCII.
    #[prost(string, optional, tag = "3")]
    pub request_id: Option<String>,
    /// Whether the client chose the id. Such ids are stored in the log entry, so that every node can log them; others are
    /// only logged by the nodes that handle the request.
    #[prost(bool, tag = "4")]
    pub is_id_from_client: bool,
    /// The protocol that the module must speak, if the host has encoded the command.
    #[prost(string, optional, tag = "5")]
    pub protocol: Option<String>,
    /// Lets the client retry the command without applying it twice.
    #[prost(string, optional, tag = "6")]
    pub idempotency_key: Option<String>,
    /// Whether the command cannot grow the state. Other commands are refused when the machine or
    /// the disks are nearly full.
    #[prost(bool, tag = "7")]
    pub is_small: bool,
    /// The user who sent the command, if authentication is on.
    #[prost(string, optional, tag = "8")]
    pub caller: Option<String>,
    /// The revision of users and roles at which the rights of the caller were checked. 0 if nothing had to be checked.
    #[prost(uint64, tag = "9")]
    pub auth_revision: u64,
    /// A change of users, roles or tokens. If set, there is no command for a module. Boxed, because it is large and rare.
    #[prost(message, optional, boxed, tag = "10")]
    pub change: Option<Box<Change>>,
    /// The state machine, if it is not the main one. [`Commands`](crate::Commands) sets it.
    #[prost(string, optional, tag = "11")]
    pub machine: Option<String>,
    /// The digest of the named token that the caller authenticated with. The leader looks the token
    /// up again, because `auth_revision` does not change when a token is removed.
    #[prost(string, optional, tag = "12")]
    pub token: Option<String>,
    /// Whether the command renews leases, which would expire if it queued for room on the disks.
    #[prost(bool, tag = "13")]
    pub is_renewal: bool,
    /// The commands of a batch, in their order. If there are any, this message only carries them to the leader.
    #[prost(message, repeated, tag = "14")]
    pub batch: Vec<ClientCommand>,
}

impl ClientCommand {
    /// How long the client waits, at most `limit`. A client that has set no timeout waits for `limit`.
    pub fn timeout_within(&self, limit: Duration) -> Duration {
        match self.timeout_ms {
            0 => limit,
            _ => self.timeout().min(limit),
        }
    }

    /// The bytes of the command, or of all commands of a batch.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len() + self.batch.iter().map(Self::size).sum::<usize>()
    }

    /// How long the client still waits.
    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms)
    }

    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
    }
}

// Implemented by hand, to keep client data out of the logs.
impl fmt::Debug for ClientCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientCommand")
            .field("bytes", &self.bytes.len())
            .field("protocol", &self.protocol)
            .field("request_id", &self.request_id)
            .field("timeout_ms", &self.timeout_ms)
            .finish()
    }
}
