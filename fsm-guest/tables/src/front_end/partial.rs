//! Partial updates of rows.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;

use super::packed;
use crate::json_schema::field_names;
use crate::layout::json;
use crate::text::{brief, list, malformed};
use crate::typed::{Table, parse};
use crate::{Prefix, Result, Tx, row};

/// An argument with some of the fields of the struct `Fields`, for [`Tx::patch`]. An omitted field differs from one that is null.
///
/// `Fields` lists the fields of a row that a client may change. It must be able to read these fields of the patched row.
pub struct Partial<Fields> {
    given: BTreeMap<String, Box<RawValue>>,
    fields: PhantomData<fn() -> Fields>,
}

impl<Fields: DeserializeOwned + JsonSchema> Partial<Fields> {
    /// Reads a JSON object, as in a test.
    ///
    /// # Errors
    ///
    /// [`MALFORMED`](crate::failure::MALFORMED) if it has an unknown field.
    pub fn parse(json: &str) -> Result<Self> {
        parse(json.as_bytes()).map_err(malformed)
    }

    /// Whether the client has given the field with this name in JSON.
    #[must_use]
    pub fn has(&self, field: &str) -> bool {
        self.given.contains_key(field)
    }

    /// Fails unless `Fields` reads its part of a patched row. Its types may be narrower than those of the table.
    fn check(&self, row: &[u8]) -> Result<(), String> {
        let (names, mut own) = (field_names::<Fields>(), row::object(row)?);
        own.retain(|name, _| names.contains(&**name));
        parse::<Fields>(&json(&own)).map(drop)
    }
}

impl Tx<'_> {
    /// Changes the given fields of the row with a key, and returns the new row.
    ///
    /// # Errors
    ///
    /// [`NOT_FOUND`](crate::failure::NOT_FOUND), and those of [`put`](Self::put). [`MALFORMED`](crate::failure::MALFORMED) if a
    /// value has the wrong type, or would change the key.
    pub fn patch<T: Table>(
        &mut self,
        key: impl Prefix<T::Key, ()>,
        changes: &Partial<impl DeserializeOwned + JsonSchema>,
    ) -> Result<T> {
        let (table, key) = (self.table::<T>(), packed(&key));
        let row = self.patched(table, &key, &json(changes))?;
        changes.check(&row.json).map_err(malformed)?;
        self.store(table, &row, true)?;
        Ok(row::expect(T::LAYOUT, &key, parse(&row.json)))
    }
}

impl<'de, Fields: JsonSchema> Deserialize<'de> for Partial<Fields> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let given = BTreeMap::<String, Box<RawValue>>::deserialize(from)?;
        let names = field_names::<Fields>();
        if let Some(name) = given.keys().find(|key| !names.contains(*key)) {
            let (name, names) = (brief(name), list(names.iter().map(String::as_str)));
            return Err(D::Error::custom(format!(
                "unknown field `{name}`, expected one of: {names}"
            )));
        }
        let fields = PhantomData;
        Ok(Self { given, fields })
    }
}

impl<Fields> Serialize for Partial<Fields> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.given.serialize(to)
    }
}

impl<Fields: JsonSchema> JsonSchema for Partial<Fields> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        format!("Partial{}", Fields::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = Fields::json_schema(generator);
        schema.remove("required");
        let properties = schema.get_mut("properties").and_then(Value::as_object_mut);
        for property in properties
            .into_iter()
            .flat_map(|property| property.values_mut())
            .filter_map(Value::as_object_mut)
        {
            property.remove("default");
        }
        schema
    }
}

impl<Fields> fmt::Debug for Partial<Fields> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.given.fmt(f)
    }
}
