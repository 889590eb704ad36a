//! The changes of the last revisions: watches read them, and older states are computed from them.

use std::collections::BTreeMap;

use rkv_kv_api::{HistoryLimits, Refusal};

use crate::change::Place;
use crate::data::{Read, Write};
use crate::key::Key;
use crate::key_range::KeyRange;
use crate::record::Record;

/// From this many bytes of deleted and replaced data on, a compaction at the newest revision discards that one too.
const WORTH_A_REVISION_BYTES: usize = 64 << 10;

/// A call that deletes more keys than this raises the limits of the history by [`GRACE`], for [`GRACE_MS`].
const MANY_KEYS: u64 = 100;
const GRACE: HistoryLimits = HistoryLimits {
    changes: 2 * Refusal::MAX_DELETED_KEYS,
    bytes: 2 * Refusal::MAX_DELETED_KEY_BYTES,
};
const GRACE_MS: u64 = 30_000;

/// Up to this excess, visiting the oldest revisions is faster than a search.
const SMALL_EXCESS: HistoryLimits = HistoryLimits {
    changes: 256,
    bytes: 1 << 20,
};

/// Checks a revision that is to be read. 0 and less stand for the present one.
pub(crate) fn past_revision(data: &impl Read, revision: i64) -> Result<u64, Refusal> {
    let head = data.head();
    match u64::try_from(revision) {
        Ok(0) | Err(_) => Ok(head.revision),
        Ok(revision) if revision > head.revision => Err(Refusal::FutureRevision),
        // A compaction at this revision may have used `forget_all`, and etcd keeps the compacted revision readable.
        Ok(revision) if revision + 1 == head.first && !has_changes(data, head.first) => {
            Ok(head.first)
        }
        Ok(revision) if revision < head.first => Err(Refusal::Compacted),
        Ok(revision) => Ok(revision),
    }
}

fn has_changes(data: &impl Read, revision: u64) -> bool {
    let mut changes = data.changes(Place::start_of(revision), |_| true);
    changes
        .next()
        .is_some_and(|(_, change)| change.revision == revision)
}

/// Forgets the changes before a revision, as a client asks.
pub(crate) fn compact(data: &mut impl Write, revision: i64) -> Result<(), Refusal> {
    let head = *data.head();
    if (1..head.first as i64).contains(&revision) {
        return Err(Refusal::Compacted);
    }
    let revision = past_revision(data, revision)?;
    // The newest revision keeps what it has deleted, and a store without room takes no put that would follow it.
    if revision == head.revision
        && (data.is_nearly_full() || newest_keeps(data, WORTH_A_REVISION_BYTES))
    {
        forget_all(data);
    } else if revision == head.first {
        return Err(Refusal::Compacted);
    } else {
        data.compact(revision);
    }
    Ok(())
}

/// Whether the newest revision has deleted or replaced at least this many bytes of keys and values.
pub(crate) fn newest_keeps(data: &impl Read, bytes: usize) -> bool {
    let mut kept = 0;
    let mut changes = data.changes(Place::start_of(data.head().revision), |_| true);
    changes.any(|(_, change)| {
        if let Some(before) = &change.before {
            kept += change.key.as_bytes().len() + before.value_len();
        }
        kept >= bytes
    })
}

/// Forgets the whole history. The present revision must stay readable, so the store goes on to one without changes.
pub(crate) fn forget_all(data: &mut impl Write) {
    let next = data.head().revision + 1;
    data.head_mut().revision = next;
    data.compact(next);
}

/// Raises the limits for a while if a call has deleted many keys. Otherwise its changes would displace the history, and the
/// next write would displace them, before any watch could read either.
pub(crate) fn note_deleted(data: &mut impl Write, keys: u64, now_ms: u64) {
    if keys > MANY_KEYS {
        data.head_mut().grace_until_ms = now_ms.saturating_add(GRACE_MS);
    }
}

fn raised(limits: HistoryLimits, by: HistoryLimits) -> HistoryLimits {
    HistoryLimits {
        changes: limits.changes.saturating_add(by.changes),
        bytes: limits.bytes.saturating_add(by.bytes),
    }
}

/// Forgets the oldest revisions until the limits are kept. The newest revision stays.
pub(crate) fn trim(data: &mut impl Write, now_ms: u64) {
    let (head, size) = (*data.head(), data.counts().history);
    let mut limits = head.limits;
    if now_ms < head.grace_until_ms {
        limits = raised(limits, GRACE);
    }
    if size.is_within(limits) {
        return;
    }
    if !size.is_within(raised(limits, SMALL_EXCESS)) {
        data.trim_roughly(limits);
    }

    let mut cut = None;
    let mut previous = None;
    for (revision, rest) in data.revisions() {
        cut = previous.map(|previous| (previous + 1, rest));
        if rest.is_within(limits) || revision == head.revision {
            break;
        }
        previous = Some(revision);
    }
    if let Some((first, rest)) = cut {
        data.trim_to(first, rest);
    }
}

/// A key that has changed after some revision.
#[derive(Debug)]
pub(crate) struct Changed<R> {
    /// What it was at that revision.
    pub(crate) then: Option<R>,
    pub(crate) exists_now: bool,
}

/// The keys of a range that have changed after a revision.
pub(crate) fn changed_after<D: Read>(
    data: &D,
    revision: u64,
    range: KeyRange<'_>,
) -> BTreeMap<Key, Changed<D::Record>> {
    let mut keys = BTreeMap::new();
    if revision == data.head().revision {
        return keys;
    }
    for (_, change) in data.changes(Place::start_of(revision + 1), |key| range.contains(key)) {
        let changed = keys.entry(change.key.clone()).or_insert_with(|| Changed {
            then: change.before.clone(),
            exists_now: false,
        });
        changed.exists_now = change.after.is_some();
    }
    keys
}
