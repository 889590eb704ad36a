//! Decides whether a caller may run a function.

use std::sync::Arc;

use axum::http::StatusCode;
use bytes::Bytes;
use rkv_raft::RaftMachine;
use rkv_schema::{Allow, Kind, listed, with_claims};

use super::{Call, Service};
use crate::access::{Caller, Outsider, Part};
use crate::machines::{Grant, Watched};
use crate::request::Problem;

/// A call that its caller may make.
pub(super) struct Prepared<'a> {
    pub(super) grant: Grant<'a>,
    name: &'a str,
    /// The function's `allow`, if the caller is an end user or a visitor.
    allow: Option<Allow>,
    pub(super) message: Bytes,
}

impl Prepared<'_> {
    pub(super) fn watched(self) -> Watched {
        Watched {
            name: self.name.to_owned(),
            allow: self.allow,
            message: self.message,
        }
    }
}

impl Service {
    /// Checks that a caller of any kind may run a function, and encodes the call for the module.
    pub(super) async fn prepare<'a>(
        &self,
        caller: &Caller,
        call: &'a Call,
        kind: Kind,
    ) -> Result<Prepared<'a>, Problem> {
        let (machine, name, arguments) = (&call.machine, call.name.as_str(), &call.arguments.bytes);
        let (grant, allow) = match caller.outsider() {
            Some(outsider) => {
                let allow = self.allow_of(outsider, machine, (kind, name)).await?;
                let grant = self.machines.authorize(caller, machine, Part::Open(allow));
                (grant.await?, Some(allow))
            }
            None => {
                let grant = self.authorize(caller, machine, Some(name)).await?;
                self.expect_function(machine, (kind, name)).await?;
                (grant, None)
            }
        };
        let mut message = rkv_schema::message(name, arguments).map_err(|reason| {
            Problem::bad_request(format!(
                "the body is one JSON object with the arguments of {name}: {reason}"
            ))
        })?;
        if let Some(outsider) = caller.outsider() {
            message = with_claims(message, outsider.claims());
        }
        Ok(Prepared {
            grant,
            name,
            allow,
            message: message.into(),
        })
    }

    /// Whom a function allows. Fails in the same way for a closed function, an unknown one, and a machine without a schema.
    async fn allow_of(
        &self,
        outsider: &Outsider,
        machine: &RaftMachine,
        (kind, name): (Kind, &str),
    ) -> Result<Allow, Problem> {
        let is_enough = |allow: &Allow| *allow == Allow::Anyone || outsider.name().is_some();
        let known = self.schema_of(machine).await.ok();
        if let Some(allow) = known.and_then(|it| it.allow(kind, name)).filter(is_enough) {
            return Ok(allow);
        }
        catch_up(machine).await?;
        let allow = match self.schema_of(machine).await {
            Err(problem) if problem.is_retryable() => return Err(problem.not_applied()),
            schema => schema.ok().and_then(|it| it.allow(kind, name)),
        };
        allow.ok_or_else(|| outsider.closed().into())
    }

    /// Fails if the service has no such function.
    async fn expect_function(
        &self,
        machine: &RaftMachine,
        (kind, name): (Kind, &str),
    ) -> Result<(), Problem> {
        if (self.schema_of(machine).await).is_ok_and(|it| it.has(kind, name)) {
            return Ok(());
        }
        catch_up(machine).await?;
        let schema = self
            .schema_of(machine)
            .await
            .map_err(Problem::not_applied)?;
        if schema.has(kind, name) {
            return Ok(());
        }
        let [commands, queries] = [Kind::Command, Kind::Query].map(|it| listed(schema.names(it)));
        let (machine, kind) = (machine.handle.name(), kind.plural());
        let detail = format!(
            "`{name:.200}` is none of the {kind} of {machine}. Its commands: {commands}. Its queries: {queries}"
        );
        let (status, title) = (StatusCode::NOT_FOUND, "No such command or query");
        Err(Problem::new(status, "no_such_function", title, detail).not_applied())
    }

    /// Checks the right to call the function `name`, or any function if `name` is `None`. Call this before looking at the
    /// schema, because error messages reveal parts of it.
    pub(crate) async fn authorize<'a>(
        &self,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
        name: Option<&'a str>,
    ) -> Result<Grant<'a>, Problem> {
        let part = name.map_or(Part::Schema, Part::Function);
        let grant = self.machines.authorize(caller, machine, part).await;
        grant.map_err(|refused| {
            let only = name.map(|name| format!(" --only {name:.200}"));
            let needs = machine.handle.name().beside_main().map(|machine| {
                format!(
                    "the right `call --machine {machine}{}`",
                    only.unwrap_or_default()
                )
            });
            Problem::refused(refused, needs)
        })
    }
}

/// A new module may have just been activated through another node.
async fn catch_up(machine: &RaftMachine) -> Result<(), Problem> {
    let caught_up = machine.reads.catch_up().await;
    caught_up.map_err(|error| Problem::from(error).not_applied())
}
