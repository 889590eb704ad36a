//! Finds a nested member of a row that its type drops without an error, for example with a deserializer of the author.
//!
//! A type does not write back a member that it has dropped, but it may also skip a default or use another name. So such a member is
//! replaced by a value that no field accepts. The member is lost if the type then still reads the same value.

use std::collections::{BTreeMap, BTreeSet};

use super::map_keys::{ODD_VALUE, Rewrite};
use crate::definition::Layout;
use crate::members::{MAX_DEPTH, children, may_be_nested, member_text, without_order};
use crate::text::brief;

/// The number of different names that are tried in one row. Each one needs a reading of the whole row.
pub(super) const MAX_NAMES: usize = 32;

/// Values that say nothing more than an absent member.
pub(super) const EMPTY: [&str; 3] = ["null", "[]", "{}"];

/// `written` is the result of `rewrite` for `row`. Top-level fields that it lacks are left alone: a write keeps them, and the plan of
/// a conversion lists them.
pub(crate) fn expect_none(
    layout: &Layout,
    row: &[u8],
    written: &[u8],
    rewrite: &Rewrite<'_>,
) -> Result<(), String> {
    if row == written || !may_be_nested(row) {
        return Ok(());
    }
    let [row, written] = [row, written].map(String::from_utf8_lossy);
    let mut search = Search {
        probe: Probe {
            row: &row,
            written: &written,
            rewrite,
        },
        path: Vec::new(),
        tried: BTreeSet::new(),
    };
    let results = members(&written);
    for (stored, given) in members(row.trim()) {
        let field = layout.fields.iter().find(|it| it.stored == stored);
        let name = field
            .map(|it| it.name)
            .filter(|it| results.contains_key(*it))
            .unwrap_or(&stored);
        if let Some(result) = results.get(name) {
            search.path = vec![name.to_owned()];
            search.value(given, result)?;
        }
    }
    Ok(())
}

/// The members of an object by their names, or the items of a list by their positions.
pub(super) fn members(json: &str) -> BTreeMap<String, &str> {
    let all = children(json).into_iter().flatten().enumerate();
    all.map(|(at, (name, value))| (name.unwrap_or_else(|| at.to_string()), value))
        .collect()
}

struct Search<'a> {
    probe: Probe<'a>,
    path: Vec<String>,
    tried: BTreeSet<String>,
}

impl<'a> Search<'a> {
    /// `given` is a slice of the row.
    fn value(&mut self, given: &'a str, written: &str) -> Result<(), String> {
        let is_comparable =
            given.chars().next() == written.chars().next() && self.path.len() <= MAX_DEPTH as usize;
        if given == written || !is_comparable {
            return Ok(());
        }
        let (own, results) = (members(given), members(written));
        for (name, value) in own {
            self.path.push(name.clone());
            match results.get(&name) {
                Some(result) => self.value(value, result)?,
                None if EMPTY.contains(&value) || self.tried.len() >= MAX_NAMES => {}
                None if self.tried.insert(name) => self.expect_effect(value)?,
                None => {}
            }
            self.path.pop();
        }
        Ok(())
    }

    fn expect_effect(&self, value: &'a str) -> Result<(), String> {
        match self.probe.effect_of(value) {
            Effect::None => Err(would_be_lost(&self.path)),
            Effect::Error | Effect::OtherValue => Ok(()),
        }
    }
}

pub(super) fn would_be_lost(path: &[String]) -> String {
    format!(
        "`{}` would be lost, because its type does not read that field, or cannot read its value or that of a field beside it",
        brief(&path.join("."))
    )
}

pub(super) fn too_many_members(field: &str) -> String {
    format!("`{field}` has too many members to test that the old type reads each one")
}

/// The effect of a change to the row.
#[derive(PartialEq)]
pub(super) enum Effect {
    None,
    Error,
    OtherValue,
}

/// Reads a row again, with one member replaced. `written` is the result of `rewrite` for `row`.
pub(crate) struct Probe<'a> {
    pub(crate) row: &'a str,
    pub(crate) written: &'a str,
    pub(crate) rewrite: &'a Rewrite<'a>,
}

impl Probe<'_> {
    /// Replaces `value`, a slice of the row, by a value that no field accepts.
    pub(super) fn effect_of(&self, value: &str) -> Effect {
        self.replaced(value, ODD_VALUE)
    }

    /// Repeats in its place the member `name`, whose `value` is a slice of the row.
    pub(super) fn effect_of_copy(&self, name: &str, value: &str) -> Effect {
        self.replaced(value, &format!("{value},{}", member_text(name, value)))
    }

    /// Removes the member `name` from `object`, a slice of the row, and appends a member of that name for each of `values`.
    pub(super) fn effect_of_last(&self, object: &str, name: &str, values: &[&str]) -> Effect {
        let others = children(object).into_iter().flatten();
        let others =
            others.filter_map(|it| Some(member_text(&it.0.filter(|it| it != name)?, it.1)));
        let all = others.chain(values.iter().map(|it| member_text(name, it)));
        self.replaced(object, &format!("{{{}}}", Vec::from_iter(all).join(",")))
    }

    /// Replaces `value`, a slice of the row.
    pub(super) fn replaced(&self, value: &str, replacement: &str) -> Effect {
        let start = value.as_ptr().addr() - self.row.as_ptr().addr();
        let odd = [
            &self.row[..start],
            replacement,
            &self.row[start + value.len()..],
        ]
        .concat();
        match (self.rewrite)(odd.as_bytes()) {
            Ok(result) if without_order(&result) == without_order(self.written.as_bytes()) => {
                Effect::None
            }
            Ok(_) => Effect::OtherValue,
            Err(_) => Effect::Error,
        }
    }
}
