//! A map as bytes, for backups and other nodes. Equal maps have equal bytes.
//!
//! ```text
//! FORMAT, the accounts
//! for each pair, in the order of the keys: the sizes of key and value as little-endian u32, the key, the value
//! ```

use std::ops::Bound::{Included, Unbounded};

use crate::accounts::{FORMER, former_key};
use crate::{Accounts, Former, Map, MapError, Tally, View};

const FORMAT: u8 = 1;
const HEADER_BYTES: usize = 1 + Accounts::BYTES;
const SIZES_BYTES: usize = 8;

/// The accounts of a map that has all but the pairs.
fn without_pairs(accounts: Accounts) -> Accounts {
    let tally = Tally::default();
    Accounts {
        live: tally,
        former: accounts.former.map(|former| Former { tally, ..former }),
        ..accounts
    }
}

fn compare(found: &Accounts, written: &Accounts) -> Result<(), MapError> {
    match found == written {
        true => Ok(()),
        false => Err(MapError::damaged(format!(
            "a copy of {} pairs does not have the sum of the {} that were written",
            found.live.pairs, written.live.pairs
        ))),
    }
}

/// Reads a view as bytes. Fails at the end if its pairs do not match its accounts.
#[derive(Debug)]
pub struct Export {
    view: View,
    unread: Vec<u8>,
    /// The first key that was not read yet. `None` at the end.
    next: Option<Vec<u8>>,
    found: Accounts,
}

impl Export {
    /// Begins at the first byte.
    pub fn new(view: View) -> Self {
        Self {
            unread: [&[FORMAT], &view.accounts.encode()[..]].concat(),
            next: Some(Vec::new()),
            found: without_pairs(view.accounts),
            view,
        }
    }

    /// What it reads.
    pub fn view(&self) -> &View {
        &self.view
    }

    /// The number of all bytes of a map with these accounts.
    pub fn bytes_of(accounts: &Accounts) -> u64 {
        let bytes = |tally: &Tally| tally.bytes + SIZES_BYTES as u64 * tally.pairs;
        HEADER_BYTES as u64 + accounts.tallies().iter().map(bytes).sum::<u64>()
    }

    /// The next `max_bytes`, or the rest. `None` at the end.
    pub fn read(&mut self, max_bytes: usize) -> Result<Option<Vec<u8>>, MapError> {
        while self.unread.len() < max_bytes
            && let Some(start) = self.next.take()
        {
            self.read_from(&start, max_bytes)?;
            if self.next.is_none() {
                compare(&self.found, &self.view.accounts)?;
            }
        }
        let rest = self.unread.split_off(max_bytes.min(self.unread.len()));
        let chunk = std::mem::replace(&mut self.unread, rest);
        Ok((!chunk.is_empty()).then_some(chunk))
    }

    fn read_from(&mut self, start: &[u8], max_bytes: usize) -> Result<(), MapError> {
        let former = self.found.former.map(|it| former_key(it.since, &[]));
        let bounds = (Included(start), Unbounded);
        self.view.scan_file(None, bounds, false, |key, value| {
            let Some(tally) = self.found.tally_of(key) else {
                // What is left of earlier former states.
                let is_ahead = |first: &Vec<u8>| key.starts_with(&[FORMER]) && key < &first[..];
                self.next = former.clone().filter(is_ahead);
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

/// Fills an empty map with the bytes of an [`Export`].
#[derive(Debug)]
pub struct Import {
    map: Map,
    unread: Vec<u8>,
    written: Option<Accounts>,
}

impl Import {
    /// Begins with an empty map.
    pub fn new(map: Map) -> Self {
        Self {
            map,
            unread: Vec::new(),
            written: None,
        }
    }

    /// Takes the next bytes, which can end anywhere.
    pub fn write(&mut self, chunk: &[u8]) -> Result<(), MapError> {
        self.unread.extend_from_slice(chunk);
        let mut rest = &self.unread[..];
        if self.written.is_none() {
            let Some(([format, accounts @ ..], pairs)) = rest.split_first_chunk::<HEADER_BYTES>()
            else {
                return Ok(());
            };
            if *format != FORMAT {
                return Err(MapError::damaged("a copy has an unknown format"));
            }
            let written = *self.written.insert(Accounts::decode(accounts));
            self.map.set_accounts(without_pairs(written));
            rest = pairs;
        }
        while let Some((key, value, later)) = first_pair(rest) {
            self.map.write(key, Some(value))?;
            rest = later;
        }
        let used = self.unread.len() - rest.len();
        self.unread.drain(..used);
        if self.map.needs_cut() {
            self.map.cut(None)?;
        }
        Ok(())
    }

    /// The map, if the bytes were complete and match their sum.
    pub fn finish(self) -> Result<Map, MapError> {
        let written = self.written.filter(|_| self.unread.is_empty());
        let written = written.ok_or_else(|| MapError::damaged("a copy is cut short"))?;
        compare(self.map.accounts(), &written)?;
        Ok(self.map)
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
