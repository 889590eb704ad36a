//! What takes back writes.

use std::fmt;

use crate::Accounts;
use crate::view::Write;

/// What a note takes beside its key and its value once it is taken back, in bytes.
const NOTE_BYTES: usize = 64;

/// What takes back the writes between two cuts.
///
/// All is in one buffer: commands wait while it is dropped, and to free each note by itself takes up to 100 ms.
#[derive(Default)]
pub struct Undo {
    pub(crate) before: Accounts,
    /// Each key of the file, followed by what it was.
    data: Vec<u8>,
    /// The lengths of those. `None` if the key did not exist.
    notes: Vec<(usize, Option<usize>)>,
}

impl Undo {
    /// Without writes.
    pub(crate) fn after(before: Accounts) -> Self {
        Self {
            before,
            ..Self::default()
        }
    }

    /// Its memory in bytes, at most.
    pub fn bytes(&self) -> usize {
        self.data.len() + self.notes.len() * NOTE_BYTES
    }

    pub(crate) fn count(&self) -> usize {
        self.notes.len()
    }

    pub(crate) fn note(&mut self, key: &[u8], old: Option<&[u8]>) {
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(old.unwrap_or_default());
        self.notes.push((key.len(), old.map(<[u8]>::len)));
    }

    /// Takes away all notes but the first `count`, at which the map had the accounts `before`.
    pub(crate) fn split_off(&mut self, count: usize, before: Accounts) -> Self {
        let notes = self.notes.split_off(count);
        let bytes: usize = notes.iter().map(|(key, old)| key + old.unwrap_or(0)).sum();
        Self {
            before,
            data: self.data.split_off(self.data.len() - bytes),
            notes,
        }
    }

    /// The writes that take it back, in their order.
    pub(crate) fn newest_first(&self) -> impl Iterator<Item = Write<'_>> {
        let mut end = self.data.len();
        self.notes.iter().rev().map(move |&(key, old)| {
            let (start, value) = (end - old.unwrap_or(0) - key, end - old.unwrap_or(0));
            let write = (
                &self.data[start..value],
                old.map(|_| &self.data[value..end]),
            );
            end = start;
            write
        })
    }

    /// Gives back the room for further notes.
    pub(crate) fn shrink(&mut self) {
        self.data.shrink_to_fit();
        self.notes.shrink_to_fit();
    }
}

/// Without the content, which is user data.
impl fmt::Debug for Undo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} notes", self.notes.len())
    }
}
