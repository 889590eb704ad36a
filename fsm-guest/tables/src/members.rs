//! Finds the members of a JSON object that reading it would lose: a name that occurs twice, or two spellings of one map key.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::SchemaGenerator;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::call::brief;
use crate::definition::TableInfo;
use crate::row::{self, Object};
use crate::shape;

/// The limit of serde_json. Only a `RawValue` can have deeper values.
const MAX_DEPTH: u32 = 128;

/// How often each name occurs.
type Counts = BTreeMap<String, usize>;

/// The names in all objects of a JSON value.
#[derive(Default)]
struct Names {
    /// The names, once for each object.
    distinct: Counts,
    /// The names that the same object has already.
    repeated: Counts,
}

/// The names that occur more often in `counts` than in `others`.
fn surplus<'a>(counts: &'a Counts, others: &'a Counts) -> impl Iterator<Item = &'a String> {
    counts
        .iter()
        .filter(|(name, count)| others.get(*name) < Some(count))
        .map(|it| it.0)
}

/// Fails if `input` has a repetition that `written` lacks. A `RawValue` keeps its text, and so its repetitions.
pub(super) fn expect_none_lost(input: &[u8], written: &[u8]) -> Result<(), String> {
    let repeated = names(input).repeated;
    if repeated.is_empty() {
        return Ok(());
    }
    let kept = names(written).repeated;
    let lost = surplus(&repeated, &kept).next();
    lost.map_or(Ok(()), |name| {
        Err(format!("the field `{}` occurs twice", brief(name)))
    })
}

/// Fails if the maps in a field of the `written` row have fewer keys than in `given`, as with two spellings of one date. Any
/// name that is not a field in the table's schema counts as a key.
pub(super) fn expect_all_keys(
    table: &TableInfo,
    given: &Object<'_>,
    written: &[u8],
) -> Result<(), String> {
    for (field, value) in given.iter().filter(|it| it.1.get().contains('{')) {
        let written = row::object(written)?;
        let declared = table.layout.renamed().find(|it| it.stored == field);
        let Some(kept) = written.get(declared.map_or(&**field, |it| it.name)) else {
            continue;
        };
        let [mut given, mut kept] = [value, kept].map(|it| names(it.get().as_bytes()).distinct);
        if surplus(&given, &kept).next().is_none() {
            continue;
        }
        let mut generator = SchemaGenerator::default();
        let schema = table.rows.describe(&mut generator);
        for name in shape::field_names(schema.as_value(), generator.definitions()) {
            given.remove(name);
            kept.remove(name);
        }
        let is_short = kept.values().sum::<usize>() < given.values().sum();
        if let Some(key) = surplus(&given, &kept).next().filter(|_| is_short) {
            return Err(format!(
                "{field}: a map has two spellings of one key, such as `{}`: write each key once, as an export writes it",
                brief(key)
            ));
        }
    }
    Ok(())
}

fn names(json: &[u8]) -> Names {
    let (mut found, mut unread) = (Names::default(), vec![(json, 0)]);
    while let Some((json, depth)) = unread.pop() {
        // An object with a name that is no Unicode can only be in a `RawValue`.
        let parts = serde_json::Deserializer::from_slice(json).deserialize_any(Level(&mut found));
        let parts = parts.into_iter().flatten().map(RawValue::get);
        let nested = parts.filter(|it| depth < MAX_DEPTH && it.starts_with(['{', '[']));
        unread.extend(nested.map(|it| (it.as_bytes(), depth + 1)));
    }
    found
}

/// Counts the names in one object, and returns the values of an object or a list. The values stay text, so that a value
/// which only a `RawValue` can hold, such as `1e999`, does not end the search.
struct Level<'a>(&'a mut Names);

impl<'a> Visitor<'a> for Level<'_> {
    type Value = Vec<&'a RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a list")
    }

    fn visit_seq<S: SeqAccess<'a>>(self, mut list: S) -> Result<Self::Value, S::Error> {
        std::iter::from_fn(|| list.next_element().transpose()).collect()
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let (mut names, mut values) = (BTreeSet::new(), Vec::new());
        while let Some((name, value)) = map.next_entry::<String, _>()? {
            values.push(value);
            let counts = match names.insert(name.clone()) {
                true => &mut self.0.distinct,
                false => &mut self.0.repeated,
            };
            *counts.entry(name).or_default() += 1;
        }
        Ok(values)
    }
}
