//! Encodes rows and the data of messages, and checks that decoding them gives the same value.

use rkv_fsm::is_equal;
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Table, parse, with_json};
use crate::definition::Row;
use crate::heuristics::ambiguous::Marks;
use crate::heuristics::{readers, strict};
use crate::layout::json;
use crate::members::without_order;
use crate::row::{self, Object};
use crate::text::brief;

const REPEATED_BY_MAP: &str = "a flattened map must not repeat the name of a field, as it does beside a flattened enum with an inner \
    tag or without tags: give the map a field of its own";

pub(crate) fn read_back<T: Table>(row: &T) -> Result<Row, String> {
    let written = encode(row)?;
    if T::IS_EXACT {
        return Ok(with_json(row, written));
    }
    let read = parse::<T>(&written).map_err(|reason| {
        let is_repeated = reason.contains("duplicate field") || reason.contains("untagged enum");
        match is_repeated && readers::schema(T::json_schema).has_flattened_map() {
            true => format!("{reason} ({REPEATED_BY_MAP})"),
            false => reason,
        }
    })?;
    Ok(with_json(&read, expect_same(row, &written, &read)?))
}

/// Encodes the data of a message. An outbox without replies needs the check too, because a later version may add replies.
pub(crate) fn encode_data<T: Serialize + DeserializeOwned + JsonSchema>(
    data: &T,
) -> Result<Vec<u8>, String> {
    let written = encode(data)?;
    expect_same(data, &written, &parse::<T>(&written)?).map(|_| written)
}

/// Fails unless `T` reads all of the data of a message without the alias of a field. Accepts the fields that `T` writes without
/// reading them, such as the tag of a struct.
///
/// # Errors
///
/// The message names the field.
pub fn check_data<T: Serialize + DeserializeOwned + JsonSchema>(data: &str) -> Result<(), String> {
    let again = encode(&parse::<T>(data.as_bytes())?)?;
    // A set can be written in another order.
    if difference(data.as_bytes(), &again).is_none() {
        return Ok(());
    }
    let again = parse(&again)?;
    match strict::contains(&again, &parse(data.as_bytes())?) {
        true => Ok(()),
        false => strict::expect_declared::<T>(data, &again),
    }
}

/// Fails unless `read`, which was decoded from `written`, equals `value`. Types can fail that in many ways: maps with integer
/// keys in a tagged enum, deep nesting, or a `try_from` that changes the value. Returns the JSON of `read`.
fn expect_same<T: Serialize>(value: &T, written: &[u8], read: &T) -> Result<Vec<u8>, String> {
    if let Some(lost) = Marks::of(value).lost_in(read) {
        return Err(lost);
    }
    let again = json(read);
    difference(written, &again).map_or(Ok(again), Err)
}

/// Describes how the JSON of a decoded value differs from the JSON that was decoded, apart from the order.
fn difference(written: &[u8], read: &[u8]) -> Option<String> {
    if is_equal(written, read) {
        return None;
    }
    let (Ok(before), Ok(after)) = (row::object(written), row::object(read)) else {
        return (without_order(written) != without_order(read)).then(|| {
            format!(
                "it would be read as {}",
                brief(&String::from_utf8_lossy(read))
            )
        });
    };
    let value =
        |row: &Object<'_>, name: &str| row.get(name).map(|it| without_order(it.get().as_bytes()));
    let mut names = after.keys().chain(before.keys());
    let name = names.find(|it| value(&before, it) != value(&after, it))?;
    Some(match after.get(name) {
        Some(read) => format!("{name} would be read as {}", brief(read.get())),
        None => format!("{name} would be lost"),
    })
}

/// Fails for a value that JSON cannot hold, such as a map whose keys are tuples.
pub(super) fn encode(row: &impl Serialize) -> Result<Vec<u8>, String> {
    serde_json::to_vec(row).map_err(|error| {
        let located =
            serde_path_to_error::serialize(row, &mut serde_json::Serializer::new(std::io::sink()));
        let reason = located
            .err()
            .map_or_else(|| error.to_string(), |it| it.to_string());
        let advice = match reason.contains("key must be") {
            true => "use a list of pairs in place of this map",
            false => "use a value that its type can write as JSON",
        };
        format!("{}: {advice}", brief(&reason))
    })
}
