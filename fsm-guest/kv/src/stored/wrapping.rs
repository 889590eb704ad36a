//! Functions for a stored machine that wraps the store. [`Rules`](super::Rules) builds on these functions.

use rkv_fsm::stored::{Map, Span};

use super::StoredStore;
use super::data::MapData;
use super::header::Header;
use super::hidden::Hidden;
use crate::change::Place;
use crate::data::Read;
use crate::record::Record;

/// A rule often needs only the first keys of a prefix.
const EXPECTED_KEYS: usize = 4;

/// A key that a call has created, changed or deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyChange {
    /// The key.
    pub key: Vec<u8>,
    /// The length of its value before the call. `None` if the key is new.
    pub len_before: Option<usize>,
    /// The length of its value after the call. `None` if the key was deleted.
    pub len_after: Option<usize>,
}

impl StoredStore {
    /// The store ignores the pairs of the map whose keys begin with this, so a wrapper can keep its own data there.
    /// Snapshots do not contain them, and they become stale while another module is active: rebuild them in `adopt`.
    pub const WRAPPER_PREFIX: &[u8] = b"x";

    /// The value of a key of the store.
    #[must_use]
    pub fn value(map: &Map, key: &[u8]) -> Option<Vec<u8>> {
        let record = Hidden::read(map).get(map, key)?;
        Some(record.value(map).into_owned())
    }

    /// The keys of the store that have a prefix, in order, each with the length of its value. Loads no large values.
    pub fn keys<'a>(
        map: &'a Map,
        prefix: &[u8],
    ) -> impl Iterator<Item = (Vec<u8>, usize)> + use<'a> {
        let Span { start, end } = Span::prefix(prefix);
        let pairs = Hidden::read(map).pairs(map, (&start, end.as_deref()), EXPECTED_KEYS);
        pairs.map(|(key, record)| (key, record.value_len()))
    }
}

/// Appends the changes of the current call to `out`. Must run before the store makes room, which can discard them.
pub(super) fn report_changes(
    data: &MapData<&mut Map>,
    before: &Header,
    out: Option<&mut Vec<KeyChange>>,
) {
    let Some(out) = out.filter(|_| data.header.pushed != before.pushed) else {
        return;
    };
    // All changes of a call have the newest revision.
    let changes = data.changes(Place::start_of(data.head().revision), |_| true);
    out.extend(changes.map(|(_, change)| KeyChange {
        key: change.key.as_bytes().to_vec(),
        len_before: change.before.as_ref().map(Record::value_len),
        len_after: change.after.as_ref().map(Record::value_len),
    }));
}
