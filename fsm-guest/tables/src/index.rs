//! The entries that a row has in an index: one at most, or one for each item of a list.

use std::collections::BTreeSet;

use rkv_tuple::{pack_null, skip};

use crate::definition::{IndexOptions, TableInfo};

impl IndexOptions {
    /// The [values](crate::untyped::Row::values) of a row. `fields` has the packed values of each field: none for null and for
    /// an empty list. At most one field may have several.
    #[must_use]
    pub fn values(self, fields: &[BTreeSet<Vec<u8>>]) -> Option<Vec<u8>> {
        if fields.first()?.is_empty() && !self.nulls {
            return None;
        }
        let mut items: Vec<_> = fields.iter().map(|field| field.iter().cycle()).collect();
        let mut values = Vec::new();
        for _ in 0..fields.iter().map(BTreeSet::len).max()?.max(1) {
            for item in items.iter_mut().map(Iterator::next) {
                match item {
                    Some(item) => values.extend_from_slice(item),
                    None => pack_null(&mut values),
                }
            }
        }
        Some(values)
    }
}

impl TableInfo {
    /// Splits the values of a row in the index at position `at` into the tuples of its entries.
    pub(crate) fn tuples<'a>(
        &self,
        at: usize,
        values: Option<&'a [u8]>,
    ) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let has_list = self.rows.index_options(at).has_list;
        let (fields, mut rest) = (
            self.layout.indexes[at].fields.len(),
            values.unwrap_or_default(),
        );
        std::iter::from_fn(move || {
            let later = if has_list {
                skip(rest, fields).len()
            } else {
                0
            };
            let tuple = rest.split_off(..rest.len() - later)?;
            (!tuple.is_empty()).then_some(tuple)
        })
    }

    /// The entries of a row with these values, each as the position of its index and its tuple.
    pub(crate) fn entries<'a>(
        &'a self,
        values: &'a [Option<Vec<u8>>],
    ) -> impl Iterator<Item = (usize, &'a [u8])> {
        let of_index = |(at, values): (usize, &'a Option<Vec<u8>>)| {
            self.tuples(at, values.as_deref())
                .map(move |tuple| (at, tuple))
        };
        values.iter().enumerate().flat_map(of_index)
    }
}
