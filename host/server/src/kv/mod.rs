//! Reads and writes of the state machine, whatever protocol they came by.
//!
//! [`Service`] checks and sends commands and queries; `keys`, `leases` and `changes` add the calls of the
//! key-value store, for modules that speak [`PROTOCOL`].

mod browse;
mod calls;
mod changes;
mod error;
mod gather;
mod guard;
mod keys;
mod leases;
mod live;
mod parts;
mod range;
mod rights;
mod scans;
mod sizes;
mod versions;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rkv_kv_api::{Answer, Command, Message, PROTOCOL, Query, Reply, answer, command, query};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::access::{Caller, Refused};
use crate::audit::{self, Audit};
use rights::Rights;
use rkv_raft::{ClientCommand, Consensus, MachineHandle, ReadError, Reads};
use rkv_types::config::RequestLimits;

pub(crate) use browse::{Needle, Within};
pub(crate) use calls::Part;
pub(crate) use changes::Watch;
pub(crate) use error::Error;
pub(crate) use keys::{Found, Known, Precondition};
use leases::KeepAlives;
use live::LiveChanges;
pub(crate) use live::{Progress, Revision};
use parts::Divisible;
pub(crate) use range::{Page, Range};
use scans::Scans;

/// The pause before a read is repeated that found no leader.
const ELECTION_PAUSE: Duration = Duration::from_millis(50);

/// What a read may miss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Consistency {
    /// Nothing: it reflects every write that was acknowledged before it.
    Linearizable,
    /// As [`Linearizable`](Self::Linearizable). While there is no leader, waits for one up to this long.
    LinearizableWithin(Duration),
    /// What this node has not applied yet.
    Stale,
}

/// The key-value store, and the raw interface of its module, for one caller. Clones share their parts.
#[derive(Debug, Clone)]
pub(crate) struct Service {
    parts: Arc<Parts>,
    caller: Caller,
}

impl Deref for Service {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.parts
    }
}

/// What all callers share.
#[derive(Debug)]
pub(crate) struct Parts {
    consensus: Arc<Consensus>,
    limits: RequestLimits,
    listeners: Arc<Semaphore>,
    /// A permit for each byte of large answers.
    answers: Arc<Semaphore>,
    keep_alives: KeepAlives,
    live: LiveChanges,
    scans: Scans,
    audit: Option<Arc<Audit>>,
}

impl Service {
    pub(crate) fn new(
        consensus: Arc<Consensus>,
        limits: RequestLimits,
        audit: Option<Arc<Audit>>,
    ) -> Self {
        let listeners = Arc::new(Semaphore::new(limits.max_event_listeners));
        let parts = Parts {
            keep_alives: KeepAlives::start(&consensus),
            live: LiveChanges::start(&consensus),
            scans: Scans::default(),
            consensus,
            answers: Arc::new(Semaphore::new(limits.max_answer_bytes)),
            limits,
            listeners,
            audit,
        };
        Self {
            parts: Arc::new(parts),
            // While authentication is on, this one may do nothing.
            caller: Caller::Nobody,
        }
    }

    /// The same for another caller.
    pub(crate) fn of(&self, caller: Caller) -> Self {
        Self {
            parts: Arc::clone(&self.parts),
            caller,
        }
    }

    pub(crate) fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Sends a command to the store.
    pub(crate) async fn command(
        &self,
        kind: command::Kind,
        client: ClientCommand,
    ) -> Result<Reply, Error> {
        match Divisible::of(&kind) {
            None => self.send(kind, client).await,
            // Boxed, or every write would have room for this future.
            Some(work) => Box::pin(self.send_divisible(kind, work, client)).await,
        }
    }

    /// Sends one log entry.
    async fn send(&self, kind: command::Kind, client: ClientCommand) -> Result<Reply, Error> {
        self.expect_kv().await?;
        sizes::check(&kind, &self.limits)?;
        audit::note(|notes| notes.keys(&Rights::of_command(&kind).keys));
        let rights = self.is_guarded().then(|| Rights::of_command(&kind));
        let command = ClientCommand {
            is_small: !sizes::can_grow(&kind),
            bytes: Command::from(kind).encode_to_vec().into(),
            protocol: Some(PROTOCOL.to_owned()),
            ..client
        };
        let reply = match rights {
            None => self.write(command).await,
            // Boxed, or every write would have room for this future.
            Some(rights) => Box::pin(self.write_by_right(command, &rights)).await,
        };
        let reply = reply.map_err(Error::of_command)?;
        let reply = Reply::decode(reply).map_err(|_| Error::BrokenModule)?;
        audit::note(|notes| notes.revision(reply.revision));
        Ok(reply)
    }

    /// Sends a query to the store.
    pub(crate) async fn ask(
        &self,
        query: impl Into<Query>,
        consistency: Consistency,
    ) -> Result<(i64, answer::Kind), Error> {
        self.expect_kv().await?;
        let query = query.into();
        if self.is_guarded() {
            let rights = query
                .kind
                .as_ref()
                .map(Rights::of_query)
                .unwrap_or_default();
            // Boxed, or every read would have room for this future.
            let may = Box::pin(self.authorize(&rights, consistency));
            may.await?;
            // The check has waited for every earlier write, and the state of this node never goes back.
            return self.ask_unguarded(query, Consistency::Stale).await;
        }
        let answer = self.ask_unguarded(query, consistency).await;
        if self.is_guarded() {
            // Known only since the wait for earlier writes.
            return Err(Refused::Nobody.into());
        }
        answer
    }

    async fn ask_unguarded(
        &self,
        query: Query,
        consistency: Consistency,
    ) -> Result<(i64, answer::Kind), Error> {
        let answer = self.read(None, query.encode_to_vec().into(), consistency);
        let answer = answer.await;
        let answer = answer.map_err(Error::of_query)?;
        match Answer::decode(answer) {
            Ok(Answer {
                revision,
                kind: Some(kind),
            }) => Ok((revision, kind)),
            _ => Err(Error::BrokenModule),
        }
    }

    /// A permit for a client that waits for changes or events.
    fn listener(&self) -> Result<OwnedSemaphorePermit, Error> {
        let permit = Arc::clone(&self.listeners).try_acquire_owned();
        let limit = self.limits.max_event_listeners;
        permit.map_err(|_| Error::TooManyListeners { limit })
    }

    /// The number of clients that listen to changes and events.
    pub(crate) fn listeners(&self) -> usize {
        self.limits.max_event_listeners - self.listeners.available_permits()
    }

    /// Runs a task that ends by itself, also if its client leaves.
    pub(crate) fn spawn(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.consensus.node.tasks.spawn(name, task);
    }

    /// Why this node stopped, if it did.
    pub(crate) fn stopped(&self) -> Option<String> {
        self.consensus.node.stopped()
    }

    async fn write(&self, command: ClientCommand) -> Result<Bytes, Error> {
        Ok(self.consensus.main.commands.propose(command).await?)
    }

    /// Every read of the store passes here.
    async fn read(
        &self,
        caller: Option<Arc<str>>,
        query: Bytes,
        consistency: Consistency,
    ) -> Result<Bytes, Error> {
        self.read_of(&self.consensus.main, caller, query, consistency)
            .await
    }

    async fn read_of(
        &self,
        machine: &MachineHandle,
        caller: Option<Arc<str>>,
        query: Bytes,
        consistency: Consistency,
    ) -> Result<Bytes, Error> {
        let reads = &machine.reads;
        Ok(match consistency {
            Consistency::Linearizable => reads.linearizable(caller, query).await?,
            Consistency::LinearizableWithin(timeout) => {
                read_within(reads, caller, query, timeout).await?
            }
            Consistency::Stale => reads.stale(caller, query).await?,
        })
    }

    /// Waits while a state machine loads, and for the first module of a new node, which is activated moments after the
    /// node starts.
    async fn wait_for_module(&self, machine: &MachineHandle) -> Result<(), ReadError> {
        let fsm = &machine.fsm;
        if machine.is_loaded() && fsm.active().is_some() {
            return Ok(());
        }
        let ready = async {
            machine.wait_loaded().await?;
            fsm.wait_for(|view| view.active.is_some() || view.is_halted())
                .await;
            match fsm.quarantine().filter(|_| fsm.active().is_none()) {
                Some(quarantine) => Err(ReadError::Quarantined(quarantine.reason)),
                None => Ok(()),
            }
        };
        // Boxed, or every request would have room for this future.
        let waited = Box::pin(tokio::time::timeout(self.limits.request_timeout, ready)).await;
        waited.unwrap_or(Err(match machine.is_loaded() {
            true => ReadError::NoModule,
            false => ReadError::Loading,
        }))
    }

    /// Fails unless the active module is a key-value store.
    async fn expect_kv(&self) -> Result<(), Error> {
        self.wait_for_module(&self.consensus.main).await?;
        if self.consensus.main.fsm.view().speaks(PROTOCOL) == Some(true) {
            return Ok(());
        }
        // An activation may have been acknowledged that this node has not applied yet.
        // Boxed, or every request would have room for this future.
        Box::pin(self.consensus.main.reads.catch_up()).await?;
        match self.consensus.main.fsm.view().speaks(PROTOCOL) {
            Some(true) => Ok(()),
            None => Err(ReadError::NoModule.into()),
            Some(false) => Err(Error::NotKv),
        }
    }
}

/// Reads, and waits for a leader while there is none.
async fn read_within(
    reads: &Reads,
    caller: Option<Arc<str>>,
    query: Bytes,
    timeout: Duration,
) -> Result<Bytes, ReadError> {
    let deadline = Instant::now() + timeout;
    loop {
        let read = reads.linearizable(caller.clone(), query.clone());
        match tokio::time::timeout_at(deadline, read).await {
            Ok(Err(ReadError::NoLeader | ReadError::NoQuorum(_)))
                if Instant::now() + ELECTION_PAUSE < deadline =>
            {
                tokio::time::sleep(ELECTION_PAUSE).await;
            }
            Ok(read) => return read,
            Err(_) => return Err(ReadError::Deadline(timeout)),
        }
    }
}

/// A query with a limit for the size of its answer.
fn limited(kind: query::Kind, max_bytes: u64) -> Query {
    Query {
        kind: Some(kind),
        max_bytes,
    }
}
