use super::*;
use crate::testing::command;

/// The weight of each entry in these tests.
const WEIGHT: u64 = 100;

fn id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

fn entries(term: u64, range: Range<u64>) -> Vec<Entry> {
    let entry = |index| command(id(term, index), 0, vec![0; 32]);
    range.map(entry).collect()
}

/// A tail with room for `kept` entries that are on disk, after one append of `range`.
fn tail(kept: u64, range: Range<u64>) -> (Tail, u64) {
    let mut tail = Tail::new(kept * WEIGHT, None, None, 0);
    let appended = tail.append(&entries(1, range)).unwrap();
    (tail, appended.ticket)
}

#[test]
fn entries_stay_in_memory_until_they_are_durable() {
    let (mut tail, ticket) = tail(2, 0..5);
    assert_eq!(
        tail.slice(0, 5).disk,
        0..0,
        "not durable: all in memory whatever the limit"
    );
    tail.mark_durable(ticket);
    let slice = tail.slice(0, 5);
    assert_eq!(slice.disk, 0..3);
    assert_eq!(slice.recent, entries(1, 3..5));
}

#[test]
fn the_number_of_durable_entries_in_memory_is_limited() {
    let end = MAX_RECENT as u64 + 3;
    let (mut tail, ticket) = tail(2 * end, 0..end);
    assert_eq!(tail.slice(0, end).disk, 0..0);
    tail.mark_durable(ticket);
    assert_eq!(tail.slice(0, end).disk, 0..3);
}

/// The commit of truncated entries must not count for those that replaced them.
#[test]
fn entries_rewritten_after_a_truncation_stay_in_memory_until_their_own_write_is_durable() {
    let (mut tail, old) = tail(0, 0..5);
    assert_eq!(tail.truncate(Some(id(1, 1))).unwrap(), Some(2));
    let new = tail.append(&entries(2, 2..4)).unwrap().ticket;
    tail.mark_durable(old);
    let slice = tail.slice(0, 9);
    assert_eq!(slice.disk, 0..2);
    assert_eq!(slice.recent, entries(2, 2..4));
    tail.mark_durable(new);
    assert_eq!(tail.slice(0, 9).disk, 0..4);
}

#[test]
fn truncation_and_purge_invalidate_reads_in_progress_but_an_append_does_not() {
    let (mut tail, ticket) = tail(0, 0..9);
    tail.mark_durable(ticket);
    let before = tail.slice(0, 9).epoch;
    tail.append(&entries(1, 9..10)).unwrap();
    assert_eq!(tail.epoch(), before, "an append changes no range");
    tail.truncate(Some(id(1, 7))).unwrap();
    let truncated = tail.epoch();
    assert_ne!(truncated, before);
    tail.purge(id(1, 3)).unwrap();
    assert_ne!(tail.epoch(), truncated);
    assert_eq!(tail.slice(0, 9).disk, 4..8);
}

#[test]
fn a_truncation_of_entries_that_are_only_on_disk_empties_the_tail() {
    let (mut tail, ticket) = tail(2, 0..9);
    tail.mark_durable(ticket);
    assert_eq!(tail.truncate(Some(id(1, 3))).unwrap(), Some(4));
    assert_eq!(tail.slice(0, 9).disk, 0..4);
    tail.append(&entries(2, 4..5)).unwrap();
    let slice = tail.slice(0, 9);
    assert_eq!((slice.disk, slice.recent), (0..4, entries(2, 4..5)));
    assert_eq!(
        tail.truncate(Some(id(2, 4))).unwrap(),
        None,
        "no entry follows"
    );
}

#[test]
fn a_cached_entry_position_survives_appends_and_is_invalidated_by_a_truncation() {
    let mut tail = Tail::new(0, None, Some(id(1, 4)), 5 * WEIGHT);
    let epoch = tail.epoch();
    assert_eq!(tail.bytes_after(Some(2)), BytesAfter::OnDisk(3));
    assert_eq!(tail.remember(epoch, 3, 3 * WEIGHT), Some(2 * WEIGHT));
    tail.append(&entries(1, 5..6)).unwrap();
    assert_eq!(tail.bytes_after(Some(2)), BytesAfter::Known(3 * WEIGHT));
    tail.truncate(Some(id(1, 3))).unwrap();
    assert_eq!(tail.remember(epoch, 3, 99 * WEIGHT), None);
    assert_eq!(tail.bytes_after(Some(2)), BytesAfter::OnDisk(3));
}

#[test]
fn the_size_of_the_log_after_an_index_is_never_underestimated() {
    let (mut tail, _) = tail(9, 0..5);
    assert_eq!(tail.bytes_after(Some(2)), BytesAfter::Known(2 * WEIGHT));
    tail.truncate(Some(id(1, 3))).unwrap();
    tail.append(&entries(2, 4..6)).unwrap();
    assert_eq!(tail.bytes_after(Some(3)), BytesAfter::Known(2 * WEIGHT));
    assert_eq!(
        tail.bytes_after(Some(2)),
        BytesAfter::Known(4 * WEIGHT),
        "a truncated entry still counts"
    );
    tail.purge(id(2, 4)).unwrap();
    assert_eq!(tail.bytes_after(None), BytesAfter::Known(WEIGHT));
}

#[test]
fn a_purge_of_purged_entries_does_nothing() {
    let (mut tail, _) = tail(9, 0..9);
    assert_eq!(tail.purge(id(1, 5)), Some(id(1, 5)));
    assert_eq!(tail.purge(id(1, 5)), None);
    assert_eq!(tail.purge(id(1, 2)), None);
    tail.set_floor(PurgeFloor::Upto(id(1, 2)));
    assert_eq!(tail.state().last_purged_log_id, Some(id(1, 5)));
    assert_eq!(tail.slice(0, 9).recent, entries(1, 6..9));
}
