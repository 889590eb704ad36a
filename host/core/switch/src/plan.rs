//! The first step of a switch: what will run, with which limits, and on which state.

use std::sync::Arc;

use rkv_api::switch::Outcome;
use rkv_machine::{ActiveModule, Cause, KeptState, View};
use rkv_raft::{NodeStatus, ProposeError};
use rkv_types::settings::check_message;
use rkv_types::{Description, Limits, LogIndex, ModuleId, Settings};
use rkv_wire::StateSource;

use crate::switches::Target;
use crate::{Conflict, Request, Switch, SwitchError};

/// The versions of the stores that earlier releases have bundled. A store with own rules has a version of its own.
const RELEASED_STORES: [&str; 4] = ["0.1.0", "0.2.0", "0.3.0", "0.4.0"];

/// Each of the 64 activations in a machine's history has its settings.
const MAX_SETTINGS_BYTES: usize = 16 << 10;

pub(crate) enum Planned {
    /// The machine is as requested.
    Nothing(Box<Outcome>),
    Change(Box<Plan>),
}

/// A switch, with everything resolved.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) aim: Aim,
    pub(crate) limits: Limits,
    pub(crate) settings: Settings,
    /// The voters that are ready for the switch.
    pub(crate) voters: Vec<NodeStatus>,
    /// The machine when the plan was made.
    pub(crate) view: Arc<View>,
    /// The term in which the plan was made.
    pub(crate) term: u64,
}

impl Plan {
    /// Whether the module or its settings differ from the active ones.
    pub(crate) fn has_new_module(&self) -> bool {
        let active = self.view.active.as_ref();
        active.is_none_or(|active| !active.runs(self.aim.module, &self.settings))
    }
}

/// The module and the state that a request stands for.
#[derive(Debug)]
pub(crate) struct Aim {
    pub(crate) module: ModuleId,
    /// The base of [`StateSource::Snapshot`] is chosen at the commit.
    pub(crate) state: StateSource,
    /// The kept state that the module starts with.
    pub(crate) source: Option<KeptState>,
    /// The limits that the module had when it was active last, if the machine goes back to it.
    pub(crate) earlier_limits: Option<Limits>,
    /// Likewise, the settings.
    earlier_settings: Option<Settings>,
}

impl Aim {
    pub(crate) fn new(module: ModuleId, state: StateSource) -> Self {
        Self {
            module,
            state,
            source: None,
            earlier_limits: None,
            earlier_settings: None,
        }
    }

    fn back_to(earlier: &ActiveModule, state: StateSource, source: Option<&KeptState>) -> Self {
        Self {
            module: earlier.module,
            state,
            source: source.cloned(),
            earlier_limits: Some(earlier.limits.clone()),
            earlier_settings: Some(earlier.extras.settings.clone()),
        }
    }

    /// The settings of the module, with the changes of `request`.
    pub(crate) fn settings(&self, request: &Request, view: &View) -> Result<Settings, SwitchError> {
        check_message(request.message.as_deref())?;
        let active = view.active.as_ref().map(|active| &active.extras.settings);
        let known = self
            .earlier_settings
            .as_ref()
            .or(active)
            .cloned()
            .unwrap_or_default();
        Ok(request.settings.apply_to(known, MAX_SETTINGS_BYTES)?)
    }

    fn of(switch: Switch, view: &View) -> Result<Self, Conflict> {
        Ok(match switch {
            Switch::Add(module) | Switch::Reset(module) => Self::new(module, StateSource::Reset),
            // A stored machine hands its map to the next module, so there is nothing to replay.
            Switch::FromSnapshot(module) if !view.is_stored() => {
                Self::new(module, StateSource::Snapshot(0))
            }
            Switch::Activate(module)
            | Switch::UpgradeStore(module)
            | Switch::FromSnapshot(module) => Self::new(module, StateSource::Migrate),
            Switch::Configure => Self::new(
                view.active
                    .as_ref()
                    .ok_or(Conflict::NothingToConfigure)?
                    .module,
                StateSource::Migrate,
            ),
            Switch::RollBack => {
                let has_rollback_state = view.previous.is_some();
                let earlier = view.way_back().earlier_module();
                let earlier = earlier.ok_or(Conflict::NoEarlierModule { has_rollback_state })?;
                Self::back_to(earlier, StateSource::Migrate, None)
            }
            Switch::Return => {
                let kept = view.previous.as_deref().ok_or(Conflict::NoRollbackState)?;
                Self::back_to(&kept.active, StateSource::Previous, Some(kept))
            }
            Switch::Restore(id) => {
                let kept = view.kept_state(id).ok_or(Conflict::Ended)?;
                // Before log version 13, the only kept state is the rollback state.
                let is_previous = kept.time_ms == 0 && view.previous.as_deref() == Some(kept);
                let state = if is_previous {
                    StateSource::Previous
                } else {
                    StateSource::Kept(kept.until)
                };
                Self::back_to(&kept.active, state, Some(kept))
            }
        })
    }
}

/// Why `request` has been carried out already, if it has.
fn repetition(request: &Request, view: &View) -> Option<&'static str> {
    let (way, active) = (view.way_back(), view.active.as_ref()?);
    let earlier = way.earlier_module().map(|earlier| earlier.module);
    // Before log version 13, only the rollback state shows that a rollback has happened.
    let was_rolled_back = || {
        view.previous.as_ref().is_some_and(|kept| {
            kept.time_ms == 0
                && kept.active.module == active.module
                && way.is_last_copy()
                && !way.is_set_aside()
        })
    };
    let has_settings = || {
        request
            .settings
            .0
            .iter()
            .all(|(name, value)| active.extras.settings.get(name) == value.as_ref())
    };
    match request.switch {
        Switch::Add(module) if module == active.module && has_settings() => {
            Some("the machine exists with this module")
        }
        Switch::RollBack
            if earlier.is_some() && (earlier == view.abandoned || was_rolled_back()) =>
        {
            Some(
                "the machine has been rolled back already. To go forward again, activate the module",
            )
        }
        Switch::Return if view.cause == Cause::Return => Some(
            "the machine has returned to its rollback state already. To go forward again, use `rkv kept restore`",
        ),
        Switch::Restore(id)
            if view.cause == Cause::Restore && id.is_none_or(|id| Some(id) == view.restored) =>
        {
            Some(
                "the last switch has restored this state already. `rkv kept ls` lists the ids of the others. To return to the same state, import its `rkv kept export`",
            )
        }
        _ => None,
    }
}

fn nothing(active: &ActiveModule, reason: &str) -> Planned {
    Planned::Nothing(Box::new(Outcome {
        module: active.module.to_string(),
        index: active.since,
        changed: false,
        dropped_commands: 0,
        kept: None,
        warnings: vec![format!("nothing was changed, because {reason}")],
        dry_run: None,
    }))
}

/// The switch that has made a machine what it is. Another value means that another switch has happened.
pub(crate) fn last_switch(view: &View) -> LogIndex {
    view.active
        .as_ref()
        .map_or(view.state_since, |active| active.since)
}

impl Target<'_> {
    pub(crate) async fn plan(&self, request: &Request) -> Result<Planned, SwitchError> {
        self.node.expect_leader()?;
        let term = self.node.term();
        self.node.wait_for_machine(self.handle).await?;
        let view = self.handle.view();
        // A quarantined node may not know the last switch.
        let active = view
            .active
            .as_deref()
            .filter(|_| view.quarantine().is_none());
        if let Some((active, reason)) = active.zip(repetition(request, &view)) {
            return Ok(nothing(active, reason));
        }
        let aim = Aim::of(request.switch, &view)?;
        self.expect_possible(request, &aim, &view)?;
        let settings = aim.settings(request, &view)?;
        let voters = self.voters_ready_for(&aim, request.force).await?;
        let description = self.handle.registry().description(aim.module);
        let description = description.ok_or(SwitchError::NotReady(vec![self.node.local.id]))?;
        expect_machine(aim.module, &description)?;
        self.expect_beside_rules(aim.module)?;
        let limits = self.limits_for(&aim, &description, request).await?;
        let keeps_state =
            aim.state == StateSource::Migrate || aim.state == StateSource::Reset && view.is_empty();
        if let Some(active) =
            active.filter(|active| active.runs(aim.module, &settings) && active.limits == limits)
            && keeps_state
            && view.paused_ms.is_none()
        {
            return Ok(nothing(
                active,
                "the module is active already, with these limits and settings",
            ));
        }
        expect_module(request, &view)?;
        expect_released_store(request, &description, &view)?;
        Ok(Planned::Change(Box::new(Plan {
            aim,
            limits,
            settings,
            voters,
            view,
            term,
        })))
    }

    /// Fails if the machine has rules on keys, which `module` would ignore.
    pub(crate) fn expect_beside_rules(&self, module: ModuleId) -> Result<(), Conflict> {
        if self.handle.view().key_rules().next().is_some()
            && !self.handle.registry().takes_rules(module)
        {
            return Err(Conflict::HasRules(module));
        }
        Ok(())
    }

    fn expect_possible(
        &self,
        request: &Request,
        aim: &Aim,
        view: &View,
    ) -> Result<(), SwitchError> {
        let machine = self.handle.name().clone();
        self.switches.modules.expect_uploaded(aim.module)?;
        let needs_state = !matches!(aim.state, StateSource::Reset | StateSource::Snapshot(_));
        match (request.switch, view.quarantine(), &view.active) {
            // The machine may have a module that this quarantined node does not know of.
            (Switch::Add(_), Some(quarantine), _) => {
                Err(ProposeError::Quarantined(quarantine.reason.clone()).into())
            }
            (Switch::Add(_), _, Some(active)) => Err(Conflict::Exists {
                machine,
                module: active.module,
            }
            .into()),
            (_, Some(quarantine), _) if needs_state => {
                Err(Conflict::Quarantined(quarantine.reason.clone()).into())
            }
            (Switch::Add(_) | Switch::Restore(_), ..) => Ok(()),
            _ if view.is_removed() => Err(Conflict::Removed(machine).into()),
            _ => Ok(()),
        }
    }
}

pub(crate) fn expect_machine(
    module: ModuleId,
    description: &Description,
) -> Result<(), SwitchError> {
    if description.is_rule() {
        return Err(SwitchError::Invalid(format!(
            "module {module} is a rule, and no state machine: add it with `rkv rule add`"
        )));
    }
    Ok(())
}

fn expect_module(request: &Request, view: &View) -> Result<(), Conflict> {
    let active = view.active.as_ref().map(|active| active.module);
    match request.expect {
        Some(expected) if active != Some(expected) => {
            Err(Conflict::Unexpected { expected, active })
        }
        _ => Ok(()),
    }
}

/// Keeps an upgrade of the store from removing the operator's own rules.
fn expect_released_store(
    request: &Request,
    bundled: &Description,
    view: &View,
) -> Result<(), Conflict> {
    let is_upgrade = matches!(request.switch, Switch::UpgradeStore(_)) && !request.force;
    let Some(Description { name, version, .. }) = view
        .active
        .as_ref()
        .map(|active| &active.description)
        .filter(|_| is_upgrade)
    else {
        return Ok(());
    };
    if *name == bundled.name
        && (*version == bundled.version || RELEASED_STORES.contains(&version.as_str()))
    {
        return Ok(());
    }
    Err(Conflict::OwnStore {
        name: name.clone(),
        version: version.clone(),
    })
}
