//! Starts live queries.

use std::sync::Arc;

use rkv_raft::{LiveResult, RaftMachine, ReadError};
use rkv_schema::Kind;

use super::turns::in_turn;
use super::{Call, Service};
use crate::access::{Caller, Held};
use crate::machines::{Results, Watched};
use crate::request::Problem;

/// A live query that has started.
pub(crate) struct Subscription {
    pub(crate) results: Results,
    _held: Option<Held>,
}

impl Service {
    /// Starts a live query, and waits for its first result.
    pub(crate) async fn watch(
        self: &Arc<Self>,
        caller: &Caller,
        call: Call,
    ) -> Result<(Subscription, LiveResult), Problem> {
        let (this, own) = (Arc::clone(self), caller.clone());
        let work = async move {
            let query = this.prepare(&own, &call, Kind::Query).await?.watched();
            this.subscribe(&own, &call.machine, Some(query)).await
        };
        in_turn(self, caller, work).await
    }

    /// Like [`Self::watch`], but yields a result for every change of the service.
    pub(crate) async fn watch_changes(
        &self,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
    ) -> Result<(Subscription, LiveResult), Problem> {
        machine.wait_loaded().await?;
        self.subscribe(caller, machine, None).await
    }

    /// Fails if a new stream of any kind would end at once.
    pub(crate) fn expect_fit(&self, machine: &RaftMachine) -> Result<(), Problem> {
        if self.streams.is_stopping() {
            let reason = self.consensus.node.stopped();
            let reason = reason.unwrap_or_else(|| "it is shutting down".to_owned());
            return Err(ReadError::Stopped(reason).into());
        }
        Ok(self.admin.health_of(&machine.handle)?)
    }

    async fn subscribe(
        &self,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
        query: Option<Watched>,
    ) -> Result<(Subscription, LiveResult), Problem> {
        self.expect_fit(machine)?;
        let _held = self.access.limits.hold(caller)?;
        let mut results = self.machines.watch(caller, machine, query).await?;
        let first = results.next().await?;
        // No change of the rows can fix wrong arguments.
        if let Err(failure) = &first.answer
            && failure.code == rkv_schema::MALFORMED
        {
            return Err(ReadError::Refused(failure.clone()).into());
        }
        Ok((Subscription { results, _held }, first))
    }
}
