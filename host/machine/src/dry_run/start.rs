//! Where a replay begins: a state of the active module, and the place in the log after it.

use std::collections::BTreeMap;
use std::sync::Arc;

use rkv_map::{Map, View};
use rkv_state::Saved;
use rkv_types::{LogIndex, TrapKind};
use rkv_wire::{Proposal, StateSource};

use super::rehearsal::Rehearsal;
use super::stop::{Deadline, Stop};
use crate::apply::{Cuts, Machine, Place};
use crate::catalog::{Contents, Part, Script};
use crate::meta::{ActiveModule, FsmState};

/// What a replay needs of a live state machine, as of one moment.
pub(super) struct Source {
    pub(super) place: Place,
    pub(super) active: Arc<ActiveModule>,
    /// How commands have trapped.
    pub(super) traps: BTreeMap<LogIndex, TrapKind>,
    fsm: FsmState,
    previous: Option<Saved>,
    /// A stored machine at its last cut.
    cut: Option<(View, Cuts)>,
}

impl Source {
    /// `None` without a module.
    pub(super) fn of(machine: &Machine) -> Option<Self> {
        Some(Self {
            place: machine.place.clone(),
            active: machine.fsm.active.clone()?,
            traps: machine.traps.first_traps(),
            fsm: machine.fsm.clone(),
            previous: machine.previous().cloned(),
            cut: machine
                .last_cut()
                .map(|(cut, cuts)| (cut.view, cuts.clone())),
        })
    }
}

/// A state that both modules start from.
#[derive(Clone)]
pub(super) struct Start {
    pub(super) script: Script,
    pub(super) fsm: FsmState,
    /// `None` for an empty one.
    pub(super) state: Option<Saved>,
}

impl Start {
    /// A state with `wanted` commands after it, or with fewer if this node has no older one.
    pub(super) fn find(source: &Source, wanted: u64) -> Result<Self, Stop> {
        let deadline = Deadline::start();
        let before = source.fsm.commands.saturating_sub(wanted);
        if let Some((view, cuts)) = &source.cut {
            return Self::at_cut(source, view, cuts, before)?.forward(source, before, deadline);
        }
        // Newest first, down to the first that is old enough, or to the beginning of the log.
        let mut bases = Vec::new();
        for contents in source.place.shelf.all().map(Some).chain([None]) {
            let contents = contents.transpose()?;
            let part = contents.as_ref().map(|it| it.part(source.place.since));
            let part = part.transpose()?.unwrap_or_default();
            let is_old_enough = part.fsm.commands <= before;
            bases.push((contents, part));
            if is_old_enough {
                break;
            }
        }
        let mut reason = Stop::NoState(source.active.since);
        // A newer one may do if the log is purged, or the module was replaced after the first choice.
        for (contents, part) in bases.into_iter().rev() {
            match Self::at(source, contents.as_ref(), part, deadline) {
                Ok(start) => return start.forward(source, before, deadline),
                Err(stop) => reason = stop,
            }
        }
        Err(reason)
    }

    /// A map has no earlier state in a snapshot. It is taken back cut by cut, until no more than `before` commands are
    /// before it.
    fn at_cut(source: &Source, view: &View, cuts: &Cuts, before: u64) -> Result<Self, Stop> {
        let (place, mut map) = (&source.place, Map::from(view.clone()));
        let end = source.fsm.applied.map_or(0, |id| id.index + 1);
        let script_after = |fsm: &FsmState| {
            let base = place.shelf.base_for(place.since, fsm.applied)?;
            let script =
                base.map(|base| Script::open(&place.shelf, place.since, base.as_ref(), end));
            Ok::<_, Stop>(script.transpose()?.map(|script| script.after(fsm.applied)))
        };
        let mut fsm = &cuts.last;
        let mut script = script_after(fsm)?.ok_or(Stop::NoState(source.active.since))?;
        for (earlier, undo, _) in cuts.earlier.iter().rev() {
            let Some(longer) = script_after(earlier)?.filter(|_| fsm.commands > before) else {
                break;
            };
            map.take_back(undo);
            (fsm, script) = (earlier, longer);
        }
        Ok(Self {
            script,
            fsm: fsm.clone(),
            state: Some(Saved::of_map(map.view(), place.setup_of(&source.active)?)),
        })
    }

    fn at(
        source: &Source,
        contents: Option<&Contents>,
        part: Part,
        deadline: Deadline,
    ) -> Result<Self, Stop> {
        let (place, since) = (&source.place, source.active.since);
        let end = source.fsm.applied.map_or(0, |id| id.index + 1);
        let mut start = Self {
            script: Script::open(&place.shelf, place.since, contents, end)?,
            fsm: part.fsm,
            state: part.state,
        };
        while let Some(mut steps) = start.script.next()? {
            deadline.check()?;
            if start.fsm.active_since() == since {
                start.script.give_back(steps);
                return Ok(start);
            }
            let later = steps.split_off(steps.partition_point(|step| step.index() <= since));
            let is_past = !later.is_empty();
            start.script.give_back(later);
            for step in steps {
                match &step.proposal {
                    Some(Proposal::Command(command)) => {
                        start.fsm.time.advance(command.time());
                        start.fsm.commands += 1;
                    }
                    Some(Proposal::Activate(activation)) if step.index() == since => {
                        start.fsm.note_time_of(activation);
                        return start.after_activation(source, activation.state);
                    }
                    _ => {}
                }
            }
            if is_past {
                break;
            }
        }
        match start.fsm.active_since() == since {
            true => Ok(start),
            false => Err(Stop::NoState(since)),
        }
    }

    /// With the state that the active module began with.
    fn after_activation(mut self, source: &Source, state: StateSource) -> Result<Self, Stop> {
        let (live, since) = (&source.fsm, source.active.since);
        let is_kept = live.previous.as_ref().is_some_and(|it| it.until == since);
        self.state = match state {
            StateSource::Reset => None,
            StateSource::Migrate if is_kept && source.previous.is_some() => source.previous.clone(),
            // The first module.
            StateSource::Migrate if live.history.is_empty() => None,
            _ => return Err(Stop::NoState(since)),
        };
        self.fsm.replies = live.replies.clone();
        self.fsm.replies.truncate(since);
        (self.fsm.set_back_at, self.fsm.held_ms) = (live.set_back_at, None);
        Ok(self)
    }

    /// Moves on to the place with `before` commands before it, if that is later. Stops earlier if it takes long.
    fn forward(self, source: &Source, before: u64, deadline: Deadline) -> Result<Self, Stop> {
        if self.fsm.commands >= before {
            return Ok(self);
        }
        let setup = source.place.setup_of(&source.active)?;
        let mut old = Rehearsal::new(&self, setup, source.traps.clone(), deadline)?;
        while old.commands() < before && !deadline.is_half_over() {
            let left = usize::try_from(before - old.commands()).unwrap_or(usize::MAX);
            if old.step(left)?.is_none() {
                break;
            }
        }
        old.into_start()
    }
}
