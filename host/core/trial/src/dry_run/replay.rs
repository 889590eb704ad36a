//! Replays the newest commands of the log with the active module, and then with a new module. At most one instance exists
//! besides the live one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use rkv_api::switch::Comparison;
use rkv_machine::{Earlier, Handled, MachineCopy};
use rkv_state::{Command, Rules, Saved, Setup};
use rkv_types::{LogIndex, TrapKind};
use rkv_wire::Reply;

use super::comparison::{Record, add_results};
use super::in_ms;
use super::takeover::differ;
use crate::sandbox::Sandbox;
use crate::stop::{Deadline, MAX_TRAPS, Stop};

/// Limits on the different accepted commands that are kept as examples for the check.
const MAX_EXAMPLES: usize = 60;
const MAX_EXAMPLE_BYTES: usize = 4 << 10;

/// Applies up to `commands` of the newest commands on copies of an earlier state, with the active module and with `new`. Also
/// returns the state of `new`, if it has run them all, and fills `accepted` with examples of valid commands.
pub(super) fn of_log(
    copy: &MachineCopy,
    new: &Setup,
    commands: u32,
    accepted: &mut Vec<Vec<u8>>,
) -> (Comparison, Option<Saved>) {
    let mut comparison = Comparison::default();
    let state = compare(copy, new, commands as usize, accepted, &mut comparison)
        .map_err(|(who, stop)| comparison.reason = Some(format!("the {who} module: {stop}")));
    (comparison, state.ok())
}

/// The error also has the module that has caused it: `active` or `new`.
fn compare(
    copy: &MachineCopy,
    new: &Setup,
    commands: usize,
    accepted: &mut Vec<Vec<u8>>,
    comparison: &mut Comparison,
) -> Result<Saved, (&'static str, Stop)> {
    let of_old = |stop: Stop| ("active", stop);
    let of_new = |stop: Stop| ("new", stop);
    let start = start(copy, commands as u64).map_err(of_old)?;

    let (mut records, mut old) = (Vec::new(), Run::new(&start, &copy.setup, &copy.traps));
    let old_state = old.play(commands, |handled| {
        let counts = !handled.is_tick;
        records.push(Record::from(handled));
        counts
    });
    (comparison.old_ms, *accepted) = (in_ms(old.took), old.accepted);

    // A command that crashed a node's process must not run again, with any module.
    let mut crashing = copy.traps.clone();
    crashing.retain(|_, kind| *kind == TrapKind::Crash);
    let (mut run, mut refused) = (Run::new(&start, new, &crashing), BTreeSet::new());
    let mut expected = records.iter();
    let new_state = run.play(records.len(), |handled| {
        if handled.was_executed && matches!(handled.reply, Reply::Refused(_)) {
            refused.insert(handled.context.index);
        }
        if let Some(old) = expected.next() {
            add_results(comparison, old, handled.into());
        }
        true
    });
    comparison.new_ms = in_ms(run.took);
    let (new_state, old_state) = (new_state.map_err(of_new)?, old_state.map_err(of_old)?);

    let differs = |other: &Saved| differ(other, &new_state).map_err(|error| of_new(error.into()));
    comparison.state_differs = differs(&old_state)?;
    if !refused.is_empty() {
        let mut without = Run::new(&start, new, &crashing);
        without.ticks = refused;
        let state = without.play(records.len(), |_| true).map_err(of_new)?;
        comparison.refusals_change_state = differs(&state)?;
    }
    Ok(new_state)
}

/// A state with `wanted` commands after it. It has fewer if this node has no state that is old enough, and more if the way
/// there takes half of the time.
fn start(copy: &MachineCopy, wanted: u64) -> Result<Earlier, Stop> {
    let (deadline, before) = (Deadline::start(), copy.commands().saturating_sub(wanted));
    let earlier = copy.earlier(before, deadline.end)?;
    if earlier.commands() >= before {
        return Ok(earlier);
    }
    let mut run = Run::new(&earlier, &copy.setup, &copy.traps);
    let mut sandbox = run.open()?;
    while run.at.commands() < before && !deadline.is_half_over() {
        let left = usize::try_from(before - run.at.commands()).unwrap_or(usize::MAX);
        if run.step(&mut sandbox, left)?.is_none() {
            break;
        }
    }
    run.at.state = Some(sandbox.save()?);
    Ok(run.at)
}

/// The replay with one module. Its traps are not recorded.
struct Run<'a> {
    at: Earlier,
    setup: &'a Setup,
    /// The commands that count as trapped, and are not passed to the module.
    traps: &'a BTreeMap<LogIndex, TrapKind>,
    /// The commands that are replaced with ticks, so that work that is due at their time still runs.
    ticks: BTreeSet<LogIndex>,
    deadline: Deadline,
    trapped: usize,
    accepted: Vec<Vec<u8>>,
    /// The time spent applying commands.
    took: Duration,
}

impl<'a> Run<'a> {
    fn new(start: &Earlier, setup: &'a Setup, traps: &'a BTreeMap<LogIndex, TrapKind>) -> Self {
        Self {
            at: start.clone(),
            setup,
            traps,
            ticks: BTreeSet::new(),
            deadline: Deadline::start(),
            trapped: 0,
            accepted: Vec::new(),
            took: Duration::ZERO,
        }
    }

    fn open(&self) -> Result<Sandbox, Stop> {
        let (module, state) = (&self.setup.module, self.at.state.clone());
        // A stored machine that has not written this map must `adopt` it first.
        if module.description().stored && self.at.module() != Some(module.id()) {
            return Ok(Sandbox::activate(self.setup, state, self.at.position())?);
        }
        Ok(Sandbox::resume(self.setup, state, self.at.position())?)
    }

    /// Applies commands until `take` has counted `most` of them. Returns the state after them.
    fn play(
        &mut self,
        mut most: usize,
        mut take: impl FnMut(Handled) -> bool,
    ) -> Result<Saved, Stop> {
        let mut sandbox = self.open()?;
        while most > 0
            && let Some(handled) = self.step(&mut sandbox, most)?
        {
            most -= handled
                .into_iter()
                .map(&mut take)
                .filter(|counts| *counts)
                .count();
        }
        Ok(sandbox.state.save(Rules::NEWEST)?)
    }

    /// Handles the next commands, at most `most`. `None` at the end.
    fn step(&mut self, sandbox: &mut Sandbox, most: usize) -> Result<Option<Vec<Handled>>, Stop> {
        self.deadline.check()?;
        let execute = |run: &[Command], rules| {
            let (mut run, started) = (run.to_vec(), Instant::now());
            for command in &mut run {
                if self.ticks.contains(&command.context.index) {
                    command.bytes.clear();
                }
            }
            let outcomes = sandbox.state.apply(&run, rules)?;
            self.took += started.elapsed();
            for (Command { bytes, .. }, outcome) in run.iter().zip(&outcomes) {
                let fits = (1..=MAX_EXAMPLE_BYTES).contains(&bytes.len());
                let is_wanted = self.accepted.len() < MAX_EXAMPLES
                    && self.accepted.iter().all(|known| known != bytes);
                if fits && outcome.response.is_ok() && is_wanted {
                    self.accepted.push(bytes.to_vec());
                }
            }
            Ok(outcomes)
        };
        let Some(mut handled) = self.at.step(most, self.traps, execute)? else {
            return Ok(None);
        };
        let has_trapped =
            |one: &&Handled| one.was_executed && matches!(one.reply, Reply::Trapped(_));
        self.trapped += handled.iter().filter(has_trapped).count();
        if self.trapped > MAX_TRAPS {
            return Err(Stop::TooManyTraps);
        }
        handled.retain(|one| !matches!(one.reply, Reply::RightsChanged | Reply::TooManyKeys));
        Ok(Some(handled))
    }
}
