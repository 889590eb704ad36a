//! Finds a value that an untagged enum passes to a fallback, and that the conversion does not take from there.
//!
//! If a variant refuses one value, serde gives all its members to a later variant. A map or a `Value` in that variant accepts them and
//! writes them back, so the old type shows no loss. Only the converted row does.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use schemars::{Schema, SchemaGenerator};
use serde_json::Value;

use super::Member;
use crate::heuristics::applicable::{Applicable, Path, may_be_meant_for};
use crate::heuristics::lost::{EMPTY, Effect, Probe, members, too_many_members};
use crate::heuristics::map_keys::{MAX_READINGS, ODD_VALUE};
use crate::heuristics::readers::{self, Generated};
use crate::json_schema::{is_untagged_enum, parts};
use crate::members::{children, is_container};
use crate::text::brief;

const ADVICE: &str = "Find the value that the earlier variant refuses, and declare the field with a type that accepts it. Or keep the named \
    field under its name, or the whole value of the enum, in the converted row. Taking the value from a `Value` is enough only if `From` gives \
    another row for a similar value and for a list, and the enum contains no list of mixed types. If the enum is generic or has no `#[data]`, \
    the row may be valid: use a copy with `#[data]` and no parameters";

/// The schema of everything in a `Value`.
static ANY: Value = Value::Bool(true);

/// `converted` reads the row with the conversion of the author. `describe` gives the schema of the old type.
pub(crate) fn expect_kept(
    converted: &Probe<'_>,
    describe: fn(&mut SchemaGenerator) -> Schema,
) -> Result<(), String> {
    let generated = readers::schema(describe);
    if !generated.has_untagged_enum() {
        return Ok(());
    }
    let mut search = Search {
        converted,
        missing: missing_values(converted),
        generated: &generated,
        can_test: OnceCell::new(),
        path: Path::new(),
        tested: BTreeSet::new(),
    };
    let row = Member {
        text: converted.row,
        value: &serde_json::from_str(converted.row).unwrap_or_default(),
        schema: Some(&generated.root),
    };
    search
        .enums(&row)
        .map_err(|reason| format!("{reason}. {ADVICE}"))
}

/// The name and the text of a value. A list or an object with content has no name here, because its text alone identifies it.
type Key<'a> = (Option<String>, &'a str);

fn key_of(name: Option<String>, text: &str) -> Key<'_> {
    (name.filter(|_| !has_content(text)), text)
}

fn has_content(json: &str) -> bool {
    is_container(json) && !EMPTY.contains(&json)
}

/// For each value at any depth, how many more times the row has it than the converted row.
fn missing_values<'a>(converted: &Probe<'a>) -> BTreeMap<Key<'a>, i32> {
    let mut missing = BTreeMap::new();
    let mut unread = vec![(converted.row, 1), (converted.written, -1)];
    while let Some((json, count)) = unread.pop() {
        for (name, text) in children(json).into_iter().flatten() {
            *missing.entry(key_of(name, text)).or_default() += count;
            unread.push((text, count));
        }
    }
    missing
}

/// How two variants of an enum read the same part of a row.
struct Variants<'a> {
    /// `None` if the value does not fit the schema of the earlier variant.
    earlier: Option<Applicable<'a>>,
    later: Applicable<'a>,
    /// Whether the later variant reads the value as part of an entry of a map.
    is_in_map: bool,
}

struct Search<'a> {
    converted: &'a Probe<'a>,
    missing: BTreeMap<Key<'a>, i32>,
    generated: &'a Generated,
    can_test: OnceCell<bool>,
    path: Path,
    /// The addresses in the row of the tested values. Several pairs of variants can lead to one value.
    tested: BTreeSet<usize>,
}

impl<'a> Search<'a> {
    /// Checks the enums in `outer` at any depth. The parser has bounded the depth of its value.
    fn enums(&mut self, outer: &Member<'a>) -> Result<(), String> {
        let Some(schema) = outer.schema.filter(|_| !EMPTY.contains(&outer.text)) else {
            return Ok(());
        };
        let own = Applicable::of_readable(schema, outer.value, &self.generated.types);
        for pair in own.possibly_passed_over() {
            let [earlier, Some(later)] = pair.map(|it| self.applicable(Some(it), outer)) else {
                continue;
            };
            let variants = Variants {
                earlier,
                later,
                is_in_map: false,
            };
            let earlier = variants.earlier.as_ref();
            // A tag has no data. If the enum is flattened, `own` also has the fields of the object around it.
            let is_passed_on = |name: &str| match earlier.and_then(|it| it.property(name)) {
                Some((_, field)) => field.get("const").is_none(),
                None => own.property(name).is_none() || variants.later.property(name).is_some(),
            };
            self.fallback(outer, &variants, &is_passed_on)?;
        }
        if own.is_untyped() {
            return Ok(());
        }
        self.each_dropped(outer, |search, name, text| {
            search.enums(&outer.child(name, text, Some(&own)))
        })
    }

    /// Checks the scalars in `outer` that the later variant reads into a map or a `Value`. `is_wanted` selects the members of an object.
    fn fallback(
        &mut self,
        outer: &Member<'a>,
        variants: &Variants<'a>,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<(), String> {
        let is_untyped = variants.later.is_untyped();
        if !has_content(outer.text) {
            return match is_untyped || variants.is_in_map {
                true => self.expect_used(outer, is_untyped),
                false => Ok(()),
            };
        }
        let is_object = outer.value.is_object();
        self.each_dropped(outer, |search, name, text| {
            if is_object && !is_wanted(name) {
                return Ok(());
            }
            let member = outer.child(name, text, Some(&variants.later));
            let schema = if is_untyped {
                Some(&ANY)
            } else {
                member.schema
            };
            let later = search.applicable(schema, &member);
            // The key of a map is data even if its value is empty.
            let is_key =
                |it: &Applicable<'_>| it.property(name).is_none() && it.member(name).is_some();
            if is_object
                && !has_scalar(member.value)
                && variants.earlier.as_ref().is_some_and(is_key)
            {
                return search.expect_used(&member, later.is_some_and(|it| it.is_untyped()));
            }
            let Some(later) = later.filter(|_| !EMPTY.contains(&text)) else {
                return Ok(());
            };
            let earlier_schema = outer.child(name, text, variants.earlier.as_ref()).schema;
            let is_field = variants.later.property(name).is_some();
            // A declared field is a fallback only if the value can be meant for the same field of the earlier variant.
            let is_meant_for = |it| {
                later.is_untyped() || may_be_meant_for(it, member.value, &search.generated.types)
            };
            if is_field && !variants.is_in_map && !earlier_schema.is_some_and(is_meant_for) {
                return Ok(());
            }
            let inner = Variants {
                earlier: search.applicable(earlier_schema, &member),
                later,
                is_in_map: variants.is_in_map || (is_object && !is_field),
            };
            search.fallback(&member, &inner, &|_| true)
        })
    }

    /// Only a `Value` can be tested. Another type would refuse the test value, and that says nothing about the conversion.
    fn expect_used(&mut self, member: &Member<'a>, is_untyped: bool) -> Result<(), String> {
        if is_untyped && self.has_effect(member)? {
            return Ok(());
        }
        Err(format!(
            "`{}` would be lost, because it goes to the map or `Value` of a later variant if an untagged variant refuses this value or \
             another one, and rkv does not find it in the converted row",
            brief(&self.path.join("."))
        ))
    }

    /// Whether the conversion gives another row if the value of `member` is replaced. If the fallback has read the value, it also
    /// reads the replacement, so only a `From` that uses the value gives another row. If an earlier variant has read it, nothing is lost.
    fn has_effect(&mut self, &Member { text, value, .. }: &Member<'a>) -> Result<bool, String> {
        if !self.tested.insert(text.as_ptr().addr()) {
            return Ok(true);
        }
        if self.tested.len() > MAX_READINGS as usize {
            return Err(too_many_members(&self.path[0]));
        }
        let can_test = self
            .can_test
            .get_or_init(|| !has_variant_with_mixed_list(self.generated));
        // The list alone also has an effect if `From` parses the whole fallback, and then ignores this member. The similar value alone also
        // has an effect if the earlier variant accepts it.
        let has_effect = |it: &str| self.converted.replaced(text, it) != Effect::None;
        Ok(*can_test
            && has_effect(ODD_VALUE)
            && similar(value).is_none_or(|it| has_effect(&it.to_string())))
    }

    /// Visits the members or items of `outer` that the converted row lacks. A scalar in a list has no name, so it always counts
    /// as lacking.
    fn each_dropped(
        &mut self,
        outer: &Member<'a>,
        mut visit: impl FnMut(&mut Self, &str, &'a str) -> Result<(), String>,
    ) -> Result<(), String> {
        for (name, text) in members(outer.text) {
            let key = key_of(outer.value.is_object().then(|| name.clone()), text);
            let is_identified = key.0.is_some() || has_content(text);
            let is_kept = is_identified && self.missing.get(&key).is_some_and(|it| *it <= 0);
            if !is_kept {
                self.path.push(name.clone());
                visit(self, &name, text)?;
                self.path.pop();
            }
        }
        Ok(())
    }

    fn applicable(&self, schema: Option<&'a Value>, member: &Member<'a>) -> Option<Applicable<'a>> {
        Applicable::of(schema?, member.value, &self.generated.types)
    }
}

fn has_scalar(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Array(all) => all.iter().any(has_scalar),
        Value::Object(all) => all.values().any(has_scalar),
        _ => true,
    }
}

/// Another scalar that is close to this one, so that most types accept both or refuse both.
fn similar(value: &Value) -> Option<Value> {
    match value {
        Value::Bool(it) => Some(Value::from(!it)),
        // The limits of integer types are odd if they are positive, and even if they are negative, so this crosses none.
        Value::Number(it) => (it.as_u64().map(|it| Value::from(it ^ 1)))
            .or_else(|| Some(Value::from(it.as_i64()? ^ 1)))
            .or_else(|| Some(Value::from(it.as_f64()? + 1.0))),
        // The string can hold a number, which another zero would not change.
        Value::String(it) => Some(Value::from(match it.strip_suffix('0') {
            Some(start) => format!("{start}1"),
            None => format!(
                "{}0",
                it.strip_suffix(|last: char| last.is_ascii_digit())
                    .unwrap_or(it)
            ),
        })),
        _ => None,
    }
}

/// The first test value is a list with items of several types. A variant that accepts such a list could take the row from the fallback, and the
/// converted row would then differ in any case.
fn has_variant_with_mixed_list(Generated { root, types, .. }: &Generated) -> bool {
    let enums = parts(root, types)
        .into_iter()
        .filter(|it| is_untagged_enum(it));
    let mut items = enums
        .flat_map(|it| parts(&it["anyOf"], types))
        .filter_map(|it| it.get("items"));
    let mixed = [Value::from(true), Value::from("")];
    items.any(|item| {
        mixed
            .iter()
            .all(|it| Applicable::of(item, it, types).is_some())
    })
}
