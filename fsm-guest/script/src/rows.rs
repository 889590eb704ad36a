//! The rows of a table whose type is declared in TypeScript.

use std::collections::BTreeSet;

use rkv_tables::schemars::{Schema, SchemaGenerator};
use rkv_tables::untyped::{IndexInfo, IndexOptions, Layout, Row, RowType};
use rkv_tables::{Result, Tx};

use crate::data::{Data, Fault};
use crate::engine::{self, values};
use crate::lend::Access;
use crate::types::{Origin, Type};

#[derive(Debug)]
pub(crate) struct Rows {
    pub(crate) layout: &'static Layout,
    pub(crate) row: &'static Type,
    /// The row of the previous version, and the callback that converts it.
    pub(crate) former: Option<(&'static Type, u32)>,
    /// The callback of each index that is a timer.
    pub(crate) timers: Vec<Option<u32>>,
    /// For each index.
    pub(crate) options: Vec<IndexOptions>,
}

/// Packs each of the values that a field has for an index.
fn pack_each(field: &Data) -> BTreeSet<Vec<u8>> {
    let values = match field {
        Data::Null => &[][..],
        Data::List(items) => items,
        one => std::slice::from_ref(one),
    };
    let packed = |value: &Data| {
        let mut tuple = Vec::new();
        value.pack(&mut tuple);
        tuple
    };
    values.iter().map(packed).collect()
}

impl Rows {
    pub(crate) fn decode(&self, json: &[u8]) -> Result<Data, Fault> {
        self.row.read(json, Origin::Stored)
    }

    /// Encodes a row that its type has accepted.
    pub(crate) fn encode(&self, row: &Data) -> Row {
        let packed = |fields: &[&str]| {
            let mut tuple = Vec::with_capacity(32);
            fields.iter().for_each(|it| row.get(it).pack(&mut tuple));
            tuple
        };
        let of_index = |(index, options): (&IndexInfo, &IndexOptions)| match *options
            == IndexOptions::default()
        {
            true => (*row.get(index.fields[0]) != Data::Null).then(|| packed(index.fields)),
            false => options.values(&Vec::from_iter(
                index.fields.iter().map(|field| pack_each(row.get(field))),
            )),
        };
        Row {
            json: row.json(),
            key: packed(self.layout.key),
            values: self
                .layout
                .indexes
                .iter()
                .zip(&self.options)
                .map(of_index)
                .collect(),
        }
    }

    /// Packs a value for a field of the key or of an index.
    pub(crate) fn pack(&self, field: &str, value: Data, tuple: &mut Vec<u8>) -> Result<(), Fault> {
        let own = self
            .row
            .fields()
            .iter()
            .find(|it| it.0 == field)
            .expect("the declaration was checked");
        let value = match (value, own.1.item()) {
            (Data::Null, item) if item.is_some() || own.1.is_optional() => Ok(Data::Null),
            (value, item) => item.unwrap_or(own.1).accept(value, Origin::Input),
        };
        value
            .map_err(|error| error.within(field).within(self.layout.name))?
            .pack(tuple);
        Ok(())
    }
}

impl RowType for Rows {
    fn describe(&self, generator: &mut SchemaGenerator) -> Schema {
        self.row.describe(generator)
    }

    fn describe_former(&self, generator: &mut SchemaGenerator) -> Option<Schema> {
        self.former.map(|it| it.0.describe(generator))
    }

    fn read(&self, json: &[u8]) -> Result<Row, String> {
        Ok(self.encode(&self.decode(json)?))
    }

    fn read_strictly(&self, json: &str) -> Result<Row, String> {
        Ok(self.encode(&self.row.read(json.as_bytes(), Origin::Input)?))
    }

    fn convert(&self, json: &[u8]) -> Result<Vec<u8>, String> {
        let (former, callback) = self
            .former
            .ok_or("the module has no `from` for the previous version")?;
        let old = former.read(json, Origin::Stored)?;
        let name = format_args!("the conversion of {}", self.layout.name);
        let new = engine::call((callback, name), Access::None, &old, |new| {
            Ok(self.row.accept(values().to_data(new)?, Origin::Converted)?)
        });
        new.map(|row| row.json()).map_err(|error| error.message)
    }

    fn check_former(&self, json: &str) -> Result<(), String> {
        let checked = self
            .former
            .map(|it| it.0.read(json.as_bytes(), Origin::Input));
        Ok(checked.transpose().map(drop)?)
    }

    fn fire(&self, tx: &mut Tx<'_>, index: usize, json: &[u8]) -> Result<()> {
        let (table, timer) = (self.layout.name, self.layout.indexes[index].name);
        let callback = self.timers[index].expect("the index is a timer");
        let row = self.decode(json).expect("the row was just written");
        engine::seed(
            tx.context().seed,
            &[table.as_bytes(), timer.as_bytes(), json],
        );
        let name = format_args!("the timer {table}.{timer}");
        engine::call((callback, name), Access::Write(tx), &row, |_| {
            Ok(Data::Null)
        })
        .map(drop)
    }

    fn index_options(&self, index: usize) -> IndexOptions {
        self.options[index]
    }
}
