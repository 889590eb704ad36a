//! Finds the members of a JSON object that reading it would lose: a name that occurs twice, or two spellings of one map key.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::call::brief;
use crate::row::{Object, object};

/// The limit of serde_json. Only a `RawValue` can have deeper values.
const MAX_DEPTH: u32 = 128;

/// The number of characters that an error quotes before the place where two readings differ.
const QUOTED_CHARS: usize = 60;

/// The number of equal readings that show that a row has no random order.
const STABLE_READINGS: u32 = 32;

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

/// Fails if a map in a row has different values for two keys that are read as one, such as two spellings of a date. `read`
/// decodes a row and encodes it again. The caller reports a row that cannot be read at all.
///
/// No schema says which keys a type merges. But a map keeps only one of their values, so the result depends on the order of
/// the members. A row that `read` changes is therefore read with its members sorted by their values, and again in reverse.
pub(crate) fn expect_all_keys(
    row: &[u8],
    read: impl Fn(&[u8]) -> Result<Vec<u8>, String>,
) -> Result<(), String> {
    let is_nested = row.iter().filter(|it| **it == b'{').nth(1).is_some();
    let written = is_nested.then(|| read(row).ok()).flatten();
    let Some(written) = written.filter(|it| it != row) else {
        return Ok(());
    };
    let row = String::from_utf8_lossy(row);
    let reading = |fixed: &Fixed, falls, has_spaces| {
        let order = Order::Values {
            fixed,
            falls,
            has_spaces,
        };
        read(sorted(&row, order, 0).as_bytes()).ok()
    };
    let mut fixed = Fixed::new();
    let mut both = [false, true].map(|falls| reading(&fixed, falls, false));
    if both.contains(&None) {
        // serde cannot read all enums if the content comes before the tag. Objects that are written with all their names have
        // lost nothing, and can keep their order.
        fixed = objects(&String::from_utf8_lossy(&written)).collect();
        both = [false, true].map(|falls| reading(&fixed, falls, false));
    }
    if both[0] == both[1] {
        return Ok(());
    }
    let [first, second] = both.each_ref().map(|it| fields(it.as_deref()));
    for name in first
        .keys()
        .chain(second.keys().filter(|it| !first.contains_key(*it)))
    {
        for order in [Order::NamesAndItems, Order::Names] {
            let field = |row: &Object<'_>| row.get(name).map(|it| sorted(it.get(), order, 0));
            let (one, other) = (field(&first), field(&second));
            // A difference does not count if it also appears at random, as the order of a `HashSet` does. Nor does it count if
            // the type notices spaces, because the type then keeps the text.
            let is_same = |_| field(&fields(reading(&fixed, false, true).as_deref())) == one;
            if one != other && (0..STABLE_READINGS).all(is_same) {
                let place = one
                    .zip(other)
                    .map(|(one, other)| first_difference(name, &one, &other));
                let (field, readings) = place.unwrap_or_default();
                return Err(format!(
                    "{field}a map has two spellings of one key with different values{readings}: write each key once"
                ));
            }
        }
    }
    Ok(())
}

/// The fields of a reading. A reading that has failed has none.
fn fields(row: Option<&[u8]>) -> Object<'_> {
    row.and_then(|it| object(it).ok()).unwrap_or_default()
}

/// The parts of a message that name a field, and quote two readings of it around their first difference.
fn first_difference(name: &str, left: &str, right: &str) -> (String, String) {
    let shared = left
        .chars()
        .zip(right.chars())
        .take_while(|it| it.0 == it.1);
    let start = shared.count().saturating_sub(QUOTED_CHARS);
    let [left, right] = [left, right]
        .map(|it| String::from_iter(it.chars().skip(start).take(QUOTED_CHARS * 3 / 2)));
    (
        format!("{}: ", brief(name)),
        format!(", and could be read as `{left}` or as `{right}`"),
    )
}

/// A text that is equal for JSON values that differ only in the order of members or items, as two encodings of a `HashMap`
/// or a `HashSet` do.
pub(crate) fn without_order(json: &[u8]) -> String {
    sorted(&String::from_utf8_lossy(json), Order::NamesAndItems, 0)
}

/// The objects that keep their order, each as the sorted list of its names.
type Fixed = BTreeSet<Vec<String>>;

#[derive(Clone, Copy, PartialEq)]
enum Order<'a> {
    /// Members are sorted by their names.
    Names,
    /// The items of lists are sorted too.
    NamesAndItems,
    /// Members are sorted by the given text of their values.
    Values {
        fixed: &'a Fixed,
        falls: bool,
        has_spaces: bool,
    },
}

fn sorted(json: &str, order: Order<'_>, depth: u32) -> String {
    let Some(mut parts) = parts(json, depth) else {
        return json.to_owned();
    };
    let (is_object, mut separator) = (json.starts_with('{'), ",");
    if let Order::Values {
        fixed,
        falls,
        has_spaces,
    } = order
    {
        separator = if has_spaces { ", " } else { "," };
        if is_object && (fixed.is_empty() || !fixed.contains(&names(&parts))) {
            // Equal values keep their order in both directions.
            match falls {
                true => parts.sort_by_key(|it| Reverse(it.1.get())),
                false => parts.sort_by_key(|it| it.1.get()),
            }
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
    let mut counts = BTreeMap::new();
    for names in objects(json) {
        for pair in names.windows(2).filter(|it| it[0] == it[1]) {
            *counts.entry(pair[0].clone()).or_default() += 1;
        }
    }
    counts
}

/// The sorted names of each object in a value, at any depth. A list has no names.
fn objects(json: &str) -> impl Iterator<Item = Vec<String>> {
    let mut unread = vec![(json, 0)];
    std::iter::from_fn(move || {
        let (json, depth) = unread.pop()?;
        let parts = parts(json, depth).unwrap_or_default();
        unread.extend(parts.iter().map(|it| (it.1.get(), depth + 1)));
        Some(names(&parts))
    })
}

fn names(parts: &Parts<'_>) -> Vec<String> {
    let mut names: Vec<_> = parts.iter().filter_map(|it| it.0.clone()).collect();
    names.sort_unstable();
    names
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
