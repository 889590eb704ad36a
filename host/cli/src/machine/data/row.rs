//! A row, as a file or the service has it.

use std::collections::BTreeMap;
use std::fmt;

use rkv_client::operator::Selection;
use rkv_client::{Client, Error};
use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::lines::MAX_FIELDS;

/// The codes with which a service reports a missing row, and a row with another tag.
pub(super) const NOT_FOUND: u32 = 7;
pub(super) const CHANGED: u32 = 10;

/// A line of an export after its header.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Line<'a> {
    pub(super) table: Option<String>,
    #[serde(borrow)]
    pub(super) row: Option<&'a RawValue>,
    /// The table of a counter. `None` for that of the service.
    pub(super) counter: Option<String>,
    pub(super) last: Option<u64>,
    #[serde(default)]
    pub(super) end: bool,
}

pub(super) struct Row {
    pub(super) line: u64,
    pub(super) table: String,
    /// The version of the table in the export. For other files, the version at the start of the import, so that a
    /// conversion that is shipped meanwhile reaches all rows.
    pub(super) version: Option<u32>,
    pub(super) json: String,
}

/// The row that has this key, with its `$tag`.
pub(super) async fn look_up(
    client: &Client,
    table: &str,
    key: &str,
) -> Result<Option<Box<RawValue>>, Error> {
    let selection = Selection::of(table).prefix(key).with_tags();
    let page = client.select::<Box<RawValue>>(&selection, None, 1).await?;
    Ok(page.items.into_iter().next())
}

/// The fields of a row. A name must not occur twice, because one of its values would be lost.
pub(super) struct Fields<'a>(pub(super) BTreeMap<String, &'a RawValue>);

impl Fields<'_> {
    /// Whether the row is neither damaged nor waiting for its conversion.
    pub(super) fn is_current(&self) -> bool {
        !self.0.contains_key("$v") && !self.0.contains_key("$damaged")
    }

    /// The fields with these names, as a JSON array. `None` if one is missing.
    pub(super) fn key(&self, names: &[String]) -> Option<String> {
        let values = names.iter().map(|name| Some(self.0.get(name)?.get()));
        let values: Vec<&str> = values.collect::<Option<_>>()?;
        Some(format!("[{}]", values.join(",")))
    }
}

impl<'a> Deserialize<'a> for Fields<'a> {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self(BTreeMap::new()))
    }
}

impl<'a> Visitor<'a> for Fields<'a> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a row as a JSON object")
    }

    fn visit_map<M: MapAccess<'a>>(mut self, mut map: M) -> Result<Self, M::Error> {
        while let Some((name, value)) = map.next_entry::<String, _>()? {
            if self.0.len() == MAX_FIELDS {
                return Err(de::Error::custom(format!(
                    "a row has at most {MAX_FIELDS} fields"
                )));
            }
            if self.0.insert(name.clone(), value).is_some() {
                return Err(de::Error::custom(format!(
                    "the field `{name:.100}` occurs twice"
                )));
            }
        }
        Ok(self)
    }
}
