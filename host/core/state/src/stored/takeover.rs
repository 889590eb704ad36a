//! How a stored machine gets its map.

use rkv_map::{Map, Maps, RollbackState};
use rkv_types::Description;
use rkv_wasm::Context;

use super::{Recording, Stored, transfer};
use crate::{Opening, Rules, Saved, Setup, StateError};

/// What happens to the rollback states when a map is handed to another module.
#[derive(Debug, Clone, Default)]
pub struct Switch {
    /// The rollback state to which the map first returns. The new module has written that state.
    pub back_to: Option<u64>,
    /// Whether the newest of the existing rollback states becomes protected.
    pub protects_newest: bool,
    /// The rollback state that the present state becomes.
    pub keeps: Option<RollbackState>,
    /// The rollback states that end.
    pub drops: Vec<u64>,
}

fn empty_map(setup: &Setup) -> Result<Map, StateError> {
    Ok(match &setup.maps {
        Some(maps) => maps.create()?,
        None => Maps::scratch(setup.scratch.as_deref())?,
    })
}

/// A separate map with the pairs from the saved state of a stored machine.
fn copy_of(saved: &Saved, setup: &Setup) -> Result<Map, StateError> {
    if let Some((view, _)) = saved.map().filter(|_| setup.maps.is_none()) {
        return Ok(view.into());
    }
    saved.fill(empty_map(setup)?)
}

impl Stored {
    /// As [`open`](crate::open). If the map is to be resumed later, the caller must add a flush point before the first
    /// command.
    pub fn open(setup: Setup, saved: Option<Saved>, opening: Opening) -> Result<Self, StateError> {
        let map = match &saved {
            Some(saved) if saved.description().stored => copy_of(saved, &setup)?,
            Some(saved) => transfer::restore(&setup, empty_map(&setup)?, saved, opening.rules())?,
            None => empty_map(&setup)?,
        };
        let mut stored = Self::on(map, setup);
        if let Opening::Activation(rules, now) = opening {
            stored.follow(rules);
            stored.access().map.drop_ordinary_states();
            // Begin a transaction, because only writes in a transaction are counted. It is never undone: a refusal
            // drops the whole map.
            stored.access().map.mark();
            stored.adopt(rules, now, saved.as_ref().map(Saved::description))?;
        }
        stored.add_flush_point(None)?;
        Ok(stored)
    }

    /// Resumes from a map that this module wrote, and that is at a flush point. `recording` must end at that map.
    pub fn resume(setup: Setup, map: Map, recording: Recording) -> Self {
        Self {
            recording,
            ..Self::on(map, setup)
        }
    }

    /// Hands the map to another module, at the activation `now`. The old module is not called. If the new module
    /// refuses, nothing changes. In both cases the caller must add a flush point before the next command.
    pub fn switch(
        &mut self,
        setup: Setup,
        rules: Rules,
        now: Context,
        how: Switch,
    ) -> Result<(), StateError> {
        self.check()?;
        self.follow(rules);
        let writer = if how.back_to.is_some() {
            &setup
        } else {
            &self.setup
        };
        let before = writer.module.description().clone();
        let map = &mut self.access().map;
        let mark = map.mark();
        let past = how.back_to.and_then(|since| map.view().past(since));
        map.watch();
        if how.protects_newest {
            map.protect_rollback_state();
        }
        if let Some(present) = how.keeps {
            map.keep_rollback_state(present);
        }
        for since in how.drops {
            map.drop_rollback_state(since);
        }
        if let Some(past) = past {
            map.go_back(&past)?;
        }
        let old = self.run_with(setup);
        // An import may go on after a higher quota.
        let stays_held = self.is_held() && how.back_to.is_none() && self.takes_edits();
        let adopted = self.adopt(rules, now, Some(&before));
        if stays_held {
            self.map_mut().pause_clock(Some(super::HELD));
        }
        let changes = self.map_mut().take_changes();
        if adopted.is_ok() {
            self.record_activation(changes);
            self.calls.begin_activation();
        } else {
            self.map_mut().undo(mark);
            self.run_with(old);
        }
        adopted
    }

    /// Switches to `setup`, and returns the previous setup.
    fn run_with(&mut self, setup: Setup) -> Setup {
        (self.for_commands, self.for_queries) = (None, None);
        self.access().limits = setup.limits.clone();
        std::mem::replace(&mut self.setup, setup)
    }

    fn adopt(
        &mut self,
        rules: Rules,
        now: Context,
        before: Option<&Description>,
    ) -> Result<(), StateError> {
        self.access().map.pause_clock(None);
        let quota_bytes = self.setup.limits.quota_bytes;
        self.access().salt = rules.isolates_draws.then_some(now.seed.into());
        let adopted = self.attempt(quota_bytes, |instance, map| {
            instance.adopt(map, now, before)
        })?;
        self.access().salt = None;
        adopted.map_err(StateError::refused)
    }
}
