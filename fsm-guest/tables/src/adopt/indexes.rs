//! Adds, removes and checks the indexes of a table.

use rkv_tuple::{numbered, skip};

use super::{AT_ONCE, Adoption};
use crate::columns::{Stored, StoredIndex};
use crate::definition::{IndexInfo, Layout, TableInfo};
use crate::jobs::not_unique;
use crate::key::{has_null, span_of};
use crate::shape::Fields;

/// Ends the fields of a stored index whose entries may have nulls. Earlier releases leave such rows out of an index. The
/// marker makes a module of either kind rebuild an index that the other kind has written.
const WITH_NULLS: &str = "$null";

/// Likewise for an index that also has the rows whose first field is null.
const FROM_NULL: &str = "$first_null";

fn stored_fields(table: &TableInfo, at: usize, fields: &Fields) -> Vec<String> {
    let mut names = table.layout.stored_names(table.layout.indexes[at].fields);
    let is_optional = |name: &String| fields.get(name).is_some_and(|it| it.shape.has_null());
    if names.iter().skip(1).any(is_optional) {
        names.push(WITH_NULLS.to_owned());
    }
    if table.rows.index_options(at).nulls {
        names.push(FROM_NULL.to_owned());
    }
    names
}

impl Adoption<'_> {
    /// Removes each stored index that the module no longer declares, or whose entries it might derive differently.
    /// `renamed` has the fields whose variants get former names back, which `stored` no longer shows.
    pub(super) fn remove_indexes(
        &mut self,
        table: &TableInfo,
        fields: &Fields,
        renamed: &[String],
        stored: &mut Stored,
    ) {
        let layout = table.layout;
        let packs_alike =
            |name: &String| !renamed.contains(name) && stored.packs_alike(layout, name, fields);
        let is_kept = |(name, old): &(&String, &StoredIndex)| {
            layout.indexes.iter().enumerate().any(|(at, new)| {
                new.stored == *name
                    && stored_fields(table, at, fields) == old.fields
                    && layout.stored_names(new.fields).iter().all(packs_alike)
            })
        };
        let gone = stored.indexes.iter().filter(|index| !is_kept(index));
        for index in gone.map(|it| it.0.clone()).collect::<Vec<_>>() {
            stored.indexes.remove(&index);
            self.changes
                .push(format!("the index {}.{index} is deleted", layout.name));
            if let Some(id) = self.place(layout).indexes.remove(&index) {
                self.catalog.discard(layout.stored, Some(&index), id);
            }
        }
    }

    pub(super) fn take_index(
        &mut self,
        (table, at): (&TableInfo, usize),
        fields: &Fields,
        stored: &mut Stored,
        is_empty: bool,
    ) {
        let (layout, index) = (table.layout, &table.layout.indexes[at]);
        let new = StoredIndex {
            fields: stored_fields(table, at, fields),
            unique: index.unique,
        };
        match stored.indexes.insert(index.stored.to_owned(), new) {
            Some(_) => {}
            None if is_empty => {
                let id = self.catalog.new_id();
                self.place(layout)
                    .indexes
                    .insert(index.stored.to_owned(), id);
            }
            None => {
                self.changes
                    .push(format!("new index {}.{}", layout.name, index.name));
                self.catalog.rebuild(layout.stored, index.stored);
                if index.unique && self.rows(layout.stored, AT_ONCE + 1) > AT_ONCE {
                    self.warnings.push(format!(
                        "writes of new values to the unique index {}.{} are refused until it is built",
                        layout.name, index.name
                    ));
                }
            }
        }
    }

    /// Refuses the module if an index that becomes unique has duplicates.
    pub(super) fn expect_unique(&mut self, layout: &Layout, before: &Stored) {
        for index in layout.indexes.iter().filter(|index| index.unique) {
            let fields = layout.stored_names(index.fields);
            let is_same = |old: &StoredIndex| {
                old.fields
                    .iter()
                    .filter(|field| ![WITH_NULLS, FROM_NULL].contains(&field.as_str()))
                    .eq(&fields)
            };
            if !before
                .indexes
                .get(index.stored)
                .is_some_and(|old| old.unique && is_same(old))
            {
                self.changes
                    .push(format!("{}.{} is unique", layout.name, index.name));
                if self.complete(layout, index) {
                    self.refuse_duplicates(layout, index);
                }
            }
        }
    }

    /// Finishes building an index, because a partial index cannot show that there are no duplicates. Returns false if
    /// the module is refused.
    fn complete(&mut self, layout: &Layout, index: &IndexInfo) -> bool {
        if !self.catalog.is_building(self.index_id(layout, index)) {
            return true;
        }
        if self.rows(layout.stored, AT_ONCE + 1) > AT_ONCE {
            self.reasons.push(format!(
                "{}.{} cannot be unique: the table has more than {AT_ONCE} rows, so ship it as an {} first, and \
                 wait until that is built",
                layout.name, index.name, self.definition.language.index()
            ));
            return false;
        }
        let table_id = self.place(layout).id;
        // The conversion may give the index another id.
        self.finish_job(table_id) && self.finish_job(self.index_id(layout, index))
    }

    fn index_id(&self, layout: &Layout, index: &IndexInfo) -> u32 {
        self.catalog.tables[layout.stored].indexes[index.stored]
    }

    fn refuse_duplicates(&mut self, layout: &Layout, index: &IndexInfo) {
        let (id, mut last) = (self.index_id(layout, index), Vec::new());
        for (mut entry, _) in self.map.scan(span_of(&numbered(id))) {
            entry.truncate(entry.len() - skip(&entry, 1 + index.fields.len()).len());
            if entry == last && !has_null(&entry) {
                return self
                    .reasons
                    .push(not_unique(layout, index, skip(&entry, 1)));
            }
            last = entry;
        }
    }
}
