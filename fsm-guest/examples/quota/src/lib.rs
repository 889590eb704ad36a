//! The key-value store with quotas: a limit of keys and bytes for each prefix, for example for a tenant.
//!
//! A quota is a key of the store: `quota/tenant-1/` with the value `keys=1000 bytes=1000000` limits all keys
//! that begin with `tenant-1/`. Either number can be left out. A command that would exceed a quota is refused
//! as a whole.
//!
//! The module adds rules to the bundled store and uses the same map, so the two can replace each other without copying keys.

mod quotas;

use rkv_fsm::stored::Map;
use rkv_fsm::{Context, Failure};
use rkv_kv::{KeyChange, Rules, StoreWith};

pub use quotas::{BAD_QUOTA, OVER_QUOTA};

rkv_fsm::export_portable!(LimitedStore);

/// The store with quotas.
pub type LimitedStore = StoreWith<Quotas>;

/// The rules of [`LimitedStore`].
#[derive(Debug)]
pub struct Quotas;

impl Rules for Quotas {
    const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "-quota");

    fn check(map: &mut Map, _: &Context, changes: &[KeyChange]) -> Result<(), Failure> {
        quotas::update(map, changes)
    }

    fn expired(map: &mut Map, _: &Context, changes: &[KeyChange]) {
        quotas::update(map, changes).expect("deleting expired keys exceeds no quota");
    }

    fn adopt(map: &mut Map, _: &Context) -> Result<(), Failure> {
        // The bundled store does not update the counters while it is active.
        quotas::count_all(map);
        Ok(())
    }
}
