//! How an entry is stored in the log.
//!
//! ```text
//! 1 byte   format, ENTRY_FORMAT
//! 4 bytes  crc32 of all that follows, little-endian
//! 8 bytes  position, little-endian
//! rest     the entry, protobuf
//! ```
//!
//! The *weight* of an entry is its approximate size in bytes. Its *position* is the sum of the
//! weights of all entries written before it. With positions, the size of the log after an index
//! takes one read, not a scan.

use bytes::Bytes;
use openraft::EntryPayload;

use crate::StorageError;
use crate::schema::check_format;
use rkv_types::LogIndex;
use rkv_wire::Entry;
use rkv_wire::Wire;

const ENTRY_FORMAT: u8 = 2;

const CRC_OFFSET: usize = 1;
const POSITION_OFFSET: usize = CRC_OFFSET + 4;

/// The approximate size of an entry in bytes. It depends on the entry alone.
pub fn weight(entry: &Entry) -> u64 {
    const FIXED: usize = 64;
    const PER_NODE: usize = 128;
    let payload = match &entry.payload {
        EntryPayload::Blank => 0,
        EntryPayload::Normal(content) => content.encoded().len(),
        EntryPayload::Membership(membership) => PER_NODE * membership.nodes().count(),
    };
    (FIXED + payload) as u64
}

/// Appends the stored form of `entry`.
pub(crate) fn encode_entry(entry: &Entry, position: u64, buffer: &mut Vec<u8>) {
    let start = buffer.len();
    buffer.push(ENTRY_FORMAT);
    buffer.extend_from_slice(&[0; 4]);
    buffer.extend_from_slice(&position.to_le_bytes());
    entry.write(buffer);
    let stored = &mut buffer[start..];
    let crc = crc32fast::hash(&stored[POSITION_OFFSET..]);
    stored[CRC_OFFSET..POSITION_OFFSET].copy_from_slice(&crc.to_le_bytes());
}

/// Decodes the entry stored at `index`. Returns it with its position.
pub(crate) fn decode_entry(index: LogIndex, stored: &[u8]) -> Result<(Entry, u64), StorageError> {
    let what = || format!("log entry {index}");
    check_format(what, stored, ENTRY_FORMAT)?;
    let short = || StorageError::damaged(what(), format!("it has only {} bytes", stored.len()));
    let (crc, rest) = stored[CRC_OFFSET..]
        .split_first_chunk::<4>()
        .ok_or_else(short)?;
    let (position, encoded) = rest.split_first_chunk::<8>().ok_or_else(short)?;
    if crc32fast::hash(rest) != u32::from_le_bytes(*crc) {
        return Err(StorageError::damaged(what(), "its checksum does not match"));
    }
    // Copy, because a slice would keep the whole frame in memory.
    let entry = Entry::read(Bytes::copy_from_slice(encoded))
        .map_err(|error| StorageError::damaged(what(), error))?;
    if entry.log_id.index != index {
        let reason = format!("it has the index {}", entry.log_id.index);
        return Err(StorageError::damaged(what(), reason));
    }
    Ok((entry, u64::from_le_bytes(*position)))
}

/// The last entry on disk, and the position after it.
pub(crate) fn last_entry(
    log: &rkv_wal::ReadGuard<'_>,
) -> Result<Option<(Entry, u64)>, StorageError> {
    let Some((index, stored)) = log.last()? else {
        return Ok(None);
    };
    let (entry, position) = decode_entry(index, &stored)?;
    let end = position + weight(&entry);
    Ok(Some((entry, end)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::command;
    use rkv_wire::LogId;

    fn stored() -> Vec<u8> {
        let entry = command(LogId::new_term_index(3, 9), 0, b"put".to_vec());
        let mut buffer = Vec::new();
        encode_entry(&entry, 1234, &mut buffer);
        buffer
    }

    #[test]
    fn an_entry_is_read_back_with_its_position() {
        let (entry, position) = decode_entry(9, &stored()).unwrap();
        assert_eq!(
            (entry.log_id, position),
            (LogId::new_term_index(3, 9), 1234)
        );
        // A tag and a length for the kind, and for the bytes of the command.
        assert_eq!(weight(&entry), 64 + 4 + 3);
    }

    #[test]
    fn any_flipped_bit_of_an_entry_is_detected() {
        let good = stored();
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(decode_entry(9, &bad).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_truncated_or_misplaced_entry_is_an_error() {
        let good = stored();
        for length in 0..good.len() {
            let error = decode_entry(9, &good[..length]).unwrap_err();
            assert!(
                matches!(error, StorageError::Damaged { .. }),
                "{length}: {error}"
            );
        }
        assert!(matches!(
            decode_entry(8, &good),
            Err(StorageError::Damaged { .. })
        ));
    }
}
