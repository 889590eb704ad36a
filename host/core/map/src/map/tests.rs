//! The memory of writes, and the work of scans.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::mpsc;

use fastrand::Rng;
use tempfile::TempDir;

use super::*;
use crate::testing::{flush, keep_state, maps_in};
use crate::{Flushing, Maps};

const MIB: usize = 1 << 20;

fn key(number: u32) -> [u8; 4] {
    number.to_be_bytes()
}

/// A map whose file has the keys from 0 to before `count`.
fn filled(folder: &TempDir, count: u32, value: &[u8]) -> Map {
    let mut map = Maps::scratch(Some(folder.path())).unwrap();
    for number in 0..count {
        map.set(&key(number), Some(value)).unwrap();
    }
    flush(&mut map);
    map
}

fn first_keys(map: &Map, span: Span<'_>, most: usize) -> Vec<u32> {
    let mut keys = Vec::new();
    let read = |key: &[u8], _: &[u8]| {
        keys.push(u32::from_be_bytes(key.try_into().unwrap()));
        keys.len() < most
    };
    map.scan(span, read).unwrap();
    keys
}

#[test]
fn deleting_large_values_and_undoing_the_deletes_uses_bounded_memory() {
    let folder = TempDir::new().unwrap();
    let mut map = filled(&folder, 48, &vec![7; MIB]);
    let delete_all = |map: &mut Map| {
        (0..48).for_each(|number| drop(map.set(&key(number), None).unwrap()));
        assert!(map.top.bytes < 10_000 && map.held_bytes() < 10_000);
        assert!(map.undo.bytes() <= 32 * MIB);
    };
    let mark = map.mark();
    delete_all(&mut map);
    map.undo(mark);
    assert_eq!((map.top.bytes, map.undo.bytes()), (0, 0));
    assert_eq!(map.get(&key(47)).unwrap().unwrap().len(), MIB);
    assert!(map.add_flush_point(None).unwrap().is_some());
    map.mark();
    delete_all(&mut map);
    assert!(
        map.add_flush_point(None).unwrap().is_none(),
        "notes are missing"
    );
}

#[test]
fn a_transaction_buffers_each_changed_key_once_and_no_key_created_and_then_deleted() {
    let mut map = Map::default();
    map.mark();
    for round in 0..100_u8 {
        map.set(b"again", Some(&[round; 1_000])).unwrap();
        map.set(&[round], Some(&[round; 1_000])).unwrap();
        map.set(&[round], None).unwrap();
    }
    assert_eq!(map.held_bytes(), 6 + 1_000 + 192);
    assert_eq!((map.top.writes.len(), map.top.bytes), (1, 6 + 1_000 + 100));
}

/// Nodes of different releases must add flush points at the same commands.
#[test]
fn writes_and_undone_writes_both_count_towards_the_flush_threshold() {
    let mut map = Map::default();
    map.set(b"key", Some(&[0; 50])).unwrap();
    let mark = map.mark();
    map.set(b"key", Some(&[0; 20])).unwrap();
    map.set(b"key", Some(&[0; 20])).unwrap();
    map.set(b"key", None).unwrap();
    assert_eq!(map.written_bytes, 3 * 104 + 50 + 20);
    map.undo(mark);
    assert_eq!(map.written_bytes, 5 * 104 + 2 * (50 + 20));
}

#[test]
fn repeatedly_removing_the_first_or_last_pair_is_not_quadratic() {
    const KEYS: u32 = 2_000;
    for backwards in [false, true] {
        let folder = TempDir::new().unwrap();
        let mut map = filled(&folder, KEYS, b"value");
        let span = Span {
            backwards,
            ..Span::default()
        };
        for round in 0..KEYS {
            let expected = if backwards { KEYS - 1 - round } else { round };
            // An undone transaction must not destroy the gap that later transactions use.
            let mark = map.mark();
            map.set(&key(expected), None).unwrap();
            first_keys(&map, span, 1);
            map.undo(mark);
            assert_eq!(first_keys(&map, span, 1), [expected]);
            map.set(&key(expected), None).unwrap();
        }
        let passed = map.gaps.passed.load(Ordering::Relaxed);
        assert!(passed < 30 * KEYS as usize, "passed over {passed} keys");
    }
}

#[test]
fn scans_that_skip_deleted_ranges_never_miss_a_pair() {
    const KEYS: u32 = 300;
    for seed in 0..8 {
        let (rng, folder) = (&mut Rng::with_seed(seed), TempDir::new().unwrap());
        let mut map = filled(&folder, KEYS, b"");
        let mut model: BTreeSet<u32> = (0..KEYS).collect();
        for step in 0..400 {
            let (mark, before) = (map.mark(), model.clone());
            for _ in 0..3 {
                let (first, exists) = (rng.u32(..KEYS), rng.u8(..3) == 0);
                let longest = if rng.bool() { 3 } else { 60 };
                for number in first..first + rng.u32(1..longest) {
                    map.set(&key(number), exists.then_some(&b""[..])).unwrap();
                    if exists {
                        model.insert(number)
                    } else {
                        model.remove(&number)
                    };
                }
                let (start, backwards) = (rng.u32(..KEYS), rng.bool());
                let (end, most) = (rng.u32(start..2 * KEYS), rng.usize(1..40));
                let mut expected: Vec<u32> = model.range(start..end).copied().collect();
                if backwards {
                    expected.reverse();
                }
                expected.truncate(most);
                let span = Span {
                    start: &key(start),
                    end: Some(&key(end)),
                    backwards,
                };
                let found = first_keys(&map, span, most);
                assert_eq!(found, expected, "seed {seed}, step {step}");
            }
            match rng.u8(..100) {
                0..30 => {
                    map.undo(mark);
                    model = before;
                }
                30..33 => drop(map.add_flush_point(None).unwrap()),
                33 => flush(&mut map),
                _ => {}
            }
        }
    }
}

#[test]
fn a_rollback_state_with_too_many_keys_is_dropped_only_if_the_limit_is_enabled() {
    for is_bounded in [false, true] {
        let mut map = Map::default();
        map.set_bounded(is_bounded);
        keep_state(&mut map, 1);
        map.stats.rollbacks[0].tally.pairs = crate::rollback::MAX_ROLLBACK_PAIRS - 1;
        map.set(b"last", Some(b"")).unwrap();
        assert!(!map.stats().rollbacks.is_empty());
        map.set(b"one more", Some(b"")).unwrap();
        assert_eq!(map.stats().rollbacks.is_empty(), is_bounded);
    }
}

#[test]
fn adding_a_flush_point_blocks_while_unflushed_work_would_take_too_long_to_replay() {
    let folder = TempDir::new().unwrap();
    let maps = maps_in(&folder, Flushing::Threads);
    let mut map = maps.create().unwrap();
    let file = Arc::clone(map.file().unwrap());
    for is_first in [true, false] {
        let (begin, begun) = mpsc::channel();
        let slow: EncodeMeta = Box::new(move || {
            begin.send(()).unwrap();
            std::thread::sleep(Duration::from_millis(300));
            Ok(Vec::new())
        });
        let flushes = file.usage().flushes;
        map.add_apply_time(Duration::from_secs(4));
        map.add_flush_point(Some(slow)).unwrap();
        begun.recv().unwrap();
        map.add_apply_time(Duration::from_secs(4));
        map.add_flush_point(None).unwrap();
        if is_first {
            assert!(!file.is_behind(), "a start must not wait for a flush");
        } else {
            assert!(file.usage().flushes > flushes, "the writer has not waited");
        }

        map.last_flush_point().unwrap().flushed().unwrap();
    }
}

#[test]
fn the_flush_that_a_snapshot_waits_for_runs_on_the_flush_thread() {
    let folder = TempDir::new().unwrap();
    let maps = maps_in(&folder, Flushing::Threads);
    let mut map = maps.create().unwrap();
    maps.turn().set(2);
    let (flushes, threads) = mpsc::channel();
    // The first flush is slow, and is followed by a pause, so that the second flush is delayed.
    for duration in [Duration::from_millis(50), Duration::ZERO] {
        let flushes = flushes.clone();
        let meta: EncodeMeta = Box::new(move || {
            std::thread::sleep(duration);
            flushes.send(std::thread::current()).unwrap();
            Ok(Vec::new())
        });
        map.add_flush_point(Some(meta)).unwrap();
        map.last_flush_point().unwrap().flushed_in_turn().unwrap();
        assert_eq!(threads.try_recv().unwrap().name(), Some("rkv-flush"));
        std::thread::sleep(duration * 4);
    }
}

#[test]
fn a_writer_that_waits_for_a_stuck_flush_is_reported() {
    let folder = TempDir::new().unwrap();
    let maps = maps_in(&folder, Flushing::Threads);
    let mut map = maps.create().unwrap();
    let file = Arc::clone(map.file().unwrap());
    map.add_flush_point(None).unwrap();
    map.last_flush_point().unwrap().flushed().unwrap();
    let ((begin, begun), (release, released)) = (mpsc::channel(), mpsc::channel());
    let stuck: EncodeMeta = Box::new(move || {
        begin.send(()).unwrap();
        Ok(released.recv().unwrap())
    });
    map.add_apply_time(Duration::from_secs(4));
    map.add_flush_point(Some(stuck)).unwrap();
    begun.recv().unwrap();
    assert_eq!(file.blocked_for(), Duration::ZERO);
    map.add_apply_time(Duration::from_secs(4));
    let writer = std::thread::spawn(move || map.add_flush_point(None).map(drop));
    while file.blocked_for().is_zero() {
        assert!(!writer.is_finished());
        std::thread::yield_now();
    }
    release.send(Vec::new()).unwrap();
    writer.join().unwrap().unwrap();
    assert_eq!(file.blocked_for(), Duration::ZERO);
}
