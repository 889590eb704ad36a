//! The first line of an export, and which table and fields of a service each table of the export belongs to.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use rkv_client::tables::{Column, Schema};
use serde::Deserialize;

use crate::common::output::shown;

pub(super) const UNFINISHED_IMPORT: &str =
    "the export is of a moment at which an import had not ended, so rows may be missing";

#[derive(Deserialize)]
pub(super) struct Header {
    rkv_export: u32,
    tables: BTreeMap<String, Table>,
    /// The tables that the exporting module did not use, by their stored names.
    #[serde(default)]
    hidden: Vec<String>,
    #[serde(default)]
    unfinished_import: bool,
    pub(super) columns: BTreeMap<String, Vec<Column>>,
}

#[derive(Deserialize)]
struct Table {
    version: u32,
    #[serde(default)]
    key: Vec<String>,
    stored: Option<String>,
    #[serde(default)]
    stored_fields: BTreeMap<String, String>,
}

impl Header {
    /// Fails if one of the `ignored` names is not of a table in the export, since a typo would import that table.
    pub(super) fn parse(line: &str, ignored: &[String]) -> anyhow::Result<Self> {
        let header: Self =
            serde_json::from_str(line).context("the first line is not the header of an export")?;
        if header.rkv_export != 1 {
            bail!(
                "the export has format {}, which needs a newer rkv",
                header.rkv_export
            );
        }
        let names: Vec<&str> = header.names().collect();
        for name in ignored {
            let table = name.split_once('.').map_or(&**name, |(table, _)| table);
            if !names.contains(&table) {
                bail!(
                    "--ignore {name}: expected TABLE or TABLE.FIELD, where TABLE is one of the export's tables: {}",
                    shown(names.join(", ").as_bytes())
                );
            }
        }
        Ok(header)
    }

    pub(super) fn warning(&self) -> Option<String> {
        self.unfinished_import.then(|| UNFINISHED_IMPORT.to_owned())
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.tables.keys().chain(&self.hidden).map(String::as_str)
    }

    /// The fields of a table's key. `None` for a hidden table.
    pub(super) fn key(&self, table: &str) -> Option<&[String]> {
        self.tables.get(table).map(|described| &described.key[..])
    }

    pub(super) fn version(&self, table: &str) -> Option<u32> {
        self.tables.get(table).map(|described| described.version)
    }

    /// The table of the service that has the same stored name. If the service has no such table, not even a hidden one,
    /// the table with the same name. No two tables have one target.
    pub(super) fn target<'a>(&self, schema: &'a Schema, table: &str) -> Option<&'a str> {
        let by_stored_name = |table: &str| {
            let mut names = schema.tables.keys().map(String::as_str);
            names.find(|name| schema.stored_name(name) == self.stored(table))
        };
        by_stored_name(table).or_else(|| {
            let is_free = self
                .names()
                .all(|other| by_stored_name(other) != Some(table));
            let is_hidden = schema
                .unused_tables
                .iter()
                .any(|unused| unused == self.stored(table));
            let found = schema.tables.get_key_value(table);
            Some(found.filter(|_| is_free && !is_hidden)?.0)
        })
    }

    fn stored<'a>(&'a self, table: &'a str) -> &'a str {
        let stored = self.tables.get(table).and_then(|own| own.stored.as_deref());
        stored.unwrap_or(table)
    }

    /// The fields of a table that have another name in the service, each with that name. Like a table, a field goes to the
    /// field with the same stored name, which may be hidden, or else with the same name. Otherwise it keeps its stored name.
    /// So do all fields of another version of the table, because a conversion reads rows as they are stored.
    pub(super) fn renamed_fields<'a>(
        &'a self,
        schema: &'a Schema,
        table: &str,
        target: &str,
    ) -> Vec<(&'a str, &'a str)> {
        let theirs = &schema.tables[target];
        let Some(own) = self.tables.get(table) else {
            return Vec::new();
        };
        let fields = stored_names(self.columns.get(table), &own.stored_fields);
        let targets = stored_names(schema.columns.get(target), &theirs.stored_fields);
        let hidden = schema.hidden_fields.get(target).into_iter().flatten();
        let new_name = |(name, stored): (&'a str, &'a str)| {
            let is_free = |field: &(&str, &str)| {
                field.0 == name && fields.clone().all(|own| own.1 != field.1)
            };
            let found = targets.clone().find(|(_, theirs)| *theirs == stored);
            let is_hidden = hidden.clone().any(|field| field == stored);
            let found = found.or_else(|| targets.clone().find(is_free).filter(|_| !is_hidden));
            let found = found.filter(|_| own.version == theirs.version);
            (name, found.map_or(stored, |(new, _)| new))
        };
        let names = fields.clone().map(new_name);
        names.filter(|(old, new)| old != new).collect()
    }
}

/// The name and the stored name of each field of a table.
fn stored_names<'a>(
    columns: Option<&'a Vec<Column>>,
    renamed: &'a BTreeMap<String, String>,
) -> impl Iterator<Item = (&'a str, &'a str)> + Clone {
    let names = columns.into_iter().flatten().map(|column| &column.name);
    names.map(|name| (&**name, &**renamed.get(name).unwrap_or(name)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::machine::tables::schema_with;

    const EXPORT: &str = r#"{"rkv_export":1,"hidden":["items"],
        "columns":{"copy":[{"name":"memo","type":"string","nullable":false,"required":true}]},
        "tables":{"copy":{"version":1,"stored":"items2","stored_fields":{"memo":"note"}}}}"#;

    fn service(name: &str, stored: &str, field: &str) -> Schema {
        let table = json!({"row": {}, "key": [], "version": 1, "indexes": {}, "stored": stored});
        let columns =
            json!([{"name": field, "type": "string", "nullable": false, "required": true}]);
        let schema = json!({
            "tables": {name: table}, "columns": {name: columns},
        });
        schema_with(schema)
    }

    #[track_caller]
    fn assert_renamed(schema: &Schema, new_name: &str) {
        let header = Header::parse(EXPORT, &[]).unwrap();
        let renamed = header.renamed_fields(schema, "copy", "copy");
        assert_eq!(renamed, [("memo", new_name)]);
    }

    #[test]
    fn exported_tables_and_fields_are_matched_by_their_stored_names() {
        let header = Header::parse(EXPORT, &[]).unwrap();
        for (schema, targets, renamed) in [
            (service("items", "items2", "note"), [Some("items"), None], 1),
            (service("copy", "copy", "memo"), [Some("copy"), None], 0),
            (service("old", "items", "memo"), [None, Some("old")], 0),
        ] {
            assert_eq!(
                ["copy", "items"].map(|table| header.target(&schema, table)),
                targets
            );
            let fields = targets[0].map(|target| header.renamed_fields(&schema, "copy", target));
            assert_eq!(fields.unwrap_or_default().len(), renamed);
        }
    }

    #[test]
    fn an_exported_field_maps_to_its_renamed_field_not_to_a_new_field_with_its_old_name() {
        let mut schema = service("copy", "items2", "memo");
        let columns = schema.columns.get_mut("copy").unwrap();
        let mut title = columns[0].clone();
        title.name = "title".to_owned();
        columns.push(title);
        let renamed = &mut schema.tables.get_mut("copy").unwrap().stored_fields;
        renamed.insert("title".to_owned(), "note".to_owned());
        assert_renamed(&schema, "title");
    }

    #[test]
    fn an_exported_field_that_was_since_removed_is_imported_under_its_stored_name() {
        let mut schema = service("copy", "items2", "memo");
        schema.hidden_fields = [("copy".to_owned(), vec!["note".to_owned()])].into();
        assert_renamed(&schema, "note");
    }

    #[test]
    fn an_exported_table_that_was_since_removed_does_not_map_to_a_new_table_of_that_name() {
        let mut schema = service("copy", "copy", "memo");
        schema.unused_tables = vec!["items2".to_owned()];
        let header = Header::parse(EXPORT, &[]).unwrap();
        assert_eq!(header.target(&schema, "copy"), None);
    }

    #[test]
    fn rows_of_an_older_table_version_are_imported_with_their_stored_field_names() {
        let mut schema = service("copy", "items2", "memo");
        schema.tables.get_mut("copy").unwrap().version = 2;
        assert_renamed(&schema, "note");
    }

    #[test]
    fn the_ignore_flag_refuses_a_table_that_is_not_in_the_export() {
        for (name, is_known) in [
            ("copy.memo", true),
            ("items", true),
            ("item", false),
            ("memo", false),
        ] {
            assert_eq!(
                Header::parse(EXPORT, &[name.to_owned()]).is_ok(),
                is_known,
                "{name}"
            );
        }
    }
}
