//! Rollbacks, and the requests that would destroy the last copy of a state. [`rkv_machine::WayBack`] has the rules.

use rkv_machine::{Fate, Rules};
use rkv_raft::{Endangered, KeptCopy, ProposeError};
use rkv_types::ModuleId;
use rkv_wire::{Activation, Proposal, StateSource};

use crate::modules::carry_out;
use crate::{ActivateRequest, Activations, Conflict, StartWith, SwitchError, Switched};

/// A request to roll back.
#[derive(Debug, Clone)]
pub struct RollbackRequest {
    /// [`StartWith::State`] or [`StartWith::Previous`].
    pub start: StartWith,
    /// The module that must be active before, so that a repeated request does not undo the rollback.
    pub expect: Option<ModuleId>,
    /// Whether the caller has confirmed that the earlier module may delete data of the present state.
    pub may_delete: bool,
    /// As [`ActivateRequest::force`].
    pub force: bool,
    /// As [`ActivateRequest::user`].
    pub user: Option<String>,
}

/// What distinguishes a rollback from another activation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rollback {
    pub(crate) may_delete: bool,
}

impl Activations {
    /// Activates the earlier module with the present state, which that module must be able to read, or returns to the
    /// rollback state with its module.
    pub async fn roll_back(&self, request: RollbackRequest) -> Result<Switched, SwitchError> {
        self.node.expect_leader()?;
        self.node.wait_for_machine(&self.handle).await?;
        let view = self.handle.view();
        let active = view.active.as_ref().map(|active| active.module);
        if let (Some(expected), Some(active)) = (request.expect, active)
            && expected != active
        {
            return Err(Conflict::Unexpected {
                expected,
                active: Some(active),
            }
            .into());
        }
        let kept = view.previous.as_deref().map(|it| &it.active);
        let before = match (request.start, view.way_back().earlier_module()) {
            (StartWith::Previous, _) if !view.history.is_empty() => {
                kept.ok_or(Conflict::NoRollbackState)
            }
            (_, Some(earlier)) => Ok(earlier),
            _ => Err(Conflict::NoEarlierModule {
                has_rollback_state: kept.is_some(),
            }),
        };
        let before = before?;
        let may_delete = request.may_delete;
        let request = ActivateRequest {
            module: before.module,
            expect: active,
            limits: Some(before.limits.clone()),
            memory_bytes: None,
            fuel_per_entry: None,
            quota_bytes: None,
            start: request.start,
            force: request.force,
            user: request.user,
        };
        self.switch(request, Some(Rollback { may_delete })).await
    }

    /// Deletes the rollback state on every node.
    pub async fn drop_previous(&self, force: bool) -> Result<Option<KeptCopy>, SwitchError> {
        self.node.expect_leader()?;
        let _turn = self.turn.lock().await;
        let mut copy = None;
        if !force {
            self.catch_up_to_keep().await?;
            copy = self.keep(self.last_copy()).await?;
        }
        carry_out(&self.node, self.handle.addressed(Proposal::DropPrevious)).await?;
        Ok(copy)
    }

    /// Removes the machine with its state.
    pub async fn remove(&self, force: bool) -> Result<Option<KeptCopy>, SwitchError> {
        self.node.expect_leader()?;
        let mut copy = None;
        if !force {
            self.catch_up_to_keep().await?;
            let has_data = self.handle.view().way_back().has_data();
            copy = self.keep(has_data.then(|| self.present_state())).await?;
        }
        let machine = self.handle.name().clone();
        carry_out(&self.node, Proposal::RemoveMachine { machine }).await?;
        Ok(copy)
    }

    async fn catch_up_to_keep(&self) -> Result<(), SwitchError> {
        match self.node.wait_for_machine(&self.handle).await {
            Err(ProposeError::Loading) => Err(Conflict::Loading(self.handle.name().clone()).into()),
            waited => Ok(waited?),
        }
    }

    /// The state of which `activation` would destroy the last copy.
    pub(crate) fn endangered_by(
        &self,
        activation: &Activation,
        rollback: Option<Rollback>,
    ) -> Option<Endangered> {
        let (view, rules) = (self.handle.view(), Rules::of(self.node.log_version()));
        let way = view.way_back();
        let loses_present = match (activation.state, way.fate(activation, rules)) {
            (StateSource::Reset, Fate::Dropped) => way.has_data(),
            (_, Fate::Stays) => rollback.is_some_and(|it| it.may_delete),
            _ => false,
        };
        // A backup of the present state has the rollback state too.
        match loses_present {
            true => Some(self.present_state()),
            false => self
                .last_copy()
                .filter(|_| way.loses_last_copy(activation, rules)),
        }
    }

    pub(crate) fn last_copy(&self) -> Option<Endangered> {
        Endangered::last_copy(self.handle.name(), &self.handle.view())
    }

    fn present_state(&self) -> Endangered {
        Endangered {
            machine: self.handle.name().clone(),
            index: self.handle.view().applied.unwrap_or_default(),
            is_rollback_state: false,
        }
    }

    /// Has the nodes write a backup, if a state is endangered.
    pub(crate) async fn keep(
        &self,
        state: Option<Endangered>,
    ) -> Result<Option<KeptCopy>, SwitchError> {
        let Some(state) = state else {
            return Ok(None);
        };
        match self.safekeeping.keep(&state).await {
            Ok(copy) => Ok(Some(copy)),
            // The request is the way out of the quarantine, and no node has a state that it can save.
            Err(reasons) if self.handle.quarantine().is_some() && !state.is_rollback_state => {
                tracing::warn!(reasons, "discarding a quarantined state without a backup");
                Ok(None)
            }
            Err(reasons) => Err(Conflict::NoBackup {
                machine: state.machine,
                reasons,
            }
            .into()),
        }
    }
}
