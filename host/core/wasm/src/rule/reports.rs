//! `rkv:stored/changes`: collects the changes of a store's call that rules want to see.

use std::fmt;

use rkv_types::TrapKind;
use wasmtime::component::{ComponentType, Linker, Lower, WasmList};

use super::Version;
use crate::access::{PAIR_FUEL, Stop};
use crate::bindings::StoreData;
use crate::stored::{Caller, interface, serve};

/// Once the reports of a call have this many bytes, further ones lack their values.
const MAX_BYTES_WITH_VALUES: usize = 64 << 20;

/// More than the largest revision of a store that follows its protocol.
const MAX_BYTES: usize = 256 << 20;

/// A change of one key.
#[derive(Clone, PartialEq, Eq)]
pub struct Report {
    /// The key.
    pub key: Vec<u8>,
    /// `None` if the key is new.
    pub before: Option<Version>,
    /// `None` if the key was deleted.
    pub after: Option<Version>,
}

impl Report {
    /// Whether the store has reported the values, and not only their sizes.
    pub fn has_values(&self) -> bool {
        self.versions()
            .all(|version| version.value.len() == version.size as usize)
    }

    /// The length of the reported values.
    pub fn value_bytes(&self) -> usize {
        self.versions().map(|version| version.value.len()).sum()
    }

    fn versions(&self) -> impl Iterator<Item = &Version> {
        self.before.iter().chain(&self.after)
    }
}

/// Omits the content, which is user data.
impl fmt::Debug for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Report")
    }
}

/// Sorted prefixes, of which none begins with another.
#[derive(Debug, Default)]
struct Prefixes(Vec<Vec<u8>>);

impl Prefixes {
    fn of<'a>(prefixes: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut prefixes: Vec<Vec<u8>> = prefixes.map(<[u8]>::to_vec).collect();
        prefixes.sort_unstable();
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
        Self(prefixes)
    }

    fn covers(&self, key: &[u8]) -> bool {
        let after = self.0.partition_point(|prefix| **prefix <= *key);
        self.0[..after]
            .last()
            .is_some_and(|prefix| key.starts_with(prefix))
    }
}

/// The changes that a store has reported since [`Self::take`].
#[derive(Debug, Default)]
pub struct Reports {
    wanted: Prefixes,
    with_values: Prefixes,
    all: Vec<Report>,
    bytes: usize,
}

impl Reports {
    /// Collects the changes below these prefixes. The flag of a prefix asks for the values.
    pub fn below<'a>(prefixes: impl Iterator<Item = (&'a [u8], bool)> + Clone) -> Self {
        Self {
            wanted: Prefixes::of(prefixes.clone().map(|(prefix, _)| prefix)),
            with_values: Prefixes::of(
                prefixes.filter_map(|(prefix, has_values)| has_values.then_some(prefix)),
            ),
            ..Self::default()
        }
    }

    /// Removes the changes, which are in the order in which they were made.
    pub fn take(&mut self) -> Vec<Report> {
        self.bytes = 0;
        std::mem::take(&mut self.all)
    }

    fn interest_in(&self, key: &[u8]) -> Interest {
        if !self.wanted.covers(key) {
            Interest::Nothing
        } else if self.bytes < MAX_BYTES_WITH_VALUES && self.with_values.covers(key) {
            Interest::Values
        } else {
            Interest::Sizes
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ComponentType, Lower)]
#[component(enum)]
#[repr(u8)]
enum Interest {
    #[component(name = "nothing")]
    Nothing,
    #[component(name = "sizes")]
    Sizes,
    #[component(name = "values")]
    Values,
}

fn interest_in(store: Caller<'_>, (key,): (WasmList<u8>,)) -> wasmtime::Result<(Interest,)> {
    serve(store, |access, store, _| {
        Ok((
            (access.reports.interest_in(key.as_le_slice(store)),),
            PAIR_FUEL,
        ))
    })
}

fn report(
    store: Caller<'_>,
    (key, before, after): (Vec<u8>, Option<Version>, Option<Version>),
) -> wasmtime::Result<()> {
    serve(store, |access, _, _| {
        let (report, reports) = (Report { key, before, after }, &mut access.reports);
        // A fixed size, because that of the struct depends on the platform.
        let bytes = 128 + report.key.len() + report.value_bytes();
        if reports.wanted.covers(&report.key) {
            reports.bytes += bytes;
            reports.all.push(report);
        }
        if reports.bytes > MAX_BYTES {
            return Err(Stop::Trap(TrapKind::TooManyWrites));
        }
        Ok(((), bytes as u64))
    })
}

pub(crate) fn add_changes(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    let mut changes = linker.instance(&interface("changes"))?;
    changes.func_wrap("interest-in", interest_in)?;
    changes.func_wrap("report", report)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_notified_of_a_key_if_any_of_its_possibly_nested_prefixes_matches() {
        let prefixes = [("a/", false), ("a/b/", true), ("a/c", false), ("z", true)];
        let mut reports = Reports::below(
            prefixes
                .iter()
                .map(|(prefix, has_values)| (prefix.as_bytes(), *has_values)),
        );
        for (key, interest) in [
            ("a", Interest::Nothing),
            ("a/", Interest::Sizes),
            ("a/b/1", Interest::Values),
            ("a/d", Interest::Sizes),
            ("b", Interest::Nothing),
            ("zz", Interest::Values),
        ] {
            assert_eq!(reports.interest_in(key.as_bytes()), interest, "{key}");
        }
        reports.bytes = MAX_BYTES_WITH_VALUES;
        assert_eq!(reports.interest_in(b"z"), Interest::Sizes);
    }
}
