//! A caller's permission to call a machine, and the calls that require it.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use rkv_auth::Auth;
use rkv_kv_api::PROTOCOL;
use rkv_raft::{ClientCommand, Consensus, RaftMachine};
use rkv_schema::OPERATOR;

use super::{Consistency, Error, read, refresh_clocks};
use crate::access::{self, Caller, Part, Refused};
use crate::audit::{self, Notes};

/// Proof that a caller may use a part of a machine.
///
/// The right is checked once, when the grant is created. The check is repeated only if its inputs change during the
/// request, so that revoking a right also stops the requests in flight.
#[derive(Debug)]
pub(crate) struct Grant<'a> {
    consensus: Arc<Consensus>,
    caller: Caller,
    machine: Arc<RaftMachine>,
    part: Part<'a>,
    /// The users, roles and tokens that the check saw. Only the address is used, to detect a change: the auth revision
    /// would miss a deleted token.
    checked_auth: Weak<Auth>,
    /// Whether the machine was the store at the check.
    was_store: bool,
}

impl<'a> Grant<'a> {
    pub(super) async fn new(
        consensus: &Arc<Consensus>,
        caller: &Caller,
        machine: &Arc<RaftMachine>,
        part: Part<'a>,
    ) -> Result<Self, Refused> {
        let check = |auth: Arc<Auth>| {
            let was_store = is_store(machine);
            // A service would take such a user for the operator.
            if caller.name().is_some_and(|name| name.starts_with('\0')) {
                return Err(Refused::Denied);
            }
            caller.expect_to_call(&auth, machine.handle.name(), was_store, part)?;
            Ok(Self {
                consensus: Arc::clone(consensus),
                caller: caller.clone(),
                machine: Arc::clone(machine),
                part,
                checked_auth: Arc::downgrade(&auth),
                was_store,
            })
        };
        access::confirmed(consensus, check).await
    }

    /// Proposes a command, and returns the module's response.
    pub(crate) async fn apply(&self, bytes: Bytes, client: ClientCommand) -> Result<Bytes, Error> {
        self.propose(ClientCommand { bytes, ..client }, None).await
    }

    /// Like [`Self::apply`], but the module sees the operator as the caller. The grant must be for [`Part::Operator`].
    pub(crate) async fn apply_as_operator(
        &self,
        bytes: Bytes,
        client: ClientCommand,
    ) -> Result<Bytes, Error> {
        self.expect_operator()?;
        self.propose(
            ClientCommand {
                bytes: of_operator(&bytes),
                ..client
            },
            Some(OPERATOR),
        )
        .await
    }

    /// Proposes encoded [`rkv_raft::Edits`], which the host applies. The grant must be for [`Part::Operator`].
    pub(crate) async fn apply_as_editor(
        &self,
        bytes: Bytes,
        client: ClientCommand,
    ) -> Result<Bytes, Error> {
        self.expect_operator()?;
        self.propose(ClientCommand { bytes, ..client }, Some(rkv_raft::EDITOR))
            .await
    }

    async fn propose(
        &self,
        command: ClientCommand,
        as_caller: Option<&str>,
    ) -> Result<Bytes, Error> {
        audit::note(Notes::log);
        let signed = || async {
            let mut signed = self.caller.sign(command.clone(), self.confirm().await?);
            signed.caller = as_caller.map(str::to_owned).or(signed.caller);
            Ok(signed)
        };
        access::propose_checked(&self.consensus, &self.machine.commands, signed).await
    }

    fn expect_operator(&self) -> Result<(), Refused> {
        matches!(self.part, Part::Operator)
            .then_some(())
            .ok_or(Refused::Denied)
    }

    /// Runs a query, and returns the module's response.
    pub(crate) async fn query(
        &self,
        query: Bytes,
        consistency: Consistency,
    ) -> Result<Bytes, Error> {
        self.confirm().await?;
        refresh_clocks(&self.machine, consistency).await?;
        self.read(self.caller.id(), query, consistency).await
    }

    /// Like [`Self::query`], but the module sees the operator as the caller. The grant must be for [`Part::Operator`].
    pub(crate) async fn query_as_operator(&self, query: Bytes) -> Result<Bytes, Error> {
        self.expect_operator()?;
        self.confirm().await?;
        self.read(
            Some(OPERATOR),
            of_operator(&query),
            Consistency::Linearizable,
        )
        .await
    }

    async fn read(
        &self,
        caller: Option<&str>,
        query: Bytes,
        consistency: Consistency,
    ) -> Result<Bytes, Error> {
        let caller = caller.map(Arc::from);
        let answer = read(&self.machine, caller, query, consistency).await;
        // A linearizable read catches up with the log, which may reveal a revocation from before the request.
        self.expect_valid()?;
        Ok(answer?)
    }

    /// Fails if the caller has lost the right, as far as this node knows.
    pub(crate) fn expect_valid(&self) -> Result<(), Refused> {
        self.revision_in(self.consensus.auth()).map(drop)
    }

    /// Like [`Self::expect_valid`], but catches up with the log before it refuses. Returns the auth revision.
    pub(crate) async fn confirm(&self) -> Result<u64, Refused> {
        access::confirmed(&self.consensus, |auth| self.revision_in(auth)).await
    }

    /// The revision of `auth`, if the grant is valid under it.
    fn revision_in(&self, auth: Arc<Auth>) -> Result<u64, Refused> {
        let is_store = is_store(&self.machine);
        let has_changed =
            Arc::as_ptr(&auth) != self.checked_auth.as_ptr() || is_store != self.was_store;
        if has_changed || self.caller.outsider().is_some() {
            let name = self.machine.handle.name();
            self.caller
                .expect_to_call(&auth, name, is_store, self.part)?;
        } else if auth.enabled {
            // A token expires without a change of `auth`.
            self.caller.user(&auth)?;
        }
        Ok(auth.checked_revision())
    }
}

/// The zero byte makes a module of an earlier release refuse the message, even if it has a function of the same name.
fn of_operator(json: &[u8]) -> Bytes {
    [&[0], json].concat().into()
}

fn is_store(machine: &RaftMachine) -> bool {
    machine.handle.name().is_main() && machine.handle.view().speaks(PROTOCOL) == Some(true)
}
