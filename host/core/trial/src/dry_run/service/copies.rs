//! Two copies of a service's map that move through its recorded states together: one for each module.
//!
//! The recorded changes also fit the new module's copy, except in tables that this module converts or indexes differently. For
//! these tables the copy keeps the module's own writes, if they agree with the recorded ones. Otherwise the module takes over
//! the other copy again.
//!
//! Neither copy has the schedules that the new module adds, changes or removes.

use std::time::{Duration, Instant};

use rkv_map::{Change, Changes, Data, View};
use rkv_schema::Versions;
use rkv_state::{Effects, Opening, Rules, Saved, Setup, StateError, Stored};
use rkv_wasm::Context;

use crate::dry_run::Trial;
use crate::stop::Stop;

/// The time that a replay may spend on taking over earlier states.
const LONGEST_TAKEOVERS: Duration = Duration::from_secs(3);

pub(super) struct Copies {
    pub(super) old: Stored,
    pub(super) new: Stored,
    pub(super) versions: Versions,
    modules: Modules,
    /// Whether `new` has missed changes.
    is_stale: bool,
    takeovers: Duration,
}

struct Modules {
    old: Setup,
    new: Setup,
    rules: Rules,
}

impl Modules {
    /// Activates the new module on a copy of `view`. Timers that have failed do not run again, as they would after a real
    /// activation.
    fn take_over(&self, view: View, now: Context) -> Result<Stored, Stop> {
        let progress = rkv_schema::timer_progress(&view)?;
        let saved = Saved::of_map(view, self.old.clone());
        let mut new = Stored::open(
            self.new.clone(),
            Some(saved),
            Opening::Activation(self.rules, now),
        )?;
        for (key, value) in progress {
            (new.map_mut().set(&key, Some(&value))).map_err(StateError::from)?;
        }
        Ok(new)
    }
}

fn write<'a>(
    copy: &mut Stored,
    changes: impl Iterator<Item = (&'a [u8], &'a Change)>,
    value: fn(&Change) -> &Option<Data>,
) -> Result<(), StateError> {
    for (key, change) in changes {
        copy.map_mut().set(key, value(change).as_deref())?;
    }
    Ok(())
}

impl Copies {
    /// Both copies at the present state `view`.
    pub(super) fn of(trial: &Trial, active: &Setup, view: &View) -> Result<Self, Stop> {
        let (rules, now) = trial.position;
        let modules = Modules {
            old: active.clone(),
            new: trial.new.clone(),
            rules,
        };
        let saved = Saved::of_map(view.clone(), modules.old.clone());
        let new = modules.take_over(view.clone(), now)?;
        let mut copies = Self {
            old: Stored::open(modules.old.clone(), Some(saved), Opening::Resumption)?,
            versions: Versions::new(view.clone(), new.map().view())?,
            new,
            modules,
            is_stale: false,
            takeovers: Duration::ZERO,
        };
        copies.remove_rescheduled()?;
        Ok(copies)
    }

    fn remove_rescheduled(&mut self) -> Result<(), Stop> {
        for copy in [&mut self.old, &mut self.new] {
            let keys = self.versions.rescheduled().keys(&copy.map().view())?;
            for key in keys {
                (copy.map_mut().set(&key, None)).map_err(StateError::from)?;
            }
        }
        Ok(())
    }

    /// Returns whether both copies are at the same state. The time limit does not apply to the present state.
    pub(super) fn prepare(&mut self, now: Context, is_present: bool) -> Result<bool, Stop> {
        // The recorded changes may have overwritten rows and counters that `init` wrote.
        self.is_stale |= is_present && self.versions.runs_init();
        if self.is_stale && (is_present || self.takeovers < LONGEST_TAKEOVERS) {
            let started = Instant::now();
            match self.modules.take_over(self.old.map().view(), now) {
                Ok(new) => (self.new, self.is_stale) = (new, false),
                // For example, an earlier state has duplicates in a new unique index.
                Err(Stop::Refused(_)) if !is_present => {}
                Err(stop) => return Err(stop),
            }
            self.remove_rescheduled()?;
            self.takeovers += started.elapsed();
        }
        Ok(!self.is_stale)
    }

    /// Reverts recorded changes.
    pub(super) fn go_back(&mut self, changes: &Changes) -> Result<(), StateError> {
        self.is_stale |= changes
            .iter()
            .any(|entry| self.versions.is_reshaped(entry.0));
        let rescheduled = self.versions.rescheduled();
        let kept = || changes.iter().filter(|entry| !rescheduled.has(entry.0));
        write(&mut self.old, kept(), |change| &change.old)?;
        write(&mut self.new, kept(), |change| &change.old)
    }

    /// Applies recorded changes. `agreed` has the effects of their call in both modules, if these agree.
    pub(super) fn go_on(
        &mut self,
        changes: &Changes,
        agreed: Option<[Effects; 2]>,
    ) -> Result<(), StateError> {
        let rescheduled = self.versions.rescheduled();
        let kept = || changes.iter().filter(|entry| !rescheduled.has(entry.0));
        write(&mut self.old, kept(), |change| &change.new)?;
        let is_reshaped = |entry: &(&[u8], &Change)| self.versions.is_reshaped(entry.0);
        let others = kept().filter(|entry| !is_reshaped(entry));
        write(&mut self.new, others, |change| &change.new)?;
        let [old, new] = agreed.map_or_else(Default::default, |both| {
            both.map(|effects| effects.changes.unwrap_or_default())
        });
        self.is_stale |= !(changes.iter().filter(is_reshaped)).eq(old.iter().filter(is_reshaped));
        write(&mut self.new, new.iter().filter(is_reshaped), |change| {
            &change.new
        })
    }
}
