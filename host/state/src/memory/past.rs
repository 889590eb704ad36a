//! The data from which a state can be rebuilt: a snapshot, and the commands that the module has applied
//! since.

use std::collections::VecDeque;

use rkv_wasm::Instance;

use super::journal::Journal;
use super::{calls, room};
use crate::{Command, Saved, Setup, StateError};

/// A moment between two commands: the number of the journal that begins there.
pub(super) type Moment = u64;

/// A snapshot and the commands after it. Clones are for [`Past::build`].
#[derive(Debug, Clone)]
pub(super) struct Past {
    /// The state before the first journal, which the module is known to be able to read. `None` for an
    /// empty state.
    origin: Option<Saved>,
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
}

/// Fewer commands than this are not worth a shortcut.
const MIN_COMMANDS: usize = 256;

impl Past {
    pub(super) fn new(setup: &Setup, origin: Option<Saved>) -> Self {
        Self {
            origin,
            first: 0,
            shortcut: None,
            sealed: VecDeque::new(),
            open: Journal::new(setup.scratch.clone()),
        }
    }

    /// Adds commands that the module has applied in one call.
    pub(super) fn add(&mut self, run: &[Command]) {
        self.open.add(run);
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
        self.sealed.drain(..journals as usize);
        (self.origin, self.first) = (Some(saved), moment);
        self.shortcut.take_if(|(at, _)| *at <= moment);
    }

    /// Records `saved`, the state at `moment`, as the shortcut.
    pub(super) fn add_shortcut(&mut self, moment: Moment, saved: Saved) {
        if moment >= self.first {
            self.shortcut = Some((moment, saved));
        }
    }

    /// Rebuilds the current state in a new instance.
    pub(super) fn build(&self, setup: &Setup) -> Result<Built, StateError> {
        if let Some((moment, saved)) = &self.shortcut {
            match self.build_from(setup, *moment, Some(saved)) {
                Ok(built) => return Ok(built),
                Err(error) => {
                    tracing::warn!(%error, "the state of the last rebuild cannot be used")
                }
            }
        }
        self.build_from(setup, self.first, self.origin.as_ref())
    }

    fn build_from(
        &self,
        setup: &Setup,
        moment: Moment,
        saved: Option<&Saved>,
    ) -> Result<Built, StateError> {
        let mut instance = calls::instantiate(setup, room::spare(&setup.limits))?;
        match saved {
            Some(saved) => instance = calls::restore(instance, saved)?,
            None => instance.ask_wake().map_err(StateError::reading)?,
        }
        let (restore_fuel, mut commands) = (instance.fuel_burnt(), 0);
        let sealed = self.sealed.iter().skip((moment - self.first) as usize);
        // These commands have logged their messages already.
        instance.set_muted(true);
        for journal in sealed.chain([&self.open]) {
            journal.replay(|run| {
                commands += run.len();
                let applied = calls::apply(&mut instance, run);
                applied.map(drop).map_err(StateError::Node)
            })?;
        }
        instance.set_muted(false);
        Ok(Built {
            wants_shortcut: commands >= MIN_COMMANDS && instance.fuel_burnt() > 2 * restore_fuel,
            instance,
        })
    }
}
