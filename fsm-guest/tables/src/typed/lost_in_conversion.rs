//! The check of [`lost`](super::lost) for the members that it cannot compare in a conversion: the fields of the row itself, and all members
//! if the old type has no `Serialize`. Only the converted row can be seen then, and the conversion can move, rename or change any member.
//! So each member that the result lacks, at any place, is tested.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use schemars::{Schema, SchemaGenerator};
use serde_json::Value;

use super::applicable::Applicable;
use super::lost::{EMPTY, Effect, MAX_NAMES, Probe, members, would_be_lost};
use crate::map_keys::{MAX_READINGS, Reader};
use crate::members::{levels, may_be_nested};
use crate::shape::{Types, items, readers, referred};

/// `describe` gives the schema of the old type. With `checks_own_fields`, that type may have a flattened `Option`. The caller reports a row
/// that cannot be read at all.
pub(super) fn expect_none(
    row: &[u8],
    reader: Reader<'_>,
    describe: fn(&mut SchemaGenerator) -> Schema,
    checks_own_fields: bool,
) -> Result<(), String> {
    let checks_nested = reader.converts && may_be_nested(row);
    if !checks_own_fields && !checks_nested {
        return Ok(());
    }
    let (schema, types) = &*readers::schema(describe);
    let schema = referred(schema, types).map_or(schema, |it| it.1);
    // The fields of a flattened `Option` look like this.
    let is_optional = |name: &String| !items(&schema["required"]).any(|it| it == name);
    let written = match (reader.rewrite)(row) {
        Ok(written) if written != row => written,
        _ => return Ok(()),
    };
    let value = serde_json::from_slice(row).unwrap_or_default();
    let [row, written] = [row, &written].map(String::from_utf8_lossy);
    let (row, written) = (row.trim(), &*written);
    let mut missing = BTreeMap::new();
    for (json, count) in [(row, 1), (written, -1)] {
        let compared = levels(json).take(if reader.converts { usize::MAX } else { 1 });
        for member in compared.flatten().flat_map(|it| it.list) {
            *missing.entry(member).or_default() += count;
        }
    }
    let mut search = Search {
        probe: Probe {
            row,
            written,
            rewrite: reader.rewrite,
        },
        converts: reader.converts,
        types,
        missing,
        path: Vec::new(),
        strict: BTreeSet::new(),
        readings: 0,
    };
    let own = Applicable::of(schema, &value, types);
    for (name, text) in members(row) {
        // The plan of the conversion lists the fields that the old type does not declare.
        let Some((present, field)) = own.as_ref().and_then(|it| it.property(&name)) else {
            continue;
        };
        if !search.is_missing(&name, text) {
            continue;
        }
        let member = Member {
            text,
            value: &value[&name],
            schema: Some(field),
        };
        search.path = vec![name];
        if checks_own_fields && is_optional(present) {
            search.expect_effect(&member, 0)?;
        }
        if checks_nested {
            search.within(&member)?;
        }
    }
    Ok(())
}

struct Member<'a> {
    /// A slice of the row.
    text: &'a str,
    value: &'a Value,
    schema: Option<&'a Value>,
}

struct Search<'a> {
    probe: Probe<'a>,
    /// Whether a reading runs the conversion of the author.
    converts: bool,
    types: &'a Types,
    /// For each name and value, how many more members the row has than the result.
    missing: BTreeMap<(String, &'a str), i32>,
    path: Vec<String>,
    /// The kinds of members whose wrong value is an error, so that one test covers all of them. A kind is a hash of the field of the row,
    /// the depth, the name of the member, and all names in its object.
    strict: BTreeSet<u64>,
    readings: u32,
}

impl<'a> Search<'a> {
    fn is_missing(&self, name: &str, text: &'a str) -> bool {
        !EMPTY.contains(&text) && self.missing.get(&(name.to_owned(), text)) > Some(&0)
    }

    fn applicable(&self, member: &Member<'a>) -> Option<Applicable<'a>> {
        Applicable::of(member.schema?, member.value, self.types)
    }

    /// Tests the members in `outer`. The parser has bounded the depth of its value.
    fn within(&mut self, outer: &Member<'a>) -> Result<(), String> {
        let own = self.applicable(outer);
        if !outer.text.contains('{')
            || outer.value.is_null()
            || own.as_ref().is_some_and(Applicable::is_untyped)
        {
            return Ok(());
        }
        let all = members(outer.text);
        let names = hash(Vec::from_iter(all.keys()));
        for (name, text) in all {
            let position = name.parse().ok().filter(|_| outer.value.is_array());
            if position.is_none() && !self.is_missing(&name, text) {
                continue;
            }
            let member = Member {
                text,
                value: position.map_or_else(|| &outer.value[&name], |at: usize| &outer.value[at]),
                schema: own
                    .as_ref()
                    .and_then(|it| position.map_or_else(|| it.member(&name), |at| it.item(at))),
            };
            let is_entry = member.schema.is_some()
                && own.as_ref().is_some_and(|it| it.property(&name).is_none());
            self.path.push(name);
            // The entries of a large map would use up the readings.
            if position.is_none() && (!is_entry || (self.readings as usize) < MAX_NAMES) {
                self.expect_effect(&member, names)?;
            }
            self.within(&member)?;
            self.path.pop();
        }
        Ok(())
    }

    /// `names` is a hash of the names in the object of the member.
    fn expect_effect(&mut self, member: &Member<'a>, names: u64) -> Result<(), String> {
        let kind = hash((&self.path[0], self.path.len(), self.path.last(), names));
        if self.strict.contains(&kind) || (self.converts && self.takes_any(member)) {
            return Ok(());
        }
        self.readings += 1;
        if self.readings > MAX_READINGS {
            let field = &self.path[0];
            return Err(format!(
                "`{field}` has too many members to test that the old type reads each one"
            ));
        }
        match self.probe.effect_of(member.text) {
            Effect::None => return Err(would_be_lost(&self.path)),
            Effect::Error => _ = self.strict.insert(kind),
            Effect::OtherValue => {}
        }
        Ok(())
    }

    /// Whether the member is a `Value` or a list of them. The old type would pass the wrong value on to the conversion of the author.
    fn takes_any(&self, member: &Member<'a>) -> bool {
        self.applicable(member).is_some_and(|own| {
            let item = own
                .item(0)
                .and_then(|it| Applicable::of(it, member.value, self.types));
            own.is_untyped() || item.is_some_and(|it| it.is_untyped())
        })
    }
}

fn hash(value: impl std::hash::Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}
