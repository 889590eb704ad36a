//! Decides whether a caller may run a function, and encodes the call for the module.

use std::sync::Arc;

use axum::http::StatusCode;
use bytes::Bytes;
use rkv_raft::RaftMachine;
use rkv_schema::{Allow, Kind, OUTBOX_VERBS, Schema, listed, with_claims};

use super::Service;
use super::cursors::Sealer;
use crate::access::{Caller, Entered, Outsider, Part};
use crate::machines::Grant;
use crate::request::Problem;
use crate::request::body::{Budget, Received};

/// A call that its caller may make. Its arguments may still be on their way.
pub(crate) struct Call {
    pub(super) caller: Caller,
    pub(crate) machine: Arc<RaftMachine>,
    pub(super) name: String,
    /// The function's `allow`, if the caller is an end user or a visitor.
    pub(super) allow: Option<Allow>,
    pub(super) entered: Option<Entered>,
}

/// A call that is ready for the module.
pub(super) struct Prepared<'a> {
    pub(super) grant: Grant<'a>,
    pub(super) message: Bytes,
    /// `None` for a user of the cluster.
    pub(super) sealer: Option<Sealer>,
}

impl Service {
    /// Checks that a caller of any kind may run a function now.
    pub(crate) async fn admit(
        &self,
        caller: &Caller,
        machine: Arc<RaftMachine>,
        (kind, name): (Kind, String),
    ) -> Result<Call, Problem> {
        let entered = self.access.limits.enter(caller, &name)?;
        let allow = match caller.outsider() {
            Some(outsider) => {
                let find = |schema: &Schema| schema.allow(kind, &name);
                Some(self.allow_of(outsider, &machine, find).await?)
            }
            None => None,
        };
        let call = Call {
            caller: caller.clone(),
            machine,
            name,
            allow,
            entered,
        };
        self.grant(&call).await?;
        if allow.is_none() {
            (self.expect_function(&call.machine, (kind, &call.name))).await?;
        }
        Ok(call)
    }

    /// The memory that the arguments of a call may take. `None` for a user of the cluster.
    pub(crate) fn budget(&self, call: &Call) -> Option<Budget<'_>> {
        Some(self.access.limits.budget(call.entered.as_ref()?))
    }

    /// Checks the right again, because the arguments or the turn may have taken long, and builds the message.
    pub(super) async fn prepare<'a>(
        &self,
        call: &'a Call,
        arguments: &Received,
    ) -> Result<Prepared<'a>, Problem> {
        let (name, arguments) = (&call.name, &arguments.bytes[..]);
        let grant = self.grant(call).await?;
        let (mut sealer, mut opened) = (None, None);
        if let Some(entered) = &call.entered {
            self.access.limits.count_bytes(entered, arguments.len(), 0);
            let schema = self.schema_of(&call.machine).await;
            let sealer = sealer.insert(Sealer {
                machine: Arc::clone(&call.machine),
                function: name.clone(),
                schema: schema.map_err(Problem::not_applied)?,
            });
            opened = self.open(sealer, arguments)?;
        }
        let message = rkv_schema::message(name, opened.as_deref().unwrap_or(arguments));
        let mut message = message.map_err(|reason| {
            Problem::bad_request(format!(
                "the body is one JSON object with the arguments of {name}: {reason}"
            ))
        })?;
        if let Some(outsider) = call.caller.outsider() {
            message = with_claims(message, outsider.claims());
        }
        Ok(Prepared {
            grant,
            message: message.into(),
            sealer,
        })
    }

    pub(super) async fn grant<'a>(&self, call: &'a Call) -> Result<Grant<'a>, Problem> {
        let (caller, machine) = (&call.caller, &call.machine);
        match call.allow {
            Some(allow) => Ok((self.machines.authorize(caller, machine, Part::Open(allow))).await?),
            None if self.is_of_outbox(call).await => {
                self.authorize(caller, machine, Part::Outbox(&call.name))
                    .await
            }
            None => {
                self.authorize(caller, machine, Part::Function(&call.name))
                    .await
            }
        }
    }

    /// Whether the function belongs to an outbox, or may do so in a schema that cannot be read now.
    pub(super) async fn is_of_outbox(&self, call: &Call) -> bool {
        let verb = call.name.rsplit_once('_').map(|(_, verb)| verb);
        if !verb.is_some_and(|verb| OUTBOX_VERBS.contains(&verb)) {
            return false;
        }
        let schema = self.schema_of(&call.machine).await.ok();
        schema.is_none_or(|schema| schema.is_of_outbox(&call.name))
    }

    /// Fails unless the caller may use the outboxes of a service. A raw message can name any function.
    pub(crate) async fn expect_outboxes(
        &self,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
    ) -> Result<(), Problem> {
        if machine.handle.view().has_tables() && !self.schema_of(machine).await?.outboxes.is_empty()
        {
            self.authorize(caller, machine, Part::Outbox("")).await?;
        }
        Ok(())
    }

    /// Fails for an end user or a visitor who may call no function of the machine, in the same way as for a missing machine.
    pub(crate) async fn expect_open(
        &self,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
    ) -> Result<(), Problem> {
        let Some(outsider) = caller.outsider() else {
            return Ok(());
        };
        let widest = |schema: &Schema| {
            let allows = |kind| {
                schema
                    .names(kind)
                    .filter_map(move |name| schema.allow(kind, name))
            };
            let all = allows(Kind::Command).chain(allows(Kind::Query));
            all.max_by_key(|allow| *allow == Allow::Anyone)
        };
        let part = Part::Open(self.allow_of(outsider, machine, widest).await?);
        self.machines.authorize(caller, machine, part).await?;
        Ok(())
    }

    /// Whom a function allows. Fails in the same way for a closed function, an unknown one, and a machine without a schema.
    async fn allow_of(
        &self,
        outsider: &Outsider,
        machine: &RaftMachine,
        find: impl Fn(&Schema) -> Option<Allow>,
    ) -> Result<Allow, Problem> {
        let is_enough = |allow: &Allow| *allow == Allow::Anyone || outsider.name().is_some();
        let known = self.schema_of(machine).await.ok();
        if let Some(allow) = known.and_then(|schema| find(&schema)).filter(is_enough) {
            return Ok(allow);
        }
        catch_up(machine).await?;
        let allow = match self.schema_of(machine).await {
            Err(problem) if problem.is_retryable() => return Err(problem.not_applied()),
            schema => schema.ok().and_then(|schema| find(&schema)),
        };
        allow.ok_or_else(|| outsider.closed().into())
    }

    /// Fails if the service has no such function.
    async fn expect_function(
        &self,
        machine: &RaftMachine,
        (kind, name): (Kind, &str),
    ) -> Result<(), Problem> {
        if (self.schema_of(machine).await).is_ok_and(|schema| schema.has(kind, name)) {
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
        let [commands, queries] =
            [Kind::Command, Kind::Query].map(|kind| listed(schema.names(kind)));
        let (machine, kind) = (machine.handle.name(), kind.plural());
        let detail = format!(
            "`{name:.200}` is none of the {kind} of {machine}. Its commands: {commands}. Its queries: {queries}"
        );
        let (status, title) = (StatusCode::NOT_FOUND, "No such command or query");
        Err(Problem::new(status, "no_such_function", title, detail).not_applied())
    }

    /// Checks the right to use a part of a service. Call this before looking at the
    /// schema, because error messages reveal parts of it.
    pub(crate) async fn authorize<'a>(
        &self,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
        part: Part<'a>,
    ) -> Result<Grant<'a>, Problem> {
        let grant = self.machines.authorize(caller, machine, part).await;
        grant.map_err(|refused| {
            let needs = machine
                .handle
                .name()
                .beside_main()
                .map(|machine| match part {
                    Part::Outbox(_) => format!("the right `outbox --machine {machine}`"),
                    Part::Function(name) => {
                        format!("the right `call --machine {machine} --only {name:.200}`")
                    }
                    _ => format!("the right `call --machine {machine}`"),
                });
            Problem::refused(refused, needs)
        })
    }
}

/// A new module may have just been activated through another node.
pub(crate) async fn catch_up(machine: &RaftMachine) -> Result<(), Problem> {
    let caught_up = machine.reads.catch_up().await;
    caught_up.map_err(|error| Problem::from(error).not_applied())
}
