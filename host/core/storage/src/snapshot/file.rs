use std::fmt;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::format::{
    CHUNK_HEAD_BYTES, Header, PREFIX_BYTES, TRAILER_BYTES, Trailer, check_chunk, chunk_length,
};
use crate::StorageError;
use rkv_map::blocking;
use rkv_types::StateDigest;
use rkv_wire::{LogId, SnapshotMeta};

pub(super) const SNAPSHOT_EXTENSION: &str = "snap";

/// The buffer for hashing a file, in bytes.
const HASH_BYTES: usize = 256 << 10;

/// Identifies a snapshot file in a transfer. Files with equal ids have equal bytes, on any node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotId {
    /// The last entry that the snapshot covers.
    pub last_log_id: Option<LogId>,
    /// The size of the file in bytes.
    pub size: u64,
    /// sha256 of the file without the trailer.
    pub checksum: [u8; 32],
}

impl fmt::Display for SnapshotId {
    /// Used in file names, which sort by index.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let checksum = StateDigest(self.checksum);
        write!(f, "{}-{}-{checksum}", stem(self.last_log_id), self.size)
    }
}

/// The name of the snapshot file for `last_log_id`, without its extension.
pub(super) fn stem(last_log_id: Option<LogId>) -> String {
    match last_log_id {
        Some(LogId { leader_id, index }) => format!("{index:020}-{:020}", *leader_id),
        None => "empty".into(),
    }
}

/// An open snapshot file. Clones share it. It stays readable after the store deletes or replaces
/// it.
#[derive(Clone)]
pub struct SnapshotFile {
    inner: Arc<Inner>,
}

struct Inner {
    path: PathBuf,
    file: File,
    /// The offset of the snapshot in `file`. All other offsets are relative to it.
    start: u64,
    size: u64,
    header: Header,
    trailer: Trailer,
    /// Offset of the first chunk.
    body: u64,
    /// Whether this process has checked every chunk.
    verified: AtomicBool,
}

impl SnapshotFile {
    /// Opens a file. Checks the header and the trailer, but not the chunks.
    pub fn open(path: &Path) -> Result<Self, StorageError> {
        Self::open_part(path, 0..u64::MAX)
    }

    /// As [`Self::open`], for a snapshot that is a `part` of a file.
    pub fn open_part(path: &Path, part: Range<u64>) -> Result<Self, StorageError> {
        let what = path.display().to_string();
        let open = || {
            let file = File::open(path)?;
            let end = file.metadata()?.len().min(part.end);
            Ok((file, end))
        };
        let (file, end) = blocking(open).map_err(StorageError::io("open", path))?;
        let (start, size) = (part.start, end.saturating_sub(part.start));
        if size < (PREFIX_BYTES + TRAILER_BYTES) as u64 {
            return Err(StorageError::damaged(
                what,
                format!("{size} bytes are too few"),
            ));
        }
        let mut prefix = [0; PREFIX_BYTES];
        read_exact_at(&file, path, &mut prefix, start)?;
        let length = Header::length(&what, &prefix)?;
        let body = (PREFIX_BYTES + length) as u64;
        let trailer_at = size - TRAILER_BYTES as u64;
        if body > trailer_at {
            return Err(StorageError::damaged(what, "its header is cut off"));
        }
        let mut header = vec![0; length];
        read_exact_at(&file, path, &mut header, start + PREFIX_BYTES as u64)?;
        let header = Header::decode(&what, &prefix, &header)?;
        let mut trailer = [0; TRAILER_BYTES];
        read_exact_at(&file, path, &mut trailer, start + trailer_at)?;
        let trailer = Trailer::decode(&what, &trailer)?;
        let path = path.to_path_buf();
        let verified = AtomicBool::new(false);
        let inner = Inner {
            path,
            file,
            start,
            size,
            header,
            trailer,
            body,
            verified,
        };
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// The last log id and membership that the snapshot covers.
    pub fn meta(&self) -> &SnapshotMeta {
        &self.inner.header.meta
    }

    /// The state machine's own header, which is opaque to this crate.
    pub fn head(&self) -> &Bytes {
        &self.inner.header.head
    }

    /// The path under which the file was opened.
    pub fn path(&self) -> &Path {
        &self.inner.path
    }

    /// The size of the file in bytes.
    pub fn size(&self) -> u64 {
        self.inner.size
    }

    /// Whether the file has the name that the store gives to this snapshot.
    pub fn has_expected_name(&self) -> bool {
        let name = format!("{}.{SNAPSHOT_EXTENSION}", stem(self.meta().last_log_id));
        self.path().file_name() == Some(name.as_ref())
    }

    /// The size of all chunks in bytes.
    pub fn content_bytes(&self) -> u64 {
        self.inner.trailer.bytes
    }

    /// Identifies this file in a transfer.
    pub fn id(&self) -> SnapshotId {
        SnapshotId {
            last_log_id: self.meta().last_log_id,
            size: self.inner.size,
            checksum: self.inner.trailer.sha256,
        }
    }

    /// The chunks in order. Each is checked when it is read, so an error can follow after good
    /// chunks.
    pub fn chunks(&self) -> Chunks {
        Chunks {
            snapshot: self.clone(),
            offset: self.inner.body,
            number: 0,
            bytes: 0,
            done: false,
        }
    }

    /// Reads bytes of the file, for a transfer. Returns how many were read. Fills `buffer` unless
    /// the file ends first.
    pub fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, StorageError> {
        let left = self.inner.size.saturating_sub(offset);
        let wanted = left.min(buffer.len() as u64) as usize;
        let mut filled = 0;
        while filled < wanted {
            let at = self.inner.start + offset + filled as u64;
            match blocking(|| self.inner.file.read_at(&mut buffer[filled..wanted], at)) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(StorageError::io("read", self.path())(error)),
            }
        }
        Ok(filled)
    }

    /// Checks all chunks, unless this process did before.
    pub(super) fn verify(&self) -> Result<(), StorageError> {
        if !self.inner.verified.load(Ordering::Relaxed) {
            self.chunks().try_for_each(|chunk| chunk.map(drop))?;
            self.inner.verified.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Opens a file whose chunks this process has written or checked.
    pub(super) fn open_verified(path: &Path) -> Result<Self, StorageError> {
        let file = Self::open(path)?;
        file.inner.verified.store(true, Ordering::Relaxed);
        Ok(file)
    }

    /// Checks the sha256 of the file, which takes seconds for a gigabyte. Calls `on_read` with the
    /// number of bytes after each read.
    pub fn verify_checksum(&self, on_read: impl FnMut(u64)) -> Result<(), StorageError> {
        let Inner {
            file, start, size, ..
        } = &*self.inner;
        let (mut sha256, hashed) = (Sha256::new(), *start..start + size - TRAILER_BYTES as u64);
        hash(&mut sha256, file, self.path(), hashed, on_read)?;
        self.expect_checksum(sha256)
    }

    /// Compares the trailer with `sha256`, which has hashed all bytes before the trailer.
    pub(super) fn expect_checksum(&self, sha256: Sha256) -> Result<(), StorageError> {
        if <[u8; 32]>::from(sha256.finalize()) != self.inner.trailer.sha256 {
            return Err(StorageError::damaged(
                self.path().display(),
                "its sha256 does not match",
            ));
        }
        Ok(())
    }
}

impl fmt::Debug for SnapshotFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotFile")
            .field("path", &self.inner.path)
            .field("size", &self.inner.size)
            .finish_non_exhaustive()
    }
}

/// The chunks of a [`SnapshotFile`]. Keeps one in memory at a time.
#[derive(Debug, Clone)]
pub struct Chunks {
    snapshot: SnapshotFile,
    offset: u64,
    /// Chunks returned so far, and their size in bytes.
    number: u64,
    bytes: u64,
    done: bool,
}

impl Chunks {
    /// Skips the next chunk. Returns up to `bytes` of its beginning, unverified, and its full size.
    pub fn skim(&mut self, bytes: usize) -> Result<Option<(Vec<u8>, usize)>, StorageError> {
        self.read(Some(bytes))
    }

    fn read(&mut self, only: Option<usize>) -> Result<Option<(Vec<u8>, usize)>, StorageError> {
        let Inner {
            path,
            file,
            start,
            size,
            trailer,
            ..
        } = &*self.snapshot.inner;
        let what = path.display().to_string();
        let left = (size - TRAILER_BYTES as u64).saturating_sub(self.offset);
        if left == 0 {
            if (self.number, self.bytes) != (trailer.chunks, trailer.bytes) {
                return Err(StorageError::damaged(what, "chunks are missing"));
            }
            return Ok(None);
        }
        let mut head = [0; CHUNK_HEAD_BYTES];
        read_exact_at(file, path, &mut head, start + self.offset)?;
        let length = chunk_length(&what, &head)?;
        if length == 0 || (CHUNK_HEAD_BYTES + length) as u64 > left {
            return Err(StorageError::damaged(what, "its chunks do not fit in it"));
        }
        let mut content = vec![0; only.map_or(length, |only| only.min(length))];
        let content_at = start + self.offset + CHUNK_HEAD_BYTES as u64;
        read_exact_at(file, path, &mut content, content_at)?;
        if only.is_none() {
            check_chunk(&what, self.number, &head, &content)?;
        }
        self.offset += (CHUNK_HEAD_BYTES + length) as u64;
        self.number += 1;
        self.bytes += length as u64;
        Ok(Some((content, length)))
    }
}

impl Iterator for Chunks {
    type Item = Result<Vec<u8>, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        let chunk = self.read(None).transpose();
        self.done = !matches!(chunk, Some(Ok(_)));
        Some(chunk?.map(|(content, _)| content))
    }
}

/// Adds a `range` of a file to `sha256`. Calls `on_read` with the number of bytes after each read.
pub(super) fn hash(
    sha256: &mut Sha256,
    file: &File,
    path: &Path,
    range: Range<u64>,
    mut on_read: impl FnMut(u64),
) -> Result<(), StorageError> {
    let mut buffer = vec![0; HASH_BYTES];
    for offset in range.clone().step_by(HASH_BYTES) {
        let wanted = (range.end - offset).min(HASH_BYTES as u64);
        let piece = &mut buffer[..wanted as usize];
        read_exact_at(file, path, piece, offset)?;
        sha256.update(&*piece);
        on_read(wanted);
    }
    Ok(())
}

/// Reports a file that ends too early as damaged.
fn read_exact_at(
    file: &File,
    path: &Path,
    buffer: &mut [u8],
    offset: u64,
) -> Result<(), StorageError> {
    blocking(|| file.read_exact_at(buffer, offset)).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => StorageError::damaged(path.display(), "it is cut short"),
        _ => StorageError::io("read", path)(error),
    })
}
