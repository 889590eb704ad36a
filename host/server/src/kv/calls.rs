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

impl Service {
    /// Applies a command.
    pub(crate) async fn apply(
        &self,
        machine: &MachineHandle,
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
            let auth_revision = self.confirm_right_to_call(machine).await?;
            Ok(self.caller.sign(command.clone(), auth_revision))
        };
        access::propose_checked(&self.consensus, &machine.commands, checked).await
    }

    /// Answers a query.
    pub(crate) async fn query(
        &self,
        machine: &MachineHandle,
        query: Bytes,
        consistency: Consistency,
    ) -> Result<Bytes, Error> {
        self.wait_for_module(machine).await?;
        self.confirm_right_to_call(machine).await?;
        let caller = match &self.caller {
            Caller::User(name, _) => Some(Arc::clone(name)),
            Caller::Nobody | Caller::Unknown => None,
        };
        let answer = self.read_of(machine, caller, query, consistency).await;
        // What was taken away before the request began is known since the wait for earlier writes.
        self.expect_right_to_call(machine)?;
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
        self.confirm_right_to_call(machine).await?;
        let permit = self.listener()?;
        let reader = machine.fsm.events().read(after, range)?;
        Ok((reader, permit))
    }

    async fn confirm_right_to_call(&self, machine: &MachineHandle) -> Result<u64, Refused> {
        access::confirmed(&self.consensus, |auth| self.right_to_call(&auth, machine)).await
    }

    /// Fails unless the caller may use the raw interface of a module. With that of the key-value store, one could go
    /// around the rights for keys.
    pub(crate) fn expect_right_to_call(&self, machine: &MachineHandle) -> Result<u64, Refused> {
        self.right_to_call(&self.auth(), machine)
    }

    fn right_to_call(&self, auth: &Auth, machine: &MachineHandle) -> Result<u64, Refused> {
        let needs = match machine.fsm.name().beside_main() {
            Some(name) => {
                self.caller.expect_to_call(auth, name)?;
                return Ok(auth.checked_revision());
            }
            None if machine.fsm.view().speaks(PROTOCOL) == Some(true) => Needs::Root,
            None => Needs::Right(Right::Call),
        };
        self.caller.expect(auth, needs)?;
        Ok(auth.checked_revision())
    }
}
