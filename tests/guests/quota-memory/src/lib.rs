//! `fsm-guest/examples/quota` as a memory machine. Tests activate it to move the store's keys from the map into memory,
//! and back.

mod quotas;

use rkv_fsm::{Context, Description, Events, Failure, Restore, StateMachine, check_readable};
use rkv_kv::{Store, StoreRestore};

pub use quotas::OVER_QUOTA;
use quotas::Quotas;

rkv_fsm::export!(LimitedStore);

/// A store and its quotas.
#[derive(Debug, Default, Clone)]
pub struct LimitedStore {
    store: Store,
    quotas: Quotas,
}

impl StateMachine for LimitedStore {
    type Snapshot = <Store as StateMachine>::Snapshot;
    type Restore = Restoring;

    fn describe() -> Description {
        Description {
            version: concat!(env!("CARGO_PKG_VERSION"), "-quota").to_owned(),
            ..Store::describe()
        }
    }

    fn apply(
        &mut self,
        context: &Context,
        command: Vec<u8>,
        events: &mut Events,
    ) -> Result<Vec<u8>, Failure> {
        // Copying the store is cheap, and a refused command must change nothing.
        let mut after = self.clone();
        let response = after.store.execute(context, &command, events)?;
        after.quotas.count(&after.store, self.store.revision())?;
        *self = after;
        Ok(response)
    }

    fn query(&self, now: &Context, request: Vec<u8>) -> Result<Vec<u8>, Failure> {
        self.store.answer(now, &request)
    }

    fn next_wake(&self) -> Option<u64> {
        self.store.next_expiry()
    }

    fn wake(&mut self, now: &Context, events: &mut Events) {
        let before = self.store.revision();
        self.store.expire(now, events);
        // Keys only end here, which no quota refuses.
        let _ = self.quotas.count(&self.store, before);
    }

    fn freeze(&self) -> Self::Snapshot {
        self.store.freeze()
    }

    fn restore(saved: Description) -> Result<Restoring, Failure> {
        check_readable(&Self::describe(), &saved)?;
        Ok(Restoring(StoreRestore::default()))
    }
}

/// Restores a snapshot of the store, with or without quotas: they are keys.
#[derive(Debug)]
pub struct Restoring(StoreRestore);

impl Restore for Restoring {
    type Machine = LimitedStore;

    fn write(&mut self, chunk: &[u8]) -> Result<(), Failure> {
        self.0.write(chunk)
    }

    fn finish(self) -> Result<LimitedStore, Failure> {
        let store = self.0.finish()?;
        let quotas = Quotas::of(&store);
        Ok(LimitedStore { store, quotas })
    }
}
