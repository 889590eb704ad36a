//! The third step of a switch: one entry in the log.

use std::time::Duration;

use rkv_api::switch::Outcome;
use rkv_machine::Rejection;
use rkv_types::{Failure, LogIndex, NodeId, clock};
use rkv_wire::{Activation, Extras, Keeping, Proposal, StateSource};

use crate::modules::outcome_of;
use crate::plan::{Aim, Plan, last_switch};
use crate::switches::Target;
use crate::trial::Tried;
use crate::{Refused, Relation, Request, Switch, SwitchError};

/// How long the leader waits for a switch that may copy a kept state.
const COPY_TIMEOUT: Duration = Duration::from_secs(100);

/// An entry that the machine has applied.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Applied {
    pub(crate) index: LogIndex,
    /// The number of commands whose effect is missing from the new state.
    pub(crate) dropped: u64,
}

impl Target<'_> {
    /// `None` if another switch has come in between, so that the plan is out of date.
    pub(crate) async fn commit(
        &self,
        plan: &Plan,
        tried: Tried,
        request: &Request,
    ) -> Result<Option<Outcome>, SwitchError> {
        let _turn = self.turn().await;
        self.node.wait_for_machine(self.handle).await?;
        if last_switch(&self.handle.view()) != last_switch(&plan.view) {
            return Ok(None);
        }
        self.expect_beside_rules(plan.aim.module)?;
        let mut entry = self.entry_for(plan, request);
        entry.keeping.deletes_rows = tried.deletes_rows;
        self.decide_keeping(plan, &mut entry, request.force).await?;
        let applied =
            self.activate(plan, entry, request.force)
                .await
                .map_err(|error| match error {
                    SwitchError::Refused(Refused { failure, cause, .. }) => {
                        self.refused(&plan.aim, failure, cause)
                    }
                    error => error,
                })?;
        let kept = self.info(applied.index).await.filter(|kept| kept.protected);
        let warnings = [
            self.switches.status.memory_warning(),
            self.warning_of_missing(plan),
        ];
        Ok(Some(Outcome {
            module: plan.aim.module.to_string(),
            index: applied.index,
            changed: true,
            dropped_commands: applied.dropped,
            kept,
            warnings: warnings.into_iter().flatten().collect(),
            dry_run: tried.report,
        }))
    }

    fn entry_for(&self, plan: &Plan, request: &Request) -> Activation {
        let Aim { module, state, .. } = plan.aim;
        // A quarantined leader has no state to keep.
        let keep_previous =
            plan.view.quarantine().is_none() && !matches!(state, StateSource::Snapshot(_));
        let is_first_quota = plan.limits.quota_bytes > 0 && self.first_quota(request).is_some();
        Activation {
            module,
            time_ms: 0,
            limits: plan.limits.clone(),
            fingerprint: self.handle.registry().fingerprint(),
            expect: None,
            state,
            keep_previous,
            skip: Vec::new(),
            user: is_first_quota
                .then(|| crate::QUOTA_FLAG.to_owned())
                .or_else(|| request.user.clone()),
            only_first: matches!(request.switch, Switch::Add(_)),
            is_rollback: matches!(request.switch, Switch::RollBack | Switch::Return),
            spares_last_copy: false,
            keeping: Keeping::default(),
            extras: Box::new(Extras {
                settings: plan.settings.clone(),
                message: request.message.clone(),
            }),
        }
    }

    async fn activate(
        &self,
        plan: &Plan,
        mut entry: Activation,
        force: bool,
    ) -> Result<Applied, SwitchError> {
        let (mut turn, mut paused) = (None, None);
        if matches!(entry.state, StateSource::Snapshot(_)) {
            let turn = turn.insert(self.machine.checkpoints.snapshot_turn().await);
            let base = self.base(&plan.aim, force, turn).await?;
            // Pause commands: one that failed after the skip list was built, but before the
            // activation, would be missing from the list.
            paused = Some(self.machine.commands.pause().await);
            entry.state = StateSource::Snapshot(base);
            entry.skip = self.left_out_after(base).await?;
        }
        entry.time_ms = clock::now_ms();
        let mut applied = self.propose_activation(plan, entry.clone()).await;
        if force
            && let Err(SwitchError::Refused(Refused {
                cause: Rejection::NotKept(kind),
                ..
            })) = applied
        {
            tracing::warn!(reason = %kind, "activating a module by force, without keeping the present state");
            entry.keep_previous = false;
            applied = self.propose_activation(plan, entry.clone()).await;
        }
        drop((paused, turn));
        // Without a new snapshot, each restart would replay the log after the old snapshot, and
        // those entries may be why the nodes lost their state. If this proposal fails, the next
        // snapshot is taken at the usual time.
        if applied.is_ok()
            && !entry.keep_previous
            && let Err(error) = self.machine.checkpoints.propose(true).await
        {
            tracing::debug!(%error, "no snapshot after the activation");
        }
        applied
    }

    /// Proposes an activation, unless its module has been removed in the meantime.
    async fn propose_activation(
        &self,
        plan: &Plan,
        entry: Activation,
    ) -> Result<Applied, SwitchError> {
        let _uploaded = self.switches.modules.removals.read().await;
        self.switches.modules.expect_uploaded(entry.module)?;
        let may_copy = plan
            .aim
            .source
            .as_ref()
            .is_some_and(|kept| kept.is_protected());
        let timeout = self.node.request_timeout.max(if may_copy {
            COPY_TIMEOUT
        } else {
            Duration::ZERO
        });
        self.propose_within(Proposal::Activate(entry), plan.term, timeout)
            .await
    }

    /// Proposes an entry for the machine, if this node has led since `term`. The caller must have the machine's turn.
    pub(crate) async fn propose(
        &self,
        proposal: Proposal,
        term: u64,
    ) -> Result<Applied, SwitchError> {
        self.propose_within(proposal, term, self.node.request_timeout)
            .await
    }

    async fn propose_within(
        &self,
        proposal: Proposal,
        term: u64,
        timeout: Duration,
    ) -> Result<Applied, SwitchError> {
        self.node.wait_formed(self.node.request_timeout).await?;
        let (index, reply) = self
            .node
            .propose_in_term(self.handle.addressed(proposal), term, timeout)
            .await?;
        let dropped = outcome_of(reply, self.handle.view().rejection)?;
        Ok(Applied { index, dropped })
    }

    pub(crate) fn refused(&self, aim: &Aim, failure: Failure, cause: Rejection) -> SwitchError {
        SwitchError::Refused(Refused {
            relation: self.relation(aim, Some(&failure)),
            failure,
            cause,
        })
    }

    pub(crate) fn relation(&self, aim: &Aim, failure: Option<&Failure>) -> Relation {
        if aim.state == StateSource::Migrate {
            Relation::of(aim.module, self.handle, failure)
        } else {
            Relation::None
        }
    }

    /// A warning about the voters that a switch has not waited for.
    fn warning_of_missing(&self, plan: &Plan) -> Option<String> {
        let mut missing: Vec<NodeId> = self.node.view().voters();
        missing.retain(|id| plan.voters.iter().all(|voter| voter.id != *id));
        (!missing.is_empty()).then(|| {
            format!(
                "nodes {missing:?} are down or behind, and switch to the module when they catch up. It is not known whether \
                 they can run it within these limits: check `rkv status` when they are back"
            )
        })
    }
}
