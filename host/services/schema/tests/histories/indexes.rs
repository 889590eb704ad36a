//! Changes indexes, and compares what they find with the model.

use rkv_tables::failure::{BUILDING, MALFORMED};
use rkv_tables::{Db, Result, Service};
use rkv_tuple::numbered;

use crate::World;
use crate::service::{Name, Random, Version, expected};

const NULL: &[u8] = &[0];

impl World {
    /// May give a field of the table `name` an index with or without nulls, or none.
    pub(crate) fn change_index(&mut self, next: &mut Version, name: Name) {
        let Some(table) = next.tables.get_mut(name) else {
            return;
        };
        let fields = Vec::from_iter(table.fields.keys().copied().filter(|key| *key != "at"));
        let Some(field) = self.aside.choice(fields).filter(|_| self.aside.bool()) else {
            return;
        };
        for set in [&mut table.indexed, &mut table.with_nulls] {
            if !set.remove(field) || self.aside.bool() {
                set.insert(field);
            }
        }
    }

    /// Counts the changes of indexes over existing rows.
    pub(crate) fn see_index_changes(&mut self, next: &Version) {
        for (from, to, what) in [
            (&self.active, next, ["nulls removed", "list index removed"]),
            (next, &self.active, ["nulls added", "list index added"]),
        ] {
            for (name, table) in &from.tables {
                let has_rows = self.model.get(name).is_some_and(|it| !it.1.is_empty());
                let Some(other) = to.tables.get(name).filter(|_| has_rows) else {
                    continue;
                };
                for index in table.indexes() {
                    let own = table.options(index);
                    let kept = other
                        .indexes()
                        .find(|other| *other == index)
                        .map(|index| other.options(index));
                    let differs = [
                        own.nulls && kept.is_some_and(|kept| !kept.nulls),
                        own.has_list && kept.is_none(),
                    ];
                    for (what, is_seen) in what.into_iter().zip(differs) {
                        *self.seen.entry(what).or_default() += u32::from(is_seen);
                    }
                }
            }
        }
    }

    pub(crate) fn compare_indexes(&mut self) {
        for (info, (name, table)) in Random::definition().tables.iter().zip(&self.active.tables) {
            for (at, field) in table.indexes().enumerate().filter(|it| it.1 != "at") {
                let keys = |db: &Db<'_>| -> Result<Vec<_>> {
                    Ok(db.scan(info, Some(at), &[])?.map(|it| it.key).collect())
                };
                let found = match self.test.read(keys) {
                    Err(it) if it.code == BUILDING && self.test.has_jobs() => continue,
                    found => found.unwrap(),
                };
                let (has_nulls, mut entries) = (table.with_nulls.contains(field), Vec::new());
                for (id, row) in &self.model[name].1 {
                    let mut values = table.fields[field]
                        .of
                        .packed(&expected(&table.fields, row)[field]);
                    if values.is_empty() && has_nulls {
                        values.insert(NULL.to_vec());
                        *self.seen.entry("found null").or_default() += 1;
                    }
                    *self.seen.entry("found items").or_default() += u32::from(values.len() > 1);
                    entries.extend(values.into_iter().map(|value| (value, *id)));
                }
                entries.sort();
                let wanted = Vec::from_iter(entries.iter().map(|it| numbered(it.1)));
                assert_eq!(found, wanted, "{name}.{field}: {table:?}");
                let nulls = self
                    .test
                    .read(|db| db.scan(info, Some(at), NULL).map(Iterator::count));
                let wanted = entries.iter().filter(|it| it.0 == NULL).count();
                assert_eq!(
                    nulls.map_err(|error| error.code),
                    has_nulls.then_some(wanted).ok_or(MALFORMED)
                );
            }
        }
    }
}
