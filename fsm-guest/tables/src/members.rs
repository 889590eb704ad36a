//! Finds the members of a JSON object that reading it would lose: a name that occurs twice, or two spellings of one map key.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::call::brief;
use crate::row::object;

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
    if written.is_none_or(|it| it == row) {
        return Ok(());
    }
    let row = String::from_utf8_lossy(row);
    let reading = |tags_first, falls, has_spaces| {
        let order = Order::Values {
            tags_first,
            falls,
            has_spaces,
        };
        String::from_utf8(read(sorted(&row, order, 0).as_bytes()).ok()?).ok()
    };
    let mut both = [false, true].map(|falls| reading(false, falls, false));
    // serde cannot read all types if their content comes before their tag.
    let tags_first = both.contains(&None);
    if tags_first {
        both = [false, true].map(|falls| reading(true, falls, false));
    }
    if both[0] == both[1] {
        return Ok(());
    }
    for order in [Order::NamesAndItems, Order::Names] {
        let comparable = |row: &Option<String>| row.as_ref().map(|it| sorted(it, order, 0));
        let [first, second] = both.each_ref().map(comparable);
        // A difference does not count if it also appears at random, as the order of a `HashSet` does. Nor does it count if the
        // type notices spaces, because the type then keeps the text.
        let is_stable =
            || (0..STABLE_READINGS).all(|_| comparable(&reading(tags_first, false, true)) == first);
        if first != second && is_stable() {
            let place = first
                .zip(second)
                .and_then(|(first, second)| first_difference(&first, &second));
            let (field, readings) = place.unwrap_or_default();
            return Err(format!(
                "{field}a map has two spellings of one key with different values{readings}: write each key once"
            ));
        }
    }
    Ok(())
}

/// Names the first field in which two readings of a row differ, and quotes both around the difference.
fn first_difference(left: &str, right: &str) -> Option<(String, String)> {
    let (left, right) = (
        object(left.as_bytes()).ok()?,
        object(right.as_bytes()).ok()?,
    );
    let mut fields = left
        .iter()
        .filter_map(|(name, it)| Some((name, it.get(), right.get(name)?.get())));
    let (name, left, right) = fields.find(|it| it.1 != it.2)?;
    let shared = left
        .chars()
        .zip(right.chars())
        .take_while(|it| it.0 == it.1);
    let start = shared.count().saturating_sub(QUOTED_CHARS);
    let [left, right] = [left, right]
        .map(|it| String::from_iter(it.chars().skip(start).take(QUOTED_CHARS * 3 / 2)));
    Some((
        format!("{}: ", brief(name)),
        format!(", and could be read as `{left}` or as `{right}`"),
    ))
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
