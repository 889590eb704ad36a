//! The fields of JSON rows that `--ignore` leaves out.

use std::collections::BTreeMap;

use anyhow::bail;
use rkv_client::tables::Column;

type Columns = BTreeMap<String, Vec<Column>>;

struct Ignored {
    table: String,
    field: String,
    /// Whether the table declares the field, or a row had it.
    is_known: bool,
}

#[derive(Default)]
pub(super) struct IgnoredFields(Vec<Ignored>);

impl IgnoredFields {
    /// For an export, where a field is named `TABLE.FIELD`. `is_read` tells whether the rows of a table are imported.
    pub(super) fn of_export(
        names: &[String],
        columns: &Columns,
        is_read: impl Fn(&str) -> bool,
    ) -> Self {
        let fields = names.iter().filter_map(|name| name.split_once('.'));
        Self::new(fields.filter(|(table, _)| is_read(table)), columns)
    }

    /// For the rows of one table, where the name of the table is optional.
    pub(super) fn of_table(names: &[String], columns: &Columns, table: &str) -> Self {
        let prefix = format!("{table}.");
        let fields = names
            .iter()
            .map(|name| name.strip_prefix(&prefix).unwrap_or(name));
        Self::new(fields.map(|field| (table, field)), columns)
    }

    fn new<'a>(fields: impl Iterator<Item = (&'a str, &'a str)>, columns: &Columns) -> Self {
        let ignored = |(table, field): (&str, &str)| Ignored {
            table: table.to_owned(),
            field: field.to_owned(),
            is_known: columns
                .get(table)
                .into_iter()
                .flatten()
                .any(|column| column.name == field),
        };
        Self(fields.map(ignored).collect())
    }

    /// Notes that a row has this field, and returns whether the field is left out.
    pub(super) fn take(&mut self, table: &str, field: &str) -> bool {
        let mut is_ignored = false;
        for ignored in &mut self.0 {
            if ignored.table == table && ignored.field == field {
                (ignored.is_known, is_ignored) = (true, true);
            }
        }
        is_ignored
    }

    /// Call this after the last row. With a typo, the field that the user meant would be imported.
    pub(super) fn expect_all_known(&self) -> anyhow::Result<()> {
        match self.0.iter().find(|ignored| !ignored.is_known) {
            Some(Ignored { table, field, .. }) => {
                bail!("--ignore: no row of {table} has a field `{field}`")
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_ignore_flag_refuses_a_field_that_is_neither_declared_nor_in_any_row() {
        let column = json!({"name": "memo", "type": "string", "nullable": true, "required": false});
        let columns = serde_json::from_value(json!({"items": [column]})).unwrap();
        let names = ["items.memo", "items.hidden", "skipped.any"].map(str::to_owned);
        for mut ignored in [
            IgnoredFields::of_export(&names, &columns, |table| table == "items"),
            IgnoredFields::of_table(
                &["memo", "items.hidden"].map(str::to_owned),
                &columns,
                "items",
            ),
        ] {
            assert!(!ignored.take("items", "id") && !ignored.take("other", "hidden"));
            let error = ignored.expect_all_known().unwrap_err().to_string();
            assert_eq!(error, "--ignore: no row of items has a field `hidden`");
            assert!(ignored.take("items", "hidden"));
            ignored.expect_all_known().unwrap();
        }
    }
}
