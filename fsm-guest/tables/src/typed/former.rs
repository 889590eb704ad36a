//! Converts the rows of a table's previous version.

use std::marker::PhantomData;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Table;
use super::input::parse_strictly;
use super::marks::Marks;
use super::round_trip::{encode, read_back};

/// The schema and the decoder for rows of the table's previous version.
#[derive(Debug)]
pub struct Former<T> {
    /// The schema of the previous row type.
    pub describe: fn(&mut SchemaGenerator) -> Schema,
    /// Decodes a row of the previous version, and converts it.
    pub read: fn(&[u8]) -> Result<T, String>,
    /// Fails if a row has a field that `read` would ignore.
    pub check: Check,
}

impl<T: Table> Former<T> {
    pub(super) fn convert(&self, old: &[u8]) -> Result<Vec<u8>, String> {
        let row = (self.read)(old)?;
        if Marks::of(&row).is_empty() {
            return encode(&row);
        }
        read_back(&row).map(|row| row.json)
    }
}

type Check = fn(&str) -> Result<(), String>;

/// Provides [`Former::check`]. Rust takes the constant from [`WithoutSerialize`] if `T` does not meet the bounds here.
#[derive(Debug)]
pub struct Checker<T>(PhantomData<T>);

impl<T: Serialize + DeserializeOwned + JsonSchema> Checker<T> {
    /// The function for `T`.
    pub const FUNCTION: Check = |json| parse_strictly::<T>(json, false).map(drop);
}

/// The fallback of [`Checker`].
pub trait WithoutSerialize {
    /// The function for a type that cannot write what it has read.
    const FUNCTION: Check = |_| {
        Err(
            "rkv cannot check that the old type reads the whole row: put `#[data]` above that type"
                .to_owned(),
        )
    };
}

impl<T> WithoutSerialize for Checker<T> {}
