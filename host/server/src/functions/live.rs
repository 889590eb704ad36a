//! Starts live queries.

use std::sync::Arc;

use rkv_raft::{LiveResult, RaftMachine, ReadError};

use super::cursors::Sealer;
use super::{Call, Service};
use crate::access::{Caller, Held};
use crate::machines::{Results, Watched};
use crate::request::Problem;
use crate::request::body::Received;

/// A live query that has started.
pub(crate) struct Subscription {
    pub(crate) results: Results,
    service: Arc<Service>,
    held: Option<Held>,
    sealer: Option<Sealer>,
    /// A result that is not sealed yet.
    pending: Option<LiveResult>,
}

impl Subscription {
    /// Waits for a result that differs from the one before. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<LiveResult, Problem> {
        let mut result = match &self.pending {
            Some(pending) => pending.clone(),
            None => self.pending.insert(self.results.next().await?).clone(),
        };
        if let Some(held) = &mut self.held {
            (self.service.access.limits).grow(held, self.results.bytes())?;
        }
        if let Some(sealer) = &mut self.sealer {
            // Boxed to keep an idle stream small.
            match &mut result.answer {
                Ok(json) => *json = Box::pin(self.service.seal(sealer, json)).await,
                Err(failure) => Box::pin(self.service.seal_refusal(sealer, failure)).await,
            }
        }
        self.pending = None;
        Ok(result)
    }
}

impl Service {
    /// Starts a live query, and waits for its first result.
    pub(crate) async fn watch(
        self: &Arc<Self>,
        call: Call,
        arguments: Received,
    ) -> Result<(Subscription, LiveResult), Problem> {
        let work = |this: Arc<Self>, call: Call| async move {
            let prepared = this.prepare(&call, &arguments).await?;
            let query = Watched {
                name: call.name.clone(),
                allow: call.allow,
                is_of_outbox: this.is_of_outbox(&call).await,
                message: prepared.message,
            };
            (this.subscribe(&call.caller, &call.machine, Some(query), prepared.sealer)).await
        };
        self.in_turn(call, work).await
    }

    /// Like [`Self::watch`], but yields a result for every change of the service.
    pub(crate) async fn watch_changes(
        self: &Arc<Self>,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
    ) -> Result<(Subscription, LiveResult), Problem> {
        machine.wait_loaded().await?;
        self.subscribe(caller, machine, None, None).await
    }

    async fn subscribe(
        self: &Arc<Self>,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
        query: Option<Watched>,
        sealer: Option<Sealer>,
    ) -> Result<(Subscription, LiveResult), Problem> {
        self.streams.expect_fit(&self.admin, &machine.handle)?;
        let mut subscription = Subscription {
            held: self.access.limits.hold(caller)?,
            results: self.machines.watch(caller, machine, query).await?,
            service: Arc::clone(self),
            sealer,
            pending: None,
        };
        let first = subscription.next().await?;
        // No change of the rows can fix wrong arguments.
        if let Err(failure) = &first.answer
            && failure.code == rkv_schema::MALFORMED
        {
            return Err(ReadError::Refused(failure.clone()).into());
        }
        Ok((subscription, first))
    }
}
