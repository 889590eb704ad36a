use std::collections::{BTreeMap, HashMap};

use super::key_range::KeyRange;

/// Values with their ranges, keyed by the id that `insert` assigned.
type ById<T> = BTreeMap<u64, (KeyRange, T)>;

/// Groups of values, by the [stem](KeyRange::stem) of their ranges.
type ByStem<T> = HashMap<Vec<u8>, ById<T>>;

/// Maps key ranges to values. Finds the values for a key without scanning all ranges, of which there can be thousands.
#[derive(Debug)]
pub struct RangeMap<T> {
    next_id: u64,
    /// The values whose range is a single key.
    keys: ByStem<T>,
    /// The other values, grouped by the length of the stem.
    ranges: BTreeMap<usize, ByStem<T>>,
}

impl<T> Default for RangeMap<T> {
    fn default() -> Self {
        Self {
            next_id: 0,
            keys: HashMap::new(),
            ranges: BTreeMap::new(),
        }
    }
}

impl<T> RangeMap<T> {
    /// Whether there are no values.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.ranges.is_empty()
    }

    /// Adds a value, and returns the id by which it can be removed.
    pub fn insert(&mut self, range: KeyRange, value: T) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        let values = self
            .groups(&range)
            .entry(range.stem().to_vec())
            .or_default();
        values.insert(id, (range, value));
        id
    }

    /// Removes a value, if it is still there.
    pub fn remove(&mut self, id: u64, range: &KeyRange) {
        let (stem, groups) = (range.stem(), self.groups(range));
        if let Some(values) = groups.get_mut(stem) {
            values.remove(&id);
            if values.is_empty() {
                groups.remove(stem);
            }
        }
        if groups.is_empty() && !range.is_single() {
            self.ranges.remove(&stem.len());
        }
    }

    /// Removes all values.
    pub fn clear(&mut self) {
        self.keys.clear();
        self.ranges.clear();
    }

    /// The values of all ranges that contain a key.
    pub fn get<'a>(&'a self, key: &[u8]) -> impl Iterator<Item = &'a T> {
        let ranges = self.ranges.range(..=key.len());
        let ranges = ranges.filter_map(|(length, groups)| groups.get(&key[..*length]));
        let values = self
            .keys
            .get(key)
            .into_iter()
            .chain(ranges)
            .flat_map(BTreeMap::values);
        values.filter_map(|(range, value)| range.contains(key).then_some(value))
    }

    /// All values.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        let ranges = self.ranges.values().flat_map(HashMap::values);
        let values = self.keys.values().chain(ranges).flat_map(BTreeMap::values);
        values.map(|(_, value)| value)
    }

    fn groups(&mut self, range: &KeyRange) -> &mut ByStem<T> {
        if range.is_single() {
            &mut self.keys
        } else {
            self.ranges.entry(range.stem().len()).or_default()
        }
    }
}
