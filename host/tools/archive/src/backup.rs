//! Reads from the start of a backup which state it has. `rkv_storage` and `rkv_machine` describe the whole format.

use std::io::Read;

use prost::Message;

const MAGIC: &[u8] = b"RKVSNAP\0";

/// The label of the first chunk.
const PROVENANCE: u8 = 5;

/// The largest header, which also bounds a chunk.
const MAX_BYTES: u32 = 16 << 20;

#[derive(Message)]
struct Header {
    #[prost(message, required, tag = "1")]
    last_entry: LogId,
}

#[derive(Message)]
struct LogId {
    #[prost(uint64, tag = "2")]
    index: u64,
}

#[derive(Message)]
struct Provenance {
    #[prost(bytes = "vec", tag = "1")]
    cluster: Vec<u8>,
}

/// The state that a backup has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupState {
    /// The id of the cluster.
    pub cluster: u128,
    /// The last entry.
    pub index: u64,
}

impl BackupState {
    /// `None` unless `file` begins like a backup.
    pub fn of(mut file: impl Read) -> Option<Self> {
        let mut start = [0; 12];
        file.read_exact(&mut start)
            .ok()
            .filter(|()| start.starts_with(MAGIC))?;
        let header = Header::decode(&*piece(&mut file)?).ok()?;
        let chunk = piece(&mut file)?;
        let provenance = Provenance::decode(chunk.strip_prefix(&[PROVENANCE])?).ok()?;
        Some(Self {
            cluster: u128::from_be_bytes(provenance.cluster.try_into().ok()?),
            index: header.last_entry.index,
        })
    }
}

/// Reads a length, a checksum, and so many bytes.
fn piece(file: &mut impl Read) -> Option<Vec<u8>> {
    let mut head = [[0; 4]; 2];
    file.read_exact(head.as_flattened_mut()).ok()?;
    let mut bytes = vec![0; u32::from_le_bytes(head[0]).min(MAX_BYTES) as usize];
    file.read_exact(&mut bytes).ok().map(|()| bytes)
}
