//! The check of [`lost`](super::lost) for an old type without `Serialize`. Only the converted row can be seen, and the conversion can move,
//! rename or change any member. So each member that the converted row lacks, at any place, is tested.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use schemars::{Schema, SchemaGenerator};

use super::lost::{EMPTY, Effect, MAX_NAMES, Probe, members, would_be_lost};
use crate::map_keys::{MAX_READINGS, Rewrite};
use crate::members::{MAX_DEPTH, levels, may_be_nested};
use crate::shape::{entries, parts};

/// `converted` is the result of `convert` for `row`. `describe` gives the schema of the old type.
pub(super) fn expect_none(
    row: &[u8],
    converted: &[u8],
    convert: &Rewrite<'_>,
    describe: fn(&mut SchemaGenerator) -> Schema,
) -> Result<(), String> {
    if !may_be_nested(row) {
        return Ok(());
    }
    let [row, converted] = [row, converted].map(String::from_utf8_lossy);
    let (row, converted) = (row.trim(), &*converted);
    let mut missing = BTreeMap::new();
    for (json, count) in [(row, 1), (converted, -1)] {
        for member in levels(json).flatten().flat_map(|it| it.list) {
            *missing.entry(member).or_default() += count;
        }
    }
    let field_names = LazyCell::new(|| field_names(describe));
    let mut search = Search {
        probe: Probe {
            row,
            written: converted,
            rewrite: convert,
        },
        missing,
        is_field: &|name| field_names.contains(name),
        path: Vec::new(),
        strict: BTreeSet::new(),
        readings: 0,
    };
    for (name, value) in members(row) {
        if value.contains('{') && search.is_missing(&name, value) {
            search.path = vec![name];
            // The plan of the conversion lists the fields that the old type does not read.
            search
                .within(value)
                .or_else(|reason| match search.probe.effect_of(value) {
                    Effect::None => Ok(()),
                    Effect::Error | Effect::OtherValue => Err(reason),
                })?;
        }
    }
    Ok(())
}

/// The names of the fields of a type, at any depth.
fn field_names(describe: fn(&mut SchemaGenerator) -> Schema) -> BTreeSet<String> {
    let mut generator = SchemaGenerator::default();
    let schema = describe(&mut generator);
    let objects = parts(schema.as_value(), generator.definitions()).into_iter();
    objects
        .flat_map(|it| entries(&it["properties"]))
        .map(|it| it.0.clone())
        .collect()
}

struct Search<'a> {
    probe: Probe<'a>,
    /// For each name and value, how many more members the row has than the converted row.
    missing: BTreeMap<(String, &'a str), i32>,
    is_field: &'a dyn Fn(&str) -> bool,
    path: Vec<String>,
    /// The kinds of members whose wrong value is an error, so that one test covers all of them.
    strict: BTreeSet<Kind>,
    readings: u32,
}

/// The field of the row, the depth, the name of a member, and a hash of all names in its object.
type Kind = (String, usize, String, u64);

impl<'a> Search<'a> {
    fn is_missing(&self, name: &str, value: &'a str) -> bool {
        !EMPTY.contains(&value) && self.missing.get(&(name.to_owned(), value)) > Some(&0)
    }

    /// Tests the members in `given`, which is a slice of the row.
    fn within(&mut self, given: &'a str) -> Result<(), String> {
        if !given.contains('{') || self.path.len() > MAX_DEPTH as usize {
            return Ok(());
        }
        let (is_object, all) = (given.starts_with('{'), members(given));
        let names = BuildHasherDefault::<DefaultHasher>::new().hash_one(Vec::from_iter(all.keys()));
        for (name, value) in all {
            if is_object && !self.is_missing(&name, value) {
                continue;
            }
            self.path.push(name.clone());
            // The keys of a large map would use up the readings.
            if is_object && ((self.readings as usize) < MAX_NAMES || (self.is_field)(&name)) {
                self.expect_effect((self.path[0].clone(), self.path.len(), name, names), value)?;
            }
            self.within(value)?;
            self.path.pop();
        }
        Ok(())
    }

    fn expect_effect(&mut self, kind: Kind, value: &str) -> Result<(), String> {
        if self.strict.contains(&kind) {
            return Ok(());
        }
        self.readings += 1;
        if self.readings > MAX_READINGS {
            let field = &self.path[0];
            return Err(format!(
                "`{field}` has too many members to test that the old type reads each one"
            ));
        }
        match self.probe.effect_of(value) {
            Effect::None => return Err(would_be_lost(&self.path)),
            Effect::Error => drop(self.strict.insert(kind)),
            Effect::OtherValue => {}
        }
        Ok(())
    }
}
