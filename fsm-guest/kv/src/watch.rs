//! Reads the history for watches.

use std::cell::Cell;

use rkv_kv_api::etcd::{Event, EventType, KeyValue};
use rkv_kv_api::{Changes, ChangesAnswer, Refusal, RevisionEvents};

use crate::answer_size::AnswerSize;
use crate::change::{Change, Place};
use crate::data::Read;
use crate::key_range::KeyRange;
use crate::record::Record;

/// The changes of a range, up to about `max_bytes`. An answer ends within a revision only if the request has
/// [`Changes::max_visited`], and only within its first one.
pub(crate) fn changes<D: Read>(
    data: &D,
    request: &Changes,
    max_bytes: usize,
) -> Result<ChangesAnswer, Refusal> {
    let range = KeyRange::new(&request.key, &request.range_end)?;
    let from = u64::try_from(request.from_revision).unwrap_or_default();
    if from < data.head().first {
        return Err(Refusal::Compacted);
    }
    let mut place = Place::start_of(from);
    if request.from_change > 0 {
        place.number = first_number(data, from).saturating_add(request.from_change);
    }
    let (is_piece, visited) = (request.max_visited > 0, Cell::new(0));
    let is_beyond = || is_piece && visited.get() > request.max_visited;
    let changes = data.changes(place, |key| {
        visited.set(visited.get() + 1);
        is_beyond() || range.contains(key)
    });
    let mut answer = ChangesAnswer {
        next_revision: from.max(data.head().revision + 1) as i64,
        ..ChangesAnswer::default()
    };
    // Values are loaded only when their revision is known to fit.
    let mut found = Vec::new();
    let (mut bytes, mut size, mut previous) = (0, AnswerSize::default(), from);
    for (number, change) in changes {
        let revision = change.revision;
        let is_next = std::mem::replace(&mut previous, revision) != revision;
        let mut is_full = is_beyond() || (bytes >= max_bytes && (is_piece || is_next));
        if !is_full {
            bytes += change_bytes(&change, request).sum::<usize>();
            is_full = change_bytes(&change, request).any(|item| size.add(item).is_err());
        }
        if !is_full {
            found.push(change);
            continue;
        }
        answer.next_revision = revision as i64;
        if is_piece && revision == from {
            if request.from_change == 0 && request.prev_kv {
                check_size(data, request, range)?;
            }
            answer.next_change = number - first_number(data, from);
        } else {
            found.retain(|change| change.revision < revision);
            if found.is_empty() && !is_piece {
                return Err(Refusal::RevisionTooLarge);
            }
        }
        break;
    }
    for changes in found.chunk_by(|left, right| left.revision == right.revision) {
        let events = changes.iter();
        let events = events.map(|change| to_event(data, change, request.prev_kv));
        answer.revisions.push(RevisionEvents {
            revision: changes[0].revision as i64,
            events: events.collect(),
        });
    }
    Ok(answer)
}

/// The number of the first change of a revision.
fn first_number(data: &impl Read, revision: u64) -> u64 {
    let first = data.changes(Place::start_of(revision), |_| true).next();
    first.map_or(0, |(number, _)| number)
}

/// The sizes of the items in the event of a change.
fn change_bytes<R: Record>(
    change: &Change<R>,
    request: &Changes,
) -> impl Iterator<Item = usize> + use<R> {
    let before = change.before.as_ref().filter(|_| request.prev_kv);
    let before = before.map(|record| change.key.as_bytes().len() + record.value_len());
    before.into_iter().chain([change.bytes() as usize])
}

/// Refuses the first revision of a request if it is too large for a watch, before any of its values is loaded.
fn check_size(data: &impl Read, request: &Changes, range: KeyRange<'_>) -> Result<(), Refusal> {
    let revision = request.from_revision as u64;
    let mut size = AnswerSize::default();
    let changes = data.changes(Place::start_of(revision), |key| range.contains(key));

    changes
        .take_while(|(_, change)| change.revision == revision)
        .flat_map(|(_, change)| change_bytes(&change, request))
        .try_for_each(|item| size.add(item))
        .map_err(|_| Refusal::RevisionTooLarge)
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
