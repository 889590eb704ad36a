//! Stored machines with JSON commands, for use with `curl` and from any language.
//!
//! Implement [`JsonStoredMachine`], and the type is a [`StoredMachine`], too. Invalid JSON is refused
//! with [`MALFORMED`](crate::failure::MALFORMED).

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Map, StoredMachine, check_adoptable};
use crate::json::{read, write};
use crate::{Context, Description, Events, Failure};

/// A stored machine with JSON commands. The rules of [`StoredMachine`] apply here, too.
pub trait JsonStoredMachine: 'static {
    /// Commands.
    type Command: DeserializeOwned;
    /// The reply to a command. Keys of maps must be strings.
    type Reply: Serialize;
    /// Queries.
    type Query: DeserializeOwned;
    /// The answer to a query. Keys of maps must be strings.
    type Answer: Serialize;

    /// Describes the state machine. Must always return the same.
    fn description() -> Description;

    /// As [`StoredMachine::adopt`].
    ///
    /// # Errors
    ///
    /// If this module cannot use the map.
    fn adopt(_map: &mut Map, _now: &Context, before: Option<&Description>) -> Result<(), Failure> {
        check_adoptable(&Self::description(), before)
    }

    /// Runs one command.
    ///
    /// # Errors
    ///
    /// If the command is refused. The host undoes its writes and drops its events.
    fn execute(
        map: &mut Map,
        now: &Context,
        command: Self::Command,
        events: &mut Events,
    ) -> Result<Self::Reply, Failure>;

    /// As [`StoredMachine::wake`].
    fn wake(_map: &mut Map, _now: &Context, _traps: u32, _events: &mut Events) {}

    /// Runs a query. `now` is the context of the newest applied entry.
    ///
    /// # Errors
    ///
    /// If the query is refused.
    fn answer(map: &Map, now: &Context, query: Self::Query) -> Result<Self::Answer, Failure>;
}

impl<M: JsonStoredMachine> StoredMachine for M {
    fn describe() -> Description {
        M::description()
    }

    fn adopt(map: &mut Map, now: &Context, before: Option<&Description>) -> Result<(), Failure> {
        <M as JsonStoredMachine>::adopt(map, now, before)
    }

    fn apply(
        map: &mut Map,
        now: &Context,
        command: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>, Failure> {
        let reply = M::execute(map, now, read("command", &command)?, events)?;
        Ok(write(&reply))
    }

    fn wake(map: &mut Map, now: &Context, traps: u32, events: &mut Events) {
        <M as JsonStoredMachine>::wake(map, now, traps, events);
    }

    fn query(map: &Map, now: &Context, request: Vec<u8>) -> Result<Vec<u8>, Failure> {
        let answer = M::answer(map, now, read("query", &request)?)?;
        Ok(write(&answer))
    }
}

impl Map {
    /// The value of a key, read as JSON.
    ///
    /// # Panics
    ///
    /// If the value is not a `T`.
    #[must_use]
    pub fn get_json<T: DeserializeOwned>(&self, key: &[u8]) -> Option<T> {
        self.get(key).map(|value| decode(key, &value))
    }

    /// Sets a key to a value as JSON.
    ///
    /// # Panics
    ///
    /// If `value` has a map whose keys are not strings.
    pub fn set_json(&mut self, key: &[u8], value: &impl Serialize) {
        self.set(key, &write(value));
    }
}

/// Reads the value of a pair from a scan as JSON.
///
/// # Panics
///
/// If the value is not a `T`. The message names the key.
#[must_use]
pub fn decode<T: DeserializeOwned>(key: &[u8], value: &[u8]) -> T {
    serde_json::from_slice(value)
        .unwrap_or_else(|error| panic!("the value of {}: {error}", key.escape_ascii()))
}
