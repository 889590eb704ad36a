//! Writes the data of a service as lines of JSON. Equal data gives equal lines, whatever the history of the service.
//!
//! ```text
//! {"rkv_export":1,"tables":{…},"types":{…},"columns":{…}}   the schema
//! {"table":"bookings","row":{…}}                            by the name of the table, then by key
//! {"counter":"bookings","last":7}                           null is the counter of the whole service
//! {"end":true}                                              shows that the file is complete
//! ```
//!
//! The header also has `hidden` if the active module does not use a table that has rows or a counter. Each row of such a
//! table has its version. `unfinished_import` is true if an import has begun and not ended.

use std::collections::BTreeMap;
use std::io::{self, Write};

use rkv_tuple::{numbered, skip};
use serde::Serialize;
use serde_json::json;

use crate::rows::{self, Row};
use crate::service::get;
use crate::{Error, Pairs, Service, parse};

/// The tuple `(0, "id")`, which is followed by the id of the table for a table's own counter.
const COUNTER_KEY: &[u8] = b"\x14\x02id\0";

pub(crate) fn counter_key(table: u32) -> Vec<u8> {
    [COUNTER_KEY, &numbered(table)].concat()
}

fn write_line(out: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *out, value)?;
    out.write_all(b"\n")
}

impl<P: Pairs> Service<P> {
    /// Fails unless the service has this table.
    ///
    /// # Errors
    /// The names of its tables.
    pub fn expect_table(&self, name: &str) -> Result<(), Error> {
        self.table(name).map(drop)
    }

    /// Writes one table with its counter, and the counter of the service. Without `only`, writes all tables, including the
    /// tables that the active module does not use.
    ///
    /// # Errors
    /// If the pairs cannot be read, or `out` fails.
    pub fn export(&self, only: Option<&str>, out: &mut impl Write) -> Result<(), Error> {
        #[derive(Serialize)]
        struct Header<'a, Tables, Types, Columns> {
            rkv_export: u32,
            tables: Tables,
            #[serde(skip_serializing_if = "Vec::is_empty")]
            hidden: Vec<&'a str>,
            #[serde(skip_serializing_if = "std::ops::Not::not")]
            unfinished_import: bool,
            types: Types,
            columns: Columns,
        }
        let names = only.map_or_else(|| self.schema.table_names().collect(), |name| vec![name]);
        let tables = names.into_iter().map(|name| self.table(name));
        let tables = tables.collect::<Result<Vec<_>, _>>()?;
        let unused = || self.catalog.unused(&self.schema).filter(|_| only.is_none());
        let mut hidden = Vec::new();
        for name in unused() {
            let id = self.catalog.tables[name].id;
            let mut has_data = get(&self.pairs, &counter_key(id))?.is_some();
            self.scan_all(id, &mut |_, _| {
                has_data = true;
                false
            })?;
            hidden.extend(has_data.then_some(name));
        }
        let header = Header {
            rkv_export: 1,
            tables: tables
                .iter()
                .map(|table| (table.name, table.table))
                .collect::<BTreeMap<_, _>>(),
            hidden,
            unfinished_import: self.catalog.import.is_some(),
            types: &self.schema.types,
            columns: tables
                .iter()
                .map(|table| (table.name, &table.columns))
                .collect::<BTreeMap<_, _>>(),
        };
        write_line(out, &header)?;
        for rows in &tables {
            self.write_table(rows.name, rows.place.id, out, |key, stored| {
                rows.present(key, stored)
            })?;
        }
        for name in unused() {
            self.write_table(name, self.catalog.tables[name].id, out, |_, stored| {
                rows::with_version(stored)
            })?;
        }
        self.write_counter(None, COUNTER_KEY, out)?;
        write_line(out, &json!({ "end": true }))?;
        Ok(out.flush()?)
    }

    fn write_table(
        &self,
        table: &str,
        id: u32,
        out: &mut impl Write,
        present: impl Fn(&[u8], &[u8]) -> Row,
    ) -> Result<(), Error> {
        #[derive(Serialize)]
        struct Line<'a> {
            table: &'a str,
            row: Row,
        }
        let mut written = Ok(());
        self.scan_all(id, &mut |key, stored| {
            let row = present(skip(key, 1), stored);
            // A module in another language may write line breaks between the parts of a value.
            written = serde_json::to_string(&Line { table, row })
                .map_err(io::Error::from)
                .and_then(|line| writeln!(out, "{}", line.replace(['\n', '\r'], " ")));
            written.is_ok()
        })?;
        written?;
        self.write_counter(Some(table), &counter_key(id), out)
    }

    fn write_counter(
        &self,
        table: Option<&str>,
        key: &[u8],
        out: &mut impl Write,
    ) -> Result<(), Error> {
        let Some(value) = get(&self.pairs, key)? else {
            return Ok(());
        };
        let last: u64 = parse("a counter", &value)?;
        Ok(write_line(out, &json!({ "counter": table, "last": last }))?)
    }
}
