//! Maps on a disk that is full, or whose syncs fail.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use redb::StorageBackend;
use tempfile::TempDir;

use super::damage::Damage;
use super::pages::Verified;
use super::testing::{faulty_file, faulty_maps, flush, meta, pairs_of};
use super::tree::Tree;
use super::*;

#[test]
fn a_flush_on_a_full_disk_waits_for_space_without_blocking_reads_and_writes() {
    let folder = TempDir::new().unwrap();
    let (maps, faults) = faulty_maps(&folder, Flushing::Threads, None);
    let mut map = maps.create().unwrap();
    map.set(b"flushed", Some(b"1")).unwrap();
    flush(&mut map);
    for stops in [false, true] {
        faults.is_full.store(true, Relaxed);
        map.set(b"waits", Some(&[stops.into()])).unwrap();
        map.add_flush_point(meta(1)).unwrap();
        while !map.file().unwrap().usage().waits_for_room {
            std::thread::yield_now();
        }
        map.set(b"later", Some(b"3")).unwrap();
        assert_eq!(pairs_of(&map).len(), 3);
        if stops {
            maps.stop_waiting();
        } else {
            faults.is_full.store(false, Relaxed);
        }
        assert_eq!(map.last_flush_point().unwrap().flushed().is_err(), stops);
    }
}

/// The copy that shrinks a file is written without a reader. A live file can lose its oldest reader during a commit.
#[test]
fn reading_a_tree_writes_nothing() {
    for has_older_reader in [false, true] {
        let (file, faults) = faulty_file();
        let tree = Tree::create(file, None).unwrap();
        let mut older = has_older_reader.then(|| tree.read().unwrap());
        for round in 0..3 {
            let committed = tree.commit(|writer| {
                older.take_if(|_| round == 2);
                (0..2_000_u32).try_for_each(|key| {
                    writer.write_all([(&key.to_be_bytes()[..], Some(&[round; 100][..]))])
                })
            });
            committed.unwrap();
        }
        let (reader, written) = (tree.read().unwrap(), faults.written.load(Relaxed));
        for key in 0..2_000_u32 {
            assert_eq!(*reader.get(&key.to_be_bytes()).unwrap().unwrap(), [2; 100]);
        }
        assert_eq!(faults.written.load(Relaxed), written);
    }
}

#[test]
fn no_write_or_sync_succeeds_after_a_failed_sync() {
    let ((file, faults), damage) = (faulty_file(), Arc::new(Damage::new(None)));
    let file = Verified::new(file, Arc::clone(&damage)).unwrap();
    file.write(4096, &[1; 4096]).unwrap();
    faults.fails_next_sync.store(true, Relaxed);
    for result in [
        file.sync_data(),
        file.write(4096, &[2; 4096]),
        file.sync_data(),
    ] {
        assert!(result.unwrap_err().to_string().contains("os error 5"));
    }
    assert!(matches!(damage.check(), Err(MapError::Unwritable(_))));
}

#[test]
fn a_failed_sync_fails_all_later_flushes_and_does_not_count_as_damage() {
    let folder = TempDir::new().unwrap();
    let (maps, faults) = faulty_maps(&folder, Flushing::ByHand, None);
    let mut map = maps.create().unwrap();
    faults.fails_next_sync.store(true, Relaxed);
    map.set(b"key", Some(b"1")).unwrap();
    map.add_flush_point(meta(1)).unwrap();
    for _ in 0..2 {
        let flushed = map.last_flush_point().unwrap().flushed();
        assert!(matches!(flushed, Err(MapError::Unwritable(_))));
    }
    let checked = map.file().unwrap().check();
    assert!(matches!(checked, Err(MapError::Unwritable(_))));
}
