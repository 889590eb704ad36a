//! The stored data of a service at one moment.

use std::io;

use rkv_map::{Span, View};
use rkv_tuple::{end_of, numbered};

use crate::rows::Rows;
use crate::{Broken, CATALOG_KEY, Catalog, Error, SCHEMA_KEY, Schema, listed};

/// Takes a key and its value. Returns false to end the scan.
pub type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> bool;

/// The pairs of a stored machine, which do not change while they are read.
pub trait Pairs {
    /// Visits the pairs from `start` to before `end`, in ascending order.
    ///
    /// # Errors
    /// If the pairs cannot be read.
    fn scan(&self, start: &[u8], end: &[u8], visit: Visit<'_>) -> io::Result<()>;
}

impl Pairs for View {
    fn scan(&self, start: &[u8], end: &[u8], visit: Visit<'_>) -> io::Result<()> {
        let span = Span {
            start,
            end: Some(end),
            backwards: false,
        };
        View::scan(self, span, visit).map_err(io::Error::other)
    }
}

/// The schema, the catalog and the pairs of a service.
#[derive(Debug)]
pub struct Service<P> {
    pub(crate) schema: Schema,
    pub(crate) catalog: Catalog,
    pub(crate) pairs: P,
}

/// The value of a key.
///
/// # Errors
/// If the pairs cannot be read.
pub fn get(pairs: &impl Pairs, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let mut found = None;
    pairs.scan(key, &[key, &[0]].concat(), &mut |_, value| {
        found = Some(value.to_vec());
        false
    })?;
    Ok(found)
}

impl<P: Pairs> Service<P> {
    /// Reads the schema and the catalog.
    ///
    /// # Errors
    /// If they are missing or malformed.
    pub fn open(pairs: P) -> Result<Self, Error> {
        Ok(Self {
            schema: Schema::parse(get(&pairs, SCHEMA_KEY)?.as_deref())?,
            catalog: Catalog::parse(get(&pairs, CATALOG_KEY)?.as_deref())?,
            pairs,
        })
    }

    /// The name of the table whose rows are stored under this name.
    pub(crate) fn declared_name(&self, stored: &str) -> Option<&str> {
        let mut tables = self.schema.tables.iter();
        let found = tables.find(|(name, table)| table.stored(name) == stored);
        found.map(|(name, _)| name.as_str())
    }

    pub(crate) fn table(&self, name: &str) -> Result<Rows<'_>, Error> {
        let (name, table) =
            self.schema
                .tables
                .get_key_value(name)
                .ok_or_else(|| Error::NoTable {
                    name: name.to_owned(),
                    tables: listed(self.schema.table_names()),
                })?;
        let place = self.catalog.tables.get(table.stored(name));
        let place = place.ok_or_else(|| Broken(format!("its catalog lacks the table {name}")))?;
        let columns = self.schema.columns_of(table);
        Ok(Rows {
            name,
            table,
            place,
            columns,
        })
    }

    /// Packs the whole key of a row. `text` is a JSON array, or the plain text of a key with one field.
    ///
    /// # Errors
    /// If there is no such table, or the key does not fit the table.
    pub fn key(&self, table: &str, text: &str) -> Result<Vec<u8>, Error> {
        let rows = self.table(table)?;
        let fields = &rows.table.key;
        let key = rows.pack("key", fields, text)?;
        if rkv_tuple::elements(&key).count() == fields.len() {
            Ok(key)
        } else {
            Err(rows.bad_key("key", fields, "there are too few parts"))
        }
    }

    /// A key of the map for people: its table or index, and its values as JSON.
    pub fn describe_key(&self, key: &[u8]) -> String {
        let id = rkv_tuple::elements(key)
            .next()
            .and_then(|first| u32::try_from(first.as_u64()?).ok());
        let name = self.catalog.tables.iter().find_map(|(stored, place)| {
            let table = self.declared_name(stored).unwrap_or(stored);
            let index = place
                .indexes
                .iter()
                .find(|(_, of_index)| Some(**of_index) == id);
            index
                .map(|(index, _)| format!("{table}.{index}"))
                .or_else(|| (Some(place.id) == id).then(|| table.to_owned()))
        });
        format!(
            "{} {}",
            name.as_deref().unwrap_or("(library)"),
            rkv_tuple::to_json(rkv_tuple::skip(key, 1))
        )
    }

    /// Visits all pairs of the table or index with this id.
    pub(crate) fn scan_all(&self, id: u32, visit: Visit<'_>) -> io::Result<()> {
        self.pairs
            .scan(&numbered(id), &end_of(&numbered(id)), visit)
    }
}
