//! Commands, queries and events of a state machine in its own encoding.

use std::sync::Arc;

use bytes::Bytes;
use rkv_auth::{Auth, Right};
use rkv_kv_api::PROTOCOL;
use rkv_raft::{ClientCommand, EventId, EventReader, KeyRange, MachineHandle};
use tokio::sync::OwnedSemaphorePermit;

use super::{Consistency, Error, Service};
use crate::access::{self, Caller, Needs, Refused};
use crate::audit::{self, Notes};

/// The part of a state machine that a request uses.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Part<'a> {
    /// Any command or query, or the events.
    All,
    /// The command or query of this name. The host has made the message, so it is no other.
    Function(&'a str),
    /// The description of its commands and queries.
    Schema,
}

impl Service {
    /// Applies a command.
    pub(crate) async fn apply(
        &self,
        machine: &MachineHandle,
        part: Part<'_>,
        bytes: Bytes,
        client: ClientCommand,
    ) -> Result<Bytes, Error> {
        if bytes.is_empty() {
            return Err(Error::EmptyCommand);
        }
        audit::note(Notes::log);
        self.wait_for_module(machine).await?;
        let command = ClientCommand { bytes, ..client };
        let checked = || async {
            let auth_revision = self.confirm_right_to_call(machine, part).await?;
            Ok(self.caller.sign(command.clone(), auth_revision))
        };
        access::propose_checked(&self.consensus, &machine.commands, checked).await
    }

    /// Answers a query.
    pub(crate) async fn query(
        &self,
        machine: &MachineHandle,
        part: Part<'_>,
        query: Bytes,
        consistency: Consistency,
    ) -> Result<Bytes, Error> {
        self.wait_for_module(machine).await?;
        self.confirm_right_to_call(machine, part).await?;
        let caller = match &self.caller {
            Caller::User(name, _) => Some(Arc::clone(name)),
            Caller::Nobody | Caller::Unknown => None,
        };
        let answer = self.read_of(machine, caller, query, consistency).await;
        // What was taken away before the request began is known since the wait for earlier writes.
        self.expect_right_to_call(machine, part)?;
        answer
    }

    /// Events that commands emit, from the one after `after` on. The permit is held while the client listens.
    pub(crate) async fn listen(
        &self,
        machine: &MachineHandle,
        range: KeyRange,
        after: Option<EventId>,
    ) -> Result<(EventReader, OwnedSemaphorePermit), Error> {
        machine.wait_loaded().await?;
        self.confirm_right_to_call(machine, Part::All).await?;
        let permit = self.listener()?;
        let reader = machine.fsm.events().read(after, range)?;
        Ok((reader, permit))
    }

    pub(crate) async fn confirm_right_to_call(
        &self,
        machine: &MachineHandle,
        part: Part<'_>,
    ) -> Result<u64, Refused> {
        let check = |auth: Arc<Auth>| self.right_to_call(&auth, machine, part);
        access::confirmed(&self.consensus, check).await
    }

    /// Fails unless the caller may use the raw interface of a module. With that of the key-value store, one could go
    /// around the rights for keys.
    pub(crate) fn expect_right_to_call(
        &self,
        machine: &MachineHandle,
        part: Part<'_>,
    ) -> Result<u64, Refused> {
        self.right_to_call(&self.auth(), machine, part)
    }

    fn right_to_call(
        &self,
        auth: &Auth,
        machine: &MachineHandle,
        part: Part<'_>,
    ) -> Result<u64, Refused> {
        let needs = match machine.fsm.name().beside_main() {
            Some(name) => {
                let is_enough = |granted: &str| match part {
                    Part::All => false,
                    Part::Function(function) => granted == function,
                    Part::Schema => true,
                };
                self.caller.expect_to_call(auth, name, is_enough)?;
                return Ok(auth.checked_revision());
            }
            None if machine.fsm.view().speaks(PROTOCOL) == Some(true) => Needs::Root,
            None => Needs::Right(Right::Call),
        };
        self.caller.expect(auth, needs)?;
        Ok(auth.checked_revision())
    }
}
