//! The rows of a table, as they are stored.

use std::collections::BTreeMap;

use foundationdb_tuple::TuplePack;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use crate::schema::Table;
use crate::{Broken, Catalog, Schema, parse};

/// The client's text is not a valid prefix of the table's key.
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
    /// The key of the last row, if more rows follow. It is a string, because some JSON parsers round large numbers.
    next: Option<String>,
}

impl<'a> Listing<'a> {
    /// Returns `None` if the schema has no such table.
    ///
    /// # Errors
    /// If the table is missing from the catalog.
    pub fn of(schema: &'a Schema, catalog: &Catalog, name: &str) -> Option<Result<Self, Broken>> {
        let table = schema.tables.get(name)?;
        Some(match catalog.tables.get(name).map(|entry| entry.id) {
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

    /// Encodes a prefix of a row's key as a map key. `text` is a JSON array of key fields, or one field as plain text.
    ///
    /// # Errors
    /// If there are too many fields, or a field has the wrong type.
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

    /// Builds the response from the pairs whose keys start with `prefix`.
    ///
    /// # Errors
    /// If a row is not a JSON object.
    pub fn page(
        &self,
        prefix: &[u8],
        pairs: &[(Vec<u8>, Vec<u8>)],
        more: bool,
    ) -> Result<impl Serialize + use<>, Broken> {
        // A zero byte in a string is escaped as 00 ff. So 0xff after the prefix belongs to a longer string, which does
        // not match. Such keys sort last.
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

    /// Parses a stored row and fills in the defaults of missing fields. A row of an older table version is returned as
    /// stored.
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
