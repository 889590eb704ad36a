//! The parts of a crash record with the results of a memory machine. Each part has its own checksum, and stays true after a reboot.
//!
//! ```text
//! digest   4 bytes crc32; 8 bytes each: term and index; 32 bytes digest
//! note     4 bytes crc32; 2 bytes length; the bytes
//! ```

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::RECORD_BYTES;
use crate::StorageError;
use rkv_types::StateDigest;
use rkv_wire::LogId;

pub(super) const DIGEST_BYTES: usize = 4 + 2 * 8 + 32;
const NOTE_OFFSET: usize = RECORD_BYTES + DIGEST_BYTES;

/// The digest of a machine's outcomes after an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DigestAt {
    /// The entry. After `recover --keep-log`, another entry can have its index, but not its term.
    pub id: LogId,
    /// The digest.
    pub digest: StateDigest,
}

impl DigestAt {
    pub(super) fn encode(&self) -> [u8; DIGEST_BYTES] {
        let mut bytes = [0; DIGEST_BYTES];
        bytes[4..12].copy_from_slice(&self.id.committed_leader_id().to_le_bytes());
        bytes[12..20].copy_from_slice(&self.id.index.to_le_bytes());
        bytes[20..].copy_from_slice(&self.digest.0);
        seal(&mut bytes);
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (term, rest) = verified(bytes)?.split_first_chunk()?;
        let (index, digest) = rest.split_first_chunk()?;
        Some(Self {
            id: LogId::new_term_index(u64::from_le_bytes(*term), u64::from_le_bytes(*index)),
            digest: StateDigest(digest.try_into().ok()?),
        })
    }
}

/// Puts the crc32 of the rest into the first four bytes.
pub(super) fn seal(bytes: &mut [u8]) {
    let crc = crc32fast::hash(&bytes[4..]);
    bytes[..4].copy_from_slice(&crc.to_le_bytes());
}

/// The rest, if the first four bytes are its crc32.
pub(super) fn verified(bytes: &[u8]) -> Option<&[u8]> {
    let (crc, rest) = bytes.split_first_chunk()?;
    (u32::from_le_bytes(*crc) == crc32fast::hash(rest)).then_some(rest)
}

pub(crate) fn write_note(path: &Path, note: &[u8]) -> Result<(), StorageError> {
    let too_long = |_| StorageError::Refused(format!("a note of {} bytes is too long", note.len()));
    let length = u16::try_from(note.len()).map_err(too_long)?;
    let mut bytes = [&[0; 4][..], &length.to_le_bytes(), note].concat();
    seal(&mut bytes);
    let write = || {
        let file = OpenOptions::new().write(true).open(path)?;
        file.write_all_at(&bytes, NOTE_OFFSET as u64)?;
        file.sync_data()
    };
    write().map_err(StorageError::io("write", path))
}

pub(crate) fn read_note(path: &Path) -> Option<Vec<u8>> {
    let file = fs::read(path).ok()?;
    let bytes = file.get(NOTE_OFFSET..)?;
    let length = u16::from_le_bytes(bytes.get(4..6)?.try_into().ok()?);
    Some(verified(bytes.get(..6 + usize::from(length))?)?[2..].to_vec())
}
