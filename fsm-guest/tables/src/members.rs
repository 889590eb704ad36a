//! Lists the members of JSON objects as they are written, including names that occur twice.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::text::brief;

/// The limit of serde_json. Only a `RawValue` can have deeper values.
pub(crate) const MAX_DEPTH: u32 = 128;

/// An object within a JSON text. All slices point into that text.
pub(crate) struct Members<'a> {
    /// A hash of the names and positions that lead to the object.
    pub(crate) path: u64,
    pub(crate) text: &'a str,
    pub(crate) list: Vec<(String, &'a str)>,
}

impl Members<'_> {
    /// The names in sorted order.
    pub(crate) fn names(&self) -> Vec<&str> {
        let mut names: Vec<_> = self.list.iter().map(|it| it.0.as_str()).collect();
        names.sort_unstable();
        names
    }
}

/// The objects at each depth of a value, in the order of the text.
pub(crate) fn levels(json: &str) -> impl Iterator<Item = Vec<Members<'_>>> {
    let mut unread = vec![(0, json)];
    (0..=MAX_DEPTH).map_while(move |_| {
        let (values, mut objects) = (std::mem::take(&mut unread), Vec::new());
        for &(path, text) in &values {
            let Some(children) = children(text) else {
                continue;
            };
            let nested = children
                .iter()
                .zip(0_u32..)
                .filter(|it| is_container(it.0.1));
            unread.extend(nested.map(|((name, value), position)| {
                let step = name.as_ref().ok_or(position);
                (
                    BuildHasherDefault::<DefaultHasher>::new().hash_one((path, step)),
                    *value,
                )
            }));
            if text.starts_with('{') {
                let named = children.into_iter().filter_map(|it| Some((it.0?, it.1)));
                let list = named.collect();
                objects.push(Members { path, text, list });
            }
        }
        (!values.is_empty()).then_some(objects)
    })
}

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
    let mut counts = BTreeMap::new();
    for object in levels(json).flatten() {
        for pair in object.names().windows(2).filter(|it| it[0] == it[1]) {
            *counts.entry(pair[0].to_owned()).or_default() += 1;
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
