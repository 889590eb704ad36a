//! Sets states aside, and deletes them. [`KeptState`] describes such a state, and [`KeptData`] has the data of those that
//! are not in the machine's map.

use rkv_map::{Export, Map, View};
use rkv_state::Saved;
use rkv_types::{LogIndex, failpoint};
use rkv_wire::{Keeping, Reply};

use super::activation::NoSwitch;
use super::{Machine, MachineContext};
use crate::catalog::{Data, KeptData};
use crate::cluster::MachineEntry;
use crate::error::MachineError;
use crate::meta::{Cause, KeptState, Place, Shelf};

/// Everything that the kept states of a machine are read from, at one moment.
#[derive(Debug, Clone)]
pub(crate) struct Sources {
    /// The machine's map.
    pub(crate) map: Option<View>,
    pub(crate) data: KeptData,
}

impl Sources {
    /// The state that `kept` describes. `None` if this node lacks the data. May copy a map, so it can take long.
    pub(crate) fn read(
        &self,
        context: &MachineContext,
        kept: &KeptState,
    ) -> Result<Option<Saved>, MachineError> {
        let view = match kept.data_id().map(|id| self.data.get(&id)) {
            None => self.map.clone(),
            Some(Some(Data::Map(map))) => Some(map.view()),
            Some(Some(Data::Saved(saved))) => return Ok(Some(saved.clone())),
            Some(None) => None,
        };
        let setup = context.setup_of(&kept.active)?;
        let view = if kept.place == Place::Retired(kept.until) {
            view
        } else {
            let past = view.and_then(|view| view.past(kept.until));
            past.map(|past| past.view(setup.scratch.as_deref()))
                .transpose()?
        };
        Ok(view.map(|view| Saved::of_map(view, setup)))
    }
}

impl Machine {
    pub(crate) fn sources(&self) -> Sources {
        Sources {
            map: self.map().map(Map::view),
            data: self.kept.clone(),
        }
    }

    /// The kept states whose data this node lacks, or has found to be damaged.
    pub(crate) fn missing(&self) -> Vec<LogIndex> {
        let is_there = |id| self.kept.get(&id).is_some_and(Data::is_sound);
        let is_missing = |kept: &&KeptState| kept.data_id().is_some_and(|id| !is_there(id));
        let missing = self.meta.kept().filter(is_missing);
        missing.map(|kept| kept.until).collect()
    }

    /// Secures the states of `shelf` that would be lost with the present one. `saved` is the present state, if it has been saved
    /// already. Nothing may fail afterwards, because the map must not be written again.
    pub(super) fn set_aside(
        &mut self,
        shelf: &mut Shelf,
        saved: Option<Saved>,
        entry: &MachineEntry,
    ) -> Result<(), NoSwitch> {
        let index = entry.index();
        if entry.rules().keeps_states && shelf.iter().any(KeptState::is_in_map) {
            return Ok(self.retire_map(shelf, index)?);
        }
        for kept in shelf.iter_mut() {
            let data = match (kept.until == index, &saved) {
                (true, Some(saved)) => Some(saved.clone()),
                (true, None) => Some(self.save_to_keep(entry)?),
                // Before log version 13, a rollback state is copied out of the map.
                (false, _) if kept.is_in_map() => self.sources().read(&self.context, kept)?,
                (false, _) => None,
            };
            if let Some(data) = data {
                (kept.place, kept.bytes) = (Place::Saved, data.bytes());
                self.kept.insert(kept.until, Data::Saved(data));
            }
        }
        Ok(())
    }

    /// Leaves the map's file where it is, with the states of `shelf` that are in the map.
    fn retire_map(&mut self, shelf: &mut Shelf, index: LogIndex) -> Result<(), MachineError> {
        // The metadata is that from before the switch, so a restart from an older snapshot applies the switch again.
        if !failpoint::is_armed("removal-loses-writes") {
            self.add_flush_point()?;
        }
        let lost =
            || MachineError::Fault("a kept state is in a map that does not exist".to_owned());
        let retired = self.map().ok_or_else(lost)?.retire();
        let bytes = Export::bytes_of(retired.view().stats());
        for kept in shelf.iter_mut().filter(|kept| kept.is_in_map()) {
            (kept.place, kept.bytes) = (Place::Retired(index), bytes);
        }
        self.kept.insert(index, Data::Map(retired));
        Ok(())
    }

    /// Removes the machine: it keeps its state, and has no module afterwards.
    pub(super) fn remove(
        &mut self,
        keeping: &Keeping,
        entry: &MachineEntry,
    ) -> Result<Reply, NoSwitch> {
        let Some(mut present) = self.meta.present(entry.index(), keeping.time_ms) else {
            return Ok(Reply::Done);
        };
        present.protect(Cause::Removal, keeping.ends_ms.unwrap_or(keeping.time_ms));
        present.origins.clone_from(&keeping.origins);
        let mut shelf = self.meta.shelf();
        self.meta.protect_inherited(&mut shelf, keeping.time_ms);
        shelf.displace_previous(keeping.time_ms);
        shelf.previous = Some(present);
        self.set_aside(&mut shelf, None, entry)?;
        shelf.trim(keeping);
        self.meta.remove(entry.index(), shelf);
        (self.state, self.recent_queries) = Default::default();
        self.follow_shelf();
        tracing::info!(
            machine = self.context.label(),
            index = entry.index(),
            "removed a machine, and kept its state"
        );
        Ok(Reply::Done)
    }

    /// Deletes the rollback state. A protected one stays as a kept state.
    pub(super) fn drop_previous(&mut self) {
        match self.meta.previous.as_deref() {
            Some(kept) if kept.is_protected() => {
                let mut shelf = self.meta.shelf();
                shelf.displace_previous(0);
                self.meta.set_shelf(shelf);
            }
            Some(kept) => self.drop_kept(kept.until),
            None => {}
        }
    }

    /// Deletes a kept state, and the ordinary states that depend on it.
    pub(super) fn drop_kept(&mut self, id: LogIndex) {
        let mut shelf = self.meta.shelf();
        shelf.delete(id);
        self.meta.set_shelf(shelf);
        self.follow_shelf();
    }

    /// Drops the data of the states that the metadata no longer has.
    pub(super) fn follow_shelf(&mut self) {
        let meta = &self.meta;
        self.kept.retain(|id, _| meta.needs_data(*id));
        if let Some(stored) = self.state.as_mut().and_then(|state| state.stored()) {
            for state in stored.map().stats().rollbacks.clone() {
                if meta.kept().all(|kept| kept.until != state.since) {
                    stored.drop_rollback_state(state.since);
                }
            }
        }
        self.follow_map();
    }
}
