//! Finds a member of a JSON text that a type drops without an error.
//!
//! A type does not write back a member that it has dropped, but it may also skip a default or use another name. So each such member
//! is replaced by a value that no field accepts. The member is lost if the type then still reads the same value.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::de::DeserializeOwned;

use super::flattened::Hidden;
use super::rewriter::{Rewrite, rewrite};
use super::unwritten::{Texts, Unwritten};
use super::{Table, inline, parse};
use crate::call::brief;
use crate::definition::FieldInfo;
use crate::map_keys::ODD_VALUE;
use crate::members::{may_be_nested, without_order};

/// The number of different members that are tried. Each one needs a reading of the whole text.
const MAX_TRIALS: usize = 1_000;

/// The number of different names that [`expect_none_in_row`] tries.
const MAX_NAMES: usize = 32;

/// The type that reads a text.
#[derive(Clone, Copy)]
pub(super) struct Reader {
    /// `None` if the type has no `Serialize`.
    rewrite: Option<Rewrite>,
    describe: fn(&mut SchemaGenerator) -> Schema,
    /// Empty unless the type is a table.
    columns: &'static [FieldInfo],
}

/// Decodes a value, and fails if a flattened `Option` has dropped a field that the schema declares.
///
/// # Errors
///
/// The message begins with the field that is wrong.
pub fn parse_whole<T: DeserializeOwned + JsonSchema>(
    json: &[u8],
    rewrite: Option<Rewrite>,
) -> Result<T, String> {
    Reader::new::<T>(rewrite).read(json, || parse(json))
}

/// As [`parse_whole`], for a stored row.
pub(super) fn parse_row<T: Table>(json: &[u8]) -> Result<T, String> {
    Reader::of_table::<T>().read(json, || parse(json))
}

/// Fails if `T` drops any member below the fields of a row, for any cause. `written` is the JSON of the value that `T` reads.
pub(super) fn expect_none_in_row<T: Table>(row: &[u8], written: &[u8]) -> Result<(), String> {
    if row == written || !may_be_nested(row) {
        return Ok(());
    }
    let [given, written] = [row, written].map(String::from_utf8_lossy);
    let mut trials = Trials::new(&given, rewrite::<T>);
    let texts = Texts {
        given: &given,
        written: &written,
        columns: T::LAYOUT.fields,
    };
    // This runs for every row, and must be quick for a long list of renamed variants or a map that respells its keys. So it uses no
    // schema, and tries each name only once.
    texts.search(
        None,
        &mut |member| match member.seems_renamed || trials.tried.len() >= MAX_NAMES {
            true => Ok(()),
            false => trials.expect_read(&member, ""),
        },
    )
}

impl Reader {
    pub(super) fn new<T: JsonSchema>(rewrite: Option<Rewrite>) -> Self {
        Self {
            rewrite,
            describe: inline::<T>,
            columns: &[],
        }
    }

    pub(super) fn of_table<T: Table>() -> Self {
        Self {
            columns: T::LAYOUT.fields,
            ..Self::new::<T>(Some(rewrite::<T>))
        }
    }

    /// Calls `decode` for `json`. Searches for a lost member only if a flattened `Option` has hidden an error.
    pub(super) fn read<T>(
        self,
        json: &[u8],
        decode: impl FnOnce() -> Result<T, String>,
    ) -> Result<T, String> {
        let (value, hidden) = Hidden::during(decode);
        value.and_then(|value| self.check(json, &hidden).map(|()| value))
    }

    fn check(self, json: &[u8], hidden: &Hidden) -> Result<(), String> {
        if hidden.count == 0 {
            return Ok(());
        }
        let result = match self.rewrite.map(|it| (it, it(json))) {
            Some((rewrite, Ok(written))) => self.compare(json, &written, rewrite),
            _ if hidden.is_certain() => Err("a flattened `Option` would be lost".to_owned()),
            _ => Ok(()),
        };
        result.map_err(|message| hidden.explain(message))
    }

    fn compare(self, json: &[u8], written: &[u8], rewrite: Rewrite) -> Result<(), String> {
        let [given, written] = [json, written].map(String::from_utf8_lossy);
        let texts = Texts {
            given: &given,
            written: &written,
            columns: self.columns,
        };
        // Generating the schema takes longer than this search, which usually finds nothing.
        if texts.search(None, &mut |_| Err(String::new())).is_ok() {
            return Ok(());
        }
        let mut generator = SchemaGenerator::default();
        let schema = (self.describe)(&mut generator);
        let mut trials = Trials::new(&given, rewrite);
        let mut visit = |it: Unwritten<'_>| match it.is_declared {
            true => trials.expect_read(&it, it.value),
            false => Ok(()),
        };
        texts.search(
            Some((schema.as_value(), generator.definitions())),
            &mut visit,
        )
    }
}

/// The JSON of a value, and the number of errors that were hidden when it was read. An `Option` that writes no field has the JSON
/// of `None`, so only that number shows whether it was read.
type Outcome = Option<(String, usize)>;

/// Reads a text with single members replaced.
struct Trials<'a> {
    json: &'a str,
    rewrite: Rewrite,
    original: OnceCell<Outcome>,
    tried: BTreeSet<(String, String)>,
}

impl<'a> Trials<'a> {
    fn new(json: &'a str, rewrite: Rewrite) -> Self {
        Self {
            json,
            rewrite,
            original: OnceCell::new(),
            tried: BTreeSet::new(),
        }
    }

    /// Fails if the member has no effect. Only the first of the members with the same name and `group` is tried.
    fn expect_read(&mut self, member: &Unwritten<'_>, group: &str) -> Result<(), String> {
        let name = member.path.last().cloned().unwrap_or_default();
        if !self.tried.insert((name, group.to_owned())) {
            return Ok(());
        }
        if self.tried.len() > MAX_TRIALS {
            return Err(format!(
                "more than {MAX_TRIALS} fields are not written back as they are given: give them as the type writes them, or convert \
                 the rows"
            ));
        }
        let start = member.value.as_ptr().addr() - self.json.as_ptr().addr();
        let (before, after) = (
            &self.json[..start],
            &self.json[start + member.value.len()..],
        );
        let changed = self.outcome(&[before, ODD_VALUE, after].concat());
        match changed.is_some() && changed == *self.original.get_or_init(|| self.outcome(self.json))
        {
            true => Err(format!("`{}` would be lost", brief(&member.path.join(".")))),
            false => Ok(()),
        }
    }

    fn outcome(&self, json: &str) -> Outcome {
        let (written, hidden) = Hidden::during(|| (self.rewrite)(json.as_bytes()));
        written.ok().map(|it| (without_order(&it), hidden.count))
    }
}
