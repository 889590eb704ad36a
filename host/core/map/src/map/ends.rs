//! Lets a write of a new highest key skip the search in the file.
//!
//! Every write needs the old value. Modules often append to a log or a queue, and tell such tables apart by the first byte
//! of the key. So the map remembers where the keys with that byte end below its top layer. This is a cache: no result
//! depends on it.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{Excluded, Included};

use crate::key::Key;
use crate::stats::{LIVE, ROLLBACK};
use crate::{MapError, View};

/// The highest file key for each first byte, or `None` if no key has that byte. Valid until the next flush point.
#[derive(Default)]
pub(super) struct Ends(BTreeMap<u8, Option<Key>>);

fn first_byte(key: &Key) -> Option<u8> {
    key.strip_prefix(&[LIVE])?.first().copied()
}

impl Ends {
    /// Whether the key is known to be missing below the top layer.
    pub(super) fn is_after_end(&self, key: &Key) -> bool {
        let end = first_byte(key).and_then(|byte| self.0.get(&byte));
        end.is_some_and(|end| end.as_ref() < Some(key))
    }

    /// Finds the end for the first byte of `key`, unless it is known.
    pub(super) fn learn(&mut self, key: &Key, below: &View) -> Result<(), MapError> {
        let Some(byte) = first_byte(key).filter(|byte| !self.0.contains_key(byte)) else {
            return Ok(());
        };
        let after = (byte.checked_add(1)).map_or(vec![ROLLBACK], |next| vec![LIVE, next]);
        let (bounds, mut end) = ((Included(&key[..2]), Excluded(&after[..])), None);
        // A deleted key also counts, so that the scan never passes over many.
        below.scan_all(None, bounds, true, |key, _| {
            end = Some(Key::from(key));
            false
        })?;
        self.0.insert(byte, end);
        Ok(())
    }
}

/// Omits the content, which is user data.
impl fmt::Debug for Ends {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ends", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Map;
    use crate::stats::live_key;

    #[test]
    fn a_key_needs_no_disk_lookup_only_if_it_sorts_after_all_keys_with_the_same_first_byte() {
        let mut map = Map::default();
        for key in [&b"a1"[..], b"a5", b"b", b"\xff\xff"] {
            map.set(key, Some(b"")).unwrap();
        }
        let mut ends = Ends::default();
        for key in [&b""[..], b"a3", b"c", b"\xff"] {
            ends.learn(&live_key(key), &map.view()).unwrap();
        }
        for key in [&b"a5\0"[..], b"a6", b"c", b"\xff\xff\0"] {
            assert!(ends.is_after_end(&live_key(key)), "{key:?}");
        }
        for key in [&b""[..], b"a3", b"a5", b"b1", b"\xff\xff"] {
            assert!(!ends.is_after_end(&live_key(key)), "{key:?}");
        }
    }
}
