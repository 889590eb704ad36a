//! The data from which a state can be rebuilt: a snapshot, and the commands that the module has applied
//! since.

use std::collections::{BTreeMap, VecDeque};

use rkv_wasm::{Fault, Instance};

use super::calls::Run;
use super::journal::{Journal, checksum};
use super::{calls, room};
use crate::{Outcome, Saved, Setup, StateError};

/// A moment between two commands: the number of the journal that begins there.
pub(super) type Moment = u64;

/// A snapshot and the commands after it. Clones are for [`Past::build`].
#[derive(Debug, Clone)]
pub(super) struct Past {
    /// The state before the first journal, which the module is known to be able to read. `None` for an
    /// empty state.
    pub(super) origin: Option<Saved>,
    /// The last command of the journals that were dropped.
    pub(super) covered: u64,
    first: Moment,
    /// A later state that makes rebuilds faster. The module may not be able to read it.
    shortcut: Option<(Moment, Saved)>,
    sealed: VecDeque<Journal>,
    open: Journal,
}

/// An instance that was built from a [`Past`].
pub(super) struct Built {
    /// With the allowance of [`room::spare`].
    pub(super) instance: Instance,
    /// Whether replaying the commands took longer than saving the state would.
    pub(super) wants_shortcut: bool,
    /// The result of the run of [`Past::build_and_apply`].
    pub(super) applied: Result<Vec<Outcome>, Fault>,
}

/// Where a replay starts, and what it does on its way.
struct Route<'a> {
    moment: Moment,
    saved: Option<&'a Saved>,
    /// A run that follows the journals.
    next: Option<Run<'a>>,
    /// The positions of the runs in which the runtime may have seeded itself, and whether a warm-up is possible there.
    warm_ups: BTreeMap<usize, bool>,
}

/// Why a replay has ended early.
enum Stop {
    /// It has to start over, with this entry in [`Route::warm_ups`].
    Again(usize, bool),
    Failed(StateError),
}

impl<E: Into<StateError>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

/// The most warm-ups in one rebuild. A runtime has a few seeds at most.
const MAX_WARM_UPS: usize = 8;

/// Fewer commands than this are not worth a shortcut.
const MIN_COMMANDS: usize = 256;

impl Past {
    pub(super) fn new(setup: &Setup, origin: Option<Saved>) -> Self {
        Self {
            origin,
            covered: 0,
            first: 0,
            shortcut: None,
            sealed: VecDeque::new(),
            open: Journal::new(setup.scratch.clone()),
        }
    }

    pub(super) fn without_shortcut(&self) -> Self {
        Self {
            shortcut: None,
            ..self.clone()
        }
    }

    pub(super) fn journals(&self) -> impl Iterator<Item = &Journal> {
        self.sealed.iter().chain([&self.open])
    }

    /// Adds commands that the module has applied in one call.
    pub(super) fn add(&mut self, run: Run<'_>, outcomes: &[Outcome]) {
        self.open.add(run, outcomes);
    }

    /// Returns the current moment. Starts a new journal unless the open one is empty.
    pub(super) fn now(&mut self, setup: &Setup) -> Moment {
        if !self.open.is_empty() {
            self.open.seal();
            let next = Journal::new(setup.scratch.clone());
            let sealed = std::mem::replace(&mut self.open, next);
            self.sealed.push_back(sealed);
        }
        self.first + self.sealed.len() as u64
    }

    /// Makes `saved`, the state at `moment`, the new origin, and drops everything before it.
    pub(super) fn begin_at(&mut self, moment: Moment, saved: Saved) {
        let Some(journals) = moment.checked_sub(self.first) else {
            return;
        };
        let dropped = self.sealed.drain(..journals as usize);
        self.covered = dropped
            .map(|journal| journal.last_index)
            .max()
            .unwrap_or(self.covered);
        (self.origin, self.first) = (Some(saved), moment);
        self.shortcut.take_if(|(at, _)| *at <= moment);
    }

    /// Records `saved`, the state at `moment`, as the shortcut.
    pub(super) fn add_shortcut(&mut self, moment: Moment, saved: Saved) {
        if moment >= self.first {
            self.shortcut = Some((moment, saved));
        }
    }

    /// Rebuilds the current state in a new instance. Fails if a command has another outcome than before.
    pub(super) fn build(&self, setup: &Setup) -> Result<Built, StateError> {
        self.build_and_apply(setup, None)
    }

    /// As [`Self::build`], and then applies `next` as an instance would whose runtime has all its seeds.
    pub(super) fn build_and_apply(
        &self,
        setup: &Setup,
        next: Option<Run<'_>>,
    ) -> Result<Built, StateError> {
        let build_from = |moment, saved| {
            let warm_ups = BTreeMap::new();
            let mut route = Route {
                moment,
                saved,
                next,
                warm_ups,
            };
            loop {
                match self.replay(setup, &route) {
                    Ok(built) => return Ok(built),
                    Err(Stop::Again(position, is_possible)) => {
                        route.warm_ups.insert(position, is_possible)
                    }
                    Err(Stop::Failed(error)) => return Err(error),
                };
            }
        };
        if let Some((moment, saved)) = &self.shortcut {
            match build_from(*moment, Some(saved)) {
                Ok(built) => return Ok(built),
                Err(error) => {
                    tracing::warn!(%error, "the state of the last rebuild cannot be used")
                }
            }
        }
        build_from(self.first, self.origin.as_ref())
    }

    fn replay(&self, setup: &Setup, route: &Route<'_>) -> Result<Built, Stop> {
        let mut instance = calls::instantiate(setup, room::spare(&setup.limits))?;
        match route.saved {
            Some(saved) => calls::restore(&mut instance, saved)?,
            None => instance.ask_wake().map_err(StateError::reading)?,
        }
        let (restore_fuel, mut commands) = (instance.fuel_burnt(), 0);
        let skipped = (route.moment - self.first) as usize;
        instance.allow(room::replay(&setup.limits, restore_fuel));
        // These commands have logged their messages already.
        instance.set_muted(true);
        for journal in self.journals().skip(skipped) {
            journal.replay(|run, expected| {
                let outcomes = route.apply(setup, &mut instance, commands, run)?;
                commands += run.commands.len();
                if checksum(&outcomes.map_err(StateError::Node)?) == expected {
                    return Ok(());
                }
                let last = run.commands.last().map_or(0, |last| last.context.index);
                Err(Stop::Failed(StateError::Changed(last)))
            })?;
        }
        let applied = match route.next {
            Some(run) => route.apply(setup, &mut instance, commands, run)?,
            None => Ok(Vec::new()),
        };
        instance.set_muted(false);
        instance.allow(room::spare(&setup.limits));
        Ok(Built {
            wants_shortcut: commands >= MIN_COMMANDS && instance.fuel_burnt() > 2 * restore_fuel,
            instance,
            applied,
        })
    }
}

impl Route<'_> {
    /// Applies the run that has `position` commands before it.
    fn apply(
        &self,
        setup: &Setup,
        instance: &mut Instance,
        position: usize,
        run: Run<'_>,
    ) -> Result<Result<Vec<Outcome>, Fault>, Stop> {
        let warm_up = self.warm_ups.get(&position);
        if warm_up == Some(&true) {
            match calls::warm_up(setup, instance, run) {
                Err(error @ (StateError::Unreadable(_) | StateError::Unwritable(_))) => {
                    tracing::warn!(%error, "a seed of the module's runtime may shift its random bytes");
                    return Err(Stop::Again(position, false));
                }
                warmed => warmed?,
            }
        }
        let may_warm_up = warm_up.is_none() && self.warm_ups.len() < MAX_WARM_UPS;
        match calls::apply(instance, run) {
            Ok(applied) if applied.may_have_seeded && may_warm_up => {
                Err(Stop::Again(position, true))
            }
            applied => Ok(applied.map(|applied| applied.outcomes)),
        }
    }
}
