use std::io;

use futures::TryStreamExt;
use openraft::RaftLogReader;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftLogStorageExt};
use openraft::type_config::TypeConfigExt;

use super::reader::read_consistent;
use super::*;
use crate::StorageError;
use crate::testing::{TestBackend, command};
use rkv_wal::{Storage, new_file};
use rkv_wire::{Entry, LogId, TypeConfig, Vote};

mod crash;
mod flips;
mod flush;
mod purge;
mod suite;

/// The payload of the entries in these tests, in bytes.
const PAYLOAD: usize = 30;
/// The weight of each entry.
const WEIGHT: u64 = 100;

fn id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

fn entry(term: u64, index: u64) -> Entry {
    // The time always takes one byte.
    command(id(term, index), 1 + index % 100, vec![b'x'; PAYLOAD])
}

fn entries(term: u64, range: std::ops::Range<u64>) -> Vec<Entry> {
    range.map(|index| entry(term, index)).collect()
}

fn vote(term: u64) -> Vote {
    Vote::new(term, 1)
}

/// A disk with a new log. Its extents are small, so that tests need several.
fn disk() -> TestBackend {
    TestBackend::holding(new_file([7; 16], 16 << 10))
}

fn open(backend: &TestBackend) -> LogStore {
    open_with(backend, LogLimits::DEFAULT)
}

fn open_with(backend: &TestBackend, limits: LogLimits) -> LogStore {
    LogStore::open(LogFile::with_storage(backend.clone()), limits).unwrap()
}

/// Limits under which only `tail_bytes` of the durable entries stay in memory.
fn with_tail(tail_bytes: u64) -> LogLimits {
    LogLimits {
        tail_bytes,
        ..LogLimits::DEFAULT
    }
}

/// A disk with a closed log of `count` commits.
async fn closed_log(count: u64) -> TestBackend {
    let backend = disk();
    let mut log = open(&backend);
    append_singly(&mut log, 0..count).await;
    log.close().unwrap();
    backend
}

/// The error of opening a log that must count as damaged.
#[track_caller]
fn damage_of(backend: TestBackend) -> String {
    let error = LogStore::open(LogFile::with_storage(backend), LogLimits::DEFAULT).unwrap_err();
    assert!(matches!(error, StorageError::Damaged { .. }), "{error}");
    error.to_string()
}

fn reopen(log: LogStore, backend: &TestBackend) -> LogStore {
    log.close().unwrap();
    drop(log);
    open(backend)
}

/// Appends each entry in a commit of its own.
async fn append_singly(log: &mut LogStore, range: std::ops::Range<u64>) {
    for index in range {
        log.blocking_append([entry(1, index)]).await.unwrap();
    }
}

/// Starts an append. The returned future completes when it is durable.
async fn start(
    log: &mut LogStore,
    entries: Vec<Entry>,
) -> impl Future<Output = Result<(), io::Error>> + use<> {
    let (flushed, done) = TypeConfig::oneshot();
    log.append(entries, IOFlushed::signal(flushed))
        .await
        .unwrap();
    async { done.await.unwrap() }
}

async fn ids(log: &mut LogStore) -> Vec<LogId> {
    let entries = log.try_get_log_entries(..).await.unwrap();
    entries.iter().map(|entry| entry.log_id).collect()
}

/// Tries an append, without waiting for the disk.
async fn try_append(log: &mut LogStore, index: u64) -> Result<(), io::Error> {
    log.append([entry(1, index)], IOFlushed::noop()).await
}

async fn assert_ends(log: &mut LogStore, purged: LogId, last: LogId) {
    assert_eq!(purged_and_last(log).await, (Some(purged), Some(last)));
}

async fn purged_and_last(log: &mut LogStore) -> (Option<LogId>, Option<LogId>) {
    let state = log.get_log_state().await.unwrap();
    (state.last_purged_log_id, state.last_log_id)
}

#[tokio::test]
async fn the_log_is_the_same_after_a_restart() {
    let backend = disk();
    let mut log = open(&backend);
    log.blocking_append(entries(1, 0..10)).await.unwrap();
    log.save_vote(&vote(2)).await.unwrap();
    log.truncate_after(Some(id(1, 6))).await.unwrap();
    log.blocking_append(entries(2, 7..9)).await.unwrap();
    log.save_committed(Some(id(2, 7))).await.unwrap();
    log.purge(id(1, 3)).await.unwrap();
    let before = ids(&mut log).await;
    let mut log = reopen(log, &backend);
    assert_eq!(ids(&mut log).await, before);
    assert_eq!(before, [id(1, 4), id(1, 5), id(1, 6), id(2, 7), id(2, 8)]);
    assert_ends(&mut log, id(1, 3), id(2, 8)).await;
    assert_eq!(log.read_vote().await.unwrap(), Some(vote(2)));
    assert_eq!(log.read_committed().await.unwrap(), Some(id(2, 7)));
    assert_eq!(log.bytes_after(Some(6)).unwrap(), 2 * WEIGHT);
    log.blocking_append(entries(2, 9..10)).await.unwrap();
    assert_eq!(log.bytes_after(Some(6)).unwrap(), 3 * WEIGHT);
}

#[tokio::test]
async fn queued_appends_share_one_commit() {
    let backend = disk();
    let mut log = open(&backend);
    backend.hang();
    let first = start(&mut log, entries(1, 0..1)).await;
    backend.await_hanging();
    let mut waiting = Vec::new();
    for index in 1..50 {
        waiting.push(start(&mut log, entries(1, index..index + 1)).await);
        assert_eq!(
            ids(&mut log).await.len() as u64,
            index + 1,
            "readable at once"
        );
    }
    assert!(log.stats().running.is_some());
    backend.resume();
    first.await.unwrap();
    for done in waiting {
        done.await.unwrap();
    }
    log.close().unwrap();
    let stats = log.stats();
    assert_eq!((stats.commits, stats.entries), (2, 50));
    assert_eq!(log.metrics().fsync.get_sample_count(), 2);
    assert_eq!(stats.running, None);
}

#[tokio::test]
async fn saving_the_committed_id_causes_no_disk_write_until_the_log_is_closed() {
    let backend = disk();
    let mut log = open(&backend);
    log.blocking_append(entries(1, 0..2)).await.unwrap();
    for _ in 0..100 {
        log.save_committed(Some(id(1, 1))).await.unwrap();
    }
    log.close().unwrap();
    assert_eq!(
        log.stats().commits,
        2,
        "the append, and what was left at the end"
    );
    drop(log);
    let mut log = open(&backend);
    assert_eq!(log.read_committed().await.unwrap(), Some(id(1, 1)));
}

#[tokio::test]
async fn a_failed_commit_fails_all_queued_operations_and_closes_the_log() {
    const LATCHED: &str = "the log is closed since a write failed";
    let backend = disk();
    let mut log = open(&backend);
    log.blocking_append(entries(1, 0..1)).await.unwrap();
    backend.hang();
    let first = start(&mut log, entries(1, 1..2)).await;
    backend.await_hanging();
    let second = start(&mut log, entries(1, 2..3)).await;
    backend.fail_syncs();
    backend.resume();
    let mut errors = vec![first.await.unwrap_err(), second.await.unwrap_err()];
    errors.push(log.save_vote(&vote(2)).await.unwrap_err());
    errors.push(log.truncate_after(None).await.unwrap_err());
    errors.push(try_append(&mut log, 0).await.unwrap_err());
    errors.push(log.save_committed(Some(id(1, 0))).await.unwrap_err());
    errors.push(log.close().unwrap_err().into());
    for error in errors {
        let error = error.to_string();
        assert!(error.starts_with(LATCHED), "{error}");
    }
    assert_eq!(
        log.read_vote().await.unwrap(),
        None,
        "a vote that is not on disk is not reported"
    );
    assert!(log.failure().is_some());
    assert_eq!(log.running(), None, "it failed, and does not hang");
}

#[tokio::test]
async fn a_closed_log_can_be_read_and_not_written() {
    let mut log = open(&disk());
    let done = start(&mut log, entries(1, 0..3)).await;
    log.close().unwrap();
    done.await.unwrap();
    assert_eq!(ids(&mut log).await.len(), 3);
    let error = log.save_vote(&vote(1)).await.unwrap_err();
    assert!(error.to_string().contains("shutting down"), "{error}");
}

#[tokio::test]
async fn an_append_waits_while_the_queue_is_full() {
    let backend = disk();
    let limits = LogLimits {
        queue_bytes: 2 * WEIGHT,
        ..LogLimits::DEFAULT
    };
    let mut log = open_with(&backend, limits);
    backend.hang();
    let mut started = vec![start(&mut log, entries(1, 0..1)).await];
    backend.await_hanging();
    started.push(start(&mut log, entries(1, 1..3)).await);
    {
        let mut full = std::pin::pin!(start(&mut log, entries(1, 3..4)));
        assert!(futures::poll!(&mut full).is_pending());
        backend.resume();
        started.push(full.await);
    }
    for done in started {
        done.await.unwrap();
    }
    assert_eq!(ids(&mut log).await.len(), 4);
}

#[tokio::test]
async fn a_non_contiguous_append_or_a_truncation_of_purged_entries_is_refused() {
    let mut log = open(&disk());
    log.blocking_append(entries(1, 0..5)).await.unwrap();
    assert!(try_append(&mut log, 6).await.is_err());
    assert!(try_append(&mut log, 4).await.is_err());
    log.purge(id(1, 3)).await.unwrap();
    assert!(log.truncate_after(Some(id(1, 2))).await.is_err());
    assert_eq!(ids(&mut log).await, [id(1, 4)]);
}

/// Some entries are only on disk, the later ones also in memory.
#[tokio::test]
async fn reads_span_entries_on_disk_and_in_memory_and_respect_the_size_limit() {
    let limits = LogLimits {
        read_bytes: 3 * WEIGHT,
        ..with_tail(4 * WEIGHT)
    };
    let mut log = open_with(&disk(), limits);
    append_singly(&mut log, 0..20).await;
    // The writer drops entries from memory after it has reported the append, so wait for one more
    // commit.
    log.save_vote(&vote(1)).await.unwrap();
    assert_eq!(log.inner.tail.lock().slice(0, 20).disk, 0..16);
    // The position after 17 is known in memory, and that after 3 is read from the disk.
    for (index, count) in [(17, 2), (3, 16), (19, 0), (u64::MAX, 0)] {
        assert_eq!(log.bytes_after(Some(index)).unwrap(), count * WEIGHT);
    }
    assert_eq!(log.bytes_after(None).unwrap(), 20 * WEIGHT);
    assert_eq!(ids(&mut log).await.len(), 20);
    let some = log.try_get_log_entries(14..=17).await.unwrap();
    assert_eq!(some, entries(1, 14..18));
    for start in 0..20 {
        let limited = log.limited_get_log_entries(start, 20).await.unwrap();
        assert!(
            (1..=3).contains(&limited.len()),
            "{} from {start}",
            limited.len()
        );
        assert_eq!(limited, entries(1, start..start + limited.len() as u64));
    }
    let streamed: Vec<Entry> = log.entries_stream(2..19).await.try_collect().await.unwrap();
    let (mut pages, mut filled) = (log.pages(19), Vec::new());
    for entry in streamed {
        assert_eq!(entry, Entry::new_blank(entry.log_id));
        filled.push(pages.fill(entry).await.unwrap());
    }
    assert_eq!(filled, entries(1, 2..19));
    for (term, index) in [(2, 5), (1, 20)] {
        let missing = Entry::new_blank(id(term, index));
        log.pages(21)
            .fill(missing)
            .await
            .expect_err("not in the log");
    }
}

#[tokio::test]
async fn the_size_of_the_log_after_an_on_disk_entry_stays_correct_after_appends_and_truncations() {
    let mut log = open_with(&disk(), with_tail(0));
    for (term, range, expected) in [(1, 0..9, 5), (1, 9..12, 8), (2, 2..6, 2)] {
        let before = u64::checked_sub(range.start, 1).map(|index| id(1, index));
        log.truncate_after(before).await.unwrap();
        log.blocking_append(entries(term, range)).await.unwrap();
        // The writer drops the entries from memory before this commit.
        log.save_vote(&vote(term)).await.unwrap();
        assert_eq!(log.bytes_after(Some(3)).unwrap(), expected * WEIGHT);
    }
}

/// Without the retry, there would be a gap between the entries on disk and those from memory.
#[tokio::test]
async fn a_read_starts_again_after_a_concurrent_truncation() {
    let mut log = open_with(&disk(), with_tail(2 * WEIGHT));
    log.blocking_append(entries(1, 0..9)).await.unwrap();
    log.save_vote(&vote(1)).await.unwrap();
    let take = || log.inner.tail.lock().slice(0, 9);
    let stale = take();
    assert_eq!((stale.disk.clone(), stale.recent.len()), (0..7, 2));
    let mut writing = log.clone();
    writing.truncate_after(Some(id(1, 4))).await.unwrap();
    let (stored, slice) = read_consistent(&log.inner, stale, take, u64::MAX).unwrap();
    assert_eq!((stored, slice.recent), (entries(1, 0..5), Vec::new()));
}

#[tokio::test]
async fn an_entry_larger_than_the_read_limit_is_returned_alone() {
    for tail_bytes in [0, u64::MAX] {
        let limits = LogLimits {
            read_bytes: WEIGHT / 2,
            ..with_tail(tail_bytes)
        };
        let mut log = open_with(&disk(), limits);
        log.blocking_append(entries(1, 0..3)).await.unwrap();
        log.save_vote(&vote(1)).await.unwrap();
        assert_eq!(
            log.limited_get_log_entries(1, 3).await.unwrap(),
            entries(1, 1..2)
        );
    }
}

#[tokio::test]
async fn a_damaged_entry_is_an_error() {
    let backend = disk();
    let mut log = open_with(&backend, with_tail(0));
    append_singly(&mut log, 0..3).await;
    log.save_vote(&vote(1)).await.unwrap();
    let at = backend.find(&[b'x'; PAYLOAD]);
    backend.write(at[1] as u64, b"y").unwrap();
    let error = log.try_get_log_entries(0..3).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    assert!(error.to_string().contains("log entries 1 to 1"), "{error}");
    assert_eq!(
        log.try_get_log_entries(2..3).await.unwrap(),
        entries(1, 2..3)
    );
}

/// Only the last frame can be incomplete after a crash.
#[tokio::test]
async fn a_damaged_frame_before_the_last_is_an_error_and_not_the_end_of_the_log() {
    for damaged in 0..5 {
        let backend = closed_log(6).await;
        let at = backend.find(&[b'x'; PAYLOAD]);
        backend.write(at[damaged] as u64, b"y").unwrap();
        let error = damage_of(backend);
        assert!(error.contains("does not read back"), "{error}");
    }
}

/// Without its header, an extent looks like free space.
#[tokio::test]
async fn a_damaged_block_header_in_the_log_file_is_an_error() {
    for damaged in 0..4 {
        let (backend, header) = (closed_log(700).await, 4096 + damaged * (16 << 10));
        assert!(backend.size().unwrap() > 4096 + 3 * (16 << 10));
        backend.write(header + 9, b"rot").unwrap();
        damage_of(backend);
    }
}

#[tokio::test]
async fn the_entry_stream_returns_membership_entries_with_their_payload() {
    let members = std::collections::BTreeMap::from([(1, rkv_types::NodeInfo::default())]);
    let change = Entry::new_membership(id(1, 0), members.into());
    let mut log = open(&disk());
    log.blocking_append([change.clone()]).await.unwrap();
    let streamed: Vec<Entry> = log.entries_stream(0..1).await.try_collect().await.unwrap();
    assert_eq!(streamed, [change]);
}
