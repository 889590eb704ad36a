//! A frame holds the changes of one commit.
//!
//! ```text
//! 4 bytes  length of the records, little-endian
//! 4 bytes  crc32 of the file's id, the frame number and the records, little-endian
//! 8 bytes  frame number, one higher than that of the previous frame, little-endian
//! records  each begins with one byte for its kind:
//!          1 entry       index u64, length u32, the entry's bytes
//!          2 truncation  first index that is removed, u64
//!          3 vote, 4 committed id, 5 purged id
//!                        length u32, format byte, protobuf message (state.rs)
//! zeros    up to a multiple of eight bytes
//! ```

use bytes::Bytes;
use prost::Message;

use super::{Error, FileId, LogId, Vote};

const HEADER_BYTES: usize = 16;
const NUMBER_OFFSET: usize = 8;
const ALIGNMENT: usize = 8;

/// How many frame numbers after a missing frame are searched for. A higher number is taken for
/// random data.
const SEARCHED_NUMBERS: u64 = 1 << 32;

const ENTRY: u8 = 1;
const TRUNCATION: u8 = 2;
const VOTE: u8 = 3;
const COMMITTED: u8 = 4;
const PURGED: u8 = 5;

/// The format byte of votes and log ids.
const VALUE_FORMAT: u8 = 2;

/// Collects the changes of one commit.
#[derive(Debug)]
pub struct Frame(Vec<u8>);

impl Default for Frame {
    fn default() -> Self {
        Self(vec![0; HEADER_BYTES])
    }
}

impl Frame {
    /// Removes all changes. Keeps at most `capacity` bytes of memory for the next ones.
    pub fn clear(&mut self, capacity: usize) {
        self.0.truncate(HEADER_BYTES);
        self.0.shrink_to(capacity);
    }

    /// Whether there is nothing to commit.
    pub fn is_empty(&self) -> bool {
        self.0.len() == HEADER_BYTES
    }

    /// Appends the entry at `index`. `encode` appends the entry's bytes to the buffer. Returns the
    /// number of those bytes.
    pub fn append(&mut self, index: u64, encode: impl FnOnce(&mut Vec<u8>)) -> Result<u64, Error> {
        self.0.push(ENTRY);
        self.0.extend_from_slice(&index.to_le_bytes());
        let length_at = self.0.len();
        self.0.extend_from_slice(&[0; 4]);
        encode(&mut self.0);
        let length = self.0.len() - length_at - 4;
        self.0[length_at..length_at + 4].copy_from_slice(&to_u32(length)?.to_le_bytes());
        Ok(length as u64)
    }

    /// Removes the entry at `from` and all later ones.
    pub fn truncate(&mut self, from: u64) {
        self.0.push(TRUNCATION);
        self.0.extend_from_slice(&from.to_le_bytes());
    }

    /// Stores a vote.
    pub fn save_vote(&mut self, vote: Vote) {
        self.push_value(VOTE, &vote);
    }

    /// Stores the id of a committed entry.
    pub fn save_committed(&mut self, committed: LogId) {
        self.push_value(COMMITTED, &committed);
    }

    /// Removes all entries up to and including `upto`.
    pub fn purge(&mut self, upto: LogId) {
        self.push_value(PURGED, &upto);
    }

    fn push_value(&mut self, kind: u8, value: &impl Message) {
        let mut encoded = vec![VALUE_FORMAT];
        encoded.extend(value.encode_to_vec());
        self.0.push(kind);
        // At most three numbers, so the length fits.
        self.0
            .extend_from_slice(&(encoded.len() as u32).to_le_bytes());
        self.0.extend_from_slice(&encoded);
    }

    /// The size of the frame in the file, in bytes.
    pub(super) fn size(&self) -> u64 {
        self.0.len().next_multiple_of(ALIGNMENT) as u64
    }

    /// Completes the frame. Returns the bytes to write, padded with zeros to `padded_size`, and the frame as it will be read
    /// back.
    pub(super) fn seal(
        &mut self,
        id: &FileId,
        number: u64,
        padded_size: usize,
    ) -> Result<(&[u8], SealedFrame<'_>), Error> {
        let end = self.0.len();
        let length = to_u32(end - HEADER_BYTES)?;
        self.0[..4].copy_from_slice(&length.to_le_bytes());
        self.0[NUMBER_OFFSET..HEADER_BYTES].copy_from_slice(&number.to_le_bytes());
        let crc = checksum(id, &self.0[NUMBER_OFFSET..]);
        self.0[4..NUMBER_OFFSET].copy_from_slice(&crc.to_le_bytes());
        self.0.resize(padded_size, 0);
        let sealed = SealedFrame::new(number, &self.0[HEADER_BYTES..end]);
        Ok((&self.0, sealed))
    }
}

fn to_u32(length: usize) -> Result<u32, Error> {
    u32::try_from(length).map_err(|_| Error::TooLarge(length))
}

fn checksum(id: &FileId, rest: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(id);
    hasher.update(rest);
    hasher.finalize()
}

/// A complete frame whose checksum is correct.
#[derive(Debug, Clone, Copy)]
pub(super) struct SealedFrame<'a> {
    pub(super) number: u64,
    /// Size in the file, in bytes.
    pub(super) size: u64,
    records: &'a [u8],
}

impl<'a> SealedFrame<'a> {
    pub(super) const HEADER_BYTES: usize = HEADER_BYTES;

    /// The frame number in a header, which need not be that of a valid frame.
    pub(super) fn number_in(header: &[u8; HEADER_BYTES]) -> u64 {
        u64::from_le_bytes(std::array::from_fn(|at| header[NUMBER_OFFSET + at]))
    }

    /// Reads the frame at the start of `bytes`, if a valid one is there.
    pub(super) fn read(id: &FileId, bytes: &'a [u8]) -> Option<Self> {
        let (number, end) = header(bytes)?;
        let crc = u32::from_le_bytes(bytes[4..NUMBER_OFFSET].try_into().ok()?);
        let checked = bytes.get(NUMBER_OFFSET..end)?;
        (checksum(id, checked) == crc).then(|| Self::new(number, &bytes[HEADER_BYTES..end]))
    }

    fn new(number: u64, records: &'a [u8]) -> Self {
        Self {
            number,
            size: (HEADER_BYTES + records.len()).next_multiple_of(ALIGNMENT) as u64,
            records,
        }
    }

    /// Whether `bytes` has a valid frame after frame `synced` at some aligned offset, which proves that `synced` was synced.
    /// The frame itself is no proof, because it may have reached the disk before its sync.
    pub(super) fn proves_sync(id: &FileId, bytes: &'a [u8], synced: u64) -> bool {
        let later = synced.saturating_add(1)..synced.saturating_add(SEARCHED_NUMBERS);
        (0..bytes.len()).step_by(ALIGNMENT).any(|at| {
            let bytes = &bytes[at..];
            let is_later = |header| later.contains(&Self::number_in(header));
            bytes.first_chunk().is_some_and(is_later) && Self::read(id, bytes).is_some()
        })
    }

    /// The changes, in the order in which they were made.
    pub(super) fn records(&self) -> Records<'a> {
        Records(self.records)
    }
}

/// The number and the end of the frame at the start of `bytes`, if its length is possible.
fn header(bytes: &[u8]) -> Option<(u64, usize)> {
    let header = bytes.first_chunk::<HEADER_BYTES>()?;
    let length = u32::from_le_bytes(*header.first_chunk()?);
    let end = HEADER_BYTES.checked_add(length as usize)?;
    (end > HEADER_BYTES && end <= bytes.len()).then(|| (SealedFrame::number_in(header), end))
}

/// One change of the log.
#[derive(Debug)]
pub(super) enum Record<'a> {
    Entry { index: u64, bytes: &'a [u8] },
    Truncation { from: u64 },
    Vote(Vote),
    Committed(LogId),
    Purged(LogId),
}

/// The records of a frame. Ends after the first error.
#[derive(Debug)]
pub(super) struct Records<'a>(&'a [u8]);

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let (&kind, rest) = self.0.split_first()?;
        self.0 = rest;
        let record = self.read(kind);
        if record.is_err() {
            self.0 = &[];
        }
        Some(record)
    }
}

impl<'a> Records<'a> {
    fn read(&mut self, kind: u8) -> Result<Record<'a>, Error> {
        match kind {
            ENTRY => Ok(Record::Entry {
                index: self.index()?,
                bytes: self.bytes()?,
            }),
            TRUNCATION => Ok(Record::Truncation {
                from: self.index()?,
            }),
            VOTE => Ok(Record::Vote(self.value()?)),
            COMMITTED => Ok(Record::Committed(self.value()?)),
            PURGED => Ok(Record::Purged(self.value()?)),
            kind => Err(malformed(format!("a record has the unknown kind {kind}"))),
        }
    }

    fn index(&mut self) -> Result<u64, Error> {
        let (index, rest) = self.0.split_first_chunk::<8>().ok_or_else(cut_off)?;
        self.0 = rest;
        Ok(u64::from_le_bytes(*index))
    }

    fn bytes(&mut self) -> Result<&'a [u8], Error> {
        let (length, rest) = self.0.split_first_chunk::<4>().ok_or_else(cut_off)?;
        let length = u32::from_le_bytes(*length) as usize;
        let (bytes, rest) = rest.split_at_checked(length).ok_or_else(cut_off)?;
        self.0 = rest;
        Ok(bytes)
    }

    fn value<M: Message + Default>(&mut self) -> Result<M, Error> {
        let (&format, encoded) = self.bytes()?.split_first().ok_or_else(cut_off)?;
        match format {
            VALUE_FORMAT => M::decode(Bytes::copy_from_slice(encoded)).map_err(malformed),
            found if found > VALUE_FORMAT => Err(Error::NewerFormat {
                what: "a record of the log".to_owned(),
                found: found.into(),
                known: VALUE_FORMAT.into(),
            }),
            found => Err(malformed(format!("a record has format {found}"))),
        }
    }
}

fn cut_off() -> Error {
    malformed("a record is cut off")
}

fn malformed(reason: impl std::fmt::Display) -> Error {
    Error::damaged("a frame of the log", reason)
}
