//! The steps of a dry run after the takeover: the replay, queries and timers, the store, and the way back.

use rkv_state::Setup;
use rkv_types::clock::now_ms;

use super::start::Source;
use super::store::{PartResult, ROLLBACK, StoreTrial};
use super::way_back::{self, WayBackReport, Written};
use super::{Candidate, DryRun, Present, logged_errors, objections, probes, replay, service};
use crate::apply::MachineContext;
use crate::error::{MachineError, on_thread};
use crate::handle::MachineHandle;

/// The options of a dry run for its steps after the takeover.
#[derive(Debug, Clone)]
pub struct Extent {
    /// The number of recent commands to replay. With 0, only a store gets calls.
    pub commands: u32,
    /// The user who sends the commands that are made up for a store.
    pub caller: Option<String>,
}

fn is_store(setup: &Setup) -> bool {
    setup.module.description().speaks(rkv_kv_api::PROTOCOL)
}

fn is_service(setup: &Setup) -> bool {
    setup.module.description().speaks(rkv_schema::PROTOCOL)
}

impl MachineHandle {
    /// As [`Self::dry_run`], and then compares the module with the active one. The live state does not change.
    ///
    /// # Errors
    /// If this node cannot try it. What the module does is part of the result.
    pub async fn full_dry_run(
        &self,
        candidate: Candidate,
        extent: Extent,
    ) -> Result<DryRun, MachineError> {
        let (mut tried, present) = self.take_over(candidate.clone()).await?;
        let source = self.call(|machine| Ok(Source::of(machine))).await?;
        let context = self.0.context.clone();
        on_thread(move || {
            // The modules log their messages of past commands again. `rkv module dev` hides those by this name.
            let _span = tracing::error_span!(target: "rkv::module", "replay").entered();
            let new = candidate.setup(&context)?;
            if tried.accepted {
                let source = source.filter(|_| extent.commands > 0);
                tried.compare(&present, source.as_ref(), (&candidate, &new), &extent)?;
                if is_store(&new) {
                    tried.try_store(&context, &present, &new, &extent);
                }
            }
            let loses_store = present.active().is_some_and(is_store) && !is_store(&new);
            tried.stops = objections::of(&tried, loses_store);
            Ok(tried)
        })
        .await
    }
}

impl DryRun {
    /// Without a `source`, no earlier call runs again.
    fn compare(
        &mut self,
        present: &Present,
        source: Option<&Source>,
        (candidate, new): (&Candidate, &Setup),
        extent: &Extent,
    ) -> Result<(), MachineError> {
        let Some(source) = source else {
            // Clients ask for the plan of a service in this way, and wait for it.
            if !is_service(new) {
                self.way_back = way_back::try_it(present, new, Written::After(Vec::new()))?;
            }
            return Ok(());
        };
        let written = match source.recorded.as_ref().filter(|_| is_service(new)) {
            Some(recorded) => {
                self.replay = Some(service::replay(
                    source,
                    recorded,
                    candidate,
                    extent.commands,
                ));
                Written::After(service::newest_commands(&recorded.1))
            }
            None => {
                let (comparison, state) = replay::of_log(source, candidate, extent.commands);
                let written = state.map(|it| Written::Replayed(it, comparison.commands));
                self.replay = Some(comparison).filter(|it| !it.is_empty());
                if !is_store(new) && !present.active().is_some_and(is_store) {
                    match probes::compare(present, new, !self.state_changed) {
                        Ok(probes) => self.probes = probes,
                        Err(stop) => {
                            let reason = format!("queries and timers were not tried: {stop}");
                            (self.replay.get_or_insert_default().reason).get_or_insert(reason);
                        }
                    }
                }
                written.unwrap_or(Written::After(Vec::new()))
            }
        };
        self.way_back = way_back::try_it(present, new, written)?;
        Ok(())
    }

    fn try_store(
        &mut self,
        context: &MachineContext,
        present: &Present,
        new: &Setup,
        extent: &Extent,
    ) {
        let (started_ms, active) = (now_ms(), present.active().filter(|it| is_store(it)));
        let trial = StoreTrial {
            new,
            active,
            position: present.position,
            caller: extent.caller.as_deref(),
        };
        let mut report = trial.run(present.state.as_ref().map(|it| &it.1));
        if report.parts.iter().any(|it| it.result == PartResult::Fails) {
            report.logged = logged_errors(context, new.module.id(), started_ms).next();
        }
        let rollback = report.parts.iter().find(|it| it.name == ROLLBACK);
        if let Some(part) = rollback.filter(|it| it.result.stops()) {
            // The trial has looked further than the takeover by the active module. Untried, nothing is known.
            let commands = self.way_back.take().map_or(0, |it| it.commands);
            self.way_back = part.detail.clone().map(|reason| WayBackReport {
                works: false,
                reason: Some(reason),
                commands,
            });
        }
        // A wrapper keeps pairs of its own in the map. The trial tells whether the keys are the same.
        if active.is_some() {
            self.state_changed = false;
            self.replay
                .iter_mut()
                .for_each(|it| it.state_differs = false);
        }
        self.store = Some(report);
    }
}
