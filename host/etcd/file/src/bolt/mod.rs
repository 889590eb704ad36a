//! The file format of bbolt, the database of etcd: a B+tree of buckets, each of which is a B+tree of pairs.
//!
//! Numbers are little-endian, as on all platforms that etcd supports except s390x.
//!
//! ```text
//! page      id u64, kind u16, elements u16, overflow pages u32; the elements; their keys and values
//! meta      magic, version, page size, flags (u32); root page, sequence, free list, pages, transaction, checksum (u64)
//! leaf      flags, offset from this element, key length, value length (u32)
//! branch    offset from this element, key length (u32); child page u64
//! bucket    root page, sequence (u64); if the root is 0, the only page of the bucket
//! ```

mod read;
#[cfg(test)]
mod tests;
mod write;

use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

pub(crate) use read::{Bucket, Pair, Walk};
pub(crate) use write::Writer;

use crate::error::{Error, Result};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

const BRANCH: u16 = 1;
const LEAF: u16 = 2;
const META: u16 = 4;

/// The flag of a leaf element whose value is a bucket.
const IS_BUCKET: u32 = 1;

/// The page of the free list, if none is stored. bbolt then computes the list when it opens the file.
const NO_FREE_LIST: u64 = u64::MAX;

const HEAD_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
const BUCKET_BYTES: usize = 16;
const META_BYTES: usize = HEAD_BYTES + 64;

/// Bytes that can be read at any offset.
pub trait Source: Debug + Send + Sync {
    /// The size in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Fills `buffer` with the bytes at `offset`.
    fn fill(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// The `length` bytes at `offset`.
    fn bytes(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.fill(offset, &mut bytes)?;
        Ok(bytes)
    }
}

impl Source for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn fill(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(buffer, offset)
    }
}

impl Source for Vec<u8> {
    fn size(&self) -> io::Result<u64> {
        Ok(self.len() as u64)
    }

    fn fill(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut rest = self.get(offset as usize..).unwrap_or_default();
        io::Read::read_exact(&mut rest, buffer)
    }
}

/// One of the first two pages, which describes a version of the database.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Meta {
    page_bytes: u32,
    root: u64,
    pages: u64,
    /// Grows with each commit. The first commit has the number 2.
    pub(crate) transaction: u64,
}

impl Meta {
    /// Whether a file begins like a bbolt database.
    pub(crate) fn is_in(source: &dyn Source) -> io::Result<bool> {
        Ok(source.size()? >= META_BYTES as u64
            && source.bytes(HEAD_BYTES as u64, 4)? == MAGIC.to_le_bytes())
    }

    /// Reads the newer of the two pages. Unlike bbolt, fails if either is damaged: the other may lack the last commit.
    pub(crate) fn newest(source: &dyn Source) -> Result<Self> {
        let first = Self::read(source, 0)?;
        let second = Self::read(source, first.page_bytes.into())?;
        if first.page_bytes != second.page_bytes {
            return Err(Error::damaged("its headers have different page sizes"));
        }
        let newest = std::cmp::max_by_key(first, second, |meta| meta.transaction);
        let (size, needed) = (source.size()?, newest.bytes());
        if size < needed {
            return Err(cut_short(size, needed));
        }
        Ok(newest)
    }

    fn read(source: &dyn Source, offset: u64) -> Result<Self> {
        let (size, needed) = (source.size()?, offset + META_BYTES as u64);
        if size < needed {
            return Err(cut_short(size, needed));
        }
        let page = source.bytes(offset, META_BYTES)?;
        let bytes = &page[HEAD_BYTES..];
        if u32_at(bytes, 0) != MAGIC || u64_at(bytes, 56) != fnv(&bytes[..56]) {
            return Err(Error::damaged("a header does not match its checksum"));
        }
        let (version, page_bytes) = (u32_at(bytes, 4), u32_at(bytes, 8));
        if version != VERSION || !(512..=65_536).contains(&page_bytes) {
            let reason =
                format!("it has bbolt's format {version}, and pages of {page_bytes} bytes");
            return Err(Error::Foreign(reason));
        }
        Ok(Self {
            page_bytes,
            root: u64_at(bytes, 16),
            pages: u64_at(bytes, 40),
            transaction: u64_at(bytes, 48),
        })
    }

    fn encode(self, id: u64) -> Vec<u8> {
        let mut page = head(id, META, 0, 0);
        let narrow = [MAGIC, VERSION, self.page_bytes, 0];
        page.extend(narrow.map(u32::to_le_bytes).as_flattened());
        let wide = [self.root, 0, NO_FREE_LIST, self.pages, self.transaction];
        page.extend(wide.map(u64::to_le_bytes).as_flattened());
        page.extend(fnv(&page[HEAD_BYTES..]).to_le_bytes());
        page.resize(self.page_bytes as usize, 0);
        page
    }

    /// The size of all pages. The file may be longer.
    pub(crate) fn bytes(self) -> u64 {
        self.pages.saturating_mul(self.page_bytes.into())
    }
}

pub(crate) fn cut_short(size: u64, needed: u64) -> Error {
    Error::damaged(format!("it ends after {size} of at least {needed} bytes"))
}

fn head(id: u64, kind: u16, elements: u16, overflow: u32) -> Vec<u8> {
    let mut head = id.to_le_bytes().to_vec();
    head.extend([kind, elements].map(u16::to_le_bytes).as_flattened());
    head.extend(overflow.to_le_bytes());
    head
}

/// FNV-1a with 64 bits.
fn fnv(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    })
}

/// The `N` bytes at `offset`. The caller has checked the length.
fn array_at<const N: usize>(bytes: &[u8], offset: usize) -> [u8; N] {
    std::array::from_fn(|index| bytes[offset + index])
}

fn u16_at(bytes: &[u8], offset: usize) -> u16 {
    u16::from_le_bytes(array_at(bytes, offset))
}

fn u32_at(bytes: &[u8], offset: usize) -> u32 {
    u32::from_le_bytes(array_at(bytes, offset))
}

fn u64_at(bytes: &[u8], offset: usize) -> u64 {
    u64::from_le_bytes(array_at(bytes, offset))
}
