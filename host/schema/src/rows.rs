//! The rows of a table, as they are stored.

use std::collections::BTreeMap;

use foundationdb_tuple::TuplePack;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use crate::schema::Table;
use crate::{Broken, Catalog, Schema, parse};

/// A client's text is no beginning of a key of the table.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}: the key of this table is [{key}], as a JSON array")]
pub struct BadKey {
    reason: String,
    key: String,
}

/// Reads one table.
#[derive(Debug)]
pub struct Listing<'a> {
    schema: &'a Schema,
    table: &'a Table,
    id: u32,
}

#[derive(Serialize)]
struct Page {
    items: Vec<BTreeMap<String, Box<RawValue>>>,
    /// The key of the last row if there are more. As text, since not all JSON parsers keep large numbers.
    next: Option<String>,
}

impl<'a> Listing<'a> {
    /// `None` if the schema has no such table.
    ///
    /// # Errors
    /// If the catalog lacks it.
    pub fn of(schema: &'a Schema, catalog: &Catalog, name: &str) -> Option<Result<Self, Broken>> {
        let table = schema.tables.get(name)?;
        Some(match catalog.tables.get(name).map(|place| place.id) {
            Some(id) => Ok(Self { schema, table, id }),
            None => Err(Broken(format!("its catalog lacks the table {name}"))),
        })
    }

    fn row_type(&self) -> &Value {
        self.schema.resolve(&self.table.row)
    }

    /// The type of a field of the key. An enum is written as a string.
    fn type_of(&self, field: &str) -> &str {
        let schema = self.schema.resolve(&self.row_type()["properties"][field]);
        schema["type"].as_str().unwrap_or("string")
    }

    /// The key in the map for the first parts of a row's key: a JSON array, or one part as plain text.
    ///
    /// # Errors
    /// If they are too many, or of other types.
    pub fn key(&self, text: Option<&str>) -> Result<Vec<u8>, BadKey> {
        let fields = &self.table.key;
        let bad = |reason: String| {
            let typed = fields
                .iter()
                .map(|it| format!("{it}: {}", self.type_of(it)));
            let key = typed.collect::<Vec<_>>().join(", ");
            BadKey { reason, key }
        };
        let is_text = fields
            .first()
            .is_some_and(|it| self.type_of(it) == "string");
        let parts: Result<Vec<Value>, _> = match text {
            None | Some("") => Ok(Vec::new()),
            Some(array) if array.starts_with('[') => serde_json::from_str(array),
            Some(text) if is_text => Ok(vec![text.into()]),
            Some(other) => serde_json::from_str(other).map(|part| vec![part]),
        };
        let parts = parts.map_err(|error| bad(error.to_string()))?;
        if parts.len() > fields.len() {
            return Err(bad("there are too many parts".to_owned()));
        }
        let mut key = self.id.pack_to_vec();
        for (part, field) in parts.iter().zip(fields) {
            let packed = match self.type_of(field) {
                "integer" => (part.as_u64().map(|it| it.pack_to_vec()))
                    .or_else(|| part.as_i64().map(|it| it.pack_to_vec())),
                "boolean" => part.as_bool().map(|it| it.pack_to_vec()),
                _ => part.as_str().map(|it| it.pack_to_vec()),
            };
            key.extend(packed.ok_or_else(|| bad(format!("{field} has another type")))?);
        }
        Ok(key)
    }

    /// The answer for the pairs whose keys begin with the bytes of `prefix`.
    ///
    /// # Errors
    /// If a row is no JSON object.
    pub fn page(
        &self,
        prefix: &[u8],
        pairs: &[(Vec<u8>, Vec<u8>)],
        more: bool,
    ) -> Result<impl Serialize + use<>, Broken> {
        // A longer string with a zero byte goes on with 0xff, and comes last.
        let own = pairs
            .iter()
            .take_while(|(key, _)| key.get(prefix.len()) != Some(&0xff));
        let items = own.map(|(_, row)| self.row(row));
        let items = items.collect::<Result<Vec<_>, _>>()?;
        let last = items.last().filter(|_| more && items.len() == pairs.len());
        let next = last.map(|row| {
            let parts = self
                .table
                .key
                .iter()
                .map(|it| row.get(it).map_or("null", |it| it.get()));
            format!("[{}]", parts.collect::<Vec<_>>().join(","))
        });
        Ok(Page { items, next })
    }

    /// A stored row with the defaults of the fields that it lacks. One of the version before stays as it is.
    fn row(&self, stored: &[u8]) -> Result<BTreeMap<String, Box<RawValue>>, Broken> {
        let mut row: BTreeMap<String, Box<RawValue>> = parse("a row", stored)?;
        let version = row.remove("$v");
        if version.as_ref().map_or("1", |it| it.get()) != self.table.version.to_string() {
            let first = || to_raw_value(&1).ok();
            row.extend(version.or_else(first).map(|it| ("$v".to_owned(), it)));
            return Ok(row);
        }
        for (name, field) in self.row_type()["properties"]
            .as_object()
            .into_iter()
            .flatten()
        {
            if !row.contains_key(name) {
                let default = to_raw_value(&field["default"]).ok();
                row.extend(default.map(|it| (name.clone(), it)));
            }
        }
        Ok(row)
    }
}
