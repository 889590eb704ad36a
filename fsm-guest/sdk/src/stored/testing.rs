//! Runs stored machines in native tests.

use std::fmt;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::native::Backend;
use super::transfer::Reading;
use super::{Map, Portable, Restore, StoredMachine};
use crate::testing::{context, read_all};
use crate::{Chunks, Context, Description, Event, Events, Failure, Outcome};

/// The failure code that [`Host`] returns for a panic. A real node answers with an error of its own instead.
pub const TRAPPED: u32 = u32::MAX;

const WAKE_ATTEMPTS: u32 = 3;

/// A stored machine and its map, called as the host calls them. There is no fuel and no quota.
pub struct Host<M> {
    map: Map,
    is_clock_held: bool,
    machine: PhantomData<M>,
}

impl<M: StoredMachine> Host<M> {
    /// Activates the machine on an empty map.
    ///
    /// # Panics
    ///
    /// If it refuses that.
    #[must_use]
    pub fn new() -> Self {
        Self::try_new().expect("an empty map is adopted")
    }

    /// Like [`new`](Self::new), without the panic.
    ///
    /// # Errors
    ///
    /// The failure that the machine's `adopt` returns.
    pub fn try_new() -> Result<Self, Failure> {
        Self::adopt(Backend::default(), &context(0), None)
    }

    /// Activates another module on a copy of the map.
    ///
    /// # Errors
    ///
    /// Those of its `adopt`.
    pub fn activate<N: StoredMachine>(&self, now: &Context) -> Result<Host<N>, Failure> {
        Host::adopt(self.map.0.clone(), now, Some(&M::describe()))
    }

    /// Runs what is due by `now`, and then the command. An empty command is a tick.
    pub fn apply(&mut self, now: Context, command: impl Into<Vec<u8>>) -> Outcome {
        let mut events = self.wake_if_due(&now);
        let command = command.into();
        if command.is_empty() {
            let response = Ok(Vec::new());
            return Outcome { response, events };
        }
        let (response, own) = self.run(|map, events| M::apply(map, &now, command, events));
        events.extend(own);
        Outcome { response, events }
    }

    /// Runs a function as a transaction. Returns its result, and its events unless it has failed.
    pub fn run<T>(
        &mut self,
        call: impl FnOnce(&mut Map, &mut Events) -> Result<T, Failure>,
    ) -> (Result<T, Failure>, Vec<Event>) {
        let mut events = Events::default();
        let result = transact(&mut self.map, |map| call(map, &mut events));
        let events = if result.is_ok() { events.0 } else { Vec::new() };
        (result, events)
    }

    /// Sets the quota that [`Map::usage`] reports. It is not enforced.
    pub fn set_quota(&mut self, bytes: u64) {
        self.map.0.quota_bytes = Some(bytes);
    }

    /// Runs what is due by `now`.
    pub fn tick(&mut self, now: Context) -> Vec<Event> {
        self.wake_if_due(&now)
    }

    /// Runs a query.
    ///
    /// # Errors
    ///
    /// Those of the machine, and [`TRAPPED`].
    pub fn query(&self, now: &Context, request: impl Into<Vec<u8>>) -> Result<Vec<u8>, Failure> {
        catch(|| M::query(&self.map, now, request.into()))
    }

    /// The state.
    #[must_use]
    pub fn map(&self) -> &Map {
        &self.map
    }

    /// When `wake` is due, in steady time.
    #[must_use]
    pub fn wake_ms(&self) -> Option<u64> {
        self.map.0.wake_ms
    }

    /// Whether `wake` has panicked three times in a row. It then does not run until the next activation.
    #[must_use]
    pub fn is_clock_held(&self) -> bool {
        self.is_clock_held
    }

    /// The number of calls of the map so far. They take most of the time of a simple command.
    #[must_use]
    pub fn calls(&self) -> u64 {
        self.map.0.calls.get()
    }

    fn adopt(pairs: Backend, now: &Context, before: Option<&Description>) -> Result<Self, Failure> {
        let mut map = Map(pairs);
        transact(&mut map, |map| M::adopt(map, now, before))?;
        Ok(Self {
            map,
            is_clock_held: false,
            machine: PhantomData,
        })
    }

    fn wake_if_due(&mut self, now: &Context) -> Vec<Event> {
        if self.is_clock_held || self.wake_ms().is_none_or(|due| due > now.steady_ms) {
            return Vec::new();
        }
        for traps in 0..WAKE_ATTEMPTS {
            let mut events = Events::default();
            let woken = transact(&mut self.map, |map| {
                map.0.wake_ms = None;
                M::wake(map, now, traps, &mut events);
                Ok(())
            });
            if woken.is_ok() {
                return events.0;
            }
        }
        self.is_clock_held = true;
        Vec::new()
    }
}

impl<M: Portable> Host<M> {
    /// Reads a whole snapshot in chunks of at most `max_bytes`.
    #[must_use]
    pub fn snapshot(&self, max_bytes: usize) -> Vec<u8> {
        let reading = Reading::<M>::new(Map(self.map.0.clone()));
        read_all(&mut Chunks::new(reading), max_bytes)
    }

    /// Fills a new map from a snapshot of `saved`, in chunks of `chunk_bytes`, and activates the machine.
    ///
    /// # Errors
    ///
    /// Those of the machine, and [`TRAPPED`].
    ///
    /// # Panics
    ///
    /// If `chunk_bytes` is 0.
    pub fn restore(
        now: &Context,
        saved: Description,
        snapshot: &[u8],
        chunk_bytes: usize,
    ) -> Result<Self, Failure> {
        let mut map = Map(Backend::default());
        let mut restore = M::restore(saved)?;
        for chunk in snapshot.chunks(chunk_bytes) {
            transact(&mut map, |map| restore.write(map, chunk))?;
        }
        transact(&mut map, |map| restore.finish(map))?;
        Self::adopt(map.0, now, Some(&M::describe()))
    }
}

impl<M: StoredMachine> Default for Host<M> {
    fn default() -> Self {
        Self::new()
    }
}

impl<M> fmt::Debug for Host<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").finish_non_exhaustive()
    }
}

fn transact<T>(
    map: &mut Map,
    call: impl FnOnce(&mut Map) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let wake_ms = map.0.wake_ms;
    let result = catch(|| call(map));
    if result.is_ok() {
        map.0.commit();
    } else {
        map.0.roll_back();
        map.0.wake_ms = wake_ms;
    }
    result
}

fn catch<T>(call: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        Err(Failure {
            code: TRAPPED,
            message: format!("trapped: {}", text.unwrap_or("a panic")),
        })
    })
}
