mod incoming;
mod outgoing;

use std::fmt::Debug;
use std::fs;

use super::super::format::{PREFIX_BYTES, TRAILER_BYTES};
use super::*;
use crate::testing::{Fault, TestFiles, meta};

struct Fixture {
    dir: DataDir,
    store: SnapshotStore,
    _temp: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::open(temp.path()).unwrap();
        let store = SnapshotStore::open(&dir).unwrap();
        Self {
            dir,
            store,
            _temp: temp,
        }
    }

    fn reopen(&mut self) {
        self.store = SnapshotStore::open(&self.dir).unwrap();
    }

    /// The number of files with this extension.
    fn count(&self, extension: &str) -> usize {
        self.store.folder.with_extension(extension).unwrap().len()
    }
}

/// A snapshot with the given chunks.
fn write(store: &SnapshotStore, index: u64, chunks: &[&[u8]]) -> SnapshotFile {
    let mut writer = store.begin(meta(index), b"head".to_vec()).unwrap();
    for chunk in chunks {
        writer.write_chunk(chunk).unwrap();
    }
    writer.finish().unwrap()
}

fn content(snapshot: &SnapshotFile) -> Vec<u8> {
    snapshot.chunks().flat_map(Result::unwrap).collect()
}

#[track_caller]
fn assert_refused<T: Debug>(result: Result<T, StorageError>) {
    assert!(
        matches!(result, Err(StorageError::Refused(_))),
        "{result:?}"
    );
}

fn newest_index(store: &SnapshotStore) -> Option<u64> {
    let newest = store.newest_good().unwrap()?;
    newest.meta().last_log_id.map(|id| id.index)
}

#[test]
fn a_snapshot_is_read_back_as_it_was_written() {
    let mut fixture = Fixture::new();
    assert!(fixture.store.newest_good().unwrap().is_none());
    let written = write(&fixture.store, 5, &[b"one", b"two", b"three"]);
    fixture.reopen();
    let newest = fixture.store.newest_good().unwrap().unwrap();
    assert_eq!(newest.meta(), &meta(5));
    assert_eq!(newest.head(), &b"head"[..]);
    assert_eq!(newest.id(), written.id());
    let chunks: Vec<_> = newest.chunks().map(Result::unwrap).collect();
    assert_eq!(chunks, [&b"one"[..], b"two", b"three"]);
    assert_eq!(newest.size(), fs::metadata(newest.path()).unwrap().len());
}

#[test]
fn equal_snapshots_have_equal_ids_and_others_do_not() {
    let (one, two) = (Fixture::new(), Fixture::new());
    let id = write(&one.store, 5, &[b"state"]).id();
    assert_eq!(write(&two.store, 5, &[b"state"]).id(), id);
    assert_ne!(write(&two.store, 5, &[b"State"]).id(), id);
    assert_ne!(write(&two.store, 5, &[b"st", b"ate"]).id(), id);
}

#[test]
fn two_snapshots_are_kept_and_the_log_is_purged_only_up_to_the_older_snapshot() {
    let fixture = Fixture::new();
    assert_eq!(fixture.store.purge_floor(), PurgeFloor::Nothing);
    write(&fixture.store, 1, &[b"1"]);
    assert_eq!(fixture.store.purge_floor(), PurgeFloor::Nothing);
    write(&fixture.store, 2, &[b"2"]);
    let first = write(&fixture.store, 3, &[b"3"]);
    let floor = PurgeFloor::Upto(LogId::new_term_index(1, 2));
    assert_eq!(fixture.store.purge_floor(), floor);
    assert_eq!(fixture.count("snap"), 2);

    let second = write(&fixture.store, 3, &[b"three"]);
    assert_eq!(
        fixture.count("snap"),
        2,
        "the later of two equals replaces the earlier"
    );
    assert_eq!(
        fixture.store.newest_good().unwrap().unwrap().id(),
        second.id()
    );
    assert_eq!(
        content(&first),
        b"3",
        "an open file outlives its replacement"
    );
}

#[test]
fn every_truncation_and_every_flipped_bit_is_detected() {
    let fixture = Fixture::new();
    let snapshot = write(&fixture.store, 1, &[b"some state", b"more of it"]);
    let good = fs::read(snapshot.path()).unwrap();
    let bad = fixture.dir.path().join("bad.snap");
    let verify = |bytes: &[u8]| {
        fs::write(&bad, bytes).unwrap();
        SnapshotFile::open(&bad).and_then(|snapshot| {
            snapshot.verify()?;
            snapshot.verify_checksum(|_| ())
        })
    };
    verify(&good).unwrap();
    for length in 0..good.len() {
        assert!(verify(&good[..length]).is_err(), "cut to {length} bytes");
    }
    for bit in 0..good.len() * 8 {
        let mut flipped = good.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(verify(&flipped).is_err(), "bit {bit}");
    }
}

#[test]
fn swapped_chunks_are_detected_without_checking_the_sha256() {
    let fixture = Fixture::new();
    let snapshot = write(&fixture.store, 1, &[b"aaaa", b"bbbb"]);
    let mut bytes = fs::read(snapshot.path()).unwrap();
    let end = bytes.len() - TRAILER_BYTES;
    bytes[end - 24..end].rotate_left(12);
    let bad = fixture.dir.path().join("bad.snap");
    fs::write(&bad, bytes).unwrap();
    let error = SnapshotFile::open(&bad).unwrap().verify().unwrap_err();
    assert!(matches!(error, StorageError::Damaged { .. }), "{error}");
}

#[test]
fn a_damaged_snapshot_is_renamed_and_the_older_one_used() {
    // In the header, in a chunk, in the trailer, and cut in the middle.
    let damages: [fn(&mut Vec<u8>); 4] = [
        |bytes| bytes[PREFIX_BYTES] ^= 1,
        |bytes| {
            let at = bytes.len() - TRAILER_BYTES - 1;
            bytes[at] ^= 1;
        },
        |bytes| *bytes.last_mut().unwrap() ^= 1,
        |bytes| bytes.truncate(bytes.len() / 2),
    ];
    for damage in damages {
        let mut fixture = Fixture::new();
        write(&fixture.store, 1, &[b"old"]);
        let newest = write(&fixture.store, 2, &[b"new"]);
        let mut bytes = fs::read(newest.path()).unwrap();
        damage(&mut bytes);
        fs::write(newest.path(), bytes).unwrap();

        fixture.reopen();
        assert_eq!(newest_index(&fixture.store), Some(1));
        assert_eq!(fixture.count("bad"), 1);
        assert_eq!(fixture.store.purge_floor(), PurgeFloor::Nothing);
        write(&fixture.store, 3, &[b"newer"]);
        assert_eq!(newest_index(&fixture.store), Some(3));
    }
}

#[test]
fn a_snapshot_of_a_newer_release_is_refused_and_not_changed() {
    let fixture = Fixture::new();
    let snapshot = write(&fixture.store, 1, &[b"state"]);
    let mut bytes = fs::read(snapshot.path()).unwrap();
    bytes[8] += 1;
    fs::write(snapshot.path(), bytes).unwrap();
    let error = SnapshotStore::open(&fixture.dir).unwrap_err().to_string();
    let expected = "has format 4, and this rkvd reads formats up to 3";
    assert!(error.contains(expected), "{error}");
    assert_eq!(fixture.count("snap"), 1);
}

#[test]
fn an_unfinished_snapshot_is_deleted() {
    let mut fixture = Fixture::new();
    let mut writer = fixture.store.begin(meta(1), Vec::new()).unwrap();
    writer.write_chunk(b"half").unwrap();
    assert_eq!(fixture.count("tmp"), 1);
    drop(writer);
    assert_eq!(fixture.count("tmp"), 0);

    // A start also deletes the file of a previous state, which formats 1 and 2 have.
    for name in [
        format!("{0:020}-{0:020}.7.tmp", 1),
        format!("{:020}.previous", 5),
    ] {
        fs::write(fixture.store.path().join(name), "left").unwrap();
    }
    assert_eq!((fixture.count("tmp"), fixture.count("previous")), (1, 1));
    fixture.reopen();
    assert_eq!((fixture.count("tmp"), fixture.count("previous")), (0, 0));
    assert!(fixture.store.newest_good().unwrap().is_none());
}

#[test]
fn a_full_disk_does_not_affect_the_older_snapshot() {
    let files = TestFiles::new();
    let dir = DataDir::open_in(Arc::new(files.clone()), &files.root()).unwrap();
    let store = SnapshotStore::open(&dir).unwrap();
    write(&store, 1, &[b"old"]);
    // create, write the header, a chunk and the trailer, sync, rename.
    for calls in 0..6 {
        files.arm(calls, Fault::Full);
        let written = store.begin(meta(2), Vec::new()).and_then(|mut writer| {
            writer.write_chunk(b"new")?;
            writer.finish()
        });
        files.repair();
        let error = written.unwrap_err();
        assert!(error.is_out_of_space(), "{error}");
        assert_eq!(newest_index(&store), Some(1), "after {calls} calls");
        assert!(store.folder.with_extension("tmp").unwrap().is_empty());
    }
}

#[test]
fn an_empty_or_too_large_chunk_is_refused() {
    let fixture = Fixture::new();
    let mut writer = fixture.store.begin(meta(1), Vec::new()).unwrap();
    assert_refused(writer.write_chunk(b""));
    let long = vec![0; crate::MAX_CHUNK_BYTES + 1];
    assert_refused(writer.write_chunk(&long));
    writer.write_chunk(&long[1..]).unwrap();
    assert_eq!(content(&writer.finish().unwrap()), &long[1..]);
}

#[test]
fn a_rewound_writer_produces_the_same_snapshot_as_without_the_discarded_chunk() {
    let (fixture, other) = (Fixture::new(), Fixture::new());
    let mut writer = fixture.store.begin(meta(9), b"head".to_vec()).unwrap();
    writer.write_chunk(b"kept").unwrap();
    let position = writer.position();
    writer.write_chunk(&[7; 5_000]).unwrap();
    writer.rewind(position).unwrap();
    writer.write_chunk(b" too").unwrap();
    let file = writer.finish().unwrap();
    file.verify_checksum(drop).unwrap();
    let straight = write(&other.store, 9, &[b"kept", b" too"]);
    assert_eq!(file.id(), straight.id());
}
