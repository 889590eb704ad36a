//! The check of [`lost`](super::lost) for the members that it cannot compare in a conversion: the fields of the row itself, the fields
//! beside a flattened map, and all members if the old type has no `Serialize`. Only the converted row can be seen then, and the conversion
//! can move, rename or change any member. So each member that the result lacks, at any place, is tested.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use schemars::{Schema, SchemaGenerator};
use serde_json::Value;

use super::applicable::Applicable;
use super::lost::{EMPTY, Effect, MAX_NAMES, Probe, members, would_be_lost};
use crate::map_keys::{MAX_READINGS, ODD_VALUE, Reader};
use crate::members::{levels, may_be_nested};
use crate::shape::{Types, entries, items, readers, referred, schema_of_any_name};

/// `describe` gives the schema of the old type. With `checks_own_fields`, that type may have a flattened `Option`. The caller reports a row
/// that cannot be read at all.
pub(super) fn expect_none(
    row: &[u8],
    converted: &[u8],
    reader: Reader<'_>,
    describe: fn(&mut SchemaGenerator) -> Schema,
    checks_own_fields: bool,
) -> Result<(), String> {
    let is_nested = may_be_nested(row);
    if !checks_own_fields && !is_nested {
        return Ok(());
    }
    let (schema, types) = &*readers::schema(describe);
    let checks_dropped =
        reader.converts || has_flattened_map(schema) || types.values().any(has_flattened_map);
    if !checks_own_fields && !checks_dropped {
        return Ok(());
    }
    let Ok(written) = (reader.rewrite)(row) else {
        return Ok(());
    };
    let [row, written, converted] = [row, &written, converted].map(String::from_utf8_lossy);
    let row = row.trim();
    let mut search = Search {
        probe: Probe {
            row,
            written: &written,
            rewrite: reader.rewrite,
        },
        types,
        unwritten: (!reader.converts).then(|| Missing::of(row, &written, 1)),
        dropped: Missing::of(row, &converted, if checks_dropped { usize::MAX } else { 0 }),
        path: Vec::new(),
        strict: BTreeSet::new(),
        readings: 0,
    };
    let schema = referred(schema, types).map_or(schema, |it| it.1);
    let value = serde_json::from_str(row).unwrap_or_default();
    let Some(own) = Applicable::of(schema, &value, types) else {
        return Ok(());
    };
    // The fields of a flattened `Option` look like this.
    let is_optional = |name: &String| !items(&schema["required"]).any(|it| it == name);
    let object = Object {
        text: row,
        own: Some(&own),
        names: 0,
    };
    for (name, text) in members(row) {
        // The plan of the conversion lists the fields that the old type does not read.
        let Some(schema) = own.member(&name) else {
            continue;
        };
        let member = Member {
            text,
            value: &value[&name],
            schema: Some(schema),
        };
        search.path = vec![name.clone()];
        if checks_own_fields && own.property(&name).is_some_and(|it| is_optional(it.0)) {
            search.expect_read(&object, &name, &member)?;
        }
        if is_nested && search.dropped.has(&name, text) {
            search.within(&member)?;
        }
    }
    Ok(())
}

/// Whether any part of a schema may have both declared fields and members of any name.
fn has_flattened_map(schema: &Value) -> bool {
    const FIELDS: [&str; 4] = ["properties", "allOf", "anyOf", "oneOf"];
    let has_fields = || FIELDS.iter().any(|it| schema.get(it).is_some());
    let mut parts = items(schema).chain(entries(schema).map(|it| it.1));
    (schema.is_object() && has_fields() && schema_of_any_name(schema).is_some())
        || parts.any(has_flattened_map)
}

/// For each name and value, how many more members the row has than a result.
struct Missing<'a>(BTreeMap<(String, &'a str), i32>);

impl<'a> Missing<'a> {
    /// Compares the first `depth` levels.
    fn of(row: &'a str, result: &'a str, depth: usize) -> Self {
        let mut counts = BTreeMap::new();
        for (json, count) in [(row, 1), (result, -1)] {
            for member in levels(json).take(depth).flatten().flat_map(|it| it.list) {
                *counts.entry(member).or_default() += count;
            }
        }
        Self(counts)
    }

    fn has(&self, name: &str, text: &'a str) -> bool {
        !EMPTY.contains(&text) && self.0.get(&(name.to_owned(), text)) > Some(&0)
    }
}

struct Object<'a> {
    /// A slice of the row.
    text: &'a str,
    own: Option<&'a Applicable<'a>>,
    /// A hash of the names of its members.
    names: u64,
}

struct Member<'a> {
    /// A slice of the row.
    text: &'a str,
    value: &'a Value,
    schema: Option<&'a Value>,
}

struct Search<'a> {
    probe: Probe<'a>,
    types: &'a Types,
    /// The fields of the row that the old type does not write back. `None` if a reading runs the conversion of the author.
    unwritten: Option<Missing<'a>>,
    /// The members that the converted row lacks.
    dropped: Missing<'a>,
    path: Vec<String>,
    /// The kinds of tests that have ended in an error, so that one test covers all such members. A kind is a hash of the test, the field of
    /// the row, the depth, the name of the member, and all names in its object.
    strict: BTreeSet<u64>,
    readings: u32,
}

impl<'a> Search<'a> {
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
        let object = Object {
            text: outer.text,
            own: own.as_ref(),
            names: hash(Vec::from_iter(all.keys())),
        };
        for (name, text) in all {
            let position = name.parse().ok().filter(|_| outer.value.is_array());
            if position.is_none() && !self.dropped.has(&name, text) {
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
            self.path.push(name.clone());
            // The entries of a large map would use up the readings.
            if position.is_none() && (!is_entry || (self.readings as usize) < MAX_NAMES) {
                self.expect_read(&object, &name, &member)?;
            }
            self.within(&member)?;
            self.path.pop();
        }
        Ok(())
    }

    fn expect_read(
        &mut self,
        object: &Object<'_>,
        name: &str,
        member: &Member<'a>,
    ) -> Result<(), String> {
        let is_dropped = self.dropped.has(name, member.text);
        // A wrong value in a `Value` would reach the conversion of the author.
        let must_keep_value = self.unwritten.is_none() && is_dropped && self.takes_any(member);
        let needs_wrong_value = match &self.unwritten {
            Some(unwritten) => self.path.len() == 1 && unwritten.has(name, member.text),
            None => is_dropped && !must_keep_value,
        };
        if needs_wrong_value {
            self.expect_effect((object.names, "wrong value"), |it| {
                it.effect_of(member.text)
            })?;
        }
        let Some(own) = object
            .own
            .filter(|it| is_dropped && it.property(name).is_some())
        else {
            return Ok(());
        };
        // A map beside a failed `Option` reads the members of that `Option`, so a wrong value has an effect.
        let has_map = own.parts.iter().any(|it| schema_of_any_name(it).is_some());
        // serde refuses a repeated field, whatever its type. A flattened enum ignores a repeated variant, and a map keeps the last value.
        let is_variant = own.parts.iter().any(|it| is_variant(it, name));
        let first = match is_variant {
            false if has_map || must_keep_value => member.text,
            true if has_map && !self.takes_any(member) => ODD_VALUE,
            _ => return Ok(()),
        };
        self.expect_effect((object.names, "repetition"), |it| {
            let with_last = |values: &[&str]| it.effect_of_last(object.text, name, values);
            // The order matters only if an `Option` fails, and leaves the members after the wrong one to the map.
            match has_map && with_last(&[member.text]) != Effect::None {
                true => Effect::None,
                false => with_last(&[first, member.text]),
            }
        })
    }

    /// Fails if `test` has no effect. `kind` has a hash of the names in the object of the member, and the name of the test.
    fn expect_effect(
        &mut self,
        kind: (u64, &str),
        test: impl FnOnce(&Probe<'a>) -> Effect,
    ) -> Result<(), String> {
        let kind = hash((kind, &self.path[0], self.path.len(), self.path.last()));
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
        match test(&self.probe) {
            Effect::None => return Err(would_be_lost(&self.path)),
            Effect::Error => _ = self.strict.insert(kind),
            Effect::OtherValue => {}
        }
        Ok(())
    }

    /// Whether the member is a `Value` or a list of them.
    fn takes_any(&self, member: &Member<'a>) -> bool {
        self.applicable(member).is_some_and(|own| {
            let item = own
                .item(0)
                .and_then(|it| Applicable::of(it, member.value, self.types));
            own.is_untyped() || item.is_some_and(|it| it.is_untyped())
        })
    }
}

/// Whether a schema looks like the variant `name` of an enum without a tag field.
fn is_variant(schema: &Value, name: &str) -> bool {
    items(&schema["required"]).eq([name]) && entries(&schema["properties"]).count() == 1
}

fn hash(value: impl std::hash::Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}
