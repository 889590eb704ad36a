//! Hands a store from one module to the next, and checks that keys and leases arrive.

use rkv_kv_api::etcd::{KeyValue, RangeRequest};
use rkv_kv_api::{answer, prefix_end, query};
use rkv_state::{Rules, Saved};
use rkv_wasm::Context;

use super::scenes::leased;
use super::session::{Miss, Session, Tried, ensure};

/// The number of keys of the state that are compared.
const SAMPLE_KEYS: usize = 20;

const LEASE_SECONDS: u64 = 10;

/// A state as a module has left it.
#[derive(Clone)]
pub(super) struct Handover {
    /// `None` for an empty state.
    pub(super) saved: Option<Saved>,
    pub(super) position: (Rules, Context),
    /// Pairs that the next module must return.
    pub(super) pairs: Vec<KeyValue>,
    /// The prefix of the key `leased`, which must expire in the next module.
    leased: Option<Vec<u8>>,
}

impl Handover {
    pub(super) fn untouched(saved: Option<Saved>, position: (Rules, Context)) -> Self {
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
        pairs.retain(|it| it.lease == 0);
        Ok(Self {
            saved: Some(store.call(|it| it.save())?),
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

/// One key from each of the first top-level prefixes, because a module may treat each prefix in its own way.
fn sample(store: &mut Session) -> Vec<KeyValue> {
    let (mut pairs, mut key) = (Vec::new(), vec![0]);
    while pairs.len() < SAMPLE_KEYS {
        let next = query::Kind::Range(RangeRequest {
            key,
            range_end: vec![0],
            limit: 1,
            no_count: true,
            ..RangeRequest::default()
        });
        let Ok(Some(answer::Kind::Range(mut range))) = store.look(next) else {
            break;
        };
        let Some(pair) = range.kvs.pop() else { break };
        key = match pair.key.iter().skip(1).position(|byte| *byte == b'/') {
            Some(at) => prefix_end(&pair.key[..at + 2]),
            None => [&pair.key[..], &[0]].concat(),
        };
        pairs.push(pair);
    }
    pairs
}
