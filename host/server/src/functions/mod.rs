//! The commands, queries and live queries of services, independent of the entrance.
//!
//! A call is first admitted ([`prepare`]), so that its entrance reads the arguments only for a caller with the right and with
//! room in its account. The call then waits for its caller's turn ([`turns`]), and goes to `machines`. [`cursors`] translates
//! the cursors of end users and visitors.

mod batch;
mod cursors;
mod live;
mod mask;
mod prepare;
mod schema;
mod turns;

use std::sync::Arc;

use bytes::Bytes;
use rkv_raft::{ClientCommand, Consensus, ProposeError, ReadError};

use crate::access::Access;
use crate::admin;
use crate::machines::{self, Consistency};
use crate::request::Problem;
use crate::request::body::Received;
use crate::streams::Streams;
pub(crate) use batch::Encoded;
use cursors::Sealer;
pub(crate) use live::Subscription;
pub(crate) use mask::Mask;
pub(crate) use prepare::{Call, catch_up};
use schema::Schemas;
pub(crate) use schema::{expect_tables, pairs, value};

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
        call: Call,
        arguments: Received,
        options: ClientCommand,
    ) -> Result<Bytes, Problem> {
        let work = |this: Arc<Self>, call: Call| async move {
            let mut prepared = this.prepare(&call, &arguments).await?;
            let answer = prepared
                .grant
                .apply(prepared.message.clone(), options)
                .await;
            let json = this.shown(&mut prepared.sealer, answer).await?;
            if let Some(entered) = &call.entered {
                this.access.limits.count_bytes(entered, 0, json.len());
            }
            Ok(json)
        };
        self.in_turn(call, work).await
    }

    /// Runs a query, and returns its JSON.
    pub(crate) async fn query(
        self: &Arc<Self>,
        call: Call,
        arguments: Received,
        consistency: Consistency,
    ) -> Result<Bytes, Problem> {
        let work = move |this: Arc<Self>, call: Call| async move {
            let mut prepared = this.prepare(&call, &arguments).await?;
            let answer = prepared.grant.query(prepared.message.clone(), consistency);
            let answer = answer.await;
            this.shown(&mut prepared.sealer, answer).await
        };
        self.in_turn(call, work).await
    }

    /// The result or the refusal, with sealed cursors for an end user or a visitor.
    async fn shown(
        &self,
        sealer: &mut Option<Sealer>,
        mut answer: Result<Bytes, machines::Error>,
    ) -> Result<Bytes, Problem> {
        if let Some(sealer) = sealer {
            match &mut answer {
                Ok(json) => *json = self.seal(sealer, json).await,
                Err(
                    machines::Error::Read(ReadError::Refused(failure))
                    | machines::Error::Write(ProposeError::Refused(failure, _)),
                ) => Box::pin(self.seal_refusal(sealer, failure)).await,
                Err(_) => {}
            }
        }
        answer.map_err(|error| Problem::from(error).of_service())
    }
}
