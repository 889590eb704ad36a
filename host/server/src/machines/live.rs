//! A live query of one client: its right, its limits, and its results.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rkv_raft::{Consensus, LiveQuery, LiveResult, RaftMachine, Source};
use rkv_schema::Allow;
use rkv_types::clock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{Consistency, Error, refresh_clocks};
use crate::access::{Caller, Outsider, Part, Refused};
use crate::request::Listeners;

/// The largest arguments of a live query, in bytes. They are kept for as long as the stream is open.
pub(crate) const MAX_LIVE_ARGUMENTS_BYTES: usize = 64 << 10;

/// The limits on the live queries of a node.
#[derive(Debug)]
pub(super) struct Room {
    listeners: Listeners,
    /// One permit for each byte of memory.
    memory: Arc<Semaphore>,
    max_bytes: usize,
}

impl Room {
    pub(super) fn new(listeners: Listeners, max_bytes: usize) -> Self {
        let memory = Arc::new(Semaphore::new(max_bytes));
        Self {
            listeners,
            memory,
            max_bytes,
        }
    }

    fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Error> {
        let permit = Arc::clone(&self.memory)
            .try_acquire_many_owned(u32::try_from(bytes).unwrap_or(u32::MAX));
        permit.map_err(|_| Error::NoRoomForResults {
            limit: self.max_bytes,
        })
    }
}

/// The query of a live query.
#[derive(Debug)]
pub(crate) struct Watched {
    pub(crate) name: String,
    /// What the function allows, if the caller is an end user or a visitor.
    pub(crate) allow: Option<Allow>,
    pub(crate) is_of_outbox: bool,
    pub(crate) message: Bytes,
}

/// The results of one client.
#[derive(Debug)]
pub(crate) struct Results {
    query: LiveQuery,
    consensus: Arc<Consensus>,
    caller: Caller,
    machine: Arc<RaftMachine>,
    /// The query whose right the caller needs. `None` for the changes of the whole service, which need root.
    function: Option<(String, Option<Allow>)>,
    is_of_outbox: bool,
    last: Option<LiveResult>,
    room: Arc<Room>,
    /// The memory of the arguments, and of the largest result so far: the buffer of a connection keeps that size.
    arguments: OwnedSemaphorePermit,
    largest: OwnedSemaphorePermit,
    _listener: OwnedSemaphorePermit,
}

impl Results {
    /// The first result reflects every write that was acknowledged before
    /// this call, so a client that reconnects to another node does not go back in time.
    pub(super) async fn start(
        (consensus, room): (&Arc<Consensus>, &Arc<Room>),
        caller: &Caller,
        machine: &Arc<RaftMachine>,
        query: Option<Watched>,
    ) -> Result<Self, Error> {
        let is_of_outbox = query.as_ref().is_some_and(|query| query.is_of_outbox);
        let (function, message) = query
            .map(|query| ((query.name, query.allow), query.message))
            .unzip();
        let _listener = room.listeners.admit()?;
        let arguments = room.reserve(message.as_ref().map_or(0, Bytes::len))?;
        let source = message.map_or(Source::AnyChange, |message| Source::Query {
            caller: caller.of_live_queries().map(Arc::from),
            message,
        });
        if function.is_some() {
            refresh_clocks(machine, Consistency::Linearizable).await?;
        }
        machine.reads.catch_up().await?;
        let payer = caller.outsider().map(|outsider| outsider.id().into());
        Ok(Self {
            query: machine.handle.subscribe(source, payer).await?,
            consensus: Arc::clone(consensus),
            caller: caller.clone(),
            machine: Arc::clone(machine),
            function,
            is_of_outbox,
            last: None,
            room: Arc::clone(room),
            arguments,
            largest: room.reserve(0)?,
            _listener,
        })
    }

    /// The memory that the query takes, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.arguments.num_permits() + self.largest.num_permits()
    }

    /// Continues with newer credentials of the same caller.
    pub(crate) fn renew(&mut self, caller: &Caller) {
        self.caller = caller.clone();
    }

    /// Fails if the caller has lost the right, as far as this node knows.
    pub(crate) fn expect_right(&self) -> Result<(), Refused> {
        let part = match &self.function {
            Some((_, Some(allow))) => Part::Open(*allow),
            Some((name, None)) if self.is_of_outbox => Part::Outbox(name),
            Some((name, None)) => Part::Function(name),
            None => Part::Operator,
        };
        self.caller.expect_to_call(
            &self.consensus.auth(),
            self.machine.handle.name(),
            false,
            part,
        )
    }

    /// Waits for a result that differs from the one before. Fails when an end user's token expires. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<LiveResult, Error> {
        loop {
            let expires_ms = self.caller.outsider().and_then(Outsider::expires_ms);
            let result = tokio::select! {
                result = self.query.next() => Some(result),
                () = expiry(expires_ms) => None,
            };
            // A node applies a change of rights before the later entries of any machine.
            self.expect_right()?;
            let Some(result) = result.transpose()? else {
                continue;
            };
            // A new version has closed the function.
            if let (Some(outsider), Err(failure)) = (self.caller.outsider(), &result.answer)
                && failure.code == rkv_schema::FORBIDDEN
            {
                return Err(outsider.closed().into());
            }
            if self
                .last
                .as_ref()
                .is_some_and(|last| last.answer == result.answer)
            {
                continue;
            }
            let bytes = result.answer.as_ref().map_or(0, Bytes::len);
            let more = self
                .room
                .reserve(bytes.saturating_sub(self.largest.num_permits()))?;
            self.largest.merge(more);
            return Ok(self.last.insert(result).clone());
        }
    }
}

/// Waits until this time in ms since 1970, or for an hour if that is earlier.
pub(crate) async fn expiry(expires_ms: Option<u64>) {
    let Some(expires_ms) = expires_ms else {
        return std::future::pending().await;
    };
    let left_ms = expires_ms.saturating_sub(clock::now_ms());
    tokio::time::sleep(Duration::from_millis(left_ms.clamp(1, 3_600_000))).await;
}
