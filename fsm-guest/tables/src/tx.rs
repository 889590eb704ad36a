//! Writes rows, and updates their indexes.

use std::fmt::Display;
use std::ops::Deref;

use rkv_fsm::stored::Map;
use rkv_fsm::{Context, Events};
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::db::Access;
use crate::definition::{Definition, IndexInfo, Layout};
use crate::failure::{DUPLICATE, TOO_LONG};
use crate::key::{numbered, shown, span_of, take, to_json};
use crate::layout::{self, Catalog, LAST_ID, NEXT_TIMER, Place, json};
use crate::row::{self, Values};
use crate::{Db, Event, Result, Table, refuse};

const MAX_KEY_BYTES: usize = 4 << 10;

/// A key of the map, and its value before a write.
type Replaced = (Vec<u8>, Option<Vec<u8>>);

/// The transaction of a command or timer. It reads as a [`Db`] does, and sees its own writes.
///
/// If the function returns an error or panics, all its writes and events are undone. A write that returns an error has
/// changed nothing, so a function may also go on after it.
#[derive(Debug)]
pub struct Tx<'a> {
    db: Db<'a>,
    events: Vec<(String, Vec<u8>)>,
    /// The undo log, only during [`Self::attempt`]. Otherwise none is needed, because the host undoes a failed call.
    undo: Option<Vec<Replaced>>,
}

impl<'a> Deref for Tx<'a> {
    type Target = Db<'a>;

    fn deref(&self) -> &Db<'a> {
        &self.db
    }
}

impl<'a> Tx<'a> {
    /// Adds a row.
    ///
    /// # Errors
    ///
    /// [`DUPLICATE`] if there is one with this key, and those of [`put`](Self::put).
    pub fn insert<T: Table>(&mut self, row: &T) -> Result<()> {
        self.store(row, true)
    }

    /// Adds a row, or replaces the one with its key. Fields that only another version of the service knows are kept.
    ///
    /// # Errors
    ///
    /// [`DUPLICATE`] if another row has its values in a unique index, and [`TOO_LONG`].
    pub fn put<T: Table>(&mut self, row: &T) -> Result<()> {
        self.store(row, false)
    }

    /// Deletes the row with the key of this one, if there is any.
    ///
    /// # Errors
    ///
    /// None. It returns a `Result` so that a command can end with it.
    pub fn delete<T: Table>(&mut self, row: &T) -> Result<()> {
        let (place, key) = (self.db.place::<T>(), key_of(row));
        let Some(old) = self.map().get(&[numbered(place.id), key.clone()].concat()) else {
            return Ok(());
        };
        let before = self.values_of::<T>(Some(&old));
        self.reindex(T::LAYOUT, place, &key, &before, &[])?;
        self.note_change(T::LAYOUT, &key, None);
        self.write([numbered(place.id), key].concat(), None);
        Ok(())
    }

    /// Emits an event with the key `name/key`.
    pub fn emit<T: Serialize>(&mut self, event: Event<T>, key: impl Display, data: &T) {
        self.emit_json(format!("{}/{key}", event.name), data);
    }

    /// Emits an event with any key. The schema does not describe it.
    pub fn emit_json(&mut self, key: impl Into<String>, data: &impl Serialize) {
        self.events.push((key.into(), json(data)));
    }

    /// Returns the next number of a counter that all tables of the service share, starting at 1. A call that is undone
    /// consumes no number.
    pub fn next_id(&mut self) -> u64 {
        let id = layout::read::<u64>(self.map(), LAST_ID) + 1;
        self.write(LAST_ID.to_vec(), Some(&json(&id)));
        id
    }

    pub(crate) fn new(
        map: &'a mut Map,
        now: &'a Context,
        definition: &'static Definition,
        catalog: &'a Catalog,
    ) -> Self {
        let db = Db {
            access: Access::Write(map),
            now,
            definition,
            catalog,
        };
        let (events, undo) = (Vec::new(), None);
        Self { db, events, undo }
    }

    pub(crate) fn finish(self, events: &mut Events) {
        for (key, data) in self.events {
            events.emit(key, data);
        }
    }

    /// Runs a function, and undoes it if it returns an error.
    pub(crate) fn attempt(&mut self, run: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let events = self.events.len();
        self.undo = Some(Vec::new());
        let result = run(self);
        let replaced = self.undo.take().unwrap_or_default();
        if result.is_err() {
            self.events.truncate(events);
            for (key, old) in replaced.into_iter().rev() {
                self.write(key, old.as_deref());
            }
        }
        result
    }

    fn map_mut(&mut self) -> &mut Map {
        match &mut self.db.access {
            Access::Write(map) => map,
            Access::Read(_) => unreachable!("a transaction is made for writing"),
        }
    }

    pub(crate) fn write(&mut self, key: Vec<u8>, value: Option<&[u8]>) {
        let old = self.undo.as_ref().and_then(|_| self.db.map().get(&key));
        match value {
            Some(value) => self.map_mut().set(&key, value),
            None => self.map_mut().delete(&key),
        }
        if let Some(undo) = &mut self.undo {
            undo.push((key, old));
        }
    }

    fn values_of<T: Table>(&self, stored: Option<&[u8]>) -> Values {
        let stored = stored.filter(|_| !T::LAYOUT.indexes.is_empty());
        stored.map_or_else(Vec::new, |it| row::values(&self.decode::<T>(it)))
    }

    fn store<T: Table>(&mut self, row: &T, must_be_new: bool) -> Result<()> {
        let (layout, place, key) = (T::LAYOUT, self.db.place::<T>(), key_of(row));
        check_length(layout, "the key", key.len())?;
        let mut tuple = numbered(place.id);
        tuple.extend(&key);
        let needs_old = must_be_new || !layout.indexes.is_empty() || !place.kept.is_empty();
        let old = needs_old.then(|| self.map().get(&tuple)).flatten();
        if must_be_new && old.is_some() {
            let message = format!("{} already has the row {}", layout.name, shown(&key));
            return refuse(DUPLICATE, message);
        }
        let before = self.values_of::<T>(old.as_deref());
        self.reindex(layout, place, &key, &before, &row::values(row))?;
        let mut stored = json(row);
        self.note_change(layout, &key, Some(&stored));
        row::complete(layout, &mut stored, old.as_deref(), &place.kept);
        self.write(tuple, Some(&stored));
        Ok(())
    }

    /// Updates the index entries of a row. Checks all indexes first, so that an error changes nothing.
    fn reindex(
        &mut self,
        layout: &Layout,
        place: &Place,
        key: &[u8],
        before: &[Option<Vec<u8>>],
        after: &[Option<Vec<u8>>],
    ) -> Result<()> {
        let moves = || {
            let all = layout.indexes.iter().enumerate().map(|(at, index)| {
                let [old, new] = [before, after].map(|it| it.get(at).and_then(Option::as_deref));
                (index, old, new)
            });
            all.filter(|(_, old, new)| old != new)
        };
        for (index, values) in moves().filter_map(|(index, _, new)| Some((index, new?))) {
            check_length(layout, index.name, values.len() + key.len())?;
            let same = || span_of(&entry(place.indexes[index.name], values, &[]));
            if index.unique && self.map().count(&same(), 1) > 0 {
                let (table, index, values) = (layout.name, index.name, shown(values));
                let message = format!("another row of {table} has the {index} {values}");
                return refuse(DUPLICATE, message);
            }
        }
        for (index, old, new) in moves() {
            let id = place.indexes[index.name];
            if let Some(values) = old {
                self.write(entry(id, values, key), None);
            }
            if let Some(values) = new {
                self.add_entry(index, id, values, key);
            }
        }
        Ok(())
    }

    pub(crate) fn add_entry(&mut self, index: &IndexInfo, id: u32, mut values: &[u8], key: &[u8]) {
        self.write(entry(id, values, key), Some(&[]));
        if index.timer {
            let due_ms = take(&mut values).as_u64();
            let next_ms: Option<u64> = layout::read(self.map(), NEXT_TIMER);
            if next_ms.is_none() || due_ms < next_ms {
                self.write(NEXT_TIMER.to_vec(), Some(&json(&due_ms)));
                self.db.catalog.wake(self.map_mut(), due_ms);
            }
        }
    }

    fn note_change(&mut self, layout: &Layout, key: &[u8], row: Option<&[u8]>) {
        #[derive(Serialize)]
        struct Change<'a> {
            key: &'a Value,
            row: Option<&'a RawValue>,
        }
        if !layout.emits_changes {
            return;
        }
        let (key, mut name) = (&to_json(key), layout.name.to_owned());
        for part in key.as_array().into_iter().flatten() {
            name.push('/');
            name += &part.as_str().map_or_else(|| part.to_string(), Into::into);
        }
        let row = row.and_then(|row| serde_json::from_slice(row).ok());
        self.emit_json(name, &Change { key, row });
    }
}

fn key_of(row: &impl Table) -> Vec<u8> {
    let mut key = Vec::with_capacity(32);
    row.pack_key(&mut key);
    key
}

/// The key of an entry in an index.
pub(crate) fn entry(index: u32, values: &[u8], key: &[u8]) -> Vec<u8> {
    let mut entry = numbered(index);
    entry.extend(values);
    entry.extend(key);
    entry
}

fn check_length(layout: &Layout, what: &str, bytes: usize) -> Result<()> {
    if bytes <= MAX_KEY_BYTES {
        return Ok(());
    }
    let table = layout.name;
    let message =
        format!("{what} of a row of {table} takes {bytes} bytes, more than {MAX_KEY_BYTES}");
    refuse(TOO_LONG, message)
}
