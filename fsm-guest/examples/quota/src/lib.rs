//! The key-value store with quotas: a limit of keys and bytes for each prefix, for example for a tenant.
//!
//! A quota is a key of the store: `quota/tenant-1/` with the value `keys=1000 bytes=1000000` limits all keys
//! that begin with `tenant-1/`. Either number can be left out. A command that would exceed a quota is refused
//! as a whole.
//!
//! The module wraps the bundled store and uses the same map, so the two can replace each other without copying keys.

mod quotas;

use rkv_fsm::stored::{Map, Portable, StoredMachine};
use rkv_fsm::{Context, Description, Events, Failure};
use rkv_kv::{MapRestore, MapSnapshot, StoredStore};

pub use quotas::{BAD_QUOTA, OVER_QUOTA};

rkv_fsm::export_portable!(LimitedStore);

/// The store with quotas.
#[derive(Debug)]
pub struct LimitedStore;

impl StoredMachine for LimitedStore {
    fn describe() -> Description {
        Description {
            version: concat!(env!("CARGO_PKG_VERSION"), "-quota").to_owned(),
            ..StoredStore::describe()
        }
    }

    fn adopt(map: &mut Map, now: &Context, before: Option<&Description>) -> Result<(), Failure> {
        StoredStore::adopt(map, now, before)?;
        // The bundled store does not update the counters while it is active.
        quotas::count_all(map);
        Ok(())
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
        // After a failure, the host undoes all writes of the command.
        quotas::update(map, &changes)?;
        Ok(reply)
    }

    fn wake(map: &mut Map, now: &Context, traps: u32, events: &mut Events) {
        let mut changes = Vec::new();
        StoredStore::wake_with_changes(map, now, traps, events, Some(&mut changes));
        quotas::update(map, &changes).expect("deleting expired keys exceeds no quota");
    }

    fn query(map: &Map, now: &Context, request: Vec<u8>) -> Result<Vec<u8>, Failure> {
        StoredStore::query(map, now, request)
    }
}

/// Lets the module take over from a store that keeps its keys in memory, and hand them back.
impl Portable for LimitedStore {
    type Snapshot = MapSnapshot;
    type Restore = MapRestore;

    fn snapshot(map: &Map) -> MapSnapshot {
        StoredStore::snapshot(map)
    }

    fn restore(saved: Description) -> Result<MapRestore, Failure> {
        StoredStore::restore(saved)
    }
}
