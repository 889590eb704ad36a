//! How the file is divided.
//!
//! ```text
//! 4096 bytes  superblock: magic, version, slot size, file id, crc32
//! slots       all of one size
//!
//! An extent takes one slot, or as many consecutive slots as its first frame needs:
//!             500 bytes  length u32, crc32 of the file's id and the rest, ExtentHeader as protobuf
//!             12 bytes   receipt: a frame number u64, crc32 of the file's id and that number
//!             frames     see frame.rs; bytes after the last frame have no meaning
//! ```
//!
//! A *receipt* proves that a frame was synced. It is kept in the extent before that of the frame, so that damage to the end
//! of the log does not also destroy the proof. The first extent of a log keeps its own receipts. Releases before format 7
//! ignore receipts.
//!
//! The file id is random and secret. Every checksum covers it, so data that a client stored can
//! never be mistaken for a header or a frame.

use std::fmt;

use prost::Message;

use super::{Error, HardState, LogId, Vote};

/// Sixteen random bytes that are unique to a file.
pub type FileId = [u8; 16];

/// File offset of the first slot.
pub(super) const SLOTS_OFFSET: u64 = 4096;
/// Offset of the first frame in an extent.
pub(super) const FRAMES_OFFSET: u64 = 512;
/// Offset of the receipt in an extent.
pub(super) const RECEIPT_OFFSET: u64 = 500;

const MAGIC: [u8; 8] = *b"rkv-wal\0";
const VERSION: u32 = 1;

/// The content of a new log file. The log grows by `extent_bytes`, and `id` must be random.
pub fn new_file(id: FileId, extent_bytes: u64) -> Vec<u8> {
    let slot_bytes = extent_bytes.max(2 * FRAMES_OFFSET);
    Superblock { id, slot_bytes }.encode()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Superblock {
    pub(super) id: FileId,
    pub(super) slot_bytes: u64,
}

impl Superblock {
    /// The file offset of a slot.
    pub(super) fn offset_of(&self, slot: u64) -> u64 {
        SLOTS_OFFSET + slot * self.slot_bytes
    }

    fn encode(&self) -> Vec<u8> {
        let mut block = MAGIC.to_vec();
        block.extend_from_slice(&VERSION.to_le_bytes());
        block.extend_from_slice(&self.slot_bytes.to_le_bytes());
        block.extend_from_slice(&self.id);
        block.extend_from_slice(&crc32fast::hash(&block).to_le_bytes());
        block.resize(SLOTS_OFFSET as usize, 0);
        block
    }

    /// `name` is the name of the file, for errors.
    pub(super) fn decode(block: &[u8], name: &dyn fmt::Display) -> Result<Self, Error> {
        let damaged = |reason: &str| Error::damaged(name, reason);
        let (magic, rest) = block
            .split_first_chunk::<8>()
            .ok_or_else(|| damaged("it is too short"))?;
        if *magic != MAGIC {
            return Err(damaged("it does not begin like a log"));
        }
        let mut rest = rest.iter().copied();
        let mut take = || rest.next().unwrap_or(0);
        let version = u32::from_le_bytes(std::array::from_fn(|_| take()));
        if version > VERSION {
            return Err(Error::NewerFormat {
                what: name.to_string(),
                found: version,
                known: VERSION,
            });
        }
        let slot_bytes = u64::from_le_bytes(std::array::from_fn(|_| take()));
        let id = std::array::from_fn(|_| take());
        let found = Self { id, slot_bytes };
        if version != VERSION || slot_bytes <= FRAMES_OFFSET || found.encode() != block {
            return Err(damaged("its first 4096 bytes have changed"));
        }
        Ok(found)
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    /// The first slot.
    pub(super) slot: u64,
    pub(super) header: ExtentHeader,
}

impl Extent {
    pub(super) fn slots(&self) -> std::ops::Range<u64> {
        self.slot..self.slot + u64::from(self.header.slots)
    }
}

/// The first bytes of an extent. Repeats the hard state, so that earlier extents can be reused.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct ExtentHeader {
    /// One higher than that of the extent written before.
    #[prost(uint64, tag = "1")]
    pub(super) sequence: u64,
    /// The number of slots that the extent takes.
    #[prost(uint32, tag = "2")]
    pub(super) slots: u32,
    /// The number of the first frame.
    #[prost(uint64, tag = "3")]
    pub(super) first_frame: u64,
    /// The index after the last entry when the extent was begun. Once all entries before it are
    /// purged, earlier extents are free.
    #[prost(uint64, tag = "4")]
    pub(super) next_index: u64,
    #[prost(message, optional, tag = "5")]
    vote: Option<Vote>,
    #[prost(message, optional, tag = "6")]
    committed: Option<LogId>,
    #[prost(message, optional, tag = "7")]
    purged: Option<LogId>,
}

impl ExtentHeader {
    pub(super) fn new(
        sequence: u64,
        slots: u32,
        first_frame: u64,
        next_index: u64,
        state: HardState,
    ) -> Self {
        Self {
            sequence,
            slots,
            first_frame,
            next_index,
            vote: state.vote,
            committed: state.committed,
            purged: state.purged,
        }
    }

    /// The hard state when the extent was begun.
    pub(super) fn state(&self) -> HardState {
        HardState {
            vote: self.vote,
            committed: self.committed,
            purged: self.purged,
        }
    }

    pub(super) fn to_block(self, id: &FileId) -> Vec<u8> {
        let encoded = self.encode_to_vec();
        // A header takes at most a few hundred bytes.
        let mut block = (encoded.len() as u32).to_le_bytes().to_vec();
        block.extend_from_slice(&checksum(id, &encoded).to_le_bytes());
        block.extend_from_slice(&encoded);
        block.resize(FRAMES_OFFSET as usize, 0);
        block
    }

    /// The header at the start of a slot, if a valid one is there.
    pub(super) fn from_block(id: &FileId, block: &[u8]) -> Option<Self> {
        let (length, rest) = block.split_first_chunk::<4>()?;
        let (crc, rest) = rest.split_first_chunk::<4>()?;
        let encoded = rest.get(..u32::from_le_bytes(*length) as usize)?;
        if checksum(id, encoded) != u32::from_le_bytes(*crc) {
            return None;
        }
        Self::decode(encoded).ok()
    }
}

/// The receipt for the frame with this number.
pub(super) fn receipt(id: &FileId, frame: u64) -> Vec<u8> {
    let number = frame.to_le_bytes();
    [&number[..], &checksum(id, &number).to_le_bytes()].concat()
}

/// The frame for which the start of a slot has a valid receipt.
pub(super) fn receipt_in(id: &FileId, block: &[u8]) -> Option<u64> {
    let found = block.get(RECEIPT_OFFSET as usize..)?;
    let frame = u64::from_le_bytes(*found.first_chunk()?);
    (found == receipt(id, frame)).then_some(frame)
}

fn checksum(id: &FileId, encoded: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(b"extent");
    hasher.update(id);
    hasher.update(encoded);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_flipped_bit_of_the_superblock_is_detected() {
        let superblock = Superblock {
            id: [7; 16],
            slot_bytes: 4 << 20,
        };
        let good = superblock.encode();
        assert_eq!(Superblock::decode(&good, &"it").unwrap(), superblock);
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(Superblock::decode(&bad, &"it").is_err(), "bit {bit}");
        }
        assert!(Superblock::decode(&good[..30], &"it").is_err());
    }

    #[test]
    fn an_extent_header_with_the_id_of_another_file_is_ignored() {
        let max = LogId {
            term: u64::MAX,
            index: u64::MAX,
        };
        let state = HardState {
            vote: Some(Vote {
                term: u64::MAX,
                node: u64::MAX,
                committed: true,
            }),
            committed: Some(max),
            purged: Some(max),
        };
        let header = ExtentHeader::new(u64::MAX, u32::MAX, u64::MAX, u64::MAX, state);
        let block = header.to_block(&[7; 16]);
        assert!(8 + header.encoded_len() as u64 <= RECEIPT_OFFSET);
        assert_eq!(ExtentHeader::from_block(&[7; 16], &block), Some(header));
        assert_eq!(ExtentHeader::from_block(&[8; 16], &block), None);
        assert_eq!(ExtentHeader::from_block(&[7; 16], &[0; 512]), None);
    }
}
