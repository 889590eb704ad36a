//! The data that a rule can read and write.

use crate::stored::{Map, Span};

const KEYS: u8 = b'k';
const PAIRS: u8 = b'p';

/// The keys of the store, with all changes of the command, and the private pairs of the rule.
///
/// A rule that a team with limited rights has added can read only the keys of that team's prefix.
#[derive(Debug)]
pub struct Data(Map);

impl Default for Data {
    /// In a native test, no keys and no pairs.
    fn default() -> Self {
        #[cfg(target_arch = "wasm32")]
        return Self(crate::stored::export::enter());
        #[cfg(not(target_arch = "wasm32"))]
        Self(Map::in_memory())
    }
}

impl Data {
    /// The value of a key of the store.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.0.get(&within(KEYS, key))
    }

    /// The keys of the store that have a prefix, in order, with their values.
    pub fn keys(&self, prefix: &[u8]) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> + use<'_> {
        self.scan(KEYS, prefix)
    }

    /// The value of a private pair.
    #[must_use]
    pub fn pair(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.0.get(&within(PAIRS, key))
    }

    /// The private pairs whose keys have a prefix, in order.
    pub fn pairs(&self, prefix: &[u8]) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> + use<'_> {
        self.scan(PAIRS, prefix)
    }

    /// Sets a private pair.
    pub fn set_pair(&mut self, key: &[u8], value: &[u8]) {
        self.0.set(&within(PAIRS, key), value);
    }

    /// Deletes a private pair, if it exists.
    pub fn delete_pair(&mut self, key: &[u8]) {
        self.0.delete(&within(PAIRS, key));
    }

    /// Sets a key of the store, in a native test.
    #[cfg(not(target_arch = "wasm32"))]
    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        self.0.set(&within(KEYS, key), value);
    }

    fn scan(&self, range: u8, prefix: &[u8]) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> + use<'_> {
        let pairs = self.0.scan(Span::prefix(within(range, prefix)));
        pairs.map(|(key, value)| (key[1..].to_vec(), value))
    }
}

fn within(range: u8, key: &[u8]) -> Vec<u8> {
    [&[range], key].concat()
}
