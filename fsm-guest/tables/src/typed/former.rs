//! Converts the rows of a table's previous version.

use std::marker::PhantomData;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::round_trip::{encode, read_back};
use super::{Table, parse};
use crate::heuristics::ambiguous::Marks;
use crate::heuristics::flattened_reader::is_loss;
use crate::heuristics::lost::{self, Probe};
use crate::heuristics::lost_in_conversion;
use crate::heuristics::map_keys::{self, Reader};
use crate::heuristics::{flattened_names, strict};
use crate::members::may_be_nested;

const ADVICE: &str = "If the old type or a type that it flattens has no `#[data]`, add it, so that rkv can see the fields that it reads. \
    Otherwise declare the field outside of any flattened `Option`, or in the variant of this row, with a type that accepts the value. \
    `From` can then keep or drop it";

/// Why a row of the previous version cannot be decoded. The message begins with the field that is wrong.
#[derive(Debug)]
pub enum Unreadable {
    /// A flattened `Option` would drop a member.
    Loss(String),
    /// Any other error of the type.
    Other(String),
}

impl From<Unreadable> for String {
    fn from(error: Unreadable) -> Self {
        let (Unreadable::Loss(reason) | Unreadable::Other(reason)) = error;
        reason
    }
}

/// Like [`parse`], for [`Former::read`].
///
/// # Errors
///
/// If `json` is not a `T`.
pub fn parse_former<T: DeserializeOwned + JsonSchema>(json: &[u8]) -> Result<T, Unreadable> {
    flattened_names::within::<T, _>(|| {
        serde_json::from_slice(json).map_err(|error| match is_loss(&error) {
            true => Unreadable::Loss(strict::locate::<T>(json, &error)),
            false => Unreadable::Other(strict::locate::<T>(json, &error)),
        })
    })
}

/// The schema and the decoder for rows of the table's previous version.
#[derive(Debug)]
pub struct Former<T> {
    /// The schema of the previous row type.
    pub describe: fn(&mut SchemaGenerator) -> Schema,
    /// Decodes a row of the previous version, and converts it.
    pub read: fn(&[u8]) -> Result<T, Unreadable>,
    /// Fails if a row has a field that `read` would ignore.
    pub check: fn(&str) -> Result<(), String>,
    /// Decodes a row of the previous version, and encodes it again. `None` if the type has no `Serialize`.
    pub rewrite: Option<Rewrite>,
    /// [`may_have_flattened`](crate::generated::may_have_flattened) for the previous row type.
    pub may_have_flattened: fn() -> bool,
}

impl<T: Table> Former<T> {
    /// Converts a row, and fails if the old type drops a nested field, or if the old or the new type reads two keys of a map as one.
    pub(super) fn convert(&self, old: &[u8]) -> Result<Vec<u8>, String> {
        let advise = |reason: String| format!("{reason}. {ADVICE}");
        let row = (self.read)(old).map_err(|error| match error {
            Unreadable::Loss(reason) => advise(reason),
            Unreadable::Other(reason) => reason,
        })?;
        let converted = encode(&row)?;
        let convert = |it: &[u8]| encode(&(self.read)(it).map_err(String::from)?);
        let mut rewritten = None;
        match self.rewrite {
            Some(rewrite) => {
                rewritten = expect_distinct_by(rewrite, old)?;
                if let Some(again) = &rewritten {
                    lost::expect_none(T::LAYOUT, old, again, &rewrite).map_err(advise)?;
                }
            }
            // Only the converted row can be seen, and the conversion may leave out entries on purpose.
            None => {
                let reader = Reader {
                    rewrite: &convert,
                    converts: true,
                };
                map_keys::expect_distinct(old, &converted, reader).map_err(|reason| {
                    format!("{reason}. If the keys are distinct, put `#[data]` above the old type, so that rkv can see its maps")
                })?;
            }
        }
        let [given, written] = [old, &converted].map(String::from_utf8_lossy);
        let probe = Probe {
            row: given.trim(),
            written: &written,
            rewrite: &convert,
        };
        let rewrite_old = self.rewrite.as_ref().map(|it| it as _);
        // Also for a `#[data]` type: it can flatten a plain type that has a flattened `Option`.
        let checks_own_fields = (self.may_have_flattened)();
        lost_in_conversion::expect_none(
            &probe,
            rewrite_old,
            rewritten,
            self.describe,
            checks_own_fields,
        )
        .map_err(advise)?;
        lost_in_conversion::fallbacks::expect_kept(&probe, self.describe)?;
        if !Marks::of(&row).is_empty() {
            return read_back(&row).map(|it| it.json);
        }
        expect_distinct_by(rewrite::<T>, &converted).map(|_| converted)
    }
}

/// Returns the rewritten row, if it has nested objects. The caller reports a row that cannot be read at all.
fn expect_distinct_by(rewrite: Rewrite, row: &[u8]) -> Result<Option<Vec<u8>>, String> {
    let reader = Reader {
        rewrite: &rewrite,
        converts: false,
    };
    match may_be_nested(row).then(|| rewrite(row)) {
        Some(Ok(written)) => {
            map_keys::expect_distinct(row, &written, reader).map(|()| Some(written))
        }
        _ => Ok(None),
    }
}

type Rewrite = fn(&[u8]) -> Result<Vec<u8>, String>;

pub(super) fn rewrite<T: Serialize + DeserializeOwned + JsonSchema>(
    json: &[u8],
) -> Result<Vec<u8>, String> {
    encode(&parse::<T>(json)?)
}

/// Provides [`Former::rewrite`]. Rust takes the constant from [`WithoutSerialize`] if `T` does not meet the bounds here.
#[derive(Debug)]
pub struct Rewriter<T>(PhantomData<T>);

impl<T: Serialize + DeserializeOwned + JsonSchema> Rewriter<T> {
    /// The function for `T`.
    pub const FUNCTION: Option<Rewrite> = Some(rewrite::<T>);
}

/// The fallback of [`Rewriter`].
pub trait WithoutSerialize {
    /// There is no function.
    const FUNCTION: Option<Rewrite> = None;
}

impl<T> WithoutSerialize for Rewriter<T> {}
