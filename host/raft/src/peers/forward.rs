//! The forward lane: a follower sends commands of its clients to the leader.
//!
//! A command is sent at most once. Without a connection nothing was sent, and the client may go to the
//! leader itself. Once a command was sent, only the leader's answer tells its outcome; if there is none, the
//! outcome is unknown.

use std::io;
use std::mem::MaybeUninit;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use super::dial::{DialError, Target, dial};
use super::frame::{Connection, decode_message, send};
use super::handshake::Lane;
use crate::base::{ClientCommand, Local, ProposeError};
use rkv_net::stream::{NetStream, socket};

/// The most commands of one state machine in flight to the leader, each on its own connection. This
/// is half the number of connections that a node built from commit bfa9e47 accepts from a member.
const MAX_IN_FLIGHT: usize = 64;

/// Connections for the commands of all state machines. Three machines can be stuck without delaying a fourth.
pub(crate) const MAX_CONNECTIONS: usize = 4 * MAX_IN_FLIGHT;

/// Bytes of the commands in flight to the leader. A command is at most half as large.
const MAX_BYTES_IN_FLIGHT: usize = 64 << 20;

/// The leader's answer to a [`ClientCommand`].
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ForwardedOutcome(pub(crate) Result<Bytes, ProposeError>);

/// Why a command was not sent to the leader.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotSent {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("no connection before the timeout of the request")]
    Timeout,
}

/// Sends the commands of one state machine to the leader.
#[derive(Debug)]
pub(crate) struct Forwarder {
    local: Arc<Local>,
    pool: Arc<ForwardPool>,
    in_flight: Semaphore,
    bytes_in_flight: Semaphore,
}

/// The connections to the leader. State machines share them, because the leader limits the
/// connections per node.
#[derive(Debug)]
pub(crate) struct ForwardPool {
    in_use: Semaphore,
    idle: Mutex<IdleConnections>,
}

impl Default for ForwardPool {
    fn default() -> Self {
        Self {
            in_use: Semaphore::new(MAX_CONNECTIONS),
            idle: Mutex::default(),
        }
    }
}

#[derive(Debug, Default)]
struct IdleConnections {
    leader: Option<Target>,
    connections: Vec<Connection<NetStream>>,
}

impl Forwarder {
    pub(crate) fn new(local: Arc<Local>, pool: Arc<ForwardPool>) -> Self {
        Self {
            local,
            pool,
            in_flight: Semaphore::new(MAX_IN_FLIGHT),
            bytes_in_flight: Semaphore::new(MAX_BYTES_IN_FLIGHT),
        }
    }

    /// Sends a command to the leader and returns its outcome there.
    pub(crate) async fn forward(
        &self,
        leader: &Target,
        mut command: ClientCommand,
    ) -> Result<Result<Bytes, ProposeError>, NotSent> {
        let until = Instant::now() + command.timeout();
        let bytes = command.bytes.len().min(MAX_BYTES_IN_FLIGHT) as u32;
        let permits = async {
            let command = self.in_flight.acquire().await;
            let bytes = self.bytes_in_flight.acquire_many(bytes).await;
            // Acquire the shared permit last, so that commands waiting for their own machine's
            // limits do not block other machines.
            (command, bytes, self.pool.in_use.acquire().await)
        };
        // With less time left, the command would end with an unknown outcome instead of a refusal that is safe to retry.
        let Ok(_permits) = timeout_at(until - command.timeout() / 4, permits).await else {
            let limit = MAX_IN_FLIGHT;
            return Ok(Err(ProposeError::Overloaded { limit }));
        };
        // Skip connections that are about to be closed for their certificate: a command in flight
        // would have an unknown outcome.
        let is_lasting = |it: &Connection<NetStream>| !self.local.tls.is_outdated(it.get_ref());
        let mut connection = match self.pool.idle_connection(leader).filter(is_lasting) {
            Some(connection) => connection,
            None => {
                let dialled = timeout_at(until, dial(&self.local, leader, Lane::Forward)).await;
                dialled.map_err(|_| NotSent::Timeout)??.0
            }
        };
        command.set_timeout(until.saturating_duration_since(Instant::now()));
        let unknown = |reason: String| {
            let id = leader.id;
            ProposeError::Unknown(format!("the command was sent to node {id}: {reason}"))
        };
        match timeout_at(until, exchange(&mut connection, &command)).await {
            Ok(Ok(ForwardedOutcome(outcome))) => {
                self.pool.keep(leader, connection);
                Ok(outcome)
            }
            Ok(Err(error)) => Ok(Err(unknown(error.to_string()))),
            Err(_) => Ok(Err(unknown("no answer in time".to_owned()))),
        }
    }
}

impl ForwardPool {
    /// A connection to this leader that is still open.
    fn idle_connection(&self, leader: &Target) -> Option<Connection<NetStream>> {
        let mut idle = self.idle.lock();
        if idle.leader.as_ref() != Some(leader) {
            idle.connections.clear();
            idle.leader = Some(leader.clone());
        }
        while let Some(connection) = idle.connections.pop() {
            if is_open(socket(connection.get_ref())) {
                return Some(connection);
            }
        }
        None
    }

    fn keep(&self, leader: &Target, connection: Connection<NetStream>) {
        let mut idle = self.idle.lock();
        if idle.leader.as_ref() == Some(leader) {
            idle.connections.push(connection);
        }
    }
}

/// Whether the peer has not closed the connection, as far as the kernel knows. A command that is sent over
/// a closed connection would have an unknown outcome.
fn is_open(stream: &TcpStream) -> bool {
    let peeked = SockRef::from(stream).peek(&mut [MaybeUninit::uninit()]);
    peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

async fn exchange(
    connection: &mut Connection<NetStream>,
    command: &ClientCommand,
) -> io::Result<ForwardedOutcome> {
    send(connection, command).await?;
    let frame = connection.next().await;
    decode_message(frame.ok_or(io::ErrorKind::UnexpectedEof)??)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;
    use tokio::net::TcpListener;

    use super::super::frame;
    use super::super::handshake::{Support, Welcome, receive};
    use super::*;
    use rkv_types::NodeInfo;

    /// A leader that is scripted by the test.
    struct Leader(TcpListener);

    impl Leader {
        async fn start() -> (Self, Target) {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let addr = listener.local_addr().unwrap().to_string();
            let target = Target {
                id: 2,
                addr,
                ..Target::default()
            };
            (Self(listener), target)
        }

        async fn accept(&self) -> Connection<TcpStream> {
            let (stream, _) = self.0.accept().await.unwrap();
            let mut connection = frame::connection(stream);
            let welcome = Welcome {
                support: Support::own(),
                id: 2,
                node: NodeInfo::default(),
            };
            let hello = receive(&mut connection, async |_| Ok(welcome)).await;
            assert_eq!(hello.unwrap().unwrap().lane, Lane::Forward);
            connection
        }
    }

    async fn read(connection: &mut Connection<TcpStream>) -> ClientCommand {
        decode_message(connection.next().await.unwrap().unwrap()).unwrap()
    }

    async fn answer(connection: &mut Connection<TcpStream>, outcome: Result<Bytes, ProposeError>) {
        let outcome = ForwardedOutcome(outcome);
        send(connection, &outcome).await.unwrap();
    }

    fn command(text: &'static str, timeout: Duration) -> ClientCommand {
        let mut command = ClientCommand {
            bytes: Bytes::from_static(text.as_bytes()),
            ..ClientCommand::default()
        };
        command.set_timeout(timeout);
        command
    }

    const LONG: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn the_outcome_is_that_of_the_leader_and_the_connection_is_reused() {
        let dir = tempfile::tempdir().unwrap();
        let forwarder = Forwarder::new(Arc::new(Local::for_test(dir.path())), Arc::default());
        let (leader, target) = Leader::start().await;
        let outcomes = [Ok(Bytes::from_static(b"done")), Err(ProposeError::NoLeader)];
        let serve = async {
            let mut connection = leader.accept().await;
            for outcome in outcomes.clone() {
                let received = read(&mut connection).await;
                assert_eq!(received.bytes, "a");
                assert!(received.timeout() <= LONG);
                answer(&mut connection, outcome).await;
            }
        };
        let forward = async {
            for outcome in &outcomes {
                let forwarded = forwarder.forward(&target, command("a", LONG)).await;
                assert_eq!(forwarded.unwrap(), *outcome);
            }
        };
        tokio::join!(serve, forward);
    }

    #[tokio::test]
    async fn without_an_answer_the_outcome_is_unknown_and_the_command_is_not_repeated() {
        let dir = tempfile::tempdir().unwrap();
        let forwarder = Forwarder::new(Arc::new(Local::for_test(dir.path())), Arc::default());
        let (leader, target) = Leader::start().await;
        let serve = async {
            let mut connection = leader.accept().await;
            read(&mut connection).await;
            drop(connection);
            let mut connection = leader.accept().await;
            read(&mut connection).await;
            connection
        };
        let forward = async {
            for timeout in [LONG, Duration::from_millis(100)] {
                let forwarded = forwarder.forward(&target, command("a", timeout)).await;
                let outcome = forwarded.unwrap();
                assert!(
                    matches!(outcome, Err(ProposeError::Unknown(_))),
                    "{outcome:?}"
                );
            }
        };
        let (_connection, ()) = tokio::join!(serve, forward);
        assert!(
            leader.0.accept().now_or_never().is_none(),
            "it was repeated"
        );
    }

    #[tokio::test]
    async fn a_connection_that_the_leader_has_closed_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        let forwarder = Forwarder::new(Arc::new(Local::for_test(dir.path())), Arc::default());
        let (leader, target) = Leader::start().await;
        for _ in 0..2 {
            let serve = async {
                let mut connection = leader.accept().await;
                read(&mut connection).await;
                answer(&mut connection, Ok(Bytes::new())).await;
            };
            let forward = forwarder.forward(&target, command("a", LONG));
            let ((), forwarded) = tokio::join!(serve, forward);
            assert_eq!(forwarded.unwrap(), Ok(Bytes::new()));
        }
    }

    #[tokio::test]
    async fn nothing_is_sent_to_a_leader_that_is_down_or_does_not_know_the_lane() {
        let dir = tempfile::tempdir().unwrap();
        let forwarder = Forwarder::new(Arc::new(Local::for_test(dir.path())), Arc::default());
        let (leader, target) = Leader::start().await;
        // An older build closes the connection when it cannot read the hello.
        let refuse = async { drop(leader.0.accept().await.unwrap()) };
        let forward = forwarder.forward(&target, command("a", LONG));
        let ((), forwarded) = tokio::join!(refuse, forward);
        assert!(matches!(forwarded, Err(NotSent::Dial(_))), "{forwarded:?}");
        drop(leader);
        let forwarded = forwarder.forward(&target, command("a", LONG)).await;
        assert!(matches!(forwarded, Err(NotSent::Dial(_))), "{forwarded:?}");
    }
}
