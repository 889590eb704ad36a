//! Finds the members of a JSON object that reading it would lose: a name that occurs twice, or two spellings of one map key.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::call::brief;
use crate::layout::json;
use crate::row::{self, Object};

/// The limit of serde_json. Only a `RawValue` can have deeper values.
const MAX_DEPTH: u32 = 128;

/// The number of characters that an error quotes before the place where two readings differ.
const QUOTED_CHARS: usize = 60;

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

/// Fails if a map in a `given` field has different values for two keys that are read as one, such as two spellings of a
/// date. `read` decodes a row and encodes it again, and has made `written` of the given row. Only the fields for which
/// `is_checked` is true are checked.
///
/// No schema says which keys a type merges. But a map keeps only one of their values, so the result depends on the order of
/// the members. The field is therefore read with its members sorted by their values, and again in the reverse order.
pub(crate) fn expect_all_keys(
    given: &Object<'_>,
    written: &[u8],
    is_checked: impl Fn(&str) -> bool,
    read: impl Fn(&[u8]) -> Result<Vec<u8>, String>,
) -> Result<(), String> {
    let has_map = |json: &str| json.contains('{') && json.contains(',');
    let mut fields = given
        .iter()
        .filter(|(name, value)| is_checked(name) && has_map(value.get()))
        .peekable();
    let written = fields.peek().and_then(|_| row::object(written).ok());
    let written = written.unwrap_or_default();
    for (name, value) in fields {
        if written.get(name).is_some_and(|it| it.get() == value.get()) {
            continue;
        }
        let reading = |order| {
            let value = RawValue::from_string(sorted(value.get(), order, 0)).ok()?;
            let mut row = given.clone();
            row.insert(name.clone(), &value);
            read(&json(&row)).ok().map(|it| without_order(&it))
        };
        let [first, second] = [Order::Rising, Order::Falling].map(reading);
        // A type that also notices spaces keeps the text of the value, and so loses nothing.
        if first != second && first == reading(Order::RisingWithSpaces) {
            let place = first.zip(second).map(|(a, b)| first_difference(&a, &b));
            return Err(format!(
                "{}: a map has two spellings of one key with different values{}: write each key once",
                brief(name),
                place.unwrap_or_default()
            ));
        }
    }
    Ok(())
}

fn first_difference(left: &str, right: &str) -> String {
    let pairs = left.chars().zip(right.chars());
    let shared: Vec<char> = pairs.take_while(|it| it.0 == it.1).map(|it| it.0).collect();
    let end = String::from_iter(&shared[shared.len().saturating_sub(QUOTED_CHARS)..]);
    format!(", at `{}`", brief(&end))
}

/// A text that is equal for JSON values that differ only in the order of members or items, as two encodings of a `HashMap`
/// or a `HashSet` do.
pub(crate) fn without_order(json: &[u8]) -> String {
    sorted(&String::from_utf8_lossy(json), Order::Canonical, 0)
}

#[derive(Clone, Copy, PartialEq)]
enum Order {
    /// Members are sorted by their names, and the items of lists are sorted too.
    Canonical,
    /// Members are sorted by their values.
    Rising,
    RisingWithSpaces,
    Falling,
}

fn sorted(json: &str, order: Order, depth: u32) -> String {
    let Some(parts) = parts(json, depth) else {
        return json.to_owned();
    };
    let is_object = json.starts_with('{');
    let mut parts: Vec<_> = parts
        .into_iter()
        .map(|(name, value)| (name, sorted(value.get(), order, depth + 1)))
        .collect();
    match order {
        Order::Canonical => parts.sort(),
        _ if !is_object => {}
        Order::Rising | Order::RisingWithSpaces => parts.sort_by(|a, b| a.1.cmp(&b.1)),
        Order::Falling => parts.sort_by(|a, b| b.1.cmp(&a.1)),
    }
    let write = |(name, value): (Option<String>, String)| match name {
        Some(name) => format!("{}:{value}", Value::from(name)),
        None => value,
    };
    let separator = match order {
        Order::RisingWithSpaces => ", ",
        _ => ",",
    };
    let content = Vec::from_iter(parts.into_iter().map(write)).join(separator);
    match is_object {
        true => format!("{{{content}}}"),
        false => format!("[{content}]"),
    }
}

/// Counts the members, at any depth, whose object has an earlier member with the same name.
fn repeated_names(json: &str) -> BTreeMap<String, usize> {
    let (mut counts, mut unread) = (BTreeMap::new(), vec![(json, 0)]);
    while let Some((json, depth)) = unread.pop() {
        let mut names = BTreeSet::new();
        for (name, value) in parts(json, depth).into_iter().flatten() {
            unread.push((value.get(), depth + 1));
            if let Some(name) = name.and_then(|it| names.replace(it)) {
                *counts.entry(name).or_default() += 1;
            }
        }
    }
    counts
}

/// The members of an object with their names, or the items of a list. The values stay text, because `Value` would round
/// integers of 128 bits and refuse `1e999`.
type Parts<'a> = Vec<(Option<String>, &'a RawValue)>;

/// Returns `None` for a scalar, and for a value that only a `RawValue` can hold: one that is nested too deeply, or has a name
/// that is not Unicode.
fn parts(json: &str, depth: u32) -> Option<Parts<'_>> {
    let is_nested = depth <= MAX_DEPTH && json.starts_with(['{', '[']);
    is_nested.then(|| {
        serde_json::Deserializer::from_str(json)
            .deserialize_any(Level)
            .ok()
    })?
}

struct Level;

impl<'a> Visitor<'a> for Level {
    type Value = Parts<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a list")
    }

    fn visit_seq<S: SeqAccess<'a>>(self, mut list: S) -> Result<Self::Value, S::Error> {
        let items = std::iter::from_fn(|| list.next_element().transpose());
        items.map(|it| Ok((None, it?))).collect()
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let members = std::iter::from_fn(|| map.next_entry().transpose());
        members
            .map(|it| it.map(|(name, value)| (Some(name), value)))
            .collect()
    }
}
