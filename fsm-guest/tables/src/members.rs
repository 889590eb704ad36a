//! Lists the members of JSON objects as they are written, including names that occur twice.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::text::brief;

/// The limit of serde_json. Only a `RawValue` can have deeper values.
pub(crate) const MAX_DEPTH: u32 = 128;

/// Returns false only if an object has no other object in it. Does not parse the text.
pub(crate) fn may_be_nested(json: &[u8]) -> bool {
    json.iter().filter(|it| **it == b'{').nth(1).is_some()
}

/// Fails if `input` has a repetition that `written` lacks. A `RawValue` keeps its text, and so its repetitions.
pub(crate) fn expect_none_lost(
    input: &str,
    written: impl FnOnce() -> Vec<u8>,
) -> Result<(), String> {
    let repeated = repeated_names(input);
    if repeated.is_empty() {
        return Ok(());
    }
    let kept = repeated_names(&String::from_utf8_lossy(&written()));
    let lost = repeated
        .iter()
        .find(|(name, count)| kept.get(*name) < Some(count));
    lost.map_or(Ok(()), |(name, _)| {
        Err(format!("the field `{}` occurs twice", brief(name)))
    })
}

/// Counts the members, at any depth, whose object has an earlier member with the same name.
fn repeated_names(json: &str) -> BTreeMap<String, usize> {
    let (mut counts, mut unread) = (BTreeMap::new(), vec![(json, 0)]);
    while let Some((text, depth)) = unread.pop() {
        let mut names = BTreeSet::new();
        for (name, value) in children(text).into_iter().flatten() {
            unread.extend((depth < MAX_DEPTH && is_container(value)).then_some((value, depth + 1)));
            if let Some(repeated) = name.and_then(|name| names.replace(name)) {
                *counts.entry(repeated).or_default() += 1;
            }
        }
    }
    counts
}

/// A text that is equal for JSON values that differ only in the order of members or items, as two encodings of a `HashMap`
/// or a `HashSet` do.
pub(crate) fn without_order(json: &[u8]) -> String {
    sorted(&String::from_utf8_lossy(json), 0)
}

fn sorted(json: &str, depth: u32) -> String {
    let Some(children) = (depth <= MAX_DEPTH).then(|| children(json)).flatten() else {
        return json.to_owned();
    };
    let write = |(name, value): (Option<String>, &str)| {
        let value = sorted(value, depth + 1);
        match name {
            Some(name) => member_text(&name, &value),
            None => value,
        }
    };
    let mut children: Vec<_> = children.into_iter().map(write).collect();
    children.sort_unstable();
    let content = children.join(",");
    match json.starts_with('{') {
        true => format!("{{{content}}}"),
        false => format!("[{content}]"),
    }
}

/// A member of an object as JSON. `value` is JSON already.
pub(crate) fn member_text(name: &str, value: &str) -> String {
    format!("{}:{value}", Value::from(name))
}

pub(crate) fn is_container(json: &str) -> bool {
    json.starts_with(['{', '['])
}

/// The members of an object with their names, or the items of a list. The values stay text, because `Value` would round
/// integers of 128 bits and refuse `1e999`.
type Children<'a> = Vec<(Option<String>, &'a str)>;

/// Returns `None` for a scalar, and for an object with a name that is not Unicode, which only a `RawValue` can hold.
pub(crate) fn children(json: &str) -> Option<Children<'_>> {
    is_container(json).then(|| {
        serde_json::Deserializer::from_str(json)
            .deserialize_any(ChildrenVisitor)
            .ok()
    })?
}

struct ChildrenVisitor;

impl<'a> Visitor<'a> for ChildrenVisitor {
    type Value = Children<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a list")
    }

    fn visit_seq<S: SeqAccess<'a>>(self, mut list: S) -> Result<Self::Value, S::Error> {
        let items = std::iter::from_fn(|| list.next_element::<&RawValue>().transpose());
        items.map(|it| Ok((None, it?.get()))).collect()
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let members = std::iter::from_fn(|| map.next_entry::<_, &RawValue>().transpose());
        members
            .map(|it| it.map(|(name, value)| (Some(name), value.get())))
            .collect()
    }
}
