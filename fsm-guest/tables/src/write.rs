//! Writes rows and updates their indexes, without Rust types.

use std::collections::BTreeSet;

use rkv_tuple::{Element, skip};

use crate::definition::{IndexInfo, Layout, Row, TableInfo};
use crate::failure::{DUPLICATE, TOO_LONG};
use crate::key::{entry, has_null, path_of, shown, span_of, within};
use crate::layout::{Place, json};
use crate::outbox::Change;
use crate::row::{self, Object};
use crate::text::malformed;
use crate::{Db, Result, Tx, refuse, timers};

const MAX_KEY_BYTES: usize = 4 << 10;

/// The index values of a row. Empty for a row that does not exist.
type Values<'a> = &'a [Option<Vec<u8>>];

impl Db<'_> {
    /// The row with a packed key, with the members of the JSON object `fields` in place of its own, for [`Tx::store`].
    ///
    /// # Errors
    ///
    /// [`NOT_FOUND`](crate::failure::NOT_FOUND). [`MALFORMED`](crate::failure::MALFORMED) if the result is not a row, or has
    /// another key.
    pub fn patched(&self, table: &TableInfo, key: &[u8], fields: &[u8]) -> Result<Row> {
        let layout = table.layout;
        let Some(old) = self.get_json(table, key) else {
            return row::missing(layout, key);
        };
        let old = row::expect(layout, key, table.rows.read(&old));
        let patch = || {
            let mut all = row::object(&old.json)?;
            all.extend(row::object(fields)?);
            let new = table
                .rows
                .read_strictly(&String::from_utf8_lossy(&json(&all)))?;
            match new.key == key {
                true => Ok(new),
                false => Err("it changes the key: delete the row, and insert another".to_owned()),
            }
        };
        patch().map_err(|reason: String| malformed(format!("a patch of {}: {reason}", layout.name)))
    }

    /// Fails unless the row with `key` can have an entry with `values` in the index with this id.
    pub(crate) fn check_entry(
        &self,
        (layout, index, id): (&Layout, &IndexInfo, u32),
        values: &[u8],
        key: &[u8],
    ) -> Result<()> {
        check_length(layout, index.name, values.len() + key.len())?;
        if !index.unique || has_null(values) {
            return Ok(());
        }
        let same = self
            .map()
            .page(&span_of(&within(id, values)), false, 2, u32::MAX);
        if same
            .pairs
            .iter()
            .all(|(it, _)| skip(it, 1 + index.fields.len()) == key)
        {
            return Ok(());
        }
        let (table, index, values) = (layout.name, index.name, shown(values));
        refuse(
            DUPLICATE,
            format!("another row of {table} has the {index} {values}"),
        )
    }
}

impl Tx<'_> {
    /// Adds a row, or with `replaces` also replaces the row with its key. `row` must be the result of
    /// [`RowType::read`](crate::untyped::RowType::read).
    ///
    /// # Errors
    ///
    /// [`DUPLICATE`], [`TOO_LONG`], and [`BUILDING`](crate::failure::BUILDING) while a unique index is rebuilt.
    pub fn store(&mut self, table: &TableInfo, row: &Row, replaces: bool) -> Result<()> {
        let (layout, place) = (table.layout, self.place(table));
        let needs_old = !replaces || !layout.indexes.is_empty() || !place.kept.is_empty();
        let old = needs_old.then(|| self.stored(table, &row.key)).flatten();
        if !replaces && old.is_some() {
            return refuse(DUPLICATE, self.duplicate(layout, &row.key));
        }
        let before = self.entries_of(table, &row.key, old.as_deref());
        // A partial index cannot prove that a value is unique.
        for (index, _, new) in moves(table, &before, &row.values) {
            if index.unique && new.is_some_and(|values| !has_null(values)) {
                self.complete_index(table, index)?;
            }
        }
        self.replace(
            (table, place),
            row,
            &before,
            &row::kept(layout, &place.kept, old.as_deref()),
        )
    }

    /// Deletes the row with a packed key, if there is one.
    pub fn remove(&mut self, table: &TableInfo, key: &[u8]) {
        if let Some(old) = self.stored(table, key) {
            let before = self.entries_of(table, key, Some(&old));
            self.erase(table, key, &before);
        }
    }

    /// Writes a row whose index entries had the values `before`. Checks all indexes first, so that an error changes
    /// nothing. If a unique index is still being built, a duplicate may only be found by its job.
    pub(crate) fn replace(
        &mut self,
        (table, place): (&TableInfo, &Place),
        row: &Row,
        before: Values<'_>,
        kept: &Object<'_>,
    ) -> Result<()> {
        let (layout, key) = (table.layout, &row.key);
        check_length(layout, "the key", key.len())?;
        self.check_feeds(layout, row)?;
        for (index, _, new) in moves(table, before, &row.values) {
            let Some(values) = new else { continue };

            self.check_entry((layout, index, self.index_id(table, index)), values, key)?;
        }
        self.move_entries(table, key, before, &row.values);
        self.note_change(layout, key, Some(&row.json));
        self.write(
            within(place.id, key),
            Some(&row::to_stored(layout, &row.json, kept)),
        );
        self.note_message(table, key, [before, &row.values]);
        Ok(())
    }

    /// Deletes a row whose index entries have the values `before`.
    pub(crate) fn erase(&mut self, table: &TableInfo, key: &[u8], before: Values<'_>) {
        self.move_entries(table, key, before, &[]);
        self.note_change(table.layout, key, None);
        self.write(within(self.place(table).id, key), None);
        self.note_message(table, key, [before, &[]]);
    }

    pub(crate) fn add_entry(&mut self, index: &IndexInfo, id: u32, values: &[u8], key: &[u8]) {
        let entry = entry(id, values, key);
        if index.timer {
            timers::arm(self, id, &entry);
        }
        self.write(entry, Some(&[]));
    }

    pub(crate) fn entries_of(
        &self,
        table: &TableInfo,
        key: &[u8],
        stored: Option<&[u8]>,
    ) -> Vec<Option<Vec<u8>>> {
        let Some(stored) = stored.filter(|_| !table.layout.indexes.is_empty()) else {
            return Vec::new();
        };
        row::expect(table.layout, key, row::indexed(table, self.catalog, stored)).values
    }

    fn move_entries(
        &mut self,
        table: &TableInfo,
        key: &[u8],
        before: Values<'_>,
        after: Values<'_>,
    ) {
        for (index, old, new) in moves(table, before, after) {
            let id = self.index_id(table, index);
            if let Some(old) = old.map(|values| entry(id, values, key)) {
                if index.timer {
                    timers::cancel_retry(self, &old);
                }
                self.write(old, None);
            }
            if let Some(values) = new {
                self.add_entry(index, id, values, key);
            }
            if index.timer {
                timers::note_move(self, (table, index, key), [old, new]);
            }
        }
    }

    fn duplicate(&self, layout: &Layout, key: &[u8]) -> String {
        let first = rkv_tuple::elements(key)
            .next()
            .as_ref()
            .and_then(Element::as_u64);
        let advice = match first.is_some() && first == self.last_id {
            true => ". If `next_id` is behind the rows, raise it with `rkv machine counter`",
            false => "",
        };
        format!("{} already has the row {}{advice}", layout.name, shown(key))
    }

    fn note_change(&mut self, layout: &Layout, key: &[u8], row: Option<&[u8]>) {
        if !layout.emits_changes && self.declared_feeds(layout).next().is_none() {
            return;
        }
        let array = rkv_tuple::to_json(key);
        let change = Change {
            table: layout.name,
            key: serde_json::from_str(&array).ok(),
            row: row.and_then(|row| serde_json::from_slice(row).ok()),
        };
        self.feed(layout, key, &change);
        if layout.emits_changes {
            self.emit_json(
                path_of(layout.name, key),
                &Change {
                    table: "",
                    ..change
                },
            );
        }
    }
}

/// The entries of a row that change, each with its index, its old tuple and its new tuple.
fn moves<'a>(
    table: &'a TableInfo,
    before: Values<'a>,
    after: Values<'a>,
) -> impl Iterator<Item = (&'a IndexInfo, Option<&'a [u8]>, Option<&'a [u8]>)> {
    table
        .layout
        .indexes
        .iter()
        .enumerate()
        .flat_map(move |(at, index)| {
            let [old, new] = [before, after].map(|it| it.get(at).and_then(Option::as_deref));
            let (mut whole, mut items) = ((old != new).then_some((index, old, new)), Vec::new());
            if whole
                .take_if(|_| table.rows.index_options(at).has_list)
                .is_some()
            {
                let [old, new] = [old, new].map(|it| BTreeSet::from_iter(table.tuples(at, it)));
                items.extend(old.difference(&new).map(|it| (index, Some(*it), None)));
                items.extend(new.difference(&old).map(|it| (index, None, Some(*it))));
            }
            whole.into_iter().chain(items)
        })
}

pub(crate) fn check_length(layout: &Layout, what: &str, bytes: usize) -> Result<()> {
    if bytes <= MAX_KEY_BYTES {
        return Ok(());
    }
    let table = layout.name;
    let message =
        format!("{what} of a row of {table} takes {bytes} bytes, more than {MAX_KEY_BYTES}");
    refuse(TOO_LONG, message)
}
