//! The forward lane: a follower sends commands of its clients to the leader.
//!
//! A command is sent at most once. Without a connection nothing was sent, and the client may go to the
//! leader itself. Once a command was sent, only the leader's answer tells its outcome; if there is none, the
//! outcome is unknown.
//!
//! The commands of all state machines share one connection, so that commands that arrive together need one write. A
//! command has a connection to itself if it is large.

mod link;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use super::dial::Target;
use super::frame::{Connection, queue};
use super::message::Envelope;
use crate::base::{ClientCommand, Local, ProposeError};
use link::{Endpoint, Failure, Link, Sharing, Ticket};
use rkv_net::tasks::Tasks;
use rkv_wire::Wire;

/// The most commands of one state machine in flight on the shared connection.
const MAX_SHARING_OF_MACHINE: usize = 256;

/// The same for all state machines. Three machines can be stuck without delaying a fourth.
pub(crate) const MAX_SHARING: usize = 4 * MAX_SHARING_OF_MACHINE;

/// The most commands of one state machine in flight on connections of their own.
const MAX_CONNECTIONS_OF_MACHINE: usize = 64;

/// The same for all state machines.
pub(crate) const MAX_CONNECTIONS: usize = 4 * MAX_CONNECTIONS_OF_MACHINE;

/// A larger command would delay the commands behind it on the shared connection.
pub(crate) const MAX_SHARING_BYTES: usize = 64 << 10;

/// Bytes of the commands of one state machine in flight to the leader. A command is at most half as large.
const MAX_BYTES_IN_FLIGHT: usize = 64 << 20;

/// How many connections may pass a command back unsent. All idle connections can be outdated at once.
const MAX_ATTEMPTS: usize = MAX_CONNECTIONS + 2;

/// Marks the id of an answer that has only a part of a response. The answer with the plain id has the last part. Only the
/// response to a batch is split, because a node of 0.4.0 would ignore the parts.
pub(crate) const PART: u64 = 1 << 63;

/// The module's response to a command, or why there is none.
pub(crate) type Outcome = Result<Bytes, ProposeError>;

/// The leader's answer to a [`ClientCommand`].
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ForwardedOutcome(pub(crate) Outcome);

/// Adds a command or an outcome to the write buffer: see [`queue`].
pub(crate) fn write_with_id(
    connection: &mut Connection,
    id: u64,
    message: impl Wire,
) -> io::Result<()> {
    queue(connection, &Envelope { id, message })
}

/// Why a command was not sent to the leader.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotSent {
    #[error("{0}")]
    Dial(String),
    #[error("no connection before the timeout of the request")]
    Timeout,
    #[error("the connection takes no more commands")]
    Retired,
    #[error("another node leads")]
    Replaced,
}

/// Sends the commands of one state machine to the leader.
#[derive(Debug)]
pub(crate) struct Forwarder {
    local: Arc<Local>,
    tasks: Tasks,
    pool: Arc<ForwardPool>,
    limits: Limits,
    bytes_in_flight: Arc<Semaphore>,
}

/// The connections to the leader. State machines share them, because the leader limits the
/// connections per node.
#[derive(Debug)]
pub(crate) struct ForwardPool {
    limits: Limits,
    route: Mutex<Option<Arc<Route>>>,
}

impl Default for ForwardPool {
    fn default() -> Self {
        Self {
            limits: Limits::new(MAX_SHARING, MAX_CONNECTIONS),
            route: Mutex::default(),
        }
    }
}

impl ForwardPool {
    /// Whether a command is in flight.
    pub(crate) fn is_in_use(&self) -> bool {
        let Limits { shared, exclusive } = &self.limits;
        shared.available_permits() < MAX_SHARING || exclusive.available_permits() < MAX_CONNECTIONS
    }
}

/// Permits for commands in flight.
#[derive(Debug)]
struct Limits {
    shared: Arc<Semaphore>,
    exclusive: Arc<Semaphore>,
}

impl Limits {
    fn new(shared: usize, exclusive: usize) -> Self {
        Self {
            shared: Arc::new(Semaphore::new(shared)),
            exclusive: Arc::new(Semaphore::new(exclusive)),
        }
    }

    async fn acquire(&self, sharing: Sharing) -> Option<OwnedSemaphorePermit> {
        let permits = match sharing {
            Sharing::Shared => &self.shared,
            Sharing::Exclusive => &self.exclusive,
        };
        Arc::clone(permits).acquire_owned().await.ok()
    }
}

/// The connections to one leader. When the route is dropped, they close as soon as their commands are answered.
#[derive(Debug)]
struct Route {
    endpoint: Arc<Endpoint>,
    shared: Mutex<Option<Link>>,
    idle: Mutex<Vec<Link>>,
}

impl Route {
    fn link(&self, sharing: Sharing, tasks: &Tasks) -> Link {
        let start = || Link::start(Arc::clone(&self.endpoint), sharing, tasks);
        match sharing {
            Sharing::Shared => {
                let mut shared = self.shared.lock();
                let link = shared.take().filter(Link::is_open).unwrap_or_else(start);
                shared.insert(link).clone()
            }
            Sharing::Exclusive => {
                let mut idle = self.idle.lock();
                idle.retain(Link::is_open);
                idle.pop().unwrap_or_else(start)
            }
        }
    }
}

impl Forwarder {
    pub(crate) fn new(local: Arc<Local>, tasks: Tasks, pool: Arc<ForwardPool>) -> Self {
        Self {
            local,
            tasks,
            pool,
            limits: Limits::new(MAX_SHARING_OF_MACHINE, MAX_CONNECTIONS_OF_MACHINE),
            bytes_in_flight: Arc::new(Semaphore::new(MAX_BYTES_IN_FLIGHT)),
        }
    }

    /// Sends a command to the leader and returns its outcome there. A command that is still unsent when `replaced` ends is
    /// withdrawn.
    pub(crate) async fn forward<F: Future<Output = ()>>(
        &self,
        leader: &Target,
        command: &ClientCommand,
        replaced: impl Fn() -> F,
    ) -> Result<Outcome, NotSent> {
        let until = Instant::now() + command.timeout();
        let route = self.route(leader);
        for _ in 0..MAX_ATTEMPTS {
            match self.attempt(&route, command, until, replaced()).await {
                Ok(outcome) => return Ok(outcome),
                Err(Failure::NotSent(NotSent::Retired)) => {}
                Err(Failure::NotSent(reason)) => return Err(reason),
                Err(Failure::Unanswered(reason)) => {
                    let reason = format!("the command was sent to node {}: {reason}", leader.id);
                    return Ok(Err(ProposeError::Unknown(reason)));
                }
            }
        }
        Err(NotSent::Retired)
    }

    fn route(&self, leader: &Target) -> Arc<Route> {
        let mut current = self.pool.route.lock();
        let route = current.take().filter(|old| old.endpoint.leader == *leader);
        let route = route.unwrap_or_else(|| {
            Arc::new(Route {
                endpoint: Arc::new(Endpoint::new(Arc::clone(&self.local), leader.clone())),
                shared: Mutex::default(),
                idle: Mutex::default(),
            })
        });
        *current = Some(Arc::clone(&route));
        route
    }

    /// Passes a command to one connection.
    async fn attempt(
        &self,
        route: &Route,
        command: &ClientCommand,
        until: Instant,
        replaced: impl Future<Output = ()>,
    ) -> Result<Outcome, Failure> {
        let bytes = command.size().min(MAX_BYTES_IN_FLIGHT);
        let (sharing, limit) = if bytes <= MAX_SHARING_BYTES {
            (Sharing::Shared, MAX_SHARING_OF_MACHINE)
        } else {
            (Sharing::Exclusive, MAX_CONNECTIONS_OF_MACHINE)
        };
        let permits = async {
            let of_machine = self.limits.acquire(sharing).await?;
            let bytes = Arc::clone(&self.bytes_in_flight).acquire_many_owned(bytes as u32);
            let bytes = bytes.await.ok()?;
            // Acquire the pool's permit last, so that commands waiting for their own machine's
            // limits do not block other machines.
            Some([of_machine, bytes, self.pool.limits.acquire(sharing).await?])
        };
        // With less time left, the command would end with an unknown outcome instead of a refusal that is safe to retry.
        let Ok(Some(permits)) = timeout_at(until - command.timeout() / 4, permits).await else {
            return Ok(Err(ProposeError::Overloaded { limit }));
        };
        let ticket = Ticket::new(until, permits);
        let link = route.link(sharing, &self.tasks);
        let outcome = link.send(command.clone(), &ticket, replaced).await?;
        // The ticket is still held, so no other command opens a connection beyond the limit meanwhile.
        if sharing == Sharing::Exclusive {
            route.idle.lock().push(link);
        }
        Ok(outcome)
    }
}
