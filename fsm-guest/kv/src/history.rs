//! The changes of the last revisions: watches read them, and older states are computed from them.

use std::collections::BTreeMap;

use rkv_kv_api::etcd::{Event, EventType, KeyValue};
use rkv_kv_api::{Changes, ChangesAnswer, Refusal, RevisionEvents};

use crate::answer_size::AnswerSize;
use crate::change::{Change, Place};
use crate::data::{Read, Write};
use crate::key::Key;
use crate::key_range::KeyRange;
use crate::record::Record;

/// From this many bytes of deleted and replaced data on, a compaction at the newest revision discards that one too.
const WORTH_A_REVISION_BYTES: usize = 64 << 10;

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

/// Forgets the oldest revisions until the limits are kept. The newest revision stays.
pub(crate) fn trim(data: &mut impl Write) {
    let head = *data.head();
    if data.counts().history.is_within(head.limits) {
        return;
    }
    let mut cut = None;
    let mut previous = None;
    for (revision, rest) in data.revisions() {
        cut = previous.map(|previous| (previous + 1, rest));
        if rest.is_within(head.limits) || revision == head.revision {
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

/// The changes of a range, whole revisions at a time, up to about `max_bytes`.
pub(crate) fn changes(
    data: &impl Read,
    request: &Changes,
    max_bytes: usize,
) -> Result<ChangesAnswer, Refusal> {
    let range = KeyRange::new(&request.key, &request.range_end)?;
    let from = u64::try_from(request.from_revision).unwrap_or_default();
    if from < data.head().first {
        return Err(Refusal::Compacted);
    }
    let mut revisions: Vec<RevisionEvents> = Vec::new();
    let (mut bytes, mut size) = (0, AnswerSize::default());
    let changes = data.changes(Place::start_of(from), |key| range.contains(key));
    let mut changes = changes.map(|(_, change)| change).peekable();
    while let Some(revision) = changes.peek().map(|change| change.revision) {
        // Values are loaded only when the whole revision is known to fit.
        let (mut whole, mut fits) = (Vec::new(), bytes < max_bytes);
        while fits && let Some(change) = changes.next_if(|change| change.revision == revision) {
            let before = change.before.as_ref().filter(|_| request.prev_kv);
            let before = before.map(|record| change.key.as_bytes().len() + record.value_len());
            for item in before.into_iter().chain([change.bytes() as usize]) {
                bytes += item;
                fits &= size.add(item).is_ok();
            }
            whole.push(change);
        }
        let revision = revision as i64;
        match fits {
            true => {}
            false if revisions.is_empty() => return Err(Refusal::RevisionTooLarge),
            false => {
                return Ok(ChangesAnswer {
                    revisions,
                    next_revision: revision,
                });
            }
        }
        let events = whole.into_iter();
        let events = events.map(|change| to_event(data, &change, request.prev_kv));
        revisions.push(RevisionEvents {
            revision,
            events: events.collect(),
        });
    }
    Ok(ChangesAnswer {
        revisions,
        next_revision: from.max(data.head().revision + 1) as i64,
    })
}

fn to_event<D: Read>(data: &D, change: &Change<D::Record>, with_previous: bool) -> Event {
    let key = change.key.as_bytes();
    let (kind, kv) = match &change.after {
        Some(record) => (EventType::Put, data.to_kv(key, record, false)),
        None => {
            let kv = KeyValue {
                key: key.to_vec(),
                mod_revision: change.revision as i64,
                ..KeyValue::default()
            };
            (EventType::Delete, kv)
        }
    };
    let previous = change.before.as_ref().filter(|_| with_previous);
    Event {
        r#type: kind.into(),
        kv: Some(kv),
        prev_kv: previous.map(|record| data.to_kv(key, record, false)),
    }
}
