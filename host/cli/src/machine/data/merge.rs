//! Completes the rows of an import with the fields that the service has for them.

use anyhow::ensure;
use futures::{StreamExt, TryStreamExt, stream};
use rkv_client::tables::Schema;
use rkv_client::{Client, Error};
use serde_json::value::RawValue;

use super::row::{Fields, look_up};

/// The most rows that are looked up at once.
const LOOKUPS: usize = 16;

/// Completes the rows of one table.
pub(super) struct Merge<'a> {
    pub(super) client: &'a Client,
    pub(super) schema: &'a Schema,
    pub(super) table: &'a str,
    /// Limits the fields that are completed, as `table.field`.
    pub(super) only: Option<&'a [String]>,
    /// Whether a completed row gets a `$tag`, so that the service refuses the row if it has changed since the lookup.
    pub(super) is_tagged: bool,
}

impl Merge<'_> {
    /// Takes and returns a JSON array of rows.
    pub(super) async fn all(&self, json: &str) -> anyhow::Result<String> {
        let rows: Vec<&RawValue> = serde_json::from_str(json)?;
        let rows = stream::iter(rows).map(|row| self.one(row.get()));
        let rows: Vec<String> = rows.buffered(LOOKUPS).try_collect().await?;
        Ok(format!("[{}]", rows.join(",")))
    }

    async fn one(&self, json: &str) -> anyhow::Result<String> {
        let row: Fields<'_> = serde_json::from_str(json)?;
        let key = row.key(&self.schema.tables[self.table].key);
        let Fields(mut fields) = row;
        let columns = self.schema.columns.get(self.table).into_iter().flatten();
        let absent: Vec<&String> = columns
            .map(|column| &column.name)
            .filter(|name| !fields.contains_key(*name))
            .filter(|name| {
                self.only
                    .is_none_or(|only| only.contains(&format!("{}.{name}", self.table)))
            })
            .collect();
        // The check of the rows reports a key that is missing or invalid.
        let Some(key) = key.filter(|_| !absent.is_empty() && !fields.contains_key("$v")) else {
            return Ok(json.to_owned());
        };
        let present = match look_up(self.client, self.table, &key).await {
            Err(Error::Refused { problem, .. }) if problem.status == 400 => {
                return Ok(json.to_owned());
            }
            found => found?,
        };
        let present: Fields<'_> =
            serde_json::from_str(present.as_deref().map_or("{}", RawValue::get))?;
        ensure!(
            present.is_current(),
            "the row {key} is damaged or not converted yet, so its other fields cannot be kept: see `rkv machine verify`, or \
             import all columns"
        );
        for name in absent {
            fields.extend(present.0.get(name).map(|value| (name.clone(), *value)));
        }
        if self.is_tagged {
            let tag = present.0.get("$tag").copied().unwrap_or(RawValue::NULL);
            fields.insert("$tag".to_owned(), tag);
        }
        Ok(serde_json::to_string(&fields)?)
    }
}
