//! The parts of a file after the database.
//!
//! ```text
//! database    its pages
//! backup      only in a file of rkv: MARK, the length as u64, a backup of rkv, and zeros up to a multiple of 512 bytes
//! checksum    the SHA-256 of all the above. A copy of etcd's file `db` has none
//! ```
//!
//! bbolt ignores the bytes after its last page, so the backup counts neither towards etcd's quota, nor does it get into
//! etcd's later snapshots.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::ops::Range;

use sha2::{Digest, Sha256};

use crate::bolt::{Meta, Source, cut_short};
use crate::error::{Error, Result};

/// The transaction number in a file of rkv. Every commit of etcd has a higher one. So once etcd has changed the keys, any
/// remains of the backup in its file `db` are ignored.
pub(crate) const UNCHANGED: u64 = 1;

const MARK: &[u8; 16] = b"rkv backup here\n";
const HEAD_BYTES: u64 = MARK.len() as u64 + 8;

/// etcd recognises a checksum by the size of the file modulo this.
const BLOCK_BYTES: u64 = 512;
const CHECKSUM_BYTES: u64 = 32;

const BUFFER_BYTES: u64 = 256 << 10;

/// Appends a backup and the checksum to a database.
pub(crate) fn seal(file: &mut File, mut backup: impl Read, length: u64) -> io::Result<()> {
    file.write_all(&[&MARK[..], &length.to_le_bytes()].concat())?;
    if io::copy(&mut backup, file)? != length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let size = file.stream_position()?.next_multiple_of(BLOCK_BYTES);
    file.set_len(size)?;
    let checksum = checksum(file, size, drop)?;
    file.seek(io::SeekFrom::End(0))?;
    file.write_all(&checksum)
}

/// Where a file of rkv has its backup. `None` for a file of etcd.
pub(crate) fn backup(source: &dyn Source, meta: Meta) -> Result<Option<Range<u64>>> {
    if meta.transaction != UNCHANGED {
        return Ok(None);
    }
    let (size, start) = (source.size()?, meta.bytes() + HEAD_BYTES);
    if size < start {
        return Err(cut_short(size, start));
    }
    let head = source.bytes(meta.bytes(), HEAD_BYTES as usize)?;
    let length = head
        .strip_prefix(MARK)
        .and_then(|rest| rest.try_into().ok());
    let length = length.ok_or_else(|| Error::damaged("it has neither a commit nor a backup"))?;
    let end = start.saturating_add(u64::from_le_bytes(length));
    if size < end {
        return Err(cut_short(size, end));
    }
    Ok(Some(start..end))
}

/// Compares the file with its checksum. Returns false if it has none.
pub(crate) fn verify(source: &dyn Source, on_read: impl FnMut(u64)) -> Result<bool> {
    let size = source.size()?;
    match size % BLOCK_BYTES {
        0 => Ok(false),
        CHECKSUM_BYTES => {
            let end = size - CHECKSUM_BYTES;
            let expected = source.bytes(end, CHECKSUM_BYTES as usize)?;
            if checksum(source, end, on_read)?[..] != expected {
                return Err(Error::damaged("it does not match its checksum"));
            }
            Ok(true)
        }
        _ => Err(Error::damaged(format!(
            "its size of {size} bytes is neither that of a snapshot nor that of a database"
        ))),
    }
}

fn checksum(source: &dyn Source, end: u64, mut on_read: impl FnMut(u64)) -> io::Result<[u8; 32]> {
    let (mut sha256, mut buffer) = (Sha256::new(), vec![0; BUFFER_BYTES as usize]);
    for offset in (0..end).step_by(buffer.len()) {
        let piece = &mut buffer[..BUFFER_BYTES.min(end - offset) as usize];
        source.fill(offset, piece)?;
        sha256.update(&*piece);
        on_read(piece.len() as u64);
    }
    Ok(sha256.finalize().into())
}
