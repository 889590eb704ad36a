//! A map as bytes, for backups and other nodes. Equal maps have equal bytes.
//!
//! ```text
//! the stats
//! for each pair, in the order of the keys: the sizes of key and value as little-endian u32, the key, the value
//! ```

use std::ops::Bound::{Included, Unbounded};

use crate::stats::{LIVE, PAIR_BYTES, ROLLBACK, rollback_key};
use crate::{Map, MapError, Stats, Tally, View};

const SIZES_BYTES: usize = 8;

/// The same stats with empty tallies.
fn without_pairs(stats: &Stats) -> Stats {
    let mut stats = stats.clone();
    stats.live = Tally::default();
    for state in &mut stats.rollbacks {
        state.tally = Tally::default();
    }
    stats
}

fn compare(found: &Stats, written: &Stats) -> Result<(), MapError> {
    if found == written {
        return Ok(());
    }
    Err(MapError::damaged(format!(
        "a copy of {} pairs does not have the sum of the {} that were written",
        found.live.pairs, written.live.pairs
    )))
}

/// Reads a view as bytes. Fails at the end if the pairs do not match the view's stats.
#[derive(Debug)]
pub struct Export {
    view: View,
    unread: Vec<u8>,
    /// The first key that was not read yet. `None` at the end.
    next: Option<Vec<u8>>,
    found: Stats,
}

impl Export {
    /// Begins at the first byte.
    pub fn new(view: View) -> Self {
        Self {
            unread: view.stats.encode(),
            next: Some(Vec::new()),
            found: without_pairs(&view.stats),
            view,
        }
    }

    /// The view that is exported.
    pub fn view(&self) -> &View {
        &self.view
    }

    /// The size of the export of a map with these stats, in bytes.
    pub fn bytes_of(stats: &Stats) -> u64 {
        let bytes = |tally: &Tally| tally.bytes + SIZES_BYTES as u64 * tally.pairs;
        stats.encode().len() as u64 + stats.tallies().map(bytes).sum::<u64>()
    }

    /// The exported size of `pairs` pairs that count as `used_bytes` towards a quota.
    pub fn bytes_for(pairs: u64, used_bytes: u64) -> u64 {
        // Instead of `PAIR_BYTES`, each exported pair has its prefix byte and two sizes.
        used_bytes.saturating_sub((PAIR_BYTES - 1 - SIZES_BYTES as u64) * pairs)
    }

    /// The next `max_bytes`, or the rest. `None` at the end.
    pub fn read(&mut self, max_bytes: usize) -> Result<Option<Vec<u8>>, MapError> {
        while self.unread.len() < max_bytes
            && let Some(start) = self.next.take()
        {
            self.read_from(&start, max_bytes)?;
            if self.next.is_none() {
                compare(&self.found, &self.view.stats).map_err(|error| self.blame(error))?;
            }
        }
        let rest = self.unread.split_off(max_bytes.min(self.unread.len()));
        let chunk = std::mem::replace(&mut self.unread, rest);
        Ok((!chunk.is_empty()).then_some(chunk))
    }

    /// Records damage for the file of the view.
    fn blame(&self, error: MapError) -> MapError {
        match &self.view.tree {
            Some(tree) => tree.damage().explain(error),
            None => error,
        }
    }

    fn read_from(&mut self, start: &[u8], max_bytes: usize) -> Result<(), MapError> {
        let states = self.found.rollbacks.iter();
        let starts: Vec<_> = states
            .map(|state| rollback_key(state.since, &[]).to_vec())
            .collect();
        let bounds = (Included(start), Unbounded);
        self.view.scan_file(None, bounds, false, |key, value| {
            let Some(tally) = self.found.tally_of(key) else {
                // Skip the leftovers of discarded rollback states.
                let is_ahead = |first: &&Vec<u8>| key.starts_with(&[ROLLBACK]) && key < &first[..];
                self.next = starts.iter().find(is_ahead).cloned();
                return false;
            };
            if self.unread.len() >= max_bytes {
                self.next = Some(key.to_vec());
                return false;
            }
            tally.replace(key, None, Some(value));
            for part in [key, value] {
                self.unread.extend((part.len() as u32).to_le_bytes());
            }
            self.unread.extend_from_slice(key);
            self.unread.extend_from_slice(value);
            true
        })
    }
}

/// A part of the bytes of an [`Export`].
enum Item<'a> {
    /// The map's stats with empty tallies. Comes before the first pair.
    Start(Stats),
    Pair(&'a [u8], &'a [u8]),
}

/// Splits the bytes of an [`Export`] into items, and checks the order of the keys.
#[derive(Debug, Default)]
struct Parser {
    unread: Vec<u8>,
    written: Option<Stats>,
    /// Initially empty, which sorts before every file key.
    last_key: Vec<u8>,
}

impl Parser {
    fn write(
        &mut self,
        chunk: &[u8],
        mut take: impl FnMut(Item<'_>) -> Result<(), MapError>,
    ) -> Result<(), MapError> {
        self.unread.extend_from_slice(chunk);
        let mut rest = &self.unread[..];
        if self.written.is_none() {
            let Some((written, pairs)) = Stats::decode(rest)? else {
                return Ok(());
            };
            take(Item::Start(without_pairs(&written)))?;
            (self.written, rest) = (Some(written), pairs);
        }
        while let Some((key, value, later)) = first_pair(rest) {
            if *key <= *self.last_key {
                return Err(MapError::out_of_order());
            }
            key.clone_into(&mut self.last_key);
            take(Item::Pair(key, value))?;
            rest = later;
        }
        let used = self.unread.len() - rest.len();
        self.unread.drain(..used);
        Ok(())
    }

    /// Fails unless the bytes were complete and the stats in their header equal `found`.
    fn finish(self, found: &Stats) -> Result<(), MapError> {
        let written = self.written.filter(|_| self.unread.is_empty());
        let written = written.ok_or_else(|| MapError::damaged("a copy is cut short"))?;
        compare(found, &written)
    }
}

/// Fills an empty map with the bytes of an [`Export`].
#[derive(Debug)]
pub struct Import {
    map: Map,
    parser: Parser,
}

impl Import {
    /// Begins with an empty map.
    pub fn new(map: Map) -> Self {
        let parser = Parser::default();
        Self { map, parser }
    }

    /// Takes the next bytes, which can end anywhere.
    pub fn write(&mut self, chunk: &[u8]) -> Result<(), MapError> {
        self.parser.write(chunk, |item| {
            match item {
                Item::Start(stats) => self.map.set_stats(stats),
                Item::Pair(key, value) => drop(self.map.write(&key.into(), Some(value))?),
            }
            Ok(())
        })?;
        if self.map.needs_flush_point() {
            self.map.add_flush_point(None)?;
        }
        Ok(())
    }

    /// Returns the map, if the bytes were complete and the pairs match the stats in the header.
    pub fn finish(self) -> Result<Map, MapError> {
        self.parser.finish(self.map.stats())?;
        Ok(self.map)
    }
}

/// Accepts the same bytes as an [`Import`], and keeps none of them.
#[derive(Debug, Default)]
pub struct ImportCheck {
    found: Stats,
    parser: Parser,
}

impl ImportCheck {
    /// Takes the next bytes, which can end anywhere.
    pub fn write(&mut self, chunk: &[u8]) -> Result<(), MapError> {
        self.visit(chunk, |_, _| {})
    }

    /// Like [`Self::write`], and calls `visit` with each pair of the module that these bytes complete.
    pub fn visit(
        &mut self,
        chunk: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), MapError> {
        self.parser.write(chunk, |item| {
            match item {
                Item::Start(stats) => self.found = stats,
                Item::Pair(key, value) => {
                    if let [LIVE, own @ ..] = key {
                        visit(own, value);
                    }
                    if let Some(tally) = self.found.tally_of(key) {
                        tally.replace(key, None, Some(value));
                    }
                }
            }
            Ok(())
        })
    }

    /// The stats of the bytes so far.
    pub fn stats(&self) -> &Stats {
        &self.found
    }

    /// Fails unless the bytes were complete and the pairs match the stats in the header.
    pub fn finish(self) -> Result<(), MapError> {
        self.parser.finish(&self.found)
    }
}

/// Key, value and the rest, if the bytes have a whole pair.
fn first_pair(bytes: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (key_bytes, rest) = bytes.split_first_chunk()?;
    let (value_bytes, rest) = rest.split_first_chunk()?;
    let (key, rest) = rest.split_at_checked(u32::from_le_bytes(*key_bytes) as usize)?;
    let (value, rest) = rest.split_at_checked(u32::from_le_bytes(*value_bytes) as usize)?;
    Some((key, value, rest))
}
