//! The key-value store in the machine `main`, independent of the client's protocol.
//!
//! [`Service`] validates, authorizes and sends commands and queries. Every call fails unless the active module
//! implements [`PROTOCOL`].

mod batch;
mod browse;
mod changes;
mod error;
mod first_key;
mod gather;
mod gathering;
mod guard;
mod keys;
mod leases;
mod live;
mod parts;
mod piece;
mod previous;
mod range;
mod rights;
mod scans;
mod sizes;
mod versions;

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use futures::TryFutureExt;
use rkv_kv_api::{Answer, Command, Message, PROTOCOL, Query, Reply, answer, command, query};
use tokio::sync::Semaphore;

use crate::access::{Caller, Refused};
use crate::activity;
use crate::audit::{self, Audit};
use crate::machines::{self, Consistency};
use crate::request::Listeners;
use rkv_raft::{ClientCommand, Consensus, ReadError};
use rkv_types::config::RequestLimits;

pub(crate) use batch::decode_range;
pub(crate) use browse::{Needle, Within};
pub(crate) use changes::Watch;
pub(crate) use error::Error;
pub(crate) use gather::Reservation;
pub(crate) use keys::{Found, Known, Precondition};
use leases::KeepAlives;
use live::LiveChanges;
pub(crate) use live::{Revision, Revisions, Wakeup, Wakeups};
use parts::Divisible;
pub(crate) use previous::previous_page;
pub(crate) use range::{Page, Range};
pub(crate) use rights::Rights;
use scans::Scans;

/// The key-value store, as seen by one caller. Cheap to clone.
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
    listeners: Listeners,
    /// The memory budget for large responses: one permit per byte.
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
        listeners: Listeners,
        audit: Option<Arc<Audit>>,
    ) -> Self {
        let parts = Parts {
            keep_alives: KeepAlives::start(&consensus, limits.request_timeout),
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
            // An anonymous caller has no rights while authentication is on.
            caller: Caller::Nobody,
        }
    }

    /// Returns this service as seen by another caller.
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
            // Boxed to keep the future of the common path small.
            Some(work) => Box::pin(self.send_divisible(kind, work, client)).await,
        }
    }

    /// Sends one log entry.
    async fn send(&self, kind: command::Kind, client: ClientCommand) -> Result<Reply, Error> {
        self.expect_kv().await?;
        sizes::check(&kind, &self.limits)?;
        audit::note(|notes| notes.keys(&Rights::of_command(&kind).keys));
        let rights = self.is_guarded().then(|| Rights::of_command(&kind));
        let command = encode(kind, client);

        let reply = match rights {
            None => self.write(command).await,
            // Boxed to keep the future of the common path small.
            Some(rights) => Box::pin(self.write_by_right(command, &rights)).await,
        };
        let reply = decode_reply(reply)?;

        audit::note(|notes| notes.revision(reply.revision));
        Ok(reply)
    }

    /// Sends a query to the store.
    pub(crate) async fn ask(
        &self,
        query: impl Into<Query>,
        consistency: Consistency,
    ) -> Result<(i64, answer::Kind), Error> {
        decode(self.ask_encoded(query.into(), consistency).await?)
    }

    /// Like [`Self::ask`], but returns the encoded [`Answer`].
    async fn ask_encoded(&self, query: Query, consistency: Consistency) -> Result<Bytes, Error> {
        self.expect_kv().await?;
        if self.is_guarded() {
            let rights = query
                .kind
                .as_ref()
                .map(Rights::of_query)
                .unwrap_or_default();
            // Boxed to keep the future of the common path small.
            let may = Box::pin(self.authorize(&rights, consistency));
            may.await?;
            // `authorize` has already caught up as far as `consistency` requires, so a stale read is enough.
            return self.read(query, Consistency::Stale).await;
        }
        let answer = self.read(query, consistency).await;
        if self.is_guarded() {
            // Catching up for the read revealed that authentication was turned on.
            return Err(Refused::Nobody.into());
        }
        answer
    }

    async fn ask_unguarded(
        &self,
        query: Query,
        consistency: Consistency,
    ) -> Result<(i64, answer::Kind), Error> {
        decode(self.read(query, consistency).await?)
    }

    async fn read(&self, query: Query, consistency: Consistency) -> Result<Bytes, Error> {
        let answer = machines::read(
            &self.consensus.main,
            None,
            encode_query(&query),
            consistency,
        )
        .await;
        answer.map_err(|error| Error::of_query(error.into()))
    }

    /// Spawns a task that continues if its client disconnects. The task must end by itself.
    pub(crate) fn spawn(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.consensus.node.tasks.spawn(name, task);
    }

    /// Not `async`, which would keep a second copy of the command in the future.
    fn write(&self, command: ClientCommand) -> impl Future<Output = Result<Bytes, Error>> {
        self.consensus.main.commands.propose(command).err_into()
    }

    /// Fails unless the active module is a key-value store.
    async fn expect_kv(&self) -> Result<(), Error> {
        machines::wait_for_module(&self.consensus.main, self.limits.request_timeout).await?;
        if self.consensus.main.handle.view().speaks(PROTOCOL) == Some(true) {
            return Ok(());
        }
        // This node may not have applied an acknowledged activation yet.
        // Boxed to keep the future of the common path small.
        Box::pin(self.catch_up()).await?;
        match self.consensus.main.handle.view().speaks(PROTOCOL) {
            Some(true) => Ok(()),
            None => Err(ReadError::NoModule.into()),
            Some(false) => Err(Error::NotKv),
        }
    }
}

fn encode(kind: command::Kind, client: ClientCommand) -> ClientCommand {
    let is_small = !sizes::can_grow(&kind);
    activity::note_key(first_key::of_command(&kind));
    let bytes = Bytes::from(Command::from(kind).encode_to_vec());
    ClientCommand {
        is_small,
        bytes,
        protocol: Some(PROTOCOL.to_owned()),
        ..client
    }
}

fn encode_query(query: &Query) -> Bytes {
    activity::note_key(query.kind.as_ref().map_or(&[], first_key::of_query));
    Bytes::from(query.encode_to_vec())
}

/// The store's reply to a command.
pub(crate) fn decode_reply(response: Result<Bytes, Error>) -> Result<Reply, Error> {
    Reply::decode(response.map_err(Error::of_command)?).map_err(|_| Error::BrokenModule)
}

/// The store's revision, and its answer.
fn decode(answer: Bytes) -> Result<(i64, answer::Kind), Error> {
    match Answer::decode(answer) {
        Ok(Answer {
            revision,
            kind: Some(kind),
        }) => Ok((revision, kind)),
        _ => Err(Error::BrokenModule),
    }
}

/// A query with a limit for the size of its answer.
fn limited(kind: query::Kind, max_bytes: u64) -> Query {
    Query {
        kind: Some(kind),
        max_bytes,
    }
}
