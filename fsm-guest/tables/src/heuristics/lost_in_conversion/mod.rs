//! The check of [`lost`](super::lost) for the members that it cannot compare in a conversion: the fields of the row itself, the fields
//! beside a flattened map, and all members if the old type has no `Serialize`. Only the converted row can be seen then, and the conversion
//! can move, rename or change any member. So each member that the result lacks, at any place, is tested.

pub(crate) mod fallbacks;
mod object;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use schemars::{Schema, SchemaGenerator};
use serde_json::Value;

use self::object::Object;
use super::applicable::Applicable;
use super::flattened_names::Names;
use super::lost::{EMPTY, Effect, MAX_NAMES, Probe, members, too_many_members, would_be_lost};
use super::map_keys::{MAX_READINGS, Rewrite};
use super::readers;
use crate::json_schema::{Types, items, referred};
use crate::members::{levels, may_be_nested};
use crate::text::brief;

/// `converted` reads the row with the conversion of the author, and `rewrite` with the old type alone. `rewritten` is the result of
/// `rewrite`, if the caller already has it. `describe` gives the schema of the old type. With `checks_own_fields`, that type may have a
/// flattened `Option`.
pub(crate) fn expect_none(
    converted: &Probe<'_>,
    rewrite: Option<&Rewrite<'_>>,
    rewritten: Option<Vec<u8>>,
    describe: fn(&mut SchemaGenerator) -> Schema,
    checks_own_fields: bool,
) -> Result<(), String> {
    let row = converted.row;
    let is_nested = may_be_nested(row.as_bytes());
    if (!checks_own_fields && !is_nested) || row == converted.written {
        return Ok(());
    }
    let generated = readers::schema(describe);
    let (schema, types) = (&generated.root, &generated.types);
    let checks_nested = is_nested && (rewrite.is_none() || generated.has_flattened_map());
    if !checks_own_fields && !checks_nested {
        return Ok(());
    }
    // A row that the old type cannot write is tested as if that type had no `Serialize`.
    let written = rewritten.or_else(|| rewrite?(row.as_bytes()).ok());
    let written = written.and_then(|it| String::from_utf8(it).ok());
    let rewritten = rewrite.zip(written.as_deref());
    let rewritten = rewritten.map(|(rewrite, written)| Probe {
        row,
        written,
        rewrite,
    });
    let mut search = Search {
        converted: Reading::of(converted, false),
        rewritten: rewritten.as_ref().map(|it| Reading::of(it, true)),
        types,
        path: Vec::new(),
        cleared: BTreeSet::new(),
        tested: 0,
        tested_entries: 0,
    };
    let schema = referred(schema, types).map_or(schema, |it| it.1);
    let value = serde_json::from_str(row).unwrap_or_default();
    let (own, all) = (Applicable::of(schema, &value, types), members(row));
    let object = Object::of(row, Some(schema), own.as_ref(), &all, &search);
    let declared = generated.names();
    // The map of a failed `Option` counts, but not the map of a variant that has another tag.
    let has_map = |own: &Applicable<'_>| Names::in_variants(schema, types, &own.parts).takes_any;
    let declares_all = declared.takes_any && own.as_ref().is_none_or(has_map);
    if checks_own_fields {
        search.expect_entries_kept(&object, &value)?;
    }
    for (name, text) in all {
        let member = Member {
            text,
            value: &value[&name],
            schema: own.as_ref().and_then(|it| it.member(&name)),
        };
        // The plan of the conversion lists the fields that the old type does not declare.
        let is_declared = declares_all || declared.fields.contains(&name);
        // The fields of a flattened `Option` look optional.
        let present = own
            .as_ref()
            .and_then(|it| it.property(&name))
            .map_or(&name, |it| it.0);
        let is_optional = !items(&schema["required"]).any(|it| it == present);
        search.path = vec![name.clone()];
        if checks_own_fields && is_declared && is_optional {
            search.expect_read(&object, &name, &member)?;
        }
        if checks_nested && member.schema.is_some() && search.converted.lacks(0, &name, text) {
            search.within(&member)?;
        }
    }
    Ok(())
}

/// One way to read the row, and the comparison of its result with the row.
struct Reading<'a> {
    probe: &'a Probe<'a>,
    /// Whether a member counts only at its own depth. A conversion can move it to another depth.
    keeps_depth: bool,
    /// For each depth, name and value, how many more members the row has than the result.
    missing: BTreeMap<(usize, String, &'a str), i32>,
}

impl<'a> Reading<'a> {
    fn of(probe: &'a Probe<'a>, keeps_depth: bool) -> Self {
        let mut missing = BTreeMap::new();
        for (json, count) in [(probe.row, 1), (probe.written, -1)] {
            for (depth, objects) in levels(json).enumerate() {
                let depth = if keeps_depth { depth } else { 0 };
                for (name, text) in objects.into_iter().flat_map(|it| it.list) {
                    *missing.entry((depth, name, text)).or_default() += count;
                }
            }
        }
        Self {
            probe,
            keeps_depth,
            missing,
        }
    }

    /// The fields of the row have the depth 0.
    fn missing(&self, depth: usize, name: &str, text: &'a str) -> i32 {
        let depth = if self.keeps_depth { depth } else { 0 };
        *self
            .missing
            .get(&(depth, name.to_owned(), text))
            .unwrap_or(&0)
    }

    fn lacks(&self, depth: usize, name: &str, text: &'a str) -> bool {
        !EMPTY.contains(&text) && self.missing(depth, name, text) > 0
    }
}

struct Member<'a> {
    /// A slice of the row.
    text: &'a str,
    value: &'a Value,
    schema: Option<&'a Value>,
}

impl<'a> Member<'a> {
    /// The member with this name, or the item with this position. `own` has the schemas of `self`.
    fn child(&self, name: &str, text: &'a str, own: Option<&Applicable<'a>>) -> Self {
        let position = name.parse().ok().filter(|_| self.value.is_array());
        Self {
            text,
            value: position.map_or_else(|| &self.value[name], |at: usize| &self.value[at]),
            schema: own.and_then(|it| position.map_or_else(|| it.member(name), |at| it.item(at))),
        }
    }
}

struct Search<'a> {
    converted: Reading<'a>,
    /// `None` if the old type has no `Serialize`.
    rewritten: Option<Reading<'a>>,
    types: &'a Types,
    path: Vec<String>,
    /// The kinds of members for which one test covers all. A kind is a hash of the name of the member and the kind of its object.
    cleared: BTreeSet<u64>,
    tested: u32,
    /// How many of the tested members are entries of nested maps.
    tested_entries: usize,
}

impl<'a> Search<'a> {
    /// Tests the members in `outer`. The parser has bounded the depth of its value.
    fn within(&mut self, outer: &Member<'a>) -> Result<(), String> {
        let own = outer
            .schema
            .and_then(|it| Applicable::of(it, outer.value, self.types));
        if !outer.text.contains('{')
            || outer.value.is_null()
            || own.as_ref().is_some_and(Applicable::is_untyped)
        {
            return Ok(());
        }
        let all = members(outer.text);
        let object = (!outer.value.is_array())
            .then(|| Object::of(outer.text, outer.schema, own.as_ref(), &all, self));
        if let Some(object) = &object {
            self.expect_entries_kept(object, outer.value)?;
        }
        for (name, text) in all {
            let member = outer.child(&name, text, own.as_ref());
            self.path.push(name.clone());
            // The entries of a large map would use up the tests.
            if let Some(object) = &object
                && (!object.is_entry(&name)
                    || object.doubted.contains(&name)
                    || self.tested_entries < MAX_NAMES)
            {
                self.expect_read(object, &name, &member)?;
            }
            if object.is_none() || self.converted.lacks(self.path.len() - 1, &name, text) {
                self.within(&member)?;
            }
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
        let (text, is_entry) = (member.text, object.is_entry(name));
        let depth = self.path.len() - 1;
        let is_dropped = self.converted.lacks(depth, name, text);
        let (old, is_missing) = match &self.rewritten {
            Some(old) => (old, depth == 0 && old.lacks(depth, name, text)),
            None => (&self.converted, is_dropped),
        };
        // No value is wrong for a `Value`, and the conversion of the author must not get an invented one.
        let takes_any = is_missing && self.takes_any(member.schema, member.value);
        let may_be_variant = is_entry && self.rewritten.is_some() && object.doubted.contains(name);
        let needs_wrong_value = is_missing && (!takes_any || may_be_variant);
        let is_left =
            is_dropped && object.doubted.contains(name) && old.missing(depth, name, text) >= 0;
        let needs_repetition = is_left
            || match is_entry {
                // Without `Serialize`, the conversion may leave out entries on purpose. A `Value` can be written back as another text.
                true => {
                    takes_any
                        && is_dropped
                        && self.rewritten.is_some()
                        && !members(old.probe.written).contains_key(name)
                }
                // An empty value can make an `Option` fail that has the map. A field that is written twice is in the map and in a `Some`.
                false if object.has_map => {
                    (is_dropped || (object.missing_entry.is_some() && matches!(text, "[]" | "{}")))
                        && old.missing(depth, name, text) >= 0
                }
                false => takes_any && is_dropped,
            };
        let kind = hash((object.kind, name));
        if !(needs_wrong_value || needs_repetition) || self.cleared.contains(&kind) {
            return Ok(());
        }
        self.tested += 1;
        self.tested_entries += usize::from(is_entry && depth > 0);
        if self.tested > MAX_READINGS {
            return Err(too_many_members(&self.path[0]));
        }
        let effects = [
            needs_wrong_value.then(|| old.probe.effect_of(text)),
            needs_repetition.then(|| self.effect_of_repetition(old.probe, object, name, text)),
        ];
        if effects.contains(&Some(Effect::None)) {
            // An empty field is not lost itself.
            if let Some(entry) = object
                .missing_entry
                .as_ref()
                .filter(|_| EMPTY.contains(&text))
            {
                self.path[depth].clone_from(entry);
            }
            return Err(would_be_lost(&self.path));
        }
        // Without `Serialize`, the kind does not show whether an `Option` is `Some`.
        if self.rewritten.is_some() || !effects.contains(&Some(Effect::OtherValue)) {
            self.cleared.insert(kind);
        }
        Ok(())
    }

    /// A flattened `Option` that is `None` drops the entries of a map in it. Without `Serialize`, that looks like a conversion that leaves
    /// them out, and the schema does not show whether the map is in the `Option`. A map of `Value` has no wrong value to test with.
    fn expect_entries_kept(&self, object: &Object<'_>, value: &Value) -> Result<(), String> {
        let (Some(entry), Some(own), None) = (&object.missing_entry, object.own, &self.rewritten)
        else {
            return Ok(());
        };
        // `own` has the first variant in the order of the schema, which need not be the variant that the enum reads.
        let is_unchecked_null = |it: &String| value[it].is_null() && own.property(it).is_none();
        let mut read_variants = object.variants.iter().filter_map(|it| it.first());
        let may_have_failed =
            own.lacks_field() || own.lacks_variant() || read_variants.any(is_unchecked_null);
        if !may_have_failed || !self.takes_any(own.member(entry), &value[entry]) {
            return Ok(());
        }
        let path = [&self.path[..], std::slice::from_ref(entry)].concat();
        Err(format!(
            "`{}` may be lost, because its map can be part of a flattened `Option` that lacks a field",
            brief(&path.join("."))
        ))
    }

    /// serde refuses a repeated field of any type. A map, which can also accept a wrong value, takes no notice of a repetition.
    fn effect_of_repetition(
        &self,
        old: &Probe<'_>,
        object: &Object<'_>,
        name: &str,
        text: &'a str,
    ) -> Effect {
        // A later variant would take the place of a variant that is moved. If the enum reads the member, a copy goes to the map,
        // unless another part takes that copy.
        let is_written_once = |it: &Reading<'a>| it.missing(self.path.len() - 1, name, text) == 0;
        if object.variants_from(name) > Some(1)
            && !object.own.is_some_and(Applicable::has_rivals)
            && self.rewritten.as_ref().is_some_and(is_written_once)
            && old.effect_of_copy(name, text) == Effect::OtherValue
        {
            return Effect::OtherValue;
        }
        // The order matters if an `Option` fails, and leaves the members after the wrong one to the map, or if there is a later variant.
        if object.has_map && old.effect_of_last(object.text, name, &[text]) != Effect::None {
            return Effect::None;
        }
        match old.effect_of_last(object.text, name, &[text, text]) {
            // A flattened enum, and a deserializer that reads a `Value` first, take no notice of a repetition either.
            Effect::None => {}
            effect => return effect,
        }
        // The result differs in any case if the removal of a wrong value repairs an `Option`, or selects another untagged variant.
        let may_repair = || {
            let names = object.declared(self.types);
            names.has_untagged || names.optional.contains(name)
        };
        match self.converted.probe.effect_of_last(object.text, name, &[]) {
            Effect::OtherValue if object.has_map && may_repair() => Effect::None,
            effect => effect,
        }
    }

    /// Whether a member with this schema and value is a `Value` or a list of them.
    fn takes_any(&self, schema: Option<&Value>, value: &Value) -> bool {
        let applicable = |it| Applicable::of(it, value, self.types);
        schema.and_then(applicable).is_some_and(|own| {
            let item = own.item(0).and_then(applicable);
            own.is_untyped() || item.is_some_and(|it| it.is_untyped())
        })
    }
}

fn hash(value: impl std::hash::Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}
