//! Converts between the rows and keys of a table as they are stored, and as an operator sees them.

use std::collections::BTreeMap;

use rkv_api::services::Table;
use rkv_tuple::{Element, Kind};
use serde_json::value::{RawValue, to_raw_value};

use crate::Error;
use crate::columns::Column;
use crate::status::Place;

/// The field with the version of a row.
pub(crate) const VERSION: &str = "$v";

/// The field with the text of a row that is not a JSON object.
const DAMAGED: &str = "$damaged";

/// The fields of a row. The values stay text, so that no digit of a number is lost.
pub(crate) type Row = BTreeMap<String, Box<RawValue>>;

/// The items of a list, each as a tuple. Empty if `json` is no list.
pub(crate) fn packed_items(kind: Kind, json: &str) -> impl Iterator<Item = Vec<u8>> {
    let items: Vec<&RawValue> = serde_json::from_str(json).unwrap_or_default();
    let items = items.into_iter();
    items.filter_map(move |item| kind.parse_json(item.get()).map(packed))
}

pub(crate) fn packed(element: Element) -> Vec<u8> {
    let mut tuple = Vec::new();
    element.pack(&mut tuple);
    tuple
}

/// One table of a service.
#[derive(Debug)]
pub(crate) struct Rows<'a> {
    pub(crate) name: &'a str,
    pub(crate) table: &'a Table,
    pub(crate) place: &'a Place,
    pub(crate) columns: Vec<Column<'a>>,
}

pub(crate) fn raw(value: impl serde::Serialize) -> Box<RawValue> {
    to_raw_value(&value).unwrap_or_default()
}

/// Parses a stored row. A row that is not a JSON object gets its text in the field `$damaged`.
pub(crate) fn parse(stored: &[u8]) -> Row {
    let damaged = |_| [(DAMAGED.to_owned(), raw(String::from_utf8_lossy(stored)))].into();
    serde_json::from_slice(stored).unwrap_or_else(damaged)
}

/// A row as it is stored, always with its version.
pub(crate) fn with_version(stored: &[u8]) -> Row {
    let mut row = parse(stored);
    row.entry(VERSION.to_owned()).or_insert_with(|| raw(1));
    row
}

impl Rows<'_> {
    pub(crate) fn column(&self, name: &str) -> Option<&Column<'_>> {
        self.columns.iter().find(|column| column.name == name)
    }

    fn kind_of(&self, field: &str) -> Kind {
        self.column(field)
            .and_then(|column| column.r#type.kind().or(column.item))
            .unwrap_or(Kind::Text)
    }

    pub(crate) fn bad_key(&self, what: &str, fields: &[String], reason: &str) -> Error {
        let typed: Vec<String> = fields
            .iter()
            .map(|field| format!("{field}: {}", self.kind_of(field).name()))
            .collect();
        Error::Request(format!(
            "{what}: {reason}: expected [{}], as a JSON array",
            typed.join(", ")
        ))
    }

    /// Packs the first values of `fields`. `text` is a JSON array, or one value as plain text. `what` names the text in
    /// messages.
    pub(crate) fn pack(&self, what: &str, fields: &[String], text: &str) -> Result<Vec<u8>, Error> {
        let (mut tuple, is_array) = (Vec::new(), text.starts_with('['));
        let parts: Vec<&str> = match serde_json::from_str::<Vec<&RawValue>>(text) {
            Ok(parts) if is_array => parts.into_iter().map(RawValue::get).collect(),
            Err(error) if is_array => return Err(self.bad_key(what, fields, &error.to_string())),
            _ => Some(text)
                .filter(|text| !text.is_empty())
                .into_iter()
                .collect(),
        };
        if parts.len() > fields.len() {
            return Err(self.bad_key(what, fields, "there are too many parts"));
        }
        for (part, field) in parts.into_iter().zip(fields) {
            let kind = self.kind_of(field);
            let element = if is_array {
                kind.parse_json(part)
            } else {
                kind.parse(part)
            };
            let wrong = || self.bad_key(what, fields, &format!("{field} has another type"));
            element.ok_or_else(wrong)?.pack(&mut tuple);
        }
        Ok(tuple)
    }

    /// A stored row with the declared names of its fields and their variants, and the defaults of the fields that it lacks.
    /// A row of an older version of the table is returned as it is stored, with that version in `$v`.
    pub(crate) fn present(&self, key: &[u8], stored: &[u8]) -> Row {
        let mut row = parse(stored);
        if row.contains_key(DAMAGED) {
            let parts = rkv_tuple::elements(key)
                .filter_map(|element| RawValue::from_string(element.to_json()).ok());
            row.extend(self.table.key.iter().cloned().zip(parts));
            return row;
        }
        let version = row.remove(VERSION).unwrap_or_else(|| raw(1));
        if version.get().parse() != Ok(self.table.version) {
            row.insert(VERSION.to_owned(), version);
            return row;
        }
        for (name, stored) in &self.table.stored_fields {
            if let Some(value) = row.remove(stored) {
                row.insert(name.clone(), value);
            }
        }
        for column in &self.columns {
            match row.get_mut(column.name) {
                Some(value) => {
                    if let Some(name) = column.renamed_variants.get(value.get()) {
                        *value = raw(name);
                    }
                }
                None => drop(row.insert(column.name.to_owned(), raw(column.default))),
            }
        }
        row
    }

    /// The JSON of a field in a row of [`Self::present`].
    pub(crate) fn field<'a>(&self, row: &'a Row, name: &str) -> &'a str {
        let value = row
            .get(name)
            .or_else(|| row.get(self.table.stored_field(name)));
        value.map_or("null", |json| json.get())
    }
}
