//! Finds the members of a JSON object that reading it would lose: a name that occurs twice, or two spellings of one map key.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::call::brief;
use crate::layout::json;

/// The limit of serde_json. Only a `RawValue` can have deeper values.
const MAX_DEPTH: u32 = 128;

/// The number of characters that an error quotes before the place where two readings differ.
const QUOTED_CHARS: usize = 60;

/// The number of equal readings that show that a row has no random order.
const STABLE_READINGS: u32 = 32;

/// The fields of a JSON object. The values stay text, because `serde_json::Value` would round integers of 128 bits.
pub(crate) type Object<'a> = BTreeMap<Cow<'a, str>, &'a RawValue>;

pub(crate) fn object(row: &[u8]) -> Result<Object<'_>, String> {
    serde_json::from_slice(row).map_err(|error| error.to_string())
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
    let written = fields.peek().and_then(|_| object(written).ok());
    let written = written.unwrap_or_default();
    for (name, value) in fields {
        if written.get(name).is_some_and(|it| it.get() == value.get()) {
            continue;
        }
        let reading = |order| {
            let value = RawValue::from_string(sorted(value.get(), order, 0)).ok()?;
            let mut row = given.clone();
            row.insert(name.clone(), &value);
            read(&json(&row)).ok()
        };
        if let Some(place) = find_merge(reading) {
            return Err(format!(
                "{}: a map has two spellings of one key with different values{place}: write each key once",
                brief(name)
            ));
        }
    }
    Ok(())
}

/// If the order of members changes the row that is read, returns the place of the change as a part of a message.
fn find_merge(reading: impl Fn(Order) -> Option<Vec<u8>>) -> Option<String> {
    let read = |tags_first, falls, has_spaces| {
        reading(Order::Values {
            tags_first,
            falls,
            has_spaces,
        })
    };
    let mut both = [false, true].map(|falls| read(false, falls, false));
    // serde cannot read all types if their content comes before their tag.
    let tags_first = both.contains(&None);
    if tags_first {
        both = [false, true].map(|falls| read(true, falls, false));
    }
    if both[0] == both[1] {
        return None;
    }
    // A `HashSet` changes the order of a list at random, so that order counts only if it is the same in many readings.
    [(Order::NamesAndItems, 1), (Order::Names, STABLE_READINGS)]
        .into_iter()
        .find_map(|(order, readings)| {
            let comparable = |row: &Option<Vec<u8>>| {
                row.as_ref()
                    .map(|it| sorted(&String::from_utf8_lossy(it), order, 0))
            };
            let [first, second] = both.each_ref().map(comparable);
            // A type that also notices spaces keeps the text of the value, and so loses nothing.
            let is_stable =
                || (0..readings).all(|_| comparable(&read(tags_first, false, true)) == first);
            (first != second && is_stable()).then(|| {
                first
                    .as_ref()
                    .zip(second)
                    .map_or_else(String::new, |(first, second)| {
                        first_difference(first, &second)
                    })
            })
        })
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
    sorted(&String::from_utf8_lossy(json), Order::NamesAndItems, 0)
}

#[derive(Clone, Copy, PartialEq)]
enum Order {
    /// Members are sorted by their names.
    Names,
    /// The items of lists are sorted too.
    NamesAndItems,
    /// Members are sorted by the given text of their values.
    Values {
        /// Whether strings come before other values in both directions.
        tags_first: bool,
        falls: bool,
        has_spaces: bool,
    },
}

fn sorted(json: &str, order: Order, depth: u32) -> String {
    let Some(mut parts) = parts(json, depth) else {
        return json.to_owned();
    };
    let (is_object, mut separator) = (json.starts_with('{'), ",");
    if let Order::Values {
        tags_first,
        falls,
        has_spaces,
    } = order
    {
        separator = if has_spaces { ", " } else { "," };
        if is_object {
            parts.sort_by_key(|it| it.1.get());
            if falls {
                parts.reverse();
            }
            parts.sort_by_key(|it| tags_first && !it.1.get().starts_with('"'));
        }
    }
    let write = |(name, value): (Option<String>, &RawValue)| {
        let value = sorted(value.get(), order, depth + 1);
        match name {
            Some(name) => format!("{}:{value}", Value::from(name)),
            None => value,
        }
    };
    let mut parts: Vec<_> = parts.into_iter().map(write).collect();
    if order == Order::NamesAndItems || order == Order::Names && is_object {
        parts.sort_unstable();
    }
    let content = parts.join(separator);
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
