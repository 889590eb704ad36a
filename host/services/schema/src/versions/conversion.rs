//! Finds the fields that a conversion leaves as they are, by comparing the first rows before and after it.

use std::io;

use rkv_map::View;
use rkv_tuple::skip;

use crate::rows::{Row, Rows, VERSION};
use crate::{Service, get};

const MAX_ROWS: usize = 100;
const MAX_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct Conversion {
    /// The fields that have the same name and the same values in both versions.
    pub(super) kept: Vec<String>,
    pub(super) warnings: Vec<String>,
}

type Side<'a> = (&'a Service<View>, &'a Rows<'a>);

impl Conversion {
    pub(super) fn of((old, before): Side<'_>, (new, after): Side<'_>) -> io::Result<Self> {
        let (mut first, mut bytes) = (Vec::new(), 0);
        old.scan_all(before.place.id, &mut |key, stored| {
            first.push((key.to_vec(), before.present(skip(key, 1), stored)));
            bytes += stored.len();
            first.len() < MAX_ROWS && bytes < MAX_BYTES
        })?;
        let mut samples: Vec<(String, Row, Row)> = Vec::new();
        for (key, row) in first {
            let converted = get(&new.pairs, &key)?.map(|row| after.present(skip(&key, 1), &row));
            // A large table is converted only after the activation.
            if let Some(converted) = converted.filter(|row| !row.contains_key(VERSION)) {
                samples.push((rkv_tuple::to_json(skip(&key, 1)), row, converted));
            }
        }
        let (table, mut kept, mut warnings) = (after.name, Vec::new(), Vec::new());
        if samples.is_empty() {
            warnings.push(format!(
                "only the keys of {table} were compared, because no row is converted yet"
            ));
            return Ok(Self { kept, warnings });
        }
        for name in after.columns.iter().map(|column| column.name) {
            let mut values = (samples.iter())
                .map(|(key, old, new)| (key, before.field(old, name), after.field(new, name)));
            match values.find(|(_, old, new)| old != new) {
                None if before.column(name).is_some() => kept.push(name.to_owned()),
                None => {}
                Some((key, old, new)) => warnings.push(format!(
                    "{table}.{name} was not compared, because the conversion changes it: {old:.60} becomes {new:.60} in the row {key:.60}"
                )),
            }
        }
        Ok(Self { kept, warnings })
    }
}
