//! Encodes rows and the data of messages, and checks that decoding them gives the same value.

use rkv_fsm::is_equal;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::marks::Marks;
use super::{Table, parse, with_json};
use crate::definition::Row;
use crate::layout::json;
use crate::members::without_order;
use crate::row::{self, Object};
use crate::text::brief;

pub(crate) fn read_back<T: Table>(row: &T) -> Result<Row, String> {
    let written = encode(row)?;
    if T::IS_EXACT {
        return Ok(with_json(row, written));
    }
    let read = parse::<T>(&written)?;
    Ok(with_json(&read, expect_same(row, &written, &read)?))
}

/// Encodes the data of a message. An outbox without replies needs the check too, because a later version may add replies.
pub(crate) fn encode_data<T: Serialize + DeserializeOwned>(data: &T) -> Result<Vec<u8>, String> {
    let written = encode(data)?;
    expect_same(data, &written, &parse::<T>(&written)?).map(|_| written)
}

pub(super) fn rewrite<T: Serialize + DeserializeOwned>(json: &[u8]) -> Result<Vec<u8>, String> {
    encode(&parse::<T>(json)?)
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
    let name = names.find(|name| value(&before, name) != value(&after, name))?;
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
