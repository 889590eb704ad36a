//! Finds a name that occurs twice in an object of a JSON value. Reading that object would lose one of the values.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::call::brief;

/// The limit of serde_json. Only a `RawValue` can have deeper values.
const MAX_DEPTH: u32 = 128;

/// A message that names a repetition in `input` that `written` lacks. A `RawValue` keeps its text, and so its repetitions.
pub(super) fn lost(input: &[u8], written: &[u8]) -> Option<String> {
    let repeated = Some(all(input)).filter(|it| !it.is_empty())?;
    let kept = all(written);
    let (name, _) = repeated
        .iter()
        .find(|(name, count)| kept.get(*name) < Some(count))?;
    Some(format!("the field `{}` occurs twice", brief(name)))
}

/// How often each name is repeated.
fn all(json: &[u8]) -> BTreeMap<String, usize> {
    let (mut found, mut unread) = (BTreeMap::new(), vec![(json, 0)]);
    while let Some((json, depth)) = unread.pop() {
        // An object with a name that is no Unicode can only be in a `RawValue`.
        let parts = serde_json::Deserializer::from_slice(json).deserialize_any(Level(&mut found));
        let parts = parts.into_iter().flatten().map(RawValue::get);
        let nested = parts.filter(|it| depth < MAX_DEPTH && it.starts_with(['{', '[']));
        unread.extend(nested.map(|it| (it.as_bytes(), depth + 1)));
    }
    found
}

/// Counts the repetitions in one object, and returns the values of an object or a list. The values stay text, so that a value
/// which only a `RawValue` can hold, such as `1e999`, does not end the search.
struct Level<'a>(&'a mut BTreeMap<String, usize>);

impl<'a> Visitor<'a> for Level<'_> {
    type Value = Vec<&'a RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a list")
    }

    fn visit_seq<S: SeqAccess<'a>>(self, mut list: S) -> Result<Self::Value, S::Error> {
        std::iter::from_fn(|| list.next_element().transpose()).collect()
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let (mut names, mut values) = (BTreeSet::<String>::new(), Vec::new());
        while let Some((name, value)) = map.next_entry()? {
            values.push(value);
            if let Some(name) = names.replace(name) {
                *self.0.entry(name).or_default() += 1;
            }
        }
        Ok(values)
    }
}
