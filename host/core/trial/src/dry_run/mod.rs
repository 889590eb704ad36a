//! Dry runs: gives a module a copy of this node's state, and compares it with the active module.
//!
//! ```text
//! report       the result
//! objections   which findings stop an activation
//! takeover     the module reads the state, and then its own snapshot
//! replay       the newest commands of the log, with both modules
//! service/     the recorded calls of a service
//! probes       the queries and timers of a plain module
//! way_back     a plain rollback
//! ```

mod comparison;
pub(crate) mod objections;
mod probes;
mod replay;
mod report;
mod service;
mod takeover;
mod way_back;

use std::time::{Duration, Instant};

use rkv_api::switch::{Comparison, DryRunReport, PartResult, WayBack};
use rkv_machine::{MachineCopy, MachineError};
use rkv_state::{Frozen, Rules, Saved, Setup};
use rkv_types::clock::now_ms;
use rkv_wasm::Module;

use crate::excerpt::excerpt;
use crate::sandbox::Position;
use crate::store::{ROLLBACK, StoreTrial};
use crate::switch::{Extent, Options};
pub use report::{Cause, DryRun};
use way_back::Written;

/// The commands that are replayed for a change of limits.
const COMMANDS_FOR_LIMITS: u32 = 10;

/// The recent queries that become examples for the check.
const EXAMPLE_QUERIES: usize = 40;

/// The live machine at the beginning of a dry run.
pub(crate) struct Live {
    pub(crate) copy: MachineCopy,
    saved: Saved,
    started: Instant,
}

impl Live {
    pub(crate) fn read(
        (copy, mut frozen): (MachineCopy, Box<dyn Frozen>),
    ) -> Result<Self, MachineError> {
        let (setup, started) = (&copy.setup, Instant::now());
        let saved = match frozen.map() {
            Some(view) => Saved::of_map(view, setup.clone()),
            None => {
                let description = setup.module.description().clone();
                Saved::of(&mut *frozen, description, setup.scratch.clone())?
            }
        };
        match saved.trap() {
            Some(kind) => Err(MachineError::Snapshot(kind)),
            None => Ok(Self {
                copy,
                saved,
                started,
            }),
        }
    }
}

/// A new module, and the machine that it is meant for.
pub(crate) struct Trial {
    pub(crate) new: Setup,
    /// `None` for an empty state.
    pub(crate) live: Option<Live>,
    position: Position,
    /// Recent commands of a plain module that it has accepted.
    accepted: Vec<Vec<u8>>,
}

fn is_store(setup: &Setup) -> bool {
    setup.module.description().speaks(rkv_kv_api::PROTOCOL)
}

fn is_service(setup: &Setup) -> bool {
    setup.module.description().speaks(rkv_schema::PROTOCOL)
}

/// The errors that a module has logged since this time, such as the messages of panics.
fn logged_errors(module: &Module, since_ms: u64) -> impl Iterator<Item = String> {
    // The id of a message is at least its time in microseconds.
    let messages = (module.messages()).after((since_ms * 1_000).saturating_sub(1));
    (messages.into_iter())
        .filter(|message| message.module == module.id() && message.is_own_error())
        .map(|message| excerpt(message.text.as_bytes()))
}

fn in_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Trial {
    pub(crate) fn new(new: Setup, rules: Rules, live: Option<Live>) -> Self {
        let now = live.as_ref().map(|live| live.copy.now());
        Self {
            position: (rules, now.unwrap_or_default()),
            new,
            live,
            accepted: Vec::new(),
        }
    }

    pub(crate) fn run(&mut self, options: &Options) -> Result<DryRun, MachineError> {
        let started = (self.live.as_ref()).map_or_else(Instant::now, |live| live.started);
        let mut tried = takeover::run(&self.new, self.saved(), self.position)?;
        tried.report.elapsed_ms = in_ms(started.elapsed());
        let caller = options.caller.as_deref();
        match options.extent {
            Extent::Limits if tried.accepted => {
                let failure = self.try_limits(caller);
                tried.report.stops.extend(failure.map(objections::limits));
                return Ok(tried);
            }
            Extent::Full { commands } if tried.accepted => {
                self.compare(&mut tried.report, commands)?;
                if is_store(&self.new) {
                    self.try_store(&mut tried.report, caller);
                }
            }
            _ => {}
        }
        let loses_store = self.active_store().is_some() && !is_store(&self.new);
        tried.report.stops = objections::of(&tried, loses_store, options.starts_empty);
        tried.report.coverage = report::coverage(&tried);
        Ok(tried)
    }

    /// Adds the machine's recent calls to the examples of a check, which cannot make up valid calls for a plain module.
    pub(crate) fn examples(&mut self, given: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        if is_store(&self.new) || is_service(&self.new) {
            return given;
        }
        let queries = self.live.iter().flat_map(|live| &live.copy.queries);
        let queries = (queries.take(EXAMPLE_QUERIES)).map(|query| query.message.clone());
        queries
            .chain(given)
            .chain(self.accepted.drain(..))
            .collect()
    }

    fn saved(&self) -> Option<&Saved> {
        self.live.as_ref().map(|live| &live.saved)
    }

    fn active_store(&self) -> Option<&Setup> {
        let active = self.live.as_ref().map(|live| &live.copy.setup);
        active.filter(|setup| is_store(setup))
    }

    fn store_trial<'a>(&'a self, caller: Option<&'a str>) -> StoreTrial<'a> {
        StoreTrial {
            new: &self.new,
            active: self.active_store(),
            position: self.position,
            caller,
        }
    }

    /// Replays the newest commands of a service's recording, or else of the log. Also returns the input for the way back.
    fn replay(
        &self,
        live: &Live,
        commands: u32,
        accepted: &mut Vec<Vec<u8>>,
    ) -> (Comparison, Written) {
        let recorded = live.saved.map().zip(live.copy.recording.as_ref());
        if let Some(((view, _), recording)) = recorded.filter(|_| is_service(&self.new)) {
            let comparison = service::replay(self, &live.copy.setup, (&view, recording), commands);
            return (
                comparison,
                Written::After(service::newest_commands(recording)),
            );
        }
        let (comparison, state) = replay::of_log(&live.copy, &self.new, commands, accepted);
        let written = state.map(|saved| Written::Replayed(saved, comparison.commands));
        (comparison, written.unwrap_or(Written::After(Vec::new())))
    }

    fn compare(&mut self, tried: &mut DryRunReport, commands: u32) -> Result<(), MachineError> {
        let Some(live) = &self.live else {
            return Ok(());
        };
        // Clients ask for the plan of a service in this way, and wait for it.
        if commands == 0 && is_service(&self.new) {
            return Ok(());
        }
        let (mut written, mut accepted) = (Written::After(Vec::new()), Vec::new());
        if commands > 0 {
            let mut comparison;
            (comparison, written) = self.replay(live, commands, &mut accepted);
            let are_services = is_service(&self.new) && live.copy.recording.is_some();
            if !are_services && !is_store(&self.new) && self.active_store().is_none() {
                match probes::compare(self, live, !tried.state_changed) {
                    Ok(probes) => tried.probes = probes,
                    Err(stop) => {
                        let reason = format!("queries and timers were not tried: {stop}");
                        comparison.reason.get_or_insert(reason);
                    }
                }
            }
            let is_empty =
                comparison.commands + comparison.differences == 0 && comparison.reason.is_none();
            tried.replay = (are_services || !is_empty).then_some(comparison);
        }
        tried.way_back = Some(way_back::try_it(self, live, written)?);
        self.accepted = accepted;
        Ok(())
    }

    /// What fails, if the new limits leave room for no command that worked before.
    fn try_limits(&self, caller: Option<&str>) -> Option<String> {
        let live = self.live.as_ref()?;
        if is_store(&self.new) {
            return self.store_trial(caller).breaks_puts(&live.saved);
        }
        let (replay, _) = self.replay(live, COMMANDS_FOR_LIMITS, &mut Vec::new());
        let first = replay.first.iter().find(|found| found.is_failure)?;
        let count = replay.commands;
        (replay.failures >= count)
            .then(|| format!("all {count} recent commands fail: {}", first.new))
    }

    fn try_store(&self, tried: &mut DryRunReport, caller: Option<&str>) {
        let started_ms = now_ms();
        let mut report = self.store_trial(caller).run(self.saved());
        if (report.parts.iter()).any(|part| part.result == PartResult::Fails) {
            report.logged = logged_errors(&self.new.module, started_ms).next();
        }
        let rollback = report.parts.iter().find(|part| part.name == ROLLBACK);
        if let Some(part) = rollback.filter(|part| part.result.stops()) {
            // The trial has looked further than the takeover by the active module. Untried, nothing is known.
            let commands = tried.way_back.take().map_or(0, |known| known.commands);
            tried.way_back = part.detail.clone().map(|reason| WayBack {
                works: false,
                reason: Some(reason),
                commands,
            });
        }
        // A wrapper keeps pairs of its own in the map. The trial tells whether the keys are the same.
        if self.active_store().is_some() {
            tried.state_changed = false;
            if let Some(replay) = &mut tried.replay {
                replay.state_differs = false;
            }
        }
        tried.store = Some(report);
    }
}
