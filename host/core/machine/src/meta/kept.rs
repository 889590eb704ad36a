//! Kept states: the states that switches have replaced, and the rules for which of them stay.
//!
//! One of them can be the *rollback state*, to which `state=previous` returns. A state is *protected* if the switch has
//! discarded something: only an entry of the log ends it. The other states are *ordinary*: later writes have merely replaced
//! their values, so they give way to limits.

use rkv_map::MAX_ROLLBACK_BYTES;
use rkv_state::{ROLLBACK_MS, Rules};
use rkv_types::LogIndex;
use rkv_wire::{Activation, Keeping, StateSource};
use serde::Serialize;

use super::{ActiveModule, Fate, MachineMeta};

/// How long a protected state is kept, in ms.
pub const KEPT_FOR_MS: u64 = 7 * 24 * 60 * 60 * 1_000;

/// How many ordinary states stay beside the rollback state, and likewise how many states from before plain rollbacks.
const MAX_EARLIER: usize = 2;

/// The kind of a switch. The names are part of the API, and the numbers are stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// Another module has taken over the state.
    #[default]
    Activation = 0,
    /// The earlier module has taken over the state.
    Rollback = 1,
    /// The machine has returned to its rollback state.
    Return = 2,
    /// The machine has begun again with an empty state.
    Reset = 3,
    /// The machine was removed.
    Removal = 4,
    /// Another module has taken over the state, and deletes rows.
    Deletion = 5,
    /// The machine has returned to a kept state.
    Restore = 6,
}

impl Cause {
    pub(super) const ALL: [Self; 7] = [
        Self::Activation,
        Self::Rollback,
        Self::Return,
        Self::Reset,
        Self::Removal,
        Self::Deletion,
        Self::Restore,
    ];

    /// The kind of an activation.
    pub fn of(activation: &Activation) -> Self {
        match activation.state {
            StateSource::Reset => Self::Reset,
            StateSource::Previous => Self::Return,
            StateSource::Kept(_) => Self::Restore,
            StateSource::Migrate if activation.is_rollback => Self::Rollback,
            StateSource::Migrate | StateSource::Snapshot(_) => Self::Activation,
        }
    }
}

/// Where the data of a kept state is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// In the machine's map, as the old values of the keys that have changed since.
    Map,
    /// In the map that the machine has left at this log index: as its pairs, or as old values.
    Retired(LogIndex),
    /// In every snapshot, as the module has saved it.
    Saved,
}

/// Describes a state that a switch has replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptState {
    /// The module that the state belongs to.
    pub active: ActiveModule,
    /// The switch that replaced the state, which includes all entries before this index. Also the state's id.
    pub until: LogIndex,
    /// Where the data is.
    pub place: Place,
    /// The size of the saved state or of the retired map, in bytes.
    pub bytes: u64,
    /// Value of [`MachineMeta::commands`] at that time.
    pub commands: u64,
    /// Value of [`MachineMeta::ticks`] at that time.
    pub ticks: u64,
    /// Whether the state is known to be that of a reset.
    pub was_empty: bool,
    /// The switch because of which the state is protected. [`Cause::Activation`] for an ordinary state.
    pub cause: Cause,
    /// The time of the switch, in ms since 1970. 0 before log version 13.
    pub time_ms: u64,
    /// When the leader deletes the state, in ms since 1970.
    pub ends_ms: Option<u64>,
    /// The allowed origins of a removed machine.
    pub origins: Vec<String>,
}

impl KeptState {
    /// Whether only an entry of the log can end this state.
    pub fn is_protected(&self) -> bool {
        self.cause != Cause::Activation
    }

    /// Whether the state is in the machine's map.
    pub fn is_in_map(&self) -> bool {
        self.place == Place::Map
    }

    /// The key of the data outside of the machine's map. States in one retired map share it.
    pub(crate) fn data_id(&self) -> Option<LogIndex> {
        match self.place {
            Place::Map => None,
            Place::Retired(index) => Some(index),
            Place::Saved => Some(self.until),
        }
    }

    pub(crate) fn protect(&mut self, cause: Cause, ends_ms: u64) {
        (self.cause, self.ends_ms) = (cause, Some(ends_ms));
    }
}

/// The kept states of a machine, while a switch changes them.
#[derive(Debug, Default)]
pub(crate) struct Shelf {
    pub(crate) previous: Option<KeptState>,
    /// The other states, the oldest first.
    pub(crate) older: Vec<KeptState>,
}

impl Shelf {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &KeptState> {
        self.older.iter().chain(&self.previous)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut KeptState> {
        self.older.iter_mut().chain(&mut self.previous)
    }

    pub(crate) fn retain(&mut self, stays: impl Fn(&KeptState) -> bool) {
        self.previous.take_if(|kept| !stays(kept));
        self.older.retain(stays);
    }

    /// Deletes a state. The ordinary states in its retired map end too, so that the file can be deleted.
    pub(crate) fn delete(&mut self, id: LogIndex) {
        self.retain(|kept| {
            kept.until != id && (kept.is_protected() || kept.place != Place::Retired(id))
        });
    }

    /// Adds a state that is not the rollback state.
    pub(crate) fn add(&mut self, kept: KeptState) {
        let at = self.older.partition_point(|older| older.until < kept.until);
        self.older.insert(at, kept);
    }

    /// Makes the rollback state one of the other states, at the time `now_ms`.
    pub(crate) fn displace_previous(&mut self, now_ms: u64) {
        let is_worth_keeping =
            |kept: &KeptState| kept.is_protected() || kept.is_in_map() || !kept.was_empty;
        if let Some(mut kept) = self.previous.take().filter(is_worth_keeping) {
            kept.ends_ms
                .get_or_insert(now_ms.saturating_add(ROLLBACK_MS));
            self.add(kept);
        }
    }

    /// Drops the oldest of the states that have only replaced values, until they are within their limits.
    pub(crate) fn trim(&mut self, keeping: &Keeping) {
        let mut room = keeping.max_rollback_bytes.unwrap_or(MAX_ROLLBACK_BYTES);
        let (mut ordinary, mut rolled_back, mut surplus) = (0, 0, Vec::new());
        let is_whole = |kept: &KeptState| kept.data_id() == Some(kept.until);
        for kept in self
            .previous
            .iter()
            .filter(|kept| !kept.is_protected() && is_whole(kept))
        {
            room = room.saturating_sub(kept.bytes);
        }
        for kept in self.older.iter().rev() {
            let count = match kept.cause {
                Cause::Activation => &mut ordinary,
                Cause::Rollback => &mut rolled_back,
                _ => continue,
            };
            *count += 1;
            let bytes = if is_whole(kept) && !kept.is_protected() {
                kept.bytes
            } else {
                0
            };
            match room.checked_sub(bytes).filter(|_| *count <= MAX_EARLIER) {
                Some(left) => room = left,
                None => surplus.push(kept.until),
            }
        }
        surplus.into_iter().for_each(|id| self.delete(id));
    }

    /// Deletes the ordinary state to which the machine has returned, unless an ordinary state in the map depends on it. A
    /// protected state stays, because the overdue timers of the live one may delete its rows at once.
    fn consume(&mut self, restored: &KeptState) {
        let earlier = self
            .iter()
            .filter(|kept| kept.is_in_map() && kept.until < restored.until);
        let earlier = earlier.max_by_key(|kept| kept.until);
        if !restored.is_in_map() || earlier.is_none_or(KeptState::is_protected) {
            self.delete(restored.until);
        }
    }
}

impl MachineMeta {
    /// All kept states.
    pub fn kept(&self) -> impl Iterator<Item = &KeptState> {
        self.older.iter().chain(self.previous.as_deref())
    }

    /// Whether a kept state has this [`KeptState::data_id`].
    pub(crate) fn needs_data(&self, id: LogIndex) -> bool {
        self.kept().any(|kept| kept.data_id() == Some(id))
    }

    pub(crate) fn shelf(&self) -> Shelf {
        Shelf {
            previous: self.previous.as_deref().cloned(),
            older: self.older.to_vec(),
        }
    }

    pub(crate) fn set_shelf(&mut self, shelf: Shelf) {
        (self.previous, self.older) = (shelf.previous.map(Into::into), shelf.older.into());
    }

    /// The kept state that an activation starts with.
    pub(crate) fn source(&self, state: StateSource) -> Option<&KeptState> {
        match state {
            StateSource::Previous => self.previous.as_deref(),
            StateSource::Kept(id) => self.kept().find(|kept| kept.until == id),
            StateSource::Migrate | StateSource::Reset | StateSource::Snapshot(_) => None,
        }
    }

    /// Describes the present state as an ordinary one, which the switch at `until` replaces. `None` without a module.
    pub(crate) fn present(&self, until: LogIndex, time_ms: u64) -> Option<KeptState> {
        Some(KeptState {
            active: self.active.as_deref()?.clone(),
            until,
            place: if self.is_stored() {
                Place::Map
            } else {
                Place::Saved
            },
            bytes: 0,
            commands: self.commands,
            ticks: self.ticks,
            was_empty: self.way_back().is_empty,
            cause: Cause::Activation,
            time_ms,
            ends_ms: None,
            origins: Vec::new(),
        })
    }

    /// The kept states after the activation at `index`, if it succeeds. The sizes of new states are still 0.
    pub(crate) fn shelf_after(
        &self,
        activation: &Activation,
        index: LogIndex,
        rules: Rules,
    ) -> Shelf {
        let (fate, mut shelf) = (self.way_back().fate(activation, rules), self.shelf());
        if !rules.keeps_states {
            match fate {
                Fate::Replaced => shelf.previous = self.present(index, 0),
                Fate::Dropped => shelf.previous = None,
                Fate::Stays => {}
            }
            return shelf;
        }
        if fate == Fate::Dropped
            && activation.state == StateSource::Reset
            && activation.keeping.ends_ms.is_none()
        {
            // Halted nodes can resume here, but do not know which states are kept.
            return Shelf::default();
        }
        let (now_ms, keeping) = (activation.time_ms, &activation.keeping);
        self.protect_previous(&mut shelf, activation, fate);
        let cause = match Cause::of(activation) {
            Cause::Activation | Cause::Rollback if keeping.deletes_rows => Cause::Deletion,
            Cause::Rollback => Cause::Activation,
            cause => cause,
        };
        let mut present = self.present(index, now_ms);
        if let Some((present, ends_ms)) = present.as_mut().zip(keeping.ends_ms)
            && cause != Cause::Activation
            && !present.was_empty
        {
            present.protect(cause, ends_ms);
        }
        match fate {
            Fate::Stays => present
                .filter(KeptState::is_protected)
                .into_iter()
                .for_each(|kept| shelf.add(kept)),
            Fate::Replaced | Fate::Dropped => {
                shelf.displace_previous(now_ms);
                shelf.previous = present.filter(|_| fate == Fate::Replaced);
            }
        }
        let restored = self.source(activation.state);
        if let Some(restored) = restored.filter(|kept| !kept.is_protected()) {
            shelf.consume(restored);
        }
        shelf
    }

    /// Protects an ordinary rollback state that has the values from before a module which is now abandoned.
    fn protect_previous(&self, shelf: &mut Shelf, activation: &Activation, fate: Fate) {
        let newest = shelf
            .iter()
            .filter(|kept| kept.is_in_map())
            .map(|kept| kept.until)
            .max();
        let can_be = |kept: &&mut KeptState| {
            !kept.is_protected()
                && !kept.was_empty
                && (!kept.is_in_map() || Some(kept.until) == newest)
        };
        let is_abandoning = Cause::of(activation) == Cause::Rollback && fate == Fate::Stays;
        if let Some((kept, ends_ms)) = shelf
            .previous
            .as_mut()
            .filter(can_be)
            .zip(activation.keeping.ends_ms)
            && is_abandoning
        {
            kept.protect(Cause::Rollback, ends_ms);
        }
        self.protect_inherited(shelf, activation.time_ms);
    }

    /// Protects a rollback state that a reset has set aside before log version 13, which had no protected states.
    pub(crate) fn protect_inherited(&self, shelf: &mut Shelf, now_ms: u64) {
        let is_inherited =
            |kept: &&mut KeptState| kept.time_ms == 0 && !kept.is_in_map() && !kept.is_protected();
        if let Some(kept) = shelf.previous.as_mut().filter(is_inherited)
            && self.way_back().is_last_copy()
        {
            kept.protect(Cause::Reset, now_ms.saturating_add(KEPT_FOR_MS));
        }
    }
}
