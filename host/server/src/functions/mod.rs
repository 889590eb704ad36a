//! The commands, queries and live queries of services, independent of the entrance.
//!
//! Each call waits for its caller's turn ([`turns`]), is checked against the rights and the schema ([`prepare`]), and then
//! goes to `machines`.

mod live;
mod mask;
mod prepare;
mod schema;
mod turns;

use std::sync::Arc;

use bytes::Bytes;
use rkv_raft::{ClientCommand, Consensus, RaftMachine};
use rkv_schema::Kind;

use crate::access::{Access, Caller};
use crate::admin;
use crate::machines::{self, Consistency};
use crate::request::Problem;
use crate::request::body::Received;
use crate::streams::Streams;
pub(crate) use live::Subscription;
pub(crate) use mask::Mask;
use schema::Schemas;
pub(crate) use schema::{expect_tables, pairs, value};
use turns::in_turn;

/// A call of a function, before any check.
pub(crate) struct Call {
    pub(crate) machine: Arc<RaftMachine>,
    pub(crate) name: String,
    /// JSON. Keeps its share of the memory for bodies until the call ends, even if the client hangs up.
    pub(crate) arguments: Received,
}

/// Runs the functions of all services.
#[derive(Debug)]
pub(crate) struct Service {
    consensus: Arc<Consensus>,
    machines: Arc<machines::Service>,
    access: Arc<Access>,
    admin: Arc<admin::Service>,
    streams: Streams,
    schemas: Schemas,
}

impl Service {
    pub(crate) fn new(
        consensus: Arc<Consensus>,
        machines: Arc<machines::Service>,
        access: Arc<Access>,
        admin: Arc<admin::Service>,
        streams: Streams,
    ) -> Self {
        Self {
            consensus,
            machines,
            access,
            admin,
            streams,
            schemas: Schemas::default(),
        }
    }

    /// Runs a command, and returns its JSON.
    pub(crate) async fn command(
        self: &Arc<Self>,
        caller: &Caller,
        call: Call,
        options: ClientCommand,
    ) -> Result<Bytes, Problem> {
        let (this, own) = (Arc::clone(self), caller.clone());
        let work = async move {
            let prepared = this.prepare(&own, &call, Kind::Command).await?;
            let answer = prepared.grant.apply(prepared.message, options).await;
            let bytes = answer.as_ref().map_or(0, Bytes::len);
            this.access.limits.count_response(&own, bytes);
            answer.map_err(of_service)
        };
        in_turn(self, caller, work).await
    }

    /// Runs a query, and returns its JSON.
    pub(crate) async fn query(
        self: &Arc<Self>,
        caller: &Caller,
        call: Call,
        consistency: Consistency,
    ) -> Result<Bytes, Problem> {
        let (this, own) = (Arc::clone(self), caller.clone());
        let work = async move {
            let prepared = this.prepare(&own, &call, Kind::Query).await?;
            let answer = prepared.grant.query(prepared.message, consistency).await;
            answer.map_err(of_service)
        };
        in_turn(self, caller, work).await
    }
}

fn of_service(error: machines::Error) -> Problem {
    Problem::from(error).of_service()
}
