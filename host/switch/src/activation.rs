//! Replacing the active module of a state machine. This happens on the leader.

use std::sync::Arc;

use rkv_machine::{LAST_COPY, MachineHandle};
use rkv_raft::{
    Checkpoints, Commands, KeptCopy, NodeStatus, ProposeError, RaftNode, Safekeeping, Status,
};
use rkv_trial::{Candidate, Cause, DryRun, Extent, Options, TryError, try_switch};
use rkv_types::{Limits, LogIndex, ModuleId, clock};
use rkv_wire::{Activation, Proposal, StateSource};
use serde::Serialize;
use tokio::sync::{Mutex, RwLock};

use crate::limits::QUOTA_FLAG;
use crate::modules::carry_out;
use crate::way_back::Rollback;
use crate::{Conflict, Refused, Relation, SwitchError};

/// The state that a module starts with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartWith {
    /// The state of the active module.
    State,
    /// An empty state.
    Nothing,
    /// An empty state, only if the machine has no module.
    First,
    /// The rollback state, which was kept from before the last activation.
    Previous,
    /// The newest snapshot that all ready voters have, and the commands after it.
    Snapshot,
}

/// A request to activate a module.
#[derive(Debug, Clone)]
pub struct ActivateRequest {
    /// The module to activate.
    pub module: ModuleId,
    /// The module that must be active before.
    pub expect: Option<ModuleId>,
    /// The limits of the module; `None` keeps the limits of the active module.
    pub limits: Option<Limits>,
    /// Overrides the memory limit.
    pub memory_bytes: Option<u64>,
    /// Overrides the fuel limit.
    pub fuel_per_entry: Option<u64>,
    /// Overrides the quota of a stored machine.
    pub quota_bytes: Option<u64>,
    /// The state that the module starts with.
    pub start: StartWith,
    /// Allows a memory limit that not every member can provide, and allows discarding the last copy of a
    /// state.
    pub force: bool,
    /// The user who asks, for the history.
    pub user: Option<String>,
}

/// The result of an activation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Switched {
    /// The module that is active now.
    pub module: ModuleId,
    /// The entry that activated the module; `None` if another module has been activated since.
    pub index: Option<LogIndex>,
    /// The number of commands whose effect is missing from the new state.
    pub dropped_commands: u64,
    /// The backup that has a state of which the activation has discarded the last copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<KeptCopy>,
    /// Problems to expect with these limits or with voters that were not ready, and a note about `backup`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Activates modules of one state machine.
#[derive(Debug, Clone)]
pub struct Activations {
    pub(crate) node: Arc<RaftNode>,
    pub(crate) handle: MachineHandle,
    pub(crate) status: Status,
    pub(crate) commands: Commands,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) safekeeping: Safekeeping,
    /// Locked from the decision whether a backup is needed until the entry is applied.
    pub(crate) turn: Arc<Mutex<()>>,
    /// Locked while a module or an empty machine is removed.
    pub(crate) removals: Arc<RwLock<()>>,
}

impl Activations {
    /// Makes a module the machine's active module, on every node at the same log index.
    pub async fn activate(&self, request: ActivateRequest) -> Result<Switched, SwitchError> {
        self.switch(request, None).await
    }

    pub(crate) async fn switch(
        &self,
        mut request: ActivateRequest,
        rollback: Option<Rollback>,
    ) -> Result<Switched, SwitchError> {
        let (voters, limits) = self.prepare(&mut request).await?;
        let _turn = self.turn.lock().await;
        self.node.wait_for_machine(&self.handle).await?;
        let mut activation = self.entry_for(&request, limits, rollback.is_some());
        let endangered = self.endangered_by(&activation, rollback);
        // Shipping again after a plain rollback is routine, and discards only values that later commands have replaced.
        let is_routine = endangered.as_ref().is_some_and(|it| it.is_rollback_state)
            && !self.handle.view().way_back().is_set_aside();
        let mut backup = self.keep(endangered.filter(|_| !request.force)).await?;
        activation.spares_last_copy = backup.is_none() && !request.force;
        let mut activated = self.commit(&request, activation.clone()).await;
        if matches!(&activated, Err(SwitchError::Conflict(Conflict::Rejected(reason))) if reason == LAST_COPY)
        {
            self.node.wait_for_machine(&self.handle).await?;
            backup = self.keep(self.last_copy()).await?;
            activation.spares_last_copy = false;
            activated = self.commit(&request, activation).await;
        }
        let dropped_commands = activated.map_err(|error| match error {
            SwitchError::Refused(refused) => SwitchError::Refused(Refused {
                cause: self.handle.view().rejection,
                relation: self.relation(&request),
                ..refused
            }),
            error => error,
        })?;
        self.safekeeping
            .begin_if_expiring(self.handle.name(), &self.handle.view());
        let active = self
            .handle
            .active()
            .filter(|it| it.module == request.module);
        let warnings = [
            backup.as_ref().filter(|_| !is_routine).map(KeptCopy::note),
            self.status.memory_warning(),
            self.warning_of_missing(&voters),
        ];
        Ok(Switched {
            module: request.module,
            index: active.map(|active| active.since),
            dropped_commands,
            backup,
            warnings: warnings.into_iter().flatten().collect(),
        })
    }

    /// Checks that the activation is possible. Returns the voters that are ready for it, and its limits.
    async fn prepare(
        &self,
        request: &mut ActivateRequest,
    ) -> Result<(Vec<NodeStatus>, Limits), SwitchError> {
        self.node.expect_leader()?;
        let module = request.module;
        let handle = &self.handle;
        if !self.node.cluster().modules.contains_key(&module) {
            return Err(SwitchError::Unknown(module));
        }
        self.node.wait_for_machine(handle).await?;
        if request.start == StartWith::Snapshot && handle.view().is_stored() {
            // A stored machine hands its map to the next module, so there is nothing to replay.
            request.start = StartWith::State;
        }
        let is_first = request.start == StartWith::First;
        if is_first && let Some(quarantine) = handle.quarantine() {
            // The machine may have a module that this quarantined node does not know of.
            return Err(ProposeError::Quarantined(quarantine.reason).into());
        }
        let needs_state = matches!(request.start, StartWith::State | StartWith::Previous);
        if needs_state && let Some(quarantine) = handle.quarantine() {
            return Err(Conflict::Quarantined(quarantine.reason).into());
        }
        let fingerprint = handle.registry().fingerprint();
        let voters = self.voters_ready_for(request, fingerprint).await?;
        self.expect_no_state_lost(request, &voters)?;
        let limits = self.limits_for(request).await?;
        if limits.quota_bytes == 0 {
            self.expect_readable(request, &limits).await?;
        } else if self.first_quota(request).is_some() {
            request.user = Some(QUOTA_FLAG.to_owned());
        }
        if request.start == StartWith::State
            && let Some(keeping) = self.node.machines.keeping_rollback_state(handle)
        {
            self.node.expect_room(keeping).await?;
        }
        Ok((voters, limits))
    }

    /// [`Self::commit`] fills in the base of [`StateSource::Snapshot`].
    fn entry_for(
        &self,
        request: &ActivateRequest,
        limits: Limits,
        is_rollback: bool,
    ) -> Activation {
        Activation {
            module: request.module,
            time_ms: 0,
            limits,
            fingerprint: self.handle.registry().fingerprint(),
            expect: request.expect,
            state: match request.start {
                StartWith::State => StateSource::Migrate,
                StartWith::Nothing | StartWith::First => StateSource::Reset,
                StartWith::Previous => StateSource::Previous,
                StartWith::Snapshot => StateSource::Snapshot(0),
            },
            // A quarantined leader has no state to keep.
            keep_previous: self.handle.quarantine().is_none()
                && request.start != StartWith::Snapshot,
            skip: Vec::new(),
            user: request.user.clone(),
            only_first: request.start == StartWith::First,
            is_rollback,
            spares_last_copy: false,
        }
    }

    /// Proposes an activation. Returns how many commands it has dropped.
    async fn commit(
        &self,
        request: &ActivateRequest,
        mut activation: Activation,
    ) -> Result<u64, SwitchError> {
        let (mut turn, mut paused) = (None, None);
        if request.start == StartWith::Snapshot {
            let turn = turn.insert(self.checkpoints.snapshot_turn().await);
            let base = self.base(request, activation.fingerprint, turn).await?;
            // Pause commands: one that failed after the skip list was built, but before the
            // activation, would be missing from the list.
            paused = Some(self.commands.pause().await);
            activation.state = StateSource::Snapshot(base);
            activation.skip = self.left_out_after(base).await?;
        }
        activation.time_ms = clock::now_ms();
        let can_give_up = matches!(activation.state, StateSource::Reset | StateSource::Previous);
        let mut is_kept = activation.keep_previous;
        let activated = if !is_kept {
            self.activate_without_keeping(activation).await
        } else {
            match self.propose(activation.clone()).await {
                Err(SwitchError::Refused(Refused { failure, .. }))
                    if request.force && can_give_up =>
                {
                    tracing::warn!(reason = failure.message, "activating a module by force");
                    is_kept = false;
                    self.activate_without_keeping(activation).await
                }
                done => done,
            }
        };
        drop((paused, turn));
        // Without a new snapshot, each restart would replay the log after the old snapshot, and
        // those entries may be why the nodes lost their state. If this proposal fails, the next
        // snapshot is taken at the usual time.
        if activated.is_ok()
            && !is_kept
            && let Err(error) = self.checkpoints.propose(true).await
        {
            tracing::debug!(%error, "no snapshot after the activation");
        }
        activated
    }

    /// A quarantined leader keeps no rollback state when it resets the machine. So the reset needs
    /// `force` while another node still has the state.
    fn expect_no_state_lost(
        &self,
        request: &ActivateRequest,
        voters: &[NodeStatus],
    ) -> Result<(), SwitchError> {
        let is_reset = request.start == StartWith::Nothing && !request.force;
        let Some(quarantine) = self.handle.quarantine().filter(|_| is_reset) else {
            return Ok(());
        };
        let has_state = |voter: &&NodeStatus| {
            let machine = voter.machine(self.handle.name());
            machine.is_some_and(|machine| machine.quarantine.is_none() && machine.module.is_some())
        };
        match voters.iter().find(has_state) {
            None => Ok(()),
            Some(sound) => Err(Conflict::OnlyPeerHasState {
                reason: quarantine.reason,
                sound: sound.id,
            }
            .into()),
        }
    }

    fn relation(&self, request: &ActivateRequest) -> Relation {
        let view = self.handle.view();
        let owner = view.previous.as_ref().map(|kept| kept.active.module);
        if request.start != StartWith::State {
            Relation::None
        } else if owner == Some(request.module) {
            Relation::OwnsRollbackState
        } else if self.handle.is_next_version(request.module) {
            Relation::NextVersion
        } else {
            Relation::Stranger
        }
    }

    /// Proposes an activation, unless its module has been removed in the meantime.
    async fn propose(&self, activation: Activation) -> Result<u64, SwitchError> {
        let _uploaded = self.removals.read().await;
        if !self.node.cluster().modules.contains_key(&activation.module) {
            return Err(SwitchError::Unknown(activation.module));
        }
        let proposal = self.handle.addressed(Proposal::Activate(activation));
        carry_out(&self.node, proposal).await
    }

    /// Fails if the module could not read its own snapshots, because the nodes could then not
    /// restart.
    async fn expect_readable(
        &self,
        request: &ActivateRequest,
        limits: &Limits,
    ) -> Result<(), SwitchError> {
        let module = request.module;
        let candidate = Candidate {
            module,
            limits: limits.clone(),
            log_version: self.node.log_version(),
            secret: self.handle.active().and_then(|it| it.secret),
        };
        let mut options = Options::new(Extent::Takeover, std::time::Duration::from_secs(600));
        options.starts_empty = match request.start {
            StartWith::State => false,
            StartWith::Nothing | StartWith::First => true,
            // There is no dry run for these states. The next snapshot reveals the problem.
            StartWith::Previous | StartWith::Snapshot => return Ok(()),
        };
        match try_switch(&self.handle, candidate, options).await {
            Ok(tried) if tried.cause == Some(Cause::CannotReadItself) => {
                let reason = tried.reason.unwrap_or_default();
                Err(Conflict::Rejected(reason).into())
            }
            // Whether the module accepts the state is decided at the activation, on every node.
            Ok(_) => Ok(()),
            Err(error) => {
                tracing::warn!(%module, %error, "could not try the module before its activation");
                Ok(())
            }
        }
    }

    /// Activates a module without keeping a rollback state, so that nodes without a state can take
    /// part.
    async fn activate_without_keeping(
        &self,
        mut activation: Activation,
    ) -> Result<u64, SwitchError> {
        activation.keep_previous = false;
        let starts_empty = activation.state == StateSource::Reset;
        if starts_empty && let Some(expected) = activation.expect.take() {
            // Checked here: a node without a state may not know which module is active.
            let active = self.handle.active().map(|active| active.module);
            if active != Some(expected) {
                return Err(Conflict::Unexpected { expected, active }.into());
            }
        }
        self.propose(activation).await
    }

    /// Tries a module on a copy of this node's state, with the limits of `request` if there is one.
    pub async fn dry_run(
        &self,
        module: ModuleId,
        request: Option<ActivateRequest>,
        options: Options,
    ) -> Result<DryRun, SwitchError> {
        if !self.node.cluster().modules.contains_key(&module) {
            return Err(SwitchError::Unknown(module));
        }
        let active = self.handle.active();
        let mut limits = active.map_or(Limits::DEFAULT, |active| active.limits.clone());
        // A rollback returns to the limits that its module had.
        if let Some(before) = self
            .handle
            .view()
            .way_back()
            .earlier_module()
            .filter(|it| it.module == module)
        {
            limits.fuel_per_entry = limits.fuel_per_entry.max(before.limits.fuel_per_entry);
            limits.memory_bytes = limits.memory_bytes.max(before.limits.memory_bytes);
            if limits.quota_bytes > 0 {
                limits.quota_bytes = limits.quota_bytes.max(before.limits.quota_bytes);
            }
        }
        if let Some(request) = request {
            let available = self.handle.registry().memory().each;
            let memory_bytes = request.memory_bytes.map(|bytes| bytes.min(available));
            limits.memory_bytes = memory_bytes.unwrap_or(limits.memory_bytes);
            limits.fuel_per_entry = request.fuel_per_entry.unwrap_or(limits.fuel_per_entry);
            limits.quota_bytes = request.quota_bytes.unwrap_or(limits.quota_bytes);
        }
        let candidate = Candidate {
            module,
            limits,
            log_version: self.node.log_version(),
            secret: self.handle.active().and_then(|it| it.secret),
        };
        let tried = try_switch(&self.handle, candidate, options).await;
        tried.map_err(|error| match error {
            TryError::Machine(error) => error.into(),
            error => {
                Conflict::Rejected(format!("{error}: try again when the node is less busy")).into()
            }
        })
    }

    /// Removes the machine unless it has a module. No activation can get between the check and the removal.
    pub(crate) async fn remove_if_empty(&self) -> Result<(), ProposeError> {
        // The lock excludes activations by this leader. The term check excludes those by other
        // leaders.
        let _removal = self.removals.write().await;
        let term = self.node.term();
        // The checkpoint is applied after every earlier activation in the log, even one whose
        // client has stopped waiting.
        self.checkpoints.propose(false).await?;
        self.node.wait_for_machine(&self.handle).await?;
        let (machine, view) = (self.handle.name().clone(), self.handle.view());
        let present = self
            .node
            .cluster()
            .machines
            .get(&machine)
            .map(MachineHandle::since);
        if view.active.is_some()
            || view.quarantine().is_some()
            || present != Some(self.handle.since())
        {
            return Ok(());
        }
        let removal = Proposal::RemoveMachine { machine };
        self.node.propose_in_term(removal, term).await
    }
}
