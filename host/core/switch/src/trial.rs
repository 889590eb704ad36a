//! The second step of a switch: runs the plan on copies, and decides which findings stop it.

use std::time::Duration;

use rkv_api::switch::{DryRunReport, Ground, Objection};
use rkv_machine::{MachineError, Rejection};
use rkv_raft::RaftMachine;
use rkv_trial::{Candidate, Cause, Check, DryRun, Extent, Options, TryError, try_switch};
use rkv_types::{Failure, Limits, ModuleId, Settings};
use rkv_wire::StateSource;

use crate::plan::{Aim, Plan, expect_machine};
use crate::switches::Target;
use crate::{Checks, Conflict, Objected, Request, Switch, SwitchError, Switches};

/// The time for a whole trial. `rkv` waits for two minutes.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(100);

/// How long the trial of a service waits for the present time.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of the second step.
#[derive(Debug, Default)]
pub(crate) struct Tried {
    /// The report, if the request has asked for a trial and there was something to try.
    pub(crate) report: Option<Box<DryRunReport>>,
    /// Whether the module deletes rows or runs overdue timers, or may do so.
    pub(crate) deletes_rows: bool,
}

/// Whether `confirm` accepts a finding.
fn can_be_confirmed(ground: Ground) -> bool {
    match ground {
        Ground::Failures
        | Ground::Pages
        | Ground::Store
        | Ground::WayBack
        | Ground::Plan
        | Ground::Throws => true,
        Ground::State | Ground::Limits | Ground::Check | Ground::Strict => false,
    }
}

impl Switches {
    /// Tries a module as [`Switch::Activate`] would, on this node, and changes nothing. Needs no leader.
    pub async fn dry_run(
        &self,
        machine: &RaftMachine,
        module: ModuleId,
        request: &Request,
    ) -> Result<DryRun, SwitchError> {
        self.modules.expect_uploaded(module)?;
        let (target, handle) = (self.target(machine), machine.handle.clone());
        let load = tokio::task::spawn_blocking(move || {
            handle.setup(module, &Limits::DEFAULT, None, &Settings::new())
        })
        .await;
        let setup = load.map_err(|panic| MachineError::Fault(panic.to_string()))??;
        expect_machine(module, setup.module.description())?;
        let aim = Aim::new(module, StateSource::Migrate);
        let settings = aim.settings(request, &machine.handle.view())?;
        let limits = target
            .limits_for(&aim, setup.module.description(), request)
            .await?;
        let Checks {
            commands,
            is_unchecked,
            ..
        } = request.checks.unwrap_or_default();
        let mut options = Options::new(Extent::Full { commands }, TRIAL_TIMEOUT);
        options.check = (!is_unchecked).then(Check::default);
        Ok(target
            .run(module, limits, settings, options, request)
            .await?)
    }
}

impl Target<'_> {
    pub(crate) async fn try_plan(
        &self,
        plan: &Plan,
        request: &Request,
    ) -> Result<Tried, SwitchError> {
        let Plan { aim, view, .. } = plan;
        let is_new = plan.has_new_module();
        let is_rollback = request.switch == Switch::RollBack;
        let checks = request.checks.filter(|_| !is_rollback);
        let may_delete = is_new && aim.state == StateSource::Migrate && view.has_tables();
        let Some(options) = options_for(plan, checks, may_delete) else {
            return Ok(Tried::default());
        };
        // A rollback is the way out of an emergency. Only the rows of a service are worth stopping it for.
        let must_finish = checks.is_some()
            || may_delete && is_rollback && request.checks.is_some() && !request.confirm;
        let mut report = match self
            .run(
                aim.module,
                plan.limits.clone(),
                plan.settings.clone(),
                options,
                request,
            )
            .await
        {
            Ok(report) => report,
            Err(TryError::Machine(MachineError::Snapshot(kind))) if must_finish => {
                let failure = Failure {
                    code: 0,
                    message: kind.to_string(),
                };
                return Err(self.refused(aim, failure, Rejection::Unreadable(kind)));
            }
            Err(error) if must_finish => return Err(error.into()),
            Err(error) => {
                tracing::warn!(module = %aim.module, %error, "could not try the module before its activation");
                return Ok(Tried {
                    report: None,
                    deletes_rows: may_delete,
                });
            }
        };
        if report.cause == Some(Cause::CannotReadItself) {
            // The nodes could not restart.
            return Err(Conflict::Rejected(report.report.reason.unwrap_or_default()).into());
        }
        let deletes_rows = report.stops.iter().any(|stop| stop.kind == Ground::Plan);
        if checks.is_some_and(|checks| checks.is_strict)
            && is_new
            && aim.state == StateSource::Migrate
        {
            report.stop_at_any_doubt();
        }
        let is_relevant =
            |stop: &&Objection| checks.is_some() || must_finish && stop.kind == Ground::Plan;
        let is_accepted = |stop: &&Objection| request.confirm && can_be_confirmed(stop.kind);
        let stops = report
            .stops
            .iter()
            .filter(is_relevant)
            .filter(|stop| !is_accepted(stop));
        let stops: Vec<Objection> = stops.cloned().collect();
        if stops.is_empty() {
            let is_asked = checks.is_some() || deletes_rows;
            return Ok(Tried {
                report: is_asked.then(|| Box::new(report.report)),
                deletes_rows,
            });
        }
        Err(SwitchError::Objected(Objected {
            relation: self.relation(aim, report.failure.as_ref()),
            stops,
            report: Box::new(report),
        }))
    }

    async fn run(
        &self,
        module: ModuleId,
        limits: Limits,
        settings: Settings,
        mut options: Options,
        request: &Request,
    ) -> Result<DryRun, TryError> {
        let is_long = options.check.is_some() || matches!(options.extent, Extent::Full { .. });
        let waited = tokio::time::timeout_at(
            options.deadline.into(),
            self.switches.trials.acquire_many(is_long.into()),
        )
        .await;
        let _permit = waited.map_err(|_| TryError::Deadline)?;
        if self.handle.view().has_tables() && !options.starts_empty {
            // Ignore a failure: a dry run also works without a leader.
            let refresh = async {
                (
                    self.machine.commands.refresh_clocks().await,
                    self.machine.reads.catch_up().await,
                )
            };
            let _ = Box::pin(tokio::time::timeout(REFRESH_TIMEOUT, refresh)).await;
        }
        options.live_bytes = self.node.machines.memory_bytes();
        options.caller.clone_from(&request.user);
        if module == self.switches.modules.bundled_id {
            options.check = None;
        }
        let candidate = Candidate {
            module,
            limits,
            settings,
            log_version: self.node.log_version(),
            secret: self.handle.active().and_then(|active| active.secret),
        };
        try_switch(self.handle, candidate, options).await
    }
}

/// What to run for a plan, if anything. Even without `checks`, a memory machine must be able to read its own snapshots, and
/// the node must know whether a service deletes rows.
fn options_for(plan: &Plan, checks: Option<Checks>, may_delete: bool) -> Option<Options> {
    let is_new = plan.has_new_module();
    let is_in_memory = plan.limits.quota_bytes == 0;
    let is_checked = is_new && checks.is_some_and(|checks| !checks.is_unchecked);
    let extent = match (plan.aim.state, checks) {
        (StateSource::Previous | StateSource::Kept(_), _) => return None,
        (StateSource::Migrate, Some(Checks { commands, .. })) if is_new => {
            Extent::Full { commands }
        }
        (StateSource::Migrate, Some(_)) => Extent::Limits,
        (StateSource::Snapshot(_), _) if !is_checked => return None,
        _ if is_checked || is_in_memory || may_delete => Extent::Takeover,
        _ => return None,
    };
    let mut options = Options::new(extent, TRIAL_TIMEOUT);
    options.starts_empty = plan.aim.state != StateSource::Migrate;
    options.check = is_checked.then(Check::default);
    Some(options)
}
