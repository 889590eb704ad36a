//! Completes the rows of an import with the fields that the service has for them.

use anyhow::ensure;
use futures::{StreamExt, TryStreamExt, stream};
use rkv_client::operator::Selection;
use rkv_client::tables::Schema;
use rkv_client::{Client, Error};
use serde_json::value::RawValue;

use super::source::Fields;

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
        let (table, Fields(mut fields)) =
            (&self.schema.tables[self.table], serde_json::from_str(json)?);
        let columns = self.schema.columns.get(self.table).into_iter().flatten();
        let absent: Vec<&String> = columns
            .map(|column| &column.name)
            .filter(|name| !fields.contains_key(*name))
            .filter(|name| {
                self.only
                    .is_none_or(|only| only.contains(&format!("{}.{name}", self.table)))
            })
            .collect();
        let key: Option<Vec<&str>> = table
            .key
            .iter()
            .map(|name| Some(fields.get(name)?.get()))
            .collect();
        // The check of the rows reports a key that is missing or invalid.
        let Some(key) = key.filter(|_| !absent.is_empty() && !fields.contains_key("$v")) else {
            return Ok(json.to_owned());
        };
        let key = format!("[{}]", key.join(","));
        let selection = Selection::of(self.table).prefix(&key).with_tags();
        let page = match self
            .client
            .select::<Box<RawValue>>(&selection, None, 1)
            .await
        {
            Err(Error::Refused { problem, .. }) if problem.status == 400 => {
                return Ok(json.to_owned());
            }
            page => page?,
        };
        let Fields(present) =
            serde_json::from_str(page.items.first().map_or("{}", |row| row.get()))?;
        ensure!(
            !present.contains_key("$v") && !present.contains_key("$damaged"),
            "the row {key} is damaged or not converted yet, so its other fields cannot be kept: see `rkv machine verify`, or \
             import all columns"
        );
        fields.extend(
            absent
                .into_iter()
                .filter_map(|name| Some((name.clone(), *present.get(name)?))),
        );
        if self.is_tagged {
            let tag = present.get("$tag").copied().unwrap_or(RawValue::NULL);
            fields.insert("$tag".to_owned(), tag);
        }
        Ok(serde_json::to_string(&fields)?)
    }
}
