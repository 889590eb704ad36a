//! A map at one moment: layers of writes in memory, above a commit of the tree.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{Excluded, Included};
use std::sync::Arc;

use crate::accounts::{FORMER, live_key};
use crate::tree::{Bounds, Reader};
use crate::{Accounts, Data, MapError};

/// What a write takes in a layer beside its key and its value, in bytes.
const WRITE_BYTES: u64 = 100;

/// Keys of the module, from `start` to before `end`.
#[derive(Debug, Clone, Copy, Default)]
pub struct Span<'a> {
    /// The first key.
    pub start: &'a [u8],
    /// `None`: to the last key.
    pub end: Option<&'a [u8]>,
    /// Whether they are read in descending order.
    pub backwards: bool,
}

/// Writes that the tree does not have yet. `None` deletes a key.
#[derive(Clone, Default)]
pub(crate) struct Layer {
    pub(crate) writes: BTreeMap<Data, Option<Data>>,
    /// Of all writes, also those that were replaced.
    pub(crate) bytes: u64,
}

impl Layer {
    pub(crate) fn write(&mut self, key: Data, value: Option<Data>) {
        self.bytes += (key.len() + value.as_ref().map_or(0, |it| it.len())) as u64 + WRITE_BYTES;
        self.writes.insert(key, value);
    }

    pub(crate) fn write_all<'a>(&mut self, writes: impl Iterator<Item = Write<'a>>) {
        writes.for_each(|(key, value)| self.write(key.into(), value.map(Data::from)));
    }
}

/// Without the content, which is user data.
impl fmt::Debug for Layer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} writes", self.writes.len())
    }
}

/// A map at one moment. Cheap to clone. Its file grows by what is flushed while a view is kept, so keep none for long.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// `None` if all is in memory.
    pub(crate) tree: Option<Arc<Reader>>,
    /// The oldest first.
    pub(crate) layers: Vec<Arc<Layer>>,
    pub(crate) accounts: Accounts,
}

impl View {
    /// What it has beside its pairs.
    pub fn accounts(&self) -> &Accounts {
        &self.accounts
    }

    /// The same without the state from before the last activation.
    #[must_use]
    pub fn without_former(mut self) -> Self {
        self.accounts.former = None;
        self
    }

    /// Calls `visit` with pairs of the module for as long as it returns true.
    pub fn scan(
        &self,
        span: Span<'_>,
        visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), MapError> {
        self.scan_below(None, span, visit)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Data>, MapError> {
        let mut newest_first = self.layers.iter().rev();
        match (newest_first.find_map(|it| it.writes.get(key)), &self.tree) {
            (Some(value), _) => Ok(value.clone()),
            (None, Some(tree)) => tree.get(key),
            (None, None) => Ok(None),
        }
    }

    /// As [`Self::scan`], with one more layer.
    pub(crate) fn scan_below(
        &self,
        top: Option<&Layer>,
        span: Span<'_>,
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), MapError> {
        let (start, end) = (
            live_key(span.start),
            span.end.map_or(vec![FORMER], live_key),
        );
        if start >= end {
            return Ok(());
        }
        let bounds = (Included(&start[..]), Excluded(&end[..]));
        self.scan_file(top, bounds, span.backwards, |key, value| {
            visit(&key[1..], value)
        })
    }

    /// Visits keys as the file has them.
    pub(crate) fn scan_file(
        &self,
        top: Option<&Layer>,
        bounds: Bounds<'_>,
        backwards: bool,
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), MapError> {
        let layers = self.layers.iter().map(|layer| &**layer).chain(top);
        let mut writes = merged(layers, bounds, backwards).peekable();
        let mut beneath = |key: &[u8], value: &[u8]| {
            let is_earlier = |(written, _): &Write<'_>| precedes(written, key, backwards);
            while let Some((written, value)) = writes.next_if(is_earlier) {
                if value.is_some_and(|value| !visit(written, value)) {
                    return false;
                }
            }
            let replaced = writes.next_if(|(written, _)| *written == key);
            let value = replaced.map_or(Some(value), |(_, value)| value);
            value.is_none_or(|value| visit(key, value))
        };
        let goes_on = match &self.tree {
            Some(tree) => tree.scan(bounds, backwards, &mut beneath)?,
            None => true,
        };
        if goes_on {
            writes.all(|(key, value)| value.is_none_or(|value| visit(key, value)));
        }
        Ok(())
    }
}

pub(crate) type Write<'a> = (&'a [u8], Option<&'a [u8]>);

fn precedes(key: &[u8], other: &[u8], backwards: bool) -> bool {
    if backwards { key > other } else { key < other }
}

/// The last write to each key, in the order of the keys. The layers are given oldest first.
pub(crate) fn merged<'a>(
    layers: impl Iterator<Item = &'a Layer>,
    bounds: Bounds<'_>,
    backwards: bool,
) -> impl Iterator<Item = Write<'a>> {
    let writes_of = |layer: &'a Layer| {
        let mut range = layer.writes.range::<[u8], _>(bounds);
        let writes = std::iter::from_fn(move || match backwards {
            true => range.next_back(),
            false => range.next(),
        });
        writes
            .map(|(key, value)| (&key[..], value.as_deref()))
            .peekable()
    };
    let mut layers: Vec<_> = layers.map(writes_of).collect();
    std::iter::from_fn(move || {
        let next = layers.iter_mut().filter_map(|layer| layer.peek().copied());
        let first = next.reduce(|older, newer| match precedes(older.0, newer.0, backwards) {
            true => older,
            false => newer,
        })?;
        for layer in &mut layers {
            layer.next_if(|(key, _)| *key == first.0);
        }
        Some(first)
    })
}
