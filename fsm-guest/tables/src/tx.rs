//! Transactions: writes that can be undone, events and counters.

use std::fmt::{Display, Write};
use std::marker::PhantomData;
use std::ops::Deref;

use rkv_fsm::stored::Map;
use rkv_fsm::{Context, Events};
use serde::Serialize;

use crate::db::Access;
use crate::definition::{Definition, TableInfo};
use crate::layout::{self, Catalog, LAST_ID, json, own_key};
use crate::outbox::ids::Origin;
use crate::{Db, Result, Steady, Timestamp, Uuid};

/// The time in a timer's field.
#[derive(Debug, Clone, Copy)]
pub(crate) enum DueTime {
    Steady(Steady),
    Wall(Timestamp),
}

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
    /// The number of UUIDs so far.
    pub(crate) uuids: u64,
    /// The last number that [`Self::next_id`] has returned.
    pub(crate) last_id: Option<u64>,
    /// The time for which the running timer was set.
    pub(crate) due: Option<DueTime>,
    /// The running timer or reply.
    pub(crate) origin: Option<Origin>,
    /// The number of timers that were given an id outside of a timer or a reply.
    pub(crate) armed: u64,
    /// Whether the running timer has set any timer to a time that has come.
    pub(crate) has_armed_overdue: bool,
}

impl<'a> Deref for Tx<'a> {
    type Target = Db<'a>;

    fn deref(&self) -> &Db<'a> {
        &self.db
    }
}

impl<'a> Tx<'a> {
    /// Emits an event with the key `name/key`.
    pub fn emit<T: Serialize>(&mut self, event: Event<T>, key: impl Display, data: &T) {
        // `format!` would grow the text for each part.
        let mut path = String::with_capacity(64);
        write!(path, "{}/{key}", event.name).expect("the key can be displayed");
        self.emit_json(path, data);
    }

    /// Emits an event with any key. The schema does not describe it.
    pub fn emit_json(&mut self, key: impl Into<String>, data: &impl Serialize) {
        self.events.push((key.into(), json(data)));
    }

    /// Returns the next number of a counter that all tables of the service share, starting at 1. A call that is undone
    /// consumes no number.
    pub fn next_id(&mut self) -> u64 {
        let id = self.count_up(LAST_ID.to_vec(), 0);
        *self.last_id.insert(id)
    }

    /// Makes [`next_id`](Self::next_id) continue after `last`.
    pub fn set_last_id(&mut self, last: u64) {
        self.write(LAST_ID.to_vec(), Some(&json(&last)));
    }

    /// Returns the next number of a table's own counter. If the table's key begins with an integer, the number is also
    /// higher than that of every row.
    pub fn next_id_in(&mut self, table: &TableInfo) -> u64 {
        let id = self.place(table).id;
        let highest = self.first_number(id, true);
        self.count_up(own_key(LAST_ID, id), highest.unwrap_or_default())
    }

    /// Makes [`next_id_in`](Self::next_id_in) continue after `last`.
    pub fn set_last_id_in(&mut self, table: &TableInfo, last: u64) {
        self.write(own_key(LAST_ID, self.place(table).id), Some(&json(&last)));
    }

    fn count_up(&mut self, counter: Vec<u8>, at_least: u64) -> u64 {
        let last = layout::read::<u64>(self.map(), &counter).max(at_least);
        let id = last.checked_add(1).expect("a counter has reached its end");
        self.write(counter, Some(&json(&id)));
        id
    }

    /// Returns a unique id for a message. It follows from the seed, so that an outbox needs no import of WASI.
    pub(crate) fn message_id(&mut self) -> Uuid {
        self.uuids += 1;
        Uuid::random(self.now.seed, self.now.index, self.uuids)
    }

    /// In a timer on a [`Steady`] field, the time for which the timer was set.
    #[must_use]
    pub fn due(&self) -> Option<Steady> {
        match self.due? {
            DueTime::Steady(time) => Some(time),
            DueTime::Wall(_) => None,
        }
    }

    /// In a timer on a [`Timestamp`] field, the time for which the timer was set.
    #[must_use]
    pub fn due_timestamp(&self) -> Option<Timestamp> {
        match self.due? {
            DueTime::Wall(time) => Some(time),
            DueTime::Steady(_) => None,
        }
    }

    /// Runs a part of a command, and undoes that part's writes and events if it returns an error. Attempts can be nested.
    ///
    /// # Errors
    ///
    /// The error that `run` returns.
    pub fn attempt<T>(&mut self, run: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let (events, outer) = (self.events.len(), self.undo.replace(Vec::new()));
        let result = run(self);
        let mut replaced = self.undo.take().unwrap_or_default();
        if result.is_err() {
            self.events.truncate(events);
            while let Some((key, old)) = replaced.pop() {
                self.write(key, old.as_deref());
            }
        }
        self.undo = outer;
        if let Some(outer) = &mut self.undo {
            outer.append(&mut replaced);
        }
        result
    }

    pub(crate) fn new(
        map: &'a mut Map,
        now: &'a Context,
        definition: &'static Definition,
        catalog: &'a Catalog,
    ) -> Self {
        Self {
            db: Db::new(Access::Write(map), now, definition, catalog),
            events: Vec::new(),
            undo: None,
            uuids: 0,
            last_id: None,
            due: None,
            origin: None,
            armed: 0,
            has_armed_overdue: false,
        }
    }

    /// Runs a timer or a reply, whose messages and timers get ids that are derived from `id`.
    pub(crate) fn run_as<T>(&mut self, id: Uuid, run: impl FnOnce(&mut Self) -> T) -> T {
        self.origin = Some(Origin::new(id));
        let result = run(self);
        self.origin = None;
        result
    }

    /// Marks this as the transaction of timers. They may share their seed with the command that follows them, and must
    /// not get that command's UUIDs.
    pub(crate) fn of_timers(mut self) -> Self {
        self.uuids = 1 << 63;
        self.db.random_blocks.set(1 << 63);
        self
    }

    pub(crate) fn with_claims(mut self, claims: &'a str) -> Self {
        self.db.claims = claims;
        self
    }

    pub(crate) fn finish(self, events: &mut Events) {
        for (key, data) in self.events {
            events.emit(key, data);
        }
    }

    pub(crate) fn into_events(self) -> Vec<(String, Vec<u8>)> {
        self.events
    }

    pub(crate) fn map_mut(&mut self) -> &mut Map {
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
}

/// A kind of event whose data is a `T`. A service has a constant for each kind.
#[derive(Debug)]
pub struct Event<T> {
    name: &'static str,
    data: PhantomData<fn(T)>,
}

impl<T> Event<T> {
    #[doc(hidden)]
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        let data = PhantomData;
        Self { name, data }
    }
}
