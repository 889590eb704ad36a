//! The store with rules of an author's.

use std::marker::PhantomData;

use rkv_fsm::stored::{Map, Portable, StoredMachine};
use rkv_fsm::{Context, Description, Events, Failure};

use super::{KeyChange, MapRestore, MapSnapshot, StoredStore};

/// The rules that a module adds to the store. Export the module with `export_portable!(StoreWith<MyRules>)`.
///
/// Rules read keys with [`StoredStore::value`] and [`StoredStore::keys`]. They may write only below
/// [`StoredStore::WRAPPER_PREFIX`].
pub trait Rules: 'static {
    /// The version of the module, for people.
    const VERSION: &str;

    /// Judges a command that has changed keys, whether by a put, a batch, a transaction, an addition, a delete or the
    /// revocation of a lease. `map` already has the new values.
    ///
    /// # Errors
    ///
    /// To refuse the command. The host then undoes all of it. Codes below 30 are the store's.
    fn check(map: &mut Map, now: &Context, changes: &[KeyChange]) -> Result<(), Failure>;

    /// Runs after keys were deleted because their lease has ended. That cannot be refused, so a rule that forbids
    /// deletes does not protect a key with a lease.
    fn expired(_map: &mut Map, _now: &Context, _changes: &[KeyChange]) {}

    /// Runs at an activation. The keys were written under other rules, or none.
    ///
    /// # Errors
    ///
    /// To refuse the activation. The old module then stays active.
    fn adopt(_map: &mut Map, _now: &Context) -> Result<(), Failure> {
        Ok(())
    }
}

/// The bundled store with [`Rules`]. It has the store's name, protocol and map, so the two can replace each other without
/// copying keys.
#[derive(Debug)]
pub struct StoreWith<R>(PhantomData<R>);

impl<R: Rules> StoredMachine for StoreWith<R> {
    fn describe() -> Description {
        Description {
            version: R::VERSION.to_owned(),
            ..StoredStore::describe()
        }
    }

    fn adopt(map: &mut Map, now: &Context, before: Option<&Description>) -> Result<(), Failure> {
        StoredStore::adopt(map, now, before)?;
        R::adopt(map, now)
    }

    fn apply(
        map: &mut Map,
        now: &Context,
        command: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>, Failure> {
        let mut changes = Vec::new();
        let reply =
            StoredStore::apply_with_changes(map, now, &command, events, Some(&mut changes))?;
        if !changes.is_empty() {
            R::check(map, now, &changes)?;
        }
        Ok(reply)
    }

    fn wake(map: &mut Map, now: &Context, traps: u32, events: &mut Events) {
        let mut changes = Vec::new();
        StoredStore::wake_with_changes(map, now, traps, events, Some(&mut changes));
        if !changes.is_empty() {
            R::expired(map, now, &changes);
        }
    }

    fn query(map: &Map, now: &Context, request: Vec<u8>) -> Result<Vec<u8>, Failure> {
        StoredStore::query(map, now, request)
    }
}

impl<R: Rules> Portable for StoreWith<R> {
    type Snapshot = MapSnapshot;
    type Restore = MapRestore;

    fn snapshot(map: &Map) -> MapSnapshot {
        StoredStore::snapshot(map)
    }

    fn restore(saved: Description) -> Result<MapRestore, Failure> {
        StoredStore::restore(saved)
    }
}
