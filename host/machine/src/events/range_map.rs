use std::collections::{BTreeMap, HashMap};

use super::key_range::KeyRange;

/// Values, keyed by the id that `insert` assigned.
type ById<T> = BTreeMap<u64, T>;

/// Maps key ranges to values. Finds the values for a key without scanning all single keys and prefixes,
/// of which there can be thousands.
#[derive(Debug)]
pub struct RangeMap<T> {
    next_id: u64,
    /// The values whose range is a single key.
    keys: HashMap<Vec<u8>, ById<T>>,
    /// The values whose range is a prefix, grouped by the length of the prefix.
    prefixes: BTreeMap<usize, HashMap<Vec<u8>, ById<T>>>,
    /// The values of all other ranges, which every lookup scans.
    ranges: ById<(KeyRange, T)>,
}

impl<T> Default for RangeMap<T> {
    fn default() -> Self {
        Self {
            next_id: 0,
            keys: HashMap::new(),
            prefixes: BTreeMap::new(),
            ranges: BTreeMap::new(),
        }
    }
}

impl<T> RangeMap<T> {
    /// Whether there are no values.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.prefixes.is_empty() && self.ranges.is_empty()
    }

    /// Adds a value, and returns the id by which it can be removed.
    pub fn insert(&mut self, range: KeyRange, value: T) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        match self.bucket(&range) {
            Some(values) => {
                values.insert(id, value);
            }
            None => {
                self.ranges.insert(id, (range, value));
            }
        }
        id
    }

    /// Removes a value, if it is still there.
    pub fn remove(&mut self, id: u64, range: &KeyRange) {
        if self.ranges.remove(&id).is_some() {
            return;
        }
        if let Some(values) = self.bucket(range) {
            values.remove(&id);
        }
        if let Some(key) = range.single() {
            if self.keys.get(key).is_some_and(BTreeMap::is_empty) {
                self.keys.remove(key);
            }
        } else if let Some(prefix) = range.common_prefix()
            && let Some(values) = self.prefixes.get_mut(&prefix.len())
        {
            if values.get(prefix).is_some_and(BTreeMap::is_empty) {
                values.remove(prefix);
            }
            if values.is_empty() {
                self.prefixes.remove(&prefix.len());
            }
        }
    }

    /// Removes all values.
    pub fn clear(&mut self) {
        self.keys.clear();
        self.prefixes.clear();
        self.ranges.clear();
    }

    /// The values of all ranges that contain a key.
    pub fn get<'a>(&'a self, key: &[u8]) -> impl Iterator<Item = &'a T> {
        let prefixes = self.prefixes.range(..=key.len());
        let prefixes = prefixes.filter_map(|(length, values)| values.get(&key[..*length]));
        let values = self.keys.get(key).into_iter().chain(prefixes);
        let ranges = self.ranges.values();
        let ranges = ranges.filter_map(|(range, value)| range.contains(key).then_some(value));
        values.flat_map(BTreeMap::values).chain(ranges)
    }

    /// All values.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        let prefixes = self.prefixes.values().flat_map(HashMap::values);
        let values = self.keys.values().chain(prefixes);
        let ranges = self.ranges.values().map(|(_, value)| value);
        values.flat_map(BTreeMap::values).chain(ranges)
    }

    /// The bucket for a range that is a single key or a prefix, created if necessary. `None` for other
    /// ranges.
    fn bucket(&mut self, range: &KeyRange) -> Option<&mut ById<T>> {
        if let Some(key) = range.single() {
            Some(self.keys.entry(key.to_vec()).or_default())
        } else if let Some(prefix) = range.common_prefix() {
            let prefixes = self.prefixes.entry(prefix.len()).or_default();
            Some(prefixes.entry(prefix.to_vec()).or_default())
        } else {
            None
        }
    }
}
