//! The bytes of an object. Integers are little-endian.
//!
//! ```text
//! offset  bytes
//! 0       8      magic "RKVARCH\0"
//! 8       4      format version
//! 12      4      N, the length of all after the checksum
//! 16      32     sha256 of these N bytes
//! 48      N      the object's path, a line feed, and the content as one frame of zstd
//! ```

use std::io::{self, Read};

use sha2::{Digest, Sha256};

use crate::Name;

const MAGIC: &[u8; 8] = b"RKVARCH\0";
const FORMAT: u32 = 1;
pub(crate) const HEAD_BYTES: usize = 48;

/// Twice the largest log entry.
pub(crate) const MAX_BYTES: u64 = 64 << 20;

/// The fastest ordinary level, because an archiver often shares its processors with a node.
const LEVEL: i32 = 1;

/// Why an object cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The place does not have it.
    #[error("is missing")]
    Missing,
    /// It is shorter than its header says.
    #[error("is cut off after {0} bytes")]
    Cut(usize),
    /// Its bytes differ from those that were written.
    #[error("was altered: its checksum does not match")]
    Altered,
    /// A later release has written it.
    #[error("has the format {0}, which needs a newer rkv")]
    Newer(u32),
    /// It was written for the cluster with this id.
    #[error("belongs to another cluster, {0}")]
    Foreign(String),
    /// It was written under this name.
    #[error("has the content of {0}, so the object was renamed or copied")]
    Renamed(String),
}

pub(crate) fn encode(path: &str, content: &[u8]) -> io::Result<Vec<u8>> {
    let rest = [
        path.as_bytes(),
        b"\n",
        &zstd::bulk::compress(content, LEVEL)?,
    ]
    .concat();
    let length = u32::try_from(rest.len()).map_err(io::Error::other)?;
    let numbers = [FORMAT, length].map(u32::to_le_bytes).concat();
    Ok([MAGIC, &numbers[..], &Sha256::digest(&rest), &rest].concat())
}

/// The damage that the first bytes of an object of `size` bytes show. Only [`decode`] finds all damage.
pub(crate) fn damage_in_head(head: &[u8], size: u64) -> Option<Damage> {
    let length = head
        .get(12..16)
        .and_then(|bytes| bytes.try_into().ok())
        .map(u32::from_le_bytes);
    match length.map(|length| u64::from(length) + HEAD_BYTES as u64) {
        Some(whole) if !head.starts_with(MAGIC) || whole < size => Some(Damage::Altered),
        Some(whole) if whole == size => None,
        _ => Some(Damage::Cut(size as usize)),
    }
}

pub(crate) fn decode(path: &str, object: &[u8]) -> Result<Vec<u8>, Damage> {
    let cut = Damage::Cut(object.len());
    let Some((head, rest)) = object.split_first_chunk::<HEAD_BYTES>() else {
        return Err(cut);
    };
    let number = |at: usize| u32::from_le_bytes(std::array::from_fn(|byte| head[at + byte]));
    let is_whole = Sha256::digest(rest)[..] == head[16..];
    match (head.starts_with(MAGIC), number(8), number(12) as usize) {
        (true, FORMAT, length) if length == rest.len() && is_whole => {}
        (true, FORMAT, length) if length > rest.len() && !is_whole => return Err(cut),
        (true, format, _) if format > FORMAT => return Err(Damage::Newer(format)),
        _ => return Err(Damage::Altered),
    }
    let end = rest
        .iter()
        .position(|byte| *byte == b'\n')
        .ok_or(Damage::Altered)?;
    let written = String::from_utf8_lossy(&rest[..end]);
    if written != path {
        let (origin, _) = Name::parse(&written).ok_or(Damage::Altered)?;
        return Err(match Name::parse(path) {
            Some((own, _)) if own == origin => Damage::Renamed(written.into_owned()),
            _ => Damage::Foreign(origin.to_string()),
        });
    }
    let mut content = Vec::new();
    let frame = zstd::Decoder::with_buffer(&rest[end + 1..]);
    match frame.and_then(|frame| frame.take(MAX_BYTES).read_to_end(&mut content)) {
        Ok(length) if (length as u64) < MAX_BYTES => Ok(content),
        _ => Err(Damage::Altered),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Origin;

    fn path(cluster: u128, until: u64) -> String {
        Name::Gap(0, until).path(Origin { family: 1, cluster })
    }

    #[test]
    fn every_truncation_and_every_flipped_bit_is_detected() {
        let good = encode(&path(2, 7), b"some entries").unwrap();
        assert_eq!(decode(&path(2, 7), &good).unwrap(), b"some entries");
        for length in 0..good.len() {
            assert_eq!(
                decode(&path(2, 7), &good[..length]),
                Err(Damage::Cut(length))
            );
        }
        for bit in 0..8 * good.len() {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            let found = decode(&path(2, 7), &bad).unwrap_err();
            assert!(
                found == Damage::Altered || (8..12).contains(&(bit / 8)),
                "{bit}: {found}"
            );
        }
    }

    #[test]
    fn a_renamed_object_or_one_from_another_cluster_is_refused() {
        let good = encode(&path(2, 7), b"").unwrap();
        assert_eq!(decode(&path(2, 8), &good), Err(Damage::Renamed(path(2, 7))));
        assert_eq!(
            decode(&path(3, 7), &good),
            Err(Damage::Foreign(format!("{:032x}", 2)))
        );
    }

    #[test]
    fn content_over_the_size_limit_is_refused_when_decoding() {
        let large = encode(&path(2, 7), &vec![0; MAX_BYTES as usize + 1]).unwrap();
        assert_eq!(decode(&path(2, 7), &large), Err(Damage::Altered));
    }
}
