//! State for a new module from an earlier snapshot and the commands after it. For an active module that is broken: it is
//! not called.
//!
//! A node without a state does not know which commands have trapped. So the leader lists all that had no effect in the
//! activation, and every node goes by that list alone.

use std::collections::{BTreeMap, HashSet};

use rkv_state::{Command, Opening, Outcome, Rules, Setup, StateError};
use rkv_types::{LogIndex, TrapKind, failpoint};
use rkv_wire::{Activation, Proposal, Reply, StateSource};

use crate::apply::activation::{Next, NoSwitch};
use crate::apply::{Machine, Place, REPLAY_RUN};
use crate::catalog::{Part, Script};
use crate::cluster::Step;
use crate::error::FsmError;
use crate::meta::{Executor, FsmState, Handled};

/// The state of a machine after the entry `base`, and its steps from there to before `end`. `live` is its present head.
fn open(
    place: &Place,
    live: &FsmState,
    (base, end): (LogIndex, LogIndex),
) -> Result<(Part, Script), FsmError> {
    let Some(contents) = place.shelf.with_part_at(place.since, base)? else {
        return open_at_reset(place, live, (base, end));
    };
    let script = Script::open(&place.shelf, place.since, Some(&contents), end)?;
    Ok((contents.part(place.since)?, script))
}

/// For a module that has broken before its first snapshot: `base` is the activation that gave it an empty state.
fn open_at_reset(
    place: &Place,
    live: &FsmState,
    (base, end): (LogIndex, LogIndex),
) -> Result<(Part, Script), FsmError> {
    let newest = place.shelf.newest()?;
    let mut script = Script::open(&place.shelf, place.since, newest.as_ref(), end)?;
    while let Some(mut steps) = script.next()?.filter(|_| base == live.state_since) {
        let Some(at) = steps.iter().position(|step| step.index() >= base) else {
            continue;
        };
        let later = steps.split_off(at + 1);
        let Some(Proposal::Activate(activation)) = &steps[at].proposal else {
            break;
        };
        if steps[at].index() != base || activation.state != StateSource::Reset {
            break;
        }
        script.give_back(later);
        let mut part = Part::default();
        part.fsm.set_back_at = live.set_back_at;
        part.fsm.note_time_of(activation);
        return Ok((part, script));
    }
    Err(FsmError::NoSnapshot(base))
}

/// Calls `handle` with the next commands until none are left. It returns how many it has handled.
fn for_each_run(
    mut script: Script,
    mut handle: impl FnMut(&[Step]) -> Result<usize, FsmError>,
) -> Result<(), FsmError> {
    while let Some(mut steps) = script.next()? {
        steps.retain(|step| step.command().is_some());
        for mut run in steps.chunks(REPLAY_RUN) {
            while !run.is_empty() {
                run = &run[handle(run)?..];
            }
        }
    }
    Ok(())
}

impl FsmState {
    /// The first entry whose snapshot a replay can start from: none from before the present state, or of a stored machine.
    pub(in crate::apply) fn first_base(&self) -> LogIndex {
        let active = self.active.as_deref();
        let successors = self.history.iter().skip(1).chain(active);
        let after_stored = self.history.iter().zip(successors);
        let after_stored = after_stored.filter(|(before, _)| before.description.stored);
        after_stored.fold(self.state_since, |first, (_, next)| first.max(next.since))
    }
}

impl Machine {
    /// Restores the snapshot at `base` and applies the commands after it again. Clients keep the responses that they got;
    /// only the state is computed anew.
    pub(in crate::apply) fn replay_from(
        &self,
        base: LogIndex,
        activation: &Activation,
        step: &Step,
        setup: Setup,
    ) -> Result<Next, NoSwitch> {
        let (part, script) = open(&self.place, &self.fsm, (base, step.index()))?;
        let (mut fsm, rules) = (part.fsm, step.rules());
        let mut now = self.fsm.at_activation(activation, step.id, step.seed);
        // The commands that follow are of that time, and of the state as it was.
        (now.time, now.state_since) = (fsm.time, fsm.set_back_at);
        let mut state = rkv_state::open(setup, part.state, Opening::Activation(rules, now))?;
        let mut next = Next::default();
        // The clock of the module that trapped was held, not that of the new one.
        fsm.held_ms = None;
        let left_out = |command: &Step| {
            let is_listed = activation.skip.binary_search(&command.index()).is_ok();
            let has_trapped = self.traps.get(step.index(), command.index()).is_some();
            // A reply that is not remembered.
            (is_listed || has_trapped).then_some(Reply::Done)
        };
        for_each_run(script, |run| {
            let handled = fsm.admit(run, rules, Some(&mut state), left_out)?;
            if let Some(last) = handled.last().filter(|last| last.was_executed)
                && matches!(last.reply, Reply::Trapped(_))
            {
                // Its client was told otherwise, so a repetition is not told this.
                fsm.replies.truncate(last.context.index);
                next.dropped += u64::from(rules != Rules::Tight);
            }
            Ok(handled.len())
        })?;
        (next.state, next.replies) = (Some(state), Some(fsm.replies));
        Ok(next)
    }
}

/// Stands for a module whose responses do not matter.
struct Silent;

impl Executor for Silent {
    fn execute(&mut self, run: &[Command], _: Rules) -> Result<Vec<Outcome>, StateError> {
        let outcome = Outcome {
            response: Ok(Vec::new()),
            events: Vec::new(),
        };
        Ok(vec![outcome; run.len()])
    }
}

/// The commands after the snapshot at `base` and before `end` that had no effect, and that a replay would apply.
pub(crate) fn left_out_after(
    (place, live): (&Place, &FsmState),
    (base, end): (LogIndex, LogIndex),
    traps: &BTreeMap<LogIndex, TrapKind>,
) -> Result<Vec<LogIndex>, FsmError> {
    let (Part { mut fsm, .. }, script) = open(place, live, (base, end))?;
    let left_out = |step: &Step| {
        let trap = || traps.get(&step.index()).copied().map(Reply::Trapped);
        step.verdict.clone().or_else(trap)
    };
    // A replay finds other repetitions by itself, but does not know the keys of commands that it skips.
    let mut trapped_keys = HashSet::new();
    let mut indexes = Vec::new();
    for_each_run(script, |run| {
        let handled = fsm.admit(run, run[0].rules(), Some(&mut Silent), left_out)?;
        for (step, Handled { reply, .. }) in run.iter().zip(&handled) {
            let key = || {
                step.command()
                    .map(|it| (it.caller.clone(), it.idempotency_key.clone()))
            };
            let is_listed = match reply {
                Reply::RightsChanged => !failpoint::is_armed("refused-commands-replayed"),
                Reply::TooManyKeys => true,
                Reply::Trapped(_) => {
                    trapped_keys.insert(key());
                    true
                }
                Reply::KeyReused => trapped_keys.contains(&key()),
                _ => false,
            };
            indexes.extend(is_listed.then(|| step.index()));
        }
        Ok(handled.len())
    })?;
    Ok(indexes)
}
