//! Lists and ends kept states, and removes machines.

use std::sync::Arc;
use std::time::Duration;

use rkv_api::switch::KeptState as KeptInfo;
use rkv_machine::{Cause, KeptState, MachineHandle, ROLLBACK_MS};
use rkv_raft::{ProposeError, RaftMachine};
use rkv_storage::KeptBackups;
use rkv_types::{LogIndex, MachineName, ModuleId, clock};
use rkv_wire::{Keeping, Proposal};

use crate::keeping::end_of_week;
use crate::modules::carry_out;
use crate::switches::Target;
use crate::{Conflict, SwitchError, Switches};

const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// A kept state that a client has named.
#[derive(Debug, Clone)]
pub struct Which {
    /// The machine of the state.
    pub machine: Arc<RaftMachine>,
    /// `None` for the machine's newest state.
    pub id: Option<LogIndex>,
}

impl Which {
    fn by_id(machine: &Arc<RaftMachine>, id: LogIndex) -> Self {
        Self {
            machine: Arc::clone(machine),
            id: Some(id),
        }
    }

    /// The state, if it has not ended.
    pub fn state(&self) -> Option<KeptState> {
        self.machine.handle.view().kept_state(self.id).cloned()
    }
}

/// The kept states of a machine on this node, the oldest first.
pub async fn kept_states(machine: &MachineHandle) -> Vec<KeptInfo> {
    let view = machine.view();
    let in_map = machine.rollback_sizes().await;
    let info = |kept: &KeptState| {
        let time_ms = (kept.time_ms > 0).then_some(kept.time_ms);
        let after_a_day = time_ms
            .filter(|_| kept.is_in_map())
            .map(|ms| ms.saturating_add(ROLLBACK_MS));
        let description = kept.active.description.clone();
        KeptInfo {
            id: kept.until,
            machine: machine.name().to_string(),
            cause: name_of(kept.cause).to_owned(),
            protected: kept.is_protected(),
            rollback_state: view.previous.as_deref() == Some(kept) && !view.is_removed(),
            module: kept.active.module.to_string(),
            name: description.name,
            version: description.version,
            protocols: description.protocols,
            bytes: in_map.get(&kept.until).copied().unwrap_or(kept.bytes),
            time_ms,
            ends_ms: if kept.is_protected() {
                kept.ends_ms
            } else {
                after_a_day.or(kept.ends_ms)
            },
            backup: KeptBackups::name_of(machine.name(), kept.until),
        }
    };
    let mut all: Vec<KeptInfo> = view.kept().map(info).collect();
    all.sort_by_key(|kept| kept.id);
    all
}

fn name_of(cause: Cause) -> &'static str {
    match cause {
        Cause::Activation => "activation",
        Cause::Rollback => "rollback",
        Cause::Return => "return",
        Cause::Reset => "reset",
        Cause::Removal => "removal",
        Cause::Deletion => "deletion",
        Cause::Restore => "restore",
    }
}

impl Switches {
    /// Finds a kept state by its id, or by the name of its machine. Also finds a state that the last switch has restored.
    pub fn which(&self, text: &str) -> Result<Which, SwitchError> {
        let (machines, id) = (self.consensus.machines_with_removed(), text.parse().ok());
        let has = |machine: &&Arc<RaftMachine>| {
            let view = machine.handle.view();
            id.is_some() && (view.restored == id || view.kept().any(|kept| Some(kept.until) == id))
        };
        let by_id = machines.iter().find(has).map(|machine| (machine, id));
        let by_name = || {
            machines
                .iter()
                .find(|machine| machine.handle.name().as_str() == text)
        };
        let found = by_id.or_else(|| Some((by_name()?, None)));
        let (machine, id) = found.ok_or_else(|| SwitchError::NoSuchKept(text.to_owned()))?;
        Ok(Which {
            machine: Arc::clone(machine),
            id,
        })
    }

    /// Removes a machine. Returns its kept state, which `force` deletes.
    pub async fn remove(
        &self,
        machine: &RaftMachine,
        force: bool,
    ) -> Result<Option<KeptInfo>, SwitchError> {
        let target = self.target(machine);
        let _turn = target.turn().await;
        target.node.expect_leader()?;
        let term = target.node.term();
        match target.node.wait_for_machine(target.handle).await {
            Err(ProposeError::Loading) if force => {
                return target.delete_machine().await.map(|()| None);
            }
            Err(ProposeError::Loading) => {
                return Err(Conflict::Loading(target.handle.name().clone()).into());
            }
            waited => waited?,
        }
        let view = target.handle.view();
        if view.is_removed() && !force {
            // The request is repeated.
            return Ok(target.info(view.state_since).await);
        }
        let has_others = view.kept().any(KeptState::is_protected) && view.quarantine().is_none();
        let is_empty = view.active.is_none() && view.quarantine().is_none();
        if (force || is_empty) && !has_others {
            return target.delete_machine().await.map(|()| None);
        }
        if !force {
            target.expect_removable(&view)?;
        }
        let members = target.members().await;
        let keeping = Keeping {
            ends_ms: Some(end_of_week(&members)),
            time_ms: clock::now_ms(),
            ..Keeping::default()
        };
        match target.propose(Proposal::SetAside(keeping), term).await {
            Ok(applied) if force => target
                .propose(Proposal::DropKept(applied.index), term)
                .await
                .map(|_| None),
            Ok(applied) => Ok(target.info(applied.index).await),
            Err(SwitchError::Refused(_)) if force => target.delete_machine().await.map(|()| None),
            Err(error) => Err(error),
        }
    }

    /// Deletes the rollback state of a machine. Returns that state if it is protected, and so stays as a kept state unless
    /// the request is forced.
    pub async fn drop_previous(
        &self,
        machine: &RaftMachine,
        force: bool,
    ) -> Result<Option<KeptInfo>, SwitchError> {
        let target = self.target(machine);
        let _turn = target.turn().await;
        let term = target.catch_up().await?;
        let view = target.handle.view();
        let id = view.previous.as_ref().map(|kept| kept.until);
        let proposal = match id {
            Some(id) if force && target.rules().keeps_states => Proposal::DropKept(id),
            // A state that was set aside before log version 13 has no protection yet.
            Some(_)
                if !force
                    && view.way_back().is_set_aside()
                    && view.kept().all(|kept| kept.time_ms == 0) =>
            {
                return Err(Conflict::OnlyCopy.into());
            }
            _ => Proposal::DropPrevious,
        };
        target.propose(proposal, term).await?;
        Ok(target.info(id.unwrap_or_default()).await)
    }

    /// Deletes a kept state.
    pub async fn delete_kept(&self, which: &Which) -> Result<KeptInfo, SwitchError> {
        let target = self.target(&which.machine);
        let turn = target.turn().await;
        let term = target.catch_up().await?;
        let view = target.handle.view();
        let protected = view.kept().filter(|kept| kept.is_protected());
        let ids: Vec<LogIndex> = protected.map(|kept| kept.until).collect();
        let id = which.state().map(|kept| kept.until).unwrap_or_default();
        if which.id.is_none() && ids.iter().any(|other| *other != id) {
            // A repeated request would delete the next state.
            return Err(Conflict::SeveralKept {
                machine: target.handle.name().clone(),
                newest: id,
            }
            .into());
        }
        let info = target.info(id).await.ok_or(Conflict::Ended)?;
        let proposal = if target.rules().keeps_states {
            Proposal::DropKept(id)
        } else {
            Proposal::DropPrevious
        };
        target.propose(proposal, term).await?;
        drop(turn);
        target.forget_if_empty().await;
        Ok(info)
    }

    /// Ends the ordinary states that only keep a module from being removed.
    pub(crate) async fn release(&self, module: ModuleId) -> Result<(), SwitchError> {
        for machine in self.consensus.machines_with_removed() {
            let view = machine.handle.view();
            let is_spare = |kept: &&KeptState| {
                kept.active.module == module && !kept.is_protected() && !view.needs(module)
            };
            for kept in view.kept().filter(is_spare).collect::<Vec<_>>() {
                self.delete_kept(&Which::by_id(&machine, kept.until))
                    .await?;
            }
        }
        Ok(())
    }

    /// Ends kept states and kept backups when their time has come, for as long as the node runs.
    pub(crate) async fn sweep(self) {
        let mut has_failed = false;
        loop {
            let backups = self.consensus.node.kept.clone();
            let swept = tokio::task::spawn_blocking(move || backups.sweep(clock::now_ms())).await;
            if let (Ok(Err(error)), false) = (&swept, has_failed) {
                tracing::warn!(%error, "cannot list the kept backups");
            }
            has_failed = matches!(swept, Ok(Err(_)));
            if self.consensus.node.expect_leader().is_ok() {
                for machine in self.consensus.machines_with_removed() {
                    self.sweep_machine(machine).await;
                }
            }
            tokio::time::sleep(SWEEP_INTERVAL).await;
        }
    }

    async fn sweep_machine(&self, machine: Arc<RaftMachine>) {
        let view = machine.handle.view();
        let ends = view
            .kept()
            .filter_map(|kept| Some((kept.until, kept.ends_ms?)));
        let due: Vec<_> = ends
            .filter(|(_, ends_ms)| *ends_ms <= clock::now_ms())
            .collect();
        for (id, ends_ms) in due {
            // The clock of this node alone may be wrong.
            if self.consensus.node.time_of_majority().await < Some(ends_ms) {
                continue;
            }
            match self.delete_kept(&Which::by_id(&machine, id)).await {
                Ok(kept) => tracing::info!(id, machine = kept.machine, "a kept state has ended"),
                Err(error) => tracing::debug!(id, %error, "a kept state has not ended yet"),
            }
        }
        self.target(&machine).forget_if_empty().await;
    }
}

impl Target<'_> {
    pub(crate) async fn info(&self, id: LogIndex) -> Option<KeptInfo> {
        let all = kept_states(self.handle).await;
        all.into_iter().find(|kept| kept.id == id)
    }

    /// Waits until the machine has applied this leader's log. Returns the term.
    async fn catch_up(&self) -> Result<u64, ProposeError> {
        self.node.expect_leader()?;
        let term = self.node.term();
        self.node.wait_for_machine(self.handle).await.map(|()| term)
    }

    async fn delete_machine(&self) -> Result<(), SwitchError> {
        let machine: MachineName = self.handle.name().clone();
        carry_out(self.node, Proposal::RemoveMachine { machine }).await
    }

    /// Deletes a removed machine whose last kept state has ended. After a failure, the next sweep tries again.
    async fn forget_if_empty(&self) {
        let view = self.handle.view();
        if view.is_removed()
            && view.kept().next().is_none()
            && let Ok(_adding) = self.switches.adding.of(self.handle.name()).try_lock_owned()
            && let Err(error) = self.remove_if_empty().await
        {
            tracing::debug!(%error, "a removed machine is not deleted yet");
        }
    }

    /// Deletes the machine unless it has a module or a kept state.
    pub(crate) async fn remove_if_empty(&self) -> Result<(), ProposeError> {
        // The lock excludes switches by this leader. The term excludes those by other leaders.
        let _turn = self.turn().await;
        let term = self.catch_up().await?;
        let (machine, view) = (self.handle.name().clone(), self.handle.view());
        let present = self
            .node
            .cluster()
            .machines
            .get(&machine)
            .map(MachineHandle::since);
        let is_used =
            view.active.is_some() || view.kept().next().is_some() || view.quarantine().is_some();
        if is_used || present != Some(self.handle.since()) {
            return Ok(());
        }
        let removal = Proposal::RemoveMachine { machine };
        self.node
            .propose_in_term(removal, term, self.node.request_timeout)
            .await
            .map(drop)
    }
}
