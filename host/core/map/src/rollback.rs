//! The earlier states of a map, each stored as the old values of the keys that have changed since.
//!
//! An *ordinary* rollback state records changes only until the next one begins, and depends on that one for later changes.
//! So a write costs the same for any number of them. They share limits of size and age, and the oldest gives way.
//!
//! A *protected* rollback state records every change until it is dropped by name. It has no limit, because it never has
//! more than one old value for a key: at worst it grows to the size of a copy, one write at a time.

use std::ops::Bound::{Excluded, Included};
use std::path::Path;

use crate::stats::{end_of, rollback_key};
use crate::{Export, Import, Map, MapError, Maps, RollbackState, View};

/// The number of changed keys above which a bounded map discards ordinary rollback states. A rollback keeps all of them
/// in memory.
pub(crate) const MAX_ROLLBACK_PAIRS: u64 = 1_000_000;

/// The bytes that one step of a copy reads.
const CHUNK_BYTES: usize = 1 << 20;

/// An earlier state of a map.
#[derive(Debug, Clone)]
pub struct Past {
    view: View,
    /// The rollback state, followed by those that it depends on. Never empty.
    chain: Vec<RollbackState>,
}

impl View {
    /// The state from before the activation at the log index `since`, if this map has it.
    pub fn past(self, since: u64) -> Option<Past> {
        let states = &self.stats.rollbacks;
        let later = &states[states.iter().position(|state| state.since == since)?..];
        let chain = later
            .split_inclusive(|state| state.is_protected)
            .next()?
            .to_vec();
        Some(Past { view: self, chain })
    }
}

impl Past {
    /// The size of the old values, in bytes.
    pub fn bytes(&self) -> u64 {
        self.chain
            .iter()
            .map(|state| state.tally.used_bytes())
            .sum()
    }

    /// Whether one transaction can return to this state. The same on every node.
    pub fn is_near(&self) -> bool {
        let pairs: u64 = self.chain.iter().map(|state| state.tally.pairs).sum();
        self.chain.iter().all(|state| !state.is_protected)
            || self.bytes() <= self.chain[0].max_bytes && pairs <= MAX_ROLLBACK_PAIRS
    }

    /// The pairs of this state. Unless the state is near, they are copied into a temporary file in `scratch`.
    pub fn view(&self, scratch: Option<&Path>) -> Result<View, MapError> {
        let present = self.view.clone().without_rollback_states();
        if self.is_near() {
            let mut map = Map::from(present);
            map.go_back(self)?;
            return Ok(map.view());
        }
        let (mut export, mut import) = (Export::new(present), Import::new(Maps::scratch(scratch)?));
        while let Some(chunk) = export.read(CHUNK_BYTES)? {
            import.write(&chunk)?;
        }
        let mut map = import.finish()?;
        self.restore(|key, value| {
            if map.needs_flush_point() {
                map.add_flush_point(None)?;
            }
            map.set(key, value).map(drop)
        })?;
        map.wake_at(self.wake_ms());
        Ok(map.view())
    }

    pub(crate) fn wake_ms(&self) -> Option<u64> {
        self.chain[0].wake_ms
    }

    /// Calls `set` with the writes that lead from the present state to this one.
    pub(crate) fn restore(
        &self,
        mut set: impl FnMut(&[u8], Option<&[u8]>) -> Result<(), MapError>,
    ) -> Result<(), MapError> {
        for state in self.chain.iter().rev() {
            let (start, end) = (rollback_key(state.since, &[]), end_of(state.since));
            let mut result = Ok(());
            let bounds = (Included(&start[..]), Excluded(&end[..]));
            self.view.scan_file(None, bounds, false, |key, old| {
                result = set(&key[start.len()..], untagged(old));
                result.is_ok()
            })?;
            result?;
        }
        Ok(())
    }
}

/// Encodes an optional value: 0 for `None`, or 1 followed by the value.
pub(crate) fn tagged(value: Option<&[u8]>) -> Vec<u8> {
    value.map_or(vec![0], |value| [&[1], value].concat())
}

pub(crate) fn untagged(tagged: &[u8]) -> Option<&[u8]> {
    tagged.strip_prefix(&[1])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::Span;
    use crate::testing::{Pairs, copy_of};

    const LIMIT: u64 = 1_000;

    fn pairs_of(view: &View) -> Pairs {
        let mut pairs = Pairs::new();
        let add = |key: &[u8], value: &[u8]| pairs.insert(key.to_vec(), value.to_vec()).is_none();
        view.scan(Span::default(), add).unwrap();
        pairs
    }

    #[test]
    fn rollback_states_keep_their_original_pairs_and_only_unprotected_states_are_evicted() {
        let (mut far, mut chained) = (0, 0);
        for seed in 0..20 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut map = Map::default();
            let mut moments: BTreeMap<u64, (Pairs, bool)> = BTreeMap::new();
            for index in 1..300 {
                let states = map.stats().rollbacks.clone();
                let chosen = random.choice(&states).map(|state| state.since);
                match (random.u8(..40), chosen) {
                    (choice @ 0..4, _) => {
                        let past = chosen.and_then(|since| map.view().past(since));
                        moments.insert(index, (pairs_of(&map.view()), choice < 1));
                        map.keep_rollback_state(RollbackState::new(index, choice < 1, LIMIT));
                        if let Some(past) = past.filter(|_| random.bool()) {
                            map.go_back(&past).unwrap();
                            assert_eq!(pairs_of(&map.view()), moments[&chosen.unwrap()].0);
                        }
                    }
                    (4, Some(since)) => {
                        map.drop_rollback_state(since);
                        moments.remove(&since);
                    }
                    (5, _) => map = copy_of(map.view(), 50).unwrap(),
                    _ => {
                        let value = random.bool().then(|| vec![random.u8(..2); 20]);
                        map.set(&[random.u8(..40)], value.as_deref()).unwrap();
                    }
                }
                assert!(map.stats().rollback_bytes(false) <= LIMIT);
                for (since, (pairs, is_protected)) in &moments {
                    let Some(past) = map.view().past(*since) else {
                        assert!(!is_protected, "seed {seed}: state {since} is gone");
                        continue;
                    };
                    assert_eq!(pairs_of(&past.view(None).unwrap()), *pairs, "seed {seed}");
                    far += u32::from(!past.is_near());
                    chained += u32::from(past.chain.len() > 1);
                }
            }
        }
        assert!(far > 100 && chained > 100, "{far} far, {chained} chained");
    }
}
