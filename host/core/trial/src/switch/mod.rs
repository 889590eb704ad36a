//! Tries a switch in a node, while the machine goes on applying commands.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rkv_machine::{MachineError, MachineHandle, Registry};
use rkv_state::{Rules, Setup};
use rkv_types::{Limits, ModuleId, Secret, Settings, TrapKind};

use crate::check::{self, Check, Checked, Style, Subject};
use crate::dry_run::{DryRun, Live, Trial, objections};
use crate::replay;
use crate::reservation::{Reservation, TryError};
use crate::sandbox::unlogged;
use crate::stop::{is_abandoned, on_own_thread};

/// The fuel that a check in a node plans with. It takes some tenths of a second.
const CHECK_FUEL: u64 = 1_000_000_000;

/// The time for running the recent failures with the new module.
const RETRY_TIME: Duration = Duration::from_secs(5);

const MAX_REMEMBERED_CHECKS: usize = 32;

/// A module as it would be activated.
#[derive(Debug, Clone)]
pub struct Candidate {
    /// The module.
    pub module: ModuleId,
    /// The limits that the module would run under. A quota of 0 means no limit.
    pub limits: Limits,
    /// The cluster's log version, which selects the rules.
    pub log_version: u32,
    /// The secret of the active module, so that both modules draw the same random bytes.
    pub secret: Option<Secret>,
    /// The settings that the module would have.
    pub settings: Settings,
}

impl Candidate {
    /// Blocks while the module is compiled.
    fn setup(&self, machine: &MachineHandle) -> Result<Setup, MachineError> {
        let mut setup = machine.setup(self.module, &self.limits, self.secret, &self.settings)?;
        if setup.limits.quota_bytes == 0 {
            setup.limits.quota_bytes = u64::MAX;
        }
        Ok(setup)
    }
}

/// What to try, and until when.
#[derive(Debug, Clone)]
pub struct Options {
    /// The end of the whole try.
    pub deadline: Instant,
    /// Whether the module starts with an empty state, as after a reset. The machine is then not called, so any machine can
    /// stand in for one that does not exist yet.
    pub starts_empty: bool,
    /// How far the dry run goes.
    pub extent: Extent,
    /// The check, if it is to run.
    pub check: Option<Check>,
    /// The user who sends the commands that are made up for a store.
    pub caller: Option<String>,
    /// The linear memory of all live machines of this node, in bytes.
    pub live_bytes: u64,
}

impl Options {
    /// A dry run on the present state, without the check.
    pub fn new(extent: Extent, timeout: Duration) -> Self {
        Self {
            deadline: Instant::now() + timeout,
            starts_empty: false,
            extent,
            check: None,
            caller: None,
            live_bytes: 0,
        }
    }
}

/// How far a dry run goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// The module takes over the state, and reads its own snapshot of it.
    Takeover,
    /// For the active module with other limits: whether it can still apply any command. Runs nothing unless the fuel or the
    /// memory is lowered.
    Limits,
    /// The takeover, a replay, the trial of a store, and a plain rollback.
    Full {
        /// The number of recent commands to replay. With 0, only a store gets calls.
        commands: u32,
    },
}

/// Tries `candidate` on copies of this node's state of `machine`, which need not have a module. The reasons not to switch are
/// in `stops`.
///
/// When the deadline passes or the future is dropped, the work ends after the module's present call, which its fuel bounds.
///
/// # Errors
/// If the try cannot finish.
pub async fn try_switch(
    machine: &MachineHandle,
    candidate: Candidate,
    options: Options,
) -> Result<DryRun, TryError> {
    let (deadline, live_bytes) = (options.deadline, options.live_bytes);
    let retries = !options.starts_empty && matches!(options.extent, Extent::Full { commands: 1.. });
    let tried = tokio::time::timeout_at(
        deadline.into(),
        try_now(machine, candidate.clone(), options),
    );
    let mut tried = tried.await.unwrap_or(Err(TryError::Deadline))?;
    if retries && tried.accepted {
        // These results stop no switch, so they must not use up its time.
        let time = (deadline.saturating_duration_since(Instant::now()) / 4).min(RETRY_TIME);
        let load = {
            let machine = machine.clone();
            move || candidate.setup(&machine)
        };
        tried.report.recent_failures =
            replay::retry_failures(machine, load, live_bytes, time).await?;
    }
    Ok(tried)
}

async fn try_now(
    machine: &MachineHandle,
    candidate: Candidate,
    options: Options,
) -> Result<DryRun, TryError> {
    let (limits, rules) = (candidate.limits.clone(), Rules::of(candidate.log_version));
    let is_lowered = machine.active().is_none_or(|active| {
        limits.fuel_per_entry < active.limits.fuel_per_entry
            || limits.memory_bytes < active.limits.memory_bytes
    });
    if options.extent == Extent::Limits && !is_lowered {
        let mut nothing = DryRun::default();
        nothing.report.accepted = true;
        return Ok(nothing);
    }
    // Compiling can take long, so no memory is reserved meanwhile.
    let handle = machine.clone();
    let mut new = on_own_thread(move || candidate.setup(&handle)).await?;
    let reservation = Reservation::wait(machine, &limits, options.live_bytes).await?;
    let reserved_bytes = reservation.0;
    new.limits.memory_bytes = reserved_bytes;
    let copy = if options.starts_empty {
        None
    } else {
        machine.copy().await?
    };
    let registry = machine.registry().clone();
    let work = move || {
        let _reservation = reservation;
        // The modules log their messages of past commands again. `rkv module dev` hides those by this name.
        let _span = tracing::error_span!(target: "rkv::module", "replay").entered();
        let live = copy.map(Live::read).transpose()?;
        run(Trial::new(new, rules, live), &options, &registry)
    };
    let tried = on_own_thread(work).await?;
    if reserved_bytes < limits.memory_bytes && tried.trap() == Some(TrapKind::OutOfMemory) {
        return Err(TryError::NoMemory {
            needed_bytes: reserved_bytes + 1,
            free_bytes: reserved_bytes,
        });
    }
    Ok(tried)
}

fn run(mut trial: Trial, options: &Options, registry: &Registry) -> Result<DryRun, MachineError> {
    let mut tried = trial.run(options)?;
    let Some(mut check) = options.check.clone().filter(|_| tried.accepted) else {
        return Ok(tried);
    };
    check.examples = trial.examples(check.examples);
    let checked = |setup: &Setup| {
        let mut limits = setup.limits.clone();
        limits.memory_bytes = (limits.memory_bytes.min(trial.new.limits.memory_bytes))
            .min(check::MAX_BYTES.max(2 * tried.memory_bytes));
        let subject = Subject::new(&registry.with_own_messages(&setup.module), &limits);
        remembered_check(&subject.planning_with(CHECK_FUEL), &check)
    };
    let mut found = checked(&trial.new);
    match &trial.live {
        // A function that fails in the active version too probably dislikes made-up arguments.
        Some(live) if !found.throwing.is_empty() => {
            let before = checked(&live.copy.setup).throwing;
            (found.throwing).retain(|name, _| !before.contains_key(name));
        }
        // A correct module may trap on all random bytes.
        None if found.is_blind => found.throwing.clear(),
        _ => {}
    }
    tried.report.stops.extend(objections::of_check(&found));
    tried.report.check = Some(found.text);
    Ok(tried)
}

/// A check depends only on its inputs, and clients often try a module before they activate it.
fn remembered_check(subject: &Subject, check: &Check) -> Checked {
    type Inputs = (ModuleId, Settings, Limits, [u8; 32]);
    static REMEMBERED: Mutex<VecDeque<(Inputs, Checked)>> = Mutex::new(VecDeque::new());

    let setup = &subject.setup;
    let inputs = (
        setup.module.id(),
        setup.module.settings().clone(),
        setup.limits.clone(),
        check.digest(),
    );
    if let Some((_, known)) = REMEMBERED.lock().iter().find(|(of, _)| *of == inputs) {
        return known.clone();
    }
    let style = Style {
        source: (!check.examples.is_empty()).then_some("the given and the recent calls"),
        allows_exceptions: true,
        tries_store: false,
    };
    let run = || check::run(subject, check, style, &mut |_| ());
    let checked = unlogged(run);
    if !is_abandoned() {
        let mut remembered = REMEMBERED.lock();
        remembered.truncate(MAX_REMEMBERED_CHECKS - 1);
        remembered.push_front((inputs, checked.clone()));
    }
    checked
}
