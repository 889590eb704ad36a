//! Records which log entries this node is applying, to find one that ends the process.
//!
//! A command can end the process, by its memory use or a bug in the engine. The node would then die
//! at the same entry after every start. The record is written without fsync: it survives a crash of
//! the process, but not always one of the OS. So it is ignored if the boot id shows that the
//! computer has rebooted.
//!
//! ```text
//! 4 bytes   crc32 of the rest, little-endian
//! 16 bytes  the boot's id
//! 8 bytes   each, little-endian: next, running (2), suspects (2), crashed + 1 or 0, was applied
//! ```
//!
//! The parts of [`results`] follow.

mod results;

use std::fs::{File, OpenOptions};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;

use super::{DataDir, StorageError};
use rkv_map::blocking;
use rkv_types::{Crash, LogIndex};

pub use results::DigestAt;
use results::{DIGEST_BYTES, seal, verified};
pub(super) use results::{read_note, write_note};

const RECORD_BYTES: usize = 4 + 16 + 7 * 8;

/// A random id that Linux chooses at every boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Record {
    boot: [u8; 16],
    /// Entries before this one were applied, so their results may be acknowledged.
    next: LogIndex,
    /// The entries that are being applied. Only recorded during the replay after a start.
    running: Range<LogIndex>,
    /// The process died once while it applied these entries.
    suspects: Range<LogIndex>,
    /// The entry at which the process died twice.
    crashed: Option<Crash>,
}

/// Records applied entries, and those at which the process died.
#[derive(Debug)]
pub struct CrashRecord {
    path: PathBuf,
    /// `None` after a write error.
    file: Option<File>,
    record: Record,
    digest: Option<DigestAt>,
    /// Entries before this one were in the log at the start, and are being replayed.
    replayed: LogIndex,
}

/// Entries that may end the process. They must be applied one at a time, so that the next crash
/// identifies the entry.
#[derive(Debug, Clone)]
pub struct Suspects {
    entries: Range<LogIndex>,
    crashed: Option<LogIndex>,
}

impl Suspects {
    /// Whether no entry is suspect.
    #[cfg(test)]
    fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.crashed.is_none()
    }

    /// Whether the entry at `index` is suspect.
    pub fn contains(&self, index: LogIndex) -> bool {
        self.entries.contains(&index) || self.crashed == Some(index)
    }
}

impl CrashRecord {
    /// Reads the record of the last process. `last` is the last entry in the log.
    pub fn open(dir: &DataDir, last: Option<LogIndex>) -> Result<Self, StorageError> {
        Self::open_at(dir.crash_record(), last)
    }

    pub(super) fn open_at(path: PathBuf, last: Option<LogIndex>) -> Result<Self, StorageError> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&path)
            .map_err(StorageError::io("open", &path))?;
        let mut bytes = [0; RECORD_BYTES];
        let found = file.read_exact_at(&mut bytes, 0);
        let found = found.ok().and_then(|()| Record::decode(&bytes));
        let mut digest = [0; DIGEST_BYTES];
        let has_digest = file.read_exact_at(&mut digest, RECORD_BYTES as u64).is_ok();
        let digest = DigestAt::decode(&digest).filter(|_| has_digest);
        let replayed = last.map_or(0, |last| last + 1);
        let record = update(found, boot_id(), replayed);
        if let Some(crash) = record.crashed {
            let index = crash.index;
            tracing::error!(
                index,
                "the process of this node died twice at this log entry"
            );
        }
        let mut opened = Self {
            path,
            file: Some(file),
            record,
            digest,
            replayed,
        };
        opened.write();
        Ok(opened)
    }

    /// The entries to apply one at a time.
    pub fn suspects(&self) -> Suspects {
        Suspects {
            entries: self.record.suspects.clone(),
            crashed: self.record.crashed.map(|crash| crash.index),
        }
    }

    /// The entry in `entries` at which the process died twice.
    pub fn crash_in(&self, entries: &Range<LogIndex>) -> Option<Crash> {
        let crashed = self.record.crashed;
        crashed.filter(|crash| entries.contains(&crash.index))
    }

    /// The newest digest that this process or an earlier one has noted.
    pub fn digest(&self) -> Option<DigestAt> {
        self.digest
    }

    /// As [`Self::done`], and also records the digest after the last of these entries, unless a later one is known.
    pub fn done_with(&mut self, digest: DigestAt) {
        if self.digest.is_some_and(|known| known.id >= digest.id) {
            return self.done(digest.id.index + 1);
        }
        self.digest = Some(digest);
        self.record.done(digest.id.index + 1);
        self.write();
    }

    /// Forgets the digest, because the entries are meant to have other outcomes now.
    pub fn forget_digest(&mut self) {
        self.digest = None;
        self.write();
    }

    /// Records that these entries are about to be applied, if this is a replay.
    pub fn begin(&mut self, entries: Range<LogIndex>) {
        if entries.start < self.replayed {
            self.record.running = entries;
            self.write();
        }
    }

    /// Records that all entries before `next` were applied. Must be called before any result is
    /// acknowledged.
    pub fn done(&mut self, next: LogIndex) {
        if next > self.record.next || !self.record.running.is_empty() {
            self.record.done(next);
            self.write();
        }
    }

    /// Records that the entries passed to [`Self::begin`] were abandoned without ending the
    /// process.
    pub fn give_up(&mut self) {
        self.done(0);
    }

    fn write(&mut self) {
        let Some(file) = &self.file else { return };
        let mut bytes = [0; RECORD_BYTES + DIGEST_BYTES];
        bytes[..RECORD_BYTES].copy_from_slice(&self.record.encode());
        if let Some(digest) = &self.digest {
            bytes[RECORD_BYTES..].copy_from_slice(&digest.encode());
        }
        if let Err(error) = blocking(|| file.write_all_at(&bytes, 0)) {
            let path = self.path.display();
            tracing::error!(%path, %error, "cannot record which entries were applied");
            // An outdated record could cause an acknowledged command to be skipped. Without a
            // record, all entries in the log count as applied.
            self.file = None;
            if let Err(error) = blocking(|| std::fs::remove_file(&self.path)) {
                tracing::error!(%path, %error, "cannot delete the outdated crash record");
            }
        }
    }
}

/// Updates the record of the last process. `end` is the index after the last entry in the log.
fn update(found: Option<Record>, boot: [u8; 16], end: LogIndex) -> Record {
    let Some(mut record) = found.filter(|record| record.boot == boot) else {
        // The newest record may be lost, so any entry in the log may have been applied.
        return Record {
            boot,
            next: end,
            ..Record::default()
        };
    };
    let running = std::mem::take(&mut record.running);
    if running.is_empty() {
        if record.suspects.is_empty() && record.crashed.is_none() {
            record.suspects = record.next..end.max(record.next);
        }
    } else if running.end - running.start == 1 && record.suspects.contains(&running.start) {
        record.suspects = 0..0;
        record.crashed = Some(Crash {
            index: running.start,
            was_applied: running.start < record.next,
        });
    } else {
        record.suspects = running;
    }
    record
}

fn boot_id() -> [u8; 16] {
    let text = std::fs::read_to_string(BOOT_ID).unwrap_or_default();
    let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
    u128::from_str_radix(&digits, 16).unwrap_or(0).to_le_bytes()
}

impl Record {
    fn done(&mut self, next: LogIndex) {
        self.next = self.next.max(next);
        self.running = 0..0;
        if next >= self.suspects.end {
            self.suspects = 0..0;
        }
        self.crashed.take_if(|crash| crash.index < next);
    }

    fn encode(&self) -> [u8; RECORD_BYTES] {
        let crashed = self.crashed.map_or(0, |crash| crash.index + 1);
        let was_applied = self.crashed.is_some_and(|crash| crash.was_applied);
        let numbers = [
            self.next,
            self.running.start,
            self.running.end,
            self.suspects.start,
            self.suspects.end,
            crashed,
            was_applied.into(),
        ];
        let mut bytes = [0; RECORD_BYTES];
        bytes[4..20].copy_from_slice(&self.boot);
        for (place, number) in bytes[20..].chunks_exact_mut(8).zip(numbers) {
            place.copy_from_slice(&number.to_le_bytes());
        }
        seal(&mut bytes);
        bytes
    }

    fn decode(bytes: &[u8; RECORD_BYTES]) -> Option<Self> {
        let (boot, rest) = verified(bytes)?.split_first_chunk::<16>()?;
        let (numbers, _) = rest.as_chunks::<8>();
        let numbers: Vec<u64> = numbers.iter().map(|n| u64::from_le_bytes(*n)).collect();
        let &[
            next,
            running,
            running_end,
            suspects,
            suspects_end,
            crashed,
            was_applied,
        ] = &numbers[..]
        else {
            return None;
        };
        Some(Self {
            boot: *boot,
            next,
            running: running..running_end,
            suspects: suspects..suspects_end,
            crashed: crashed.checked_sub(1).map(|index| Crash {
                index,
                was_applied: was_applied != 0,
            }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOOT: [u8; 16] = [7; 16];

    /// A node that is killed and restarted.
    struct CrashingNode {
        temp: tempfile::TempDir,
        last: LogIndex,
    }

    impl CrashingNode {
        fn new() -> Self {
            let temp = tempfile::tempdir().unwrap();
            drop(CrashRecord::open(&DataDir::open(temp.path()).unwrap(), None).unwrap());
            Self { temp, last: 9 }
        }

        fn start(&self) -> CrashRecord {
            let dir = DataDir::open(self.temp.path()).unwrap();
            CrashRecord::open(&dir, Some(self.last)).unwrap()
        }

        /// Applies entries as the state machine does, until one ends the process.
        fn run(&self, from: LogIndex, crashing: LogIndex) -> Option<Crash> {
            let mut record = self.start();
            let mut next = from;
            while next <= self.last {
                let suspects = record.suspects();
                let mut end = next + 1;
                while end <= self.last && !suspects.contains(end) && !suspects.contains(next) {
                    end += 1;
                }
                let run = next..end;
                if let Some(crash) = record.crash_in(&run) {
                    return Some(crash);
                }
                record.begin(run.clone());
                if run.contains(&crashing) {
                    return None;
                }
                record.done(end);
                next = end;
            }
            None
        }
    }

    #[test]
    fn a_second_crash_identifies_the_log_entry_that_causes_the_crashes() {
        let node = CrashingNode::new();
        // The first process dies at entry 6, which was not in its log when it started.
        {
            let dir = DataDir::open(node.temp.path()).unwrap();
            let mut record = CrashRecord::open(&dir, None).unwrap();
            record.begin(0..6);
            record.done(6);
            record.begin(6..10);
        }
        assert_eq!(node.run(0, 6), None);
        let crash = Crash {
            index: 6,
            was_applied: false,
        };
        for _ in 0..2 {
            assert_eq!(node.run(0, 6), Some(crash));
        }
        // Once the entry is skipped or covered by a snapshot, the record is empty.
        let mut record = node.start();
        record.done(7);
        assert!(record.suspects().is_empty());
        drop(record);
        assert_eq!(node.start().crash_in(&(0..10)), None);
    }

    #[test]
    fn the_crash_record_tells_whether_the_crashing_entry_was_once_applied_successfully() {
        let node = CrashingNode::new();
        node.run(0, LogIndex::MAX);
        for _ in 0..2 {
            assert_eq!(node.run(0, 4), None);
        }
        let crash = Crash {
            index: 4,
            was_applied: true,
        };
        assert_eq!(node.run(0, 4), Some(crash));
    }

    #[test]
    fn a_node_killed_between_two_entries_suspects_no_entry() {
        let node = CrashingNode::new();
        for _ in 0..4 {
            assert_eq!(node.run(0, LogIndex::MAX), None);
            assert!(node.start().suspects().is_empty());
        }
    }

    #[test]
    fn after_a_host_reboot_no_existing_log_entry_is_suspected_of_causing_a_crash() {
        let before = Record {
            boot: [8; 16],
            next: 3,
            running: 3..4,
            suspects: 3..4,
            crashed: None,
        };
        for found in [None, Some(before)] {
            let record = update(found, BOOT, 10);
            assert_eq!((record.next, record.crashed), (10, None));
            assert!(record.suspects.is_empty() && record.running.is_empty());
        }
    }

    #[test]
    fn a_damaged_record_is_ignored() {
        let record = Record {
            boot: BOOT,
            next: 3,
            running: 1..2,
            suspects: 1..9,
            crashed: Some(Crash {
                index: 0,
                was_applied: true,
            }),
        };
        let good = record.encode();
        assert_eq!(Record::decode(&good), Some(record));
        for at in 0..good.len() {
            let mut bad = good;
            bad[at] ^= 4;
            assert_eq!(Record::decode(&bad), None);
        }
        assert_eq!(Record::decode(&[0; RECORD_BYTES]), None);
    }
}
