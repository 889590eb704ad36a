//! The difference between two states of a map, which can be applied in both directions.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;

use crate::Data;
use crate::key::Key;

/// The memory of a change in addition to its key and its values, in bytes.
const CHANGE_BYTES: usize = 128;

/// The value of a key before and after. `None` if the key does not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The earlier value.
    pub old: Option<Data>,
    /// The later value.
    pub new: Option<Data>,
}

impl Change {
    fn bytes(&self, key: &[u8]) -> usize {
        let length = |value: &Option<Data>| value.as_ref().map_or(0, |value| value.len());
        CHANGE_BYTES + key.len() + length(&self.old) + length(&self.new)
    }
}

/// The keys whose values differ between two states.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Changes {
    keys: BTreeMap<Key, Change>,
    bytes: usize,
}

impl Changes {
    /// Adds a later change. A key that has its first value again is forgotten.
    pub fn add(&mut self, key: &[u8], change: Change) {
        self.add_at(key.into(), change);
    }

    /// Adds the changes that lead on from the last state.
    pub fn join(&mut self, later: &Self) {
        for (key, change) in &later.keys {
            self.add_at(key.clone(), change.clone());
        }
    }

    fn add_at(&mut self, key: Key, mut change: Change) {
        match self.keys.entry(key) {
            Entry::Vacant(first) => {
                self.bytes += change.bytes(first.key());
                first.insert(change);
            }
            Entry::Occupied(mut known) => {
                self.bytes -= known.get().bytes(known.key());
                change.old = known.get_mut().old.take();
                if change.old == change.new {
                    known.remove();
                } else {
                    self.bytes += change.bytes(known.key());
                    known.insert(change);
                }
            }
        }
    }

    /// The change of a key.
    pub fn get(&self, key: &[u8]) -> Option<&Change> {
        self.keys.get(key)
    }

    /// The changes in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &Change)> {
        self.keys.iter().map(|(key, change)| (&**key, change))
    }

    /// The memory of the changes, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Omits the content, which is user data.
impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} changes", self.keys.len())
    }
}

#[cfg(test)]
mod tests {
    use crate::Map;

    use super::*;

    #[test]
    fn undoing_merged_changes_restores_the_initial_state() {
        let (mut rng, mut map) = (fastrand::Rng::with_seed(1), Map::default());
        map.set(&[0], Some(b"first")).unwrap();
        let (first, mut all) = (map.stats().live, Changes::default());
        for _ in 0..200 {
            map.watch();
            for _ in 0..rng.u8(..4) {
                let value = rng.bool().then(|| vec![1; rng.usize(..3)]);
                map.set(&[rng.u8(..5)], value.as_deref()).unwrap();
            }
            all.join(&map.take_changes().unwrap());
            assert!(all.iter().all(|(_, change)| change.old != change.new));
            let bytes = all.iter().map(|(key, change)| change.bytes(key));
            assert_eq!(all.bytes(), bytes.sum());

            let mut copy = Map::from(map.view());
            for (key, change) in all.iter() {
                assert_eq!(copy.set(key, change.old.as_deref()).unwrap(), change.new);
            }
            assert_eq!(copy.stats().live, first);
        }
    }

    #[test]
    fn change_tracking_returns_none_when_the_changes_exceed_the_memory_limit() {
        let mut map = Map::default();
        map.watch();
        map.set(b"large", Some(&vec![0; 5 << 20])).unwrap();
        map.set(b"small", Some(b"")).unwrap();
        assert_eq!(map.take_changes(), None);
    }
}
