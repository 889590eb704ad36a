//! Hands a store from one module to the next, and checks that keys and leases arrive.

use rkv_kv_api::etcd::KeyValue;
use rkv_state::Saved;

use super::existing::sample;
use super::scenes::leased;
use super::session::{Miss, Session, Tried, ensure};
use crate::sandbox::Position;

const LEASE_SECONDS: u64 = 10;

/// A state as a module has left it.
#[derive(Clone)]
pub(super) struct Handover {
    /// `None` for an empty state.
    pub(super) saved: Option<Saved>,
    pub(super) position: Position,
    /// Pairs that the next module must return.
    pub(super) pairs: Vec<KeyValue>,
    /// The prefix of the key `leased`, which must expire in the next module.
    leased: Option<Vec<u8>>,
}

impl Handover {
    pub(super) fn untouched(saved: Option<Saved>, position: Position) -> Self {
        Self {
            saved,
            position,
            pairs: Vec::new(),
            leased: None,
        }
    }

    /// Writes keys for the next module, as far as this module can. The scenes report what it cannot do.
    pub(super) fn leave(store: &mut Session) -> Tried<Self> {
        let mut pairs = sample(store);
        let kept = store.put("kept", "1");
        pairs.extend(
            kept.and_then(|_| store.pair(&store.key("kept")))
                .ok()
                .flatten(),
        );
        let leased = leased(store, "leased", LEASE_SECONDS as i64).ok();
        // A lease of the original state may end at any command.
        pairs.retain(|pair| pair.lease == 0);
        Ok(Self {
            saved: Some(store.call(|sandbox| sandbox.save())?),
            position: store.sandbox.position(),
            pairs,
            leased: leased.map(|_| store.prefix.clone()),
        })
    }

    /// Runs no command before the lease has ended, because a command could set the timer that `adopt` has lost.
    pub(super) fn find(&self, store: &mut Session) -> Tried {
        for pair in &self.pairs {
            let found = match store.pair(&pair.key) {
                // A rule may hide keys.
                Err(Miss::Refuses(_)) => continue,
                found => found?,
            };
            let lost = || Miss::Fails("a key from before is gone".to_owned());
            ensure(found.ok_or_else(lost)? == *pair, || {
                "a key from before has another value or revision".to_owned()
            })?;
        }
        let Some(prefix) = &self.leased else {
            return Ok(());
        };
        store.prefix.clone_from(prefix);
        store.expect_expiry("leased", LEASE_SECONDS + 1)
    }
}
