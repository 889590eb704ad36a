//! Commands, queries and events of a machine, in its module's own encoding.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rkv_raft::{ClientCommand, Consensus, EventId, EventReader, KeyRange, RaftMachine};
use rkv_types::config::RequestLimits;
use tokio::sync::OwnedSemaphorePermit;

use super::live::Room;
use super::{Consistency, Error, Grant, Results, Watched, wait_for_module};
use crate::access::{Caller, Part, Refused};
use crate::audit::{self, Notes};
use crate::request::Listeners;

/// The entry point for calls to machines.
#[derive(Debug)]
pub(crate) struct Service {
    consensus: Arc<Consensus>,
    /// How long a call waits for its machine to load.
    timeout: Duration,
    listeners: Listeners,
    live: Arc<Room>,
}

impl Service {
    pub(crate) fn new(
        consensus: Arc<Consensus>,
        limits: &RequestLimits,
        listeners: Listeners,
    ) -> Self {
        Self {
            consensus,
            timeout: limits.request_timeout,
            live: Arc::new(Room::new(listeners.clone(), limits.max_answer_bytes)),
            listeners,
        }
    }

    /// Checks that the caller may use `part` of the machine.
    pub(crate) async fn authorize<'a>(
        &self,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
        part: Part<'a>,
    ) -> Result<Grant<'a>, Refused> {
        Grant::new(&self.consensus, caller, machine, part).await
    }

    /// Applies a raw command. Only root may declare that the command cannot grow the state, because the host cannot
    /// check that.
    pub(crate) async fn apply(
        &self,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
        bytes: Bytes,
        client: ClientCommand,
    ) -> Result<Bytes, Error> {
        if bytes.is_empty() {
            return Err(Error::EmptyCommand);
        }
        // Also audit a command that fails before it is proposed.
        audit::note(Notes::log);
        wait_for_module(machine, self.timeout).await?;
        let part = if client.is_small {
            Part::Operator
        } else {
            Part::All
        };
        let grant = self.authorize(caller, machine, part).await?;
        grant.apply(bytes, client).await
    }

    /// Answers a raw query.
    pub(crate) async fn query(
        &self,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
        query: Bytes,
        consistency: Consistency,
    ) -> Result<Bytes, Error> {
        wait_for_module(machine, self.timeout).await?;
        let grant = self.authorize(caller, machine, Part::All).await?;
        grant.query(query, consistency).await
    }

    /// Starts a live query of a service. Without a query, follows all changes of the service.
    /// The right is checked for each result.
    pub(crate) async fn watch(
        &self,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
        query: Option<Watched>,
    ) -> Result<Results, Error> {
        Results::start((&self.consensus, &self.live), caller, machine, query).await
    }

    /// Subscribes to the machine's events after the id `after`. Keep the permit while the client listens, and call
    /// [`Grant::expect_valid`] before sending each event.
    pub(crate) async fn listen(
        &self,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
        range: KeyRange,
        after: Option<EventId>,
    ) -> Result<(EventReader, OwnedSemaphorePermit, Grant<'static>), Error> {
        machine.wait_loaded().await?;
        let grant = self.authorize(caller, machine, Part::All).await?;
        let permit = self.listeners.admit()?;
        let reader = machine.handle.events().read(after, range)?;
        Ok((reader, permit, grant))
    }
}
