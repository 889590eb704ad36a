//! Finds the pairs of the schedules that a new version adds, changes or removes.

use std::collections::BTreeSet;
use std::io;

use rkv_map::View;
use rkv_tuple::{Element, end_of, numbered};

use super::timers::RETRY;
use crate::{Pairs, Service};

/// Schedules that are meant to run at other times than before. A replay leaves them out, because each run would be a
/// difference.
#[derive(Debug)]
pub struct Rescheduled {
    names: BTreeSet<String>,
    /// Of the rows, the entries of their timer, and the retries. Each such key ends with the name of its schedule.
    prefixes: BTreeSet<Vec<u8>>,
}

impl Rescheduled {
    pub(super) fn between(old: &Service<View>, new: &Service<View>) -> Self {
        let names = old.schema.rescheduled(&new.schema).into_keys();
        let names: BTreeSet<String> = names.map(str::to_owned).collect();
        let mut prefixes = BTreeSet::new();
        if !names.is_empty() {
            let places = [old, new]
                .into_iter()
                .filter_map(|service| service.catalog.schedules());
            let ids = places.flat_map(|place| place.indexes.values().chain([&place.id]));
            prefixes.extend(ids.map(|id| numbered(*id)).chain([RETRY.to_vec()]));
        }
        Self { names, prefixes }
    }

    /// Whether a key belongs to one of these schedules.
    pub fn has(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
            && matches!(rkv_tuple::elements(key).last(), Some(Element::Text(name)) if self.names.contains(&name))
    }

    /// Their keys in a state of either version.
    ///
    /// # Errors
    /// If the pairs cannot be read.
    pub fn keys(&self, view: &View) -> io::Result<Vec<Vec<u8>>> {
        let mut keys = Vec::new();
        for prefix in &self.prefixes {
            Pairs::scan(view, prefix, &end_of(prefix), &mut |key, _| {
                keys.extend(self.has(key).then(|| key.to_vec()));
                true
            })?;
        }
        Ok(keys)
    }
}
