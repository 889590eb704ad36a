//! The format of a snapshot file. Integers are little-endian.
//!
//! ```text
//! offset     bytes
//! 0          8      magic "RKVSNAP\0"
//! 8          4      format version
//! 12         4      H, length of the header
//! 16         4      crc32 of bytes 0..16 and of the header
//! 20         H      header, protobuf
//!
//!                   then chunks, each
//! +0         4      N, its length, never 0
//! +4         4      crc32 of its number (8 bytes, from 0), of N and of the content
//! +8         N      content
//!
//!                   then, as the last 64 bytes of the file, the trailer
//! +0         4      0, where a chunk would have its length
//! +4         8      number of chunks
//! +12        8      sum of their lengths
//! +20        32     sha256 of everything before the trailer
//! +52        4      crc32 of the 52 bytes before
//! +56        8      magic "RKVSEND\0"
//! ```
//!
//! The crc32 of a chunk is fast, and checked at every read. It covers the chunk's number, so chunks
//! cannot change places. The sha256 identifies the file, and a received file is compared with it.

use bytes::Bytes;
use prost::Message;

use crate::StorageError;
use rkv_wire::SnapshotMeta;
use rkv_wire::{Wire, WireError, impl_wire, schema};

const MAGIC: [u8; 8] = *b"RKVSNAP\0";
const END_MAGIC: [u8; 8] = *b"RKVSEND\0";
const FORMAT: u32 = 3;

/// The maximum size of a chunk. Limits the memory for reading a file, damaged or not.
pub const MAX_CHUNK_BYTES: usize = 4 << 20;
/// The maximum size of a header, for the same reason.
const MAX_HEADER_BYTES: usize = 16 << 20;

/// Offset of the header.
pub(super) const PREFIX_BYTES: usize = 20;
/// Offset of the content in a chunk.
pub(super) const CHUNK_HEAD_BYTES: usize = 8;
/// Size of the trailer.
pub(super) const TRAILER_BYTES: usize = 64;

/// The header of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) meta: SnapshotMeta,
    /// The header of the state machine, opaque here.
    pub(super) head: Bytes,
}

/// [`Header`] as it is stored.
#[derive(Clone, PartialEq, Message)]
struct HeaderMessage {
    #[prost(message, optional, tag = "1")]
    last_log_id: Option<schema::LogId>,
    #[prost(message, optional, tag = "2")]
    last_membership: Option<schema::StoredMembership>,
    #[prost(bytes = "bytes", tag = "3")]
    head: Bytes,
}

impl_wire! { Header as HeaderMessage; }

impl From<&Header> for HeaderMessage {
    fn from(header: &Header) -> Self {
        Self {
            last_log_id: header.meta.last_log_id.as_ref().map(Into::into),
            last_membership: Some((&header.meta.last_membership).into()),
            head: header.head.clone(),
        }
    }
}

impl TryFrom<HeaderMessage> for Header {
    type Error = WireError;

    fn try_from(message: HeaderMessage) -> Result<Self, WireError> {
        let membership = message.last_membership.unwrap_or_default();
        Ok(Self {
            meta: SnapshotMeta {
                last_log_id: message.last_log_id.map(Into::into),
                last_membership: membership.try_into()?,
            },
            head: message.head,
        })
    }
}

impl Header {
    /// Encodes everything before the first chunk.
    pub(super) fn encode(&self) -> Result<Vec<u8>, StorageError> {
        let header = self.to_wire();
        let length = u32::try_from(header.len())
            .ok()
            .filter(|_| header.len() <= MAX_HEADER_BYTES);
        let Some(length) = length else {
            return Err(StorageError::Refused(format!(
                "the header of a snapshot has {} bytes, and the maximum is {MAX_HEADER_BYTES}",
                header.len()
            )));
        };
        let mut bytes = Vec::with_capacity(PREFIX_BYTES + header.len());
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&FORMAT.to_le_bytes());
        bytes.extend_from_slice(&length.to_le_bytes());
        let crc = crc(&[&bytes, &header]);
        bytes.extend_from_slice(&crc.to_le_bytes());
        bytes.extend_from_slice(&header);
        Ok(bytes)
    }

    /// The length of the header after `prefix`.
    pub(super) fn length(what: &str, prefix: &[u8; PREFIX_BYTES]) -> Result<usize, StorageError> {
        if prefix[..8] != MAGIC {
            return Err(StorageError::damaged(
                what,
                "it does not begin like a snapshot",
            ));
        }
        match u32_at(prefix, 8) {
            FORMAT => {}
            found if found > FORMAT => {
                return Err(StorageError::NewerFormat {
                    what: what.into(),
                    found,
                    known: FORMAT,
                });
            }
            found => {
                return Err(StorageError::BeforeFirstRelease {
                    what: what.into(),
                    found,
                });
            }
        }
        let length = u32_at(prefix, 12) as usize;
        if length > MAX_HEADER_BYTES {
            return Err(StorageError::damaged(
                what,
                format!("its header has the impossible length {length}"),
            ));
        }
        Ok(length)
    }

    /// Decodes the header after `prefix`.
    pub(super) fn decode(
        what: &str,
        prefix: &[u8; PREFIX_BYTES],
        header: &[u8],
    ) -> Result<Self, StorageError> {
        if crc(&[&prefix[..16], header]) != u32_at(prefix, 16) {
            return Err(StorageError::damaged(
                what,
                "the checksum of its header does not match",
            ));
        }
        Self::read(Bytes::copy_from_slice(header))
            .map_err(|error| StorageError::damaged(what, error))
    }
}

/// The encoded header of a snapshot file, for the fuzzer.
pub fn encode_header(meta: SnapshotMeta, head: Vec<u8>) -> Vec<u8> {
    let head = head.into();
    Header { meta, head }.to_wire()
}

/// Replaces the content of `buffer` with the encoded chunk.
pub(super) fn encode_chunk(
    number: u64,
    content: &[u8],
    buffer: &mut Vec<u8>,
) -> Result<(), StorageError> {
    let length = u32::try_from(content.len())
        .ok()
        .filter(|_| (1..=MAX_CHUNK_BYTES).contains(&content.len()));
    let Some(length) = length.map(u32::to_le_bytes) else {
        return Err(StorageError::Refused(format!(
            "a chunk of a snapshot must have 1 to {MAX_CHUNK_BYTES} bytes, not {}",
            content.len()
        )));
    };
    buffer.clear();
    buffer.extend_from_slice(&length);
    buffer.extend_from_slice(&crc(&[&number.to_le_bytes(), &length, content]).to_le_bytes());
    buffer.extend_from_slice(content);
    Ok(())
}

/// The length of a chunk's content. 0 at the start of the trailer.
pub(super) fn chunk_length(
    what: &str,
    head: &[u8; CHUNK_HEAD_BYTES],
) -> Result<usize, StorageError> {
    let length = u32_at(head, 0) as usize;
    if length > MAX_CHUNK_BYTES {
        return Err(StorageError::damaged(
            what,
            format!("a chunk has the impossible length {length}"),
        ));
    }
    Ok(length)
}

/// Checks the crc32 of chunk `number`.
pub(super) fn check_chunk(
    what: &str,
    number: u64,
    head: &[u8; CHUNK_HEAD_BYTES],
    content: &[u8],
) -> Result<(), StorageError> {
    if crc(&[&number.to_le_bytes(), &head[..4], content]) != u32_at(head, 4) {
        let reason = format!("the checksum of chunk {number} does not match");
        return Err(StorageError::damaged(what, reason));
    }
    Ok(())
}

/// The last bytes of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Trailer {
    /// Number of chunks.
    pub(super) chunks: u64,
    /// The total size of the chunks in bytes.
    pub(super) bytes: u64,
    pub(super) sha256: [u8; 32],
}

impl Trailer {
    pub(super) fn encode(&self) -> [u8; TRAILER_BYTES] {
        let mut bytes = [0; TRAILER_BYTES];
        bytes[4..12].copy_from_slice(&self.chunks.to_le_bytes());
        bytes[12..20].copy_from_slice(&self.bytes.to_le_bytes());
        bytes[20..52].copy_from_slice(&self.sha256);
        let crc = crc(&[&bytes[..52]]);
        bytes[52..56].copy_from_slice(&crc.to_le_bytes());
        bytes[56..].copy_from_slice(&END_MAGIC);
        bytes
    }

    pub(super) fn decode(what: &str, bytes: &[u8; TRAILER_BYTES]) -> Result<Self, StorageError> {
        if bytes[56..] != END_MAGIC {
            return Err(StorageError::damaged(what, "its end is missing"));
        }
        if u32_at(bytes, 0) != 0 || crc(&[&bytes[..52]]) != u32_at(bytes, 52) {
            return Err(StorageError::damaged(
                what,
                "the checksum of its end does not match",
            ));
        }
        let mut sha256 = [0; 32];
        sha256.copy_from_slice(&bytes[20..52]);
        Ok(Self {
            chunks: u64_at(bytes, 4),
            bytes: u64_at(bytes, 12),
            sha256,
        })
    }
}

fn crc(parts: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for part in parts {
        hasher.update(part);
    }
    hasher.finalize()
}

fn u32_at<const N: usize>(bytes: &[u8; N], at: usize) -> u32 {
    let mut value = [0; 4];
    value.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(value)
}

fn u64_at<const N: usize>(bytes: &[u8; N], at: usize) -> u64 {
    let mut value = [0; 8];
    value.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(value)
}
