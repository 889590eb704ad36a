//! Logs in real files, through the public interface.

use std::fs::File;
use std::os::unix::fs::FileExt;

use super::{Error, Frame, HardState, LogId, Vote, Wal, new_file};

const SUPERBLOCK: u64 = 4096;
const EXTENT_HEADER: u64 = 512;
const RECEIPT: u64 = 500;

fn open(file: &File) -> Result<Wal, Error> {
    Wal::open(Box::new(file.try_clone().unwrap()), "log.wal".into())
}

fn entries(wal: &Wal) -> Vec<(u64, Vec<u8>)> {
    let reader = wal.reader();
    let entries = reader.lock();
    let entries = entries
        .entries(0)
        .map(|entry| entry.map(|(index, bytes)| (index, bytes.to_vec())));
    entries.collect::<Result<_, _>>().unwrap()
}

fn bytes(digits: &str) -> Vec<u8> {
    hex::decode(digits.replace(char::is_whitespace, "")).unwrap()
}

/// Commits a frame with one entry.
fn append(wal: &mut Wal, index: u64, entry: &[u8]) {
    let mut frame = Frame::default();
    frame.append(index, |buffer| buffer.extend(entry)).unwrap();
    wal.commit(&mut frame).unwrap();
}

/// A log with one entry of 1,000 bytes in each commit. It is reopened before each commit.
fn log_of(commits: u64) -> File {
    let file = tempfile::tempfile().unwrap();
    file.write_all_at(&new_file([7; 16], 16 << 10), 0).unwrap();
    for index in 0..commits {
        append(&mut open(&file).unwrap(), index, &[b'a'; 1_000]);
    }
    file
}

/// The file offset of a byte in an entry of [`log_of`]. An entry's frame has 29 further bytes, and is aligned to 8.
fn within(frame: u64) -> u64 {
    SUPERBLOCK + EXTENT_HEADER + frame * 1_032 + 500
}

/// The first bytes of a log that a node wrote before this crate existed: the membership, a vote,
/// the same vote once it was committed, and a blank entry.
#[test]
fn an_older_log_can_be_read() {
    let superblock =
        "726b762d77616c00 01000000 0000400000000000 f49b0a97f5d7d21214a49e26b4186a21 42dd6fdd";
    let header = "02000000 fd703185 1001";
    let frames = "
        5b000000cc39a2fe00000000000000000100000000000000004e000000024fddb6b200000000000000001a3f0a030a01
        011238080112340a0f3132372e302e302e313a3234313031120f3132372e302e302e313a32343130321a101afb7ad8c2
        e4afbaa282cd7f80142a770000000000
        0a00000041e6003f010000000000000003050000000208011001000000000000
        0c00000032480be3020000000000000003070000000208011001180100000000
        1e0000002b3ce25d03000000000000000101000000000000001100000002607ec2d2c000000000000000080110010000";
    let file = tempfile::tempfile().unwrap();
    file.set_len(SUPERBLOCK + (4 << 20)).unwrap();
    for (offset, part) in [
        (0, superblock),
        (SUPERBLOCK, header),
        (SUPERBLOCK + EXTENT_HEADER, frames),
    ] {
        file.write_all_at(&bytes(part), offset).unwrap();
    }
    let wal = open(&file).unwrap();
    let vote = Vote {
        term: 1,
        node: 1,
        committed: true,
    };
    assert_eq!(
        wal.state(),
        HardState {
            vote: Some(vote),
            ..HardState::default()
        }
    );
    let entries = entries(&wal);
    assert_eq!((entries.len(), entries[0].0), (2, 0));
    assert_eq!(entries[1], (1, bytes("02607ec2d2c00000000000000008011001")));
    assert!(!wal.has_torn_frame().unwrap());
}

#[test]
fn an_incomplete_last_frame_is_dropped_and_a_damaged_one_is_an_error() {
    let file = log_of(0);
    let mut wal = open(&file).unwrap();
    for index in 0..3 {
        append(&mut wal, index, &[b'a'; 1_000]);
    }
    let written = entries(&wal);
    drop(wal);

    file.write_all_at(b"b", within(2)).unwrap();
    let error = open(&file).unwrap_err().to_string();
    assert!(error.contains("frame 2 does not read back"), "{error}");

    // A commit that was interrupted has no receipt.
    file.write_all_at(&[0; 12], SUPERBLOCK + RECEIPT).unwrap();
    let wal = open(&file).unwrap();
    assert!(wal.has_torn_frame().unwrap());
    assert_eq!(entries(&wal), written[..2]);
    file.write_all_at(b"a", within(2)).unwrap();

    file.write_all_at(b"b", within(1)).unwrap();
    let error = open(&file).unwrap_err().to_string();
    assert!(error.contains("frame 1 does not read back"), "{error}");
}

#[test]
fn a_commit_zero_fills_the_rest_of_its_last_page_and_nothing_beyond() {
    let file = log_of(1);
    let mut wal = open(&file).unwrap();
    let (page_end, mut around) = (SUPERBLOCK + 4_096, [b'x'; 2]);
    file.write_all_at(&around, page_end - 1).unwrap();
    append(&mut wal, 1, b"b");
    file.read_exact_at(&mut around, page_end - 1).unwrap();
    assert_eq!(around, [0, b'x']);
    assert_eq!(entries(&open(&file).unwrap())[1], (1, b"b".to_vec()));
}

#[test]
fn a_purge_beyond_the_last_entry_survives_reopening() {
    let file = log_of(0);
    let purged = LogId { term: 3, index: 40 };
    let mut frame = Frame::default();
    frame.append(0, |_| {}).unwrap();
    frame.purge(purged);
    frame.save_committed(purged);
    open(&file).unwrap().commit(&mut frame).unwrap();
    let wal = open(&file).unwrap();
    assert_eq!(entries(&wal), []);
    let state = wal.state();
    assert_eq!(
        (state.purged, state.committed),
        (Some(purged), Some(purged))
    );
}

/// The header of an extent and its first frame share one sync, so either may reach the disk alone.
#[test]
fn a_missing_extent_header_is_an_error_only_if_the_first_commit_had_completed() {
    let file = log_of(1);
    file.write_all_at(&[0; 500], SUPERBLOCK).unwrap();
    assert!(open(&file).is_err());
    file.write_all_at(&[0; 12], SUPERBLOCK + RECEIPT).unwrap();
    assert_eq!(entries(&open(&file).unwrap()), []);
}

#[test]
fn a_log_with_a_zeroed_block_fails_to_open_or_reads_back_intact() {
    for commits in [6, 15, 16, 20, 31, 40] {
        let file = log_of(commits);
        let written = entries(&open(&file).unwrap());
        for offset in (SUPERBLOCK..file.metadata().unwrap().len()).step_by(4096) {
            let mut block = [0; 4096];
            file.read_exact_at(&mut block, offset).unwrap();
            file.write_all_at(&[0; 4096], offset).unwrap();
            if let Ok(wal) = open(&file) {
                assert!(entries(&wal) == written, "{commits} commits, {offset}");
            }
            file.write_all_at(&block, offset).unwrap();
        }
    }
}

#[test]
fn a_log_without_its_last_extent_is_refused() {
    let file = log_of(20);
    file.set_len(SUPERBLOCK + (16 << 10)).unwrap();
    let error = open(&file).unwrap_err().to_string();
    assert!(error.contains("frame 15 does not read back"), "{error}");
}

#[test]
fn an_empty_frame_does_not_end_the_log() {
    let file = log_of(1);
    let (mut wal, mut frame) = (open(&file).unwrap(), Frame::default());
    wal.commit(&mut frame).unwrap();
    frame.append(1, |_| {}).unwrap();
    wal.commit(&mut frame).unwrap();
    assert_eq!(entries(&open(&file).unwrap()).len(), 2);
}

#[test]
fn only_a_log_that_has_lost_its_last_commit_can_be_salvaged() {
    let salvage = |file: &File| Wal::salvage(Box::new(file.try_clone().unwrap()), "log.wal".into());
    let file = log_of(3);
    file.write_all_at(b"b", within(1)).unwrap();
    assert!(matches!(salvage(&file), Err(Error::Damaged { .. })));

    let file = log_of(3);
    file.write_all_at(b"b", within(2)).unwrap();
    let mut wal = salvage(&file).unwrap();
    assert!(wal.expect_whole().is_err() && entries(&wal).len() == 2);
    assert!(matches!(
        open(&file),
        Err(Error::LostCommit { frame: 2, .. })
    ));
    append(&mut wal, 2, b"c");
    assert_eq!(entries(&open(&file).unwrap())[2], (2, b"c".to_vec()));
}
