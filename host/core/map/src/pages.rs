//! Verifies each page that redb reads from a file.
//!
//! redb's file is a Merkle tree: the header has the checksum of each root, and a branch has those of its children. redb
//! compares them only in a repair, which reads the whole file. This backend compares them at every read instead. A parent is
//! always read before its children, so the expected checksum is known by then. Reads from redb's cache cost nothing extra.
//!
//! The layouts are those of redb's file format 3 (`docs/design.md` in its repository). Integers are little-endian.

mod repeated_writes;

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use redb::StorageBackend;
use twox_hash::XxHash3_128;

use crate::damage::Damage;
use repeated_writes::Written;

const PAGE_BYTES: u64 = 4096;

/// The first byte of a page.
const LEAF: u8 = 1;
const BRANCH: u8 = 2;

/// The sizes of the keys and values of a tree, where they are fixed.
#[derive(Debug, Clone, Copy, Default)]
struct Widths {
    key: Option<u8>,
    value: Option<u8>,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    /// Written by this process. The checksum covers the whole page.
    Written,
    /// A page of a tree whose values are the definitions of tables.
    Catalog,
    /// A page of a table.
    Table(Widths),
}

#[derive(Debug, Clone, Copy)]
struct Expected {
    /// The low bits of the page's hash.
    checksum: u32,
    kind: Kind,
}

/// A page number, and what that page must contain.
type Link = (u64, Expected);

#[derive(Debug, Default)]
struct Index {
    /// By offset, in units of [`PAGE_BYTES`].
    pages: Vec<Option<Expected>>,
    /// The layout of a region of the file, in pages.
    region_header_pages: u64,
    region_data_pages: u64,
}

impl Index {
    fn slot(&mut self, offset: u64) -> &mut Option<Expected> {
        let at = (offset / PAGE_BYTES) as usize;
        if at >= self.pages.len() {
            self.pages.resize(at + 1, None);
        }
        &mut self.pages[at]
    }

    /// A page number has 20 bits for the index, 20 for the region, and the logarithm of the page's size in the top 5.
    fn offset_of(&self, number: u64) -> u64 {
        let (order, region) = (number >> 59, (number >> 20) & 0xf_ffff);
        let index = number & (0xf_ffff >> order);
        let region_start = region * (self.region_header_pages + self.region_data_pages);
        (1 + region_start + self.region_header_pages + (index << order)).saturating_mul(PAGE_BYTES)
    }
}

/// A file whose reads fail unless they return what was written.
#[derive(Debug)]
pub(crate) struct Verified<F> {
    file: F,
    /// The file's length when it was opened. Pages written by earlier processes lie within it.
    opened_bytes: u64,
    index: Mutex<Index>,
    written: Mutex<Written>,
    damage: Arc<Damage>,
}

impl<F: StorageBackend> Verified<F> {
    pub(crate) fn new(file: F, damage: Arc<Damage>) -> io::Result<Self> {
        Ok(Self {
            opened_bytes: file.len()?,
            file,
            index: Mutex::default(),
            written: Mutex::default(),
            damage,
        })
    }

    fn expect(&self, links: Vec<Link>) {
        let mut index = self.index.lock();
        for (number, expected) in links {
            let offset = index.offset_of(number);
            if offset < self.opened_bytes {
                index.slot(offset).get_or_insert(expected);
            }
        }
    }

    /// redb checks the header itself. Every commit has two phases, so only the primary commit slot is used.
    fn read_header(&self, header: &[u8]) -> Option<()> {
        let slot = header.get(64 + 128 * usize::from(header.get(9)? & 1)..)?;
        let mut roots = Vec::new();
        for (is_present, root) in [(1, 8), (2, 40)] {
            if *slot.get(is_present)? != 0 {
                roots.push(root_at(slot, root, Kind::Catalog)?);
            }
        }
        {
            let mut index = self.index.lock();
            index.region_header_pages = u32_at(header, 16)?.into();
            index.region_data_pages = u32_at(header, 20)?.into();
        }
        self.expect(roots);
        Some(())
    }

    /// `None` if the page is damaged.
    fn verify(&self, offset: u64, page: &[u8]) -> Option<()> {
        let at = (offset / PAGE_BYTES) as usize;
        let expected = (*self.index.lock().pages.get(at)?)?;
        let widths = match expected.kind {
            Kind::Written => return (hash_of_page(page) as u32 == expected.checksum).then_some(()),
            Kind::Catalog => Widths::default(),
            Kind::Table(widths) => widths,
        };
        let count = usize::from(u16::from_le_bytes(bytes_at(page, 2)?));
        let node = Node {
            page,
            count,
            widths,
        };
        if checksum(page.get(..node.used_bytes()?)?) != expected.checksum {
            return None;
        }
        match (page[0], expected.kind) {
            (BRANCH, kind) => self.expect(node.children(kind)?),
            (_, Kind::Catalog) => self.expect(node.tables()?),
            _ => {}
        }
        Some(())
    }
}

impl<F: StorageBackend> StorageBackend for Verified<F> {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let fault = match self.file.read(offset, out) {
            Err(error) => format!("cannot be read: {error}"),
            Ok(()) if offset == 0 => {
                // redb also reads the magic number alone.
                let _ = self.read_header(out);
                return Ok(());
            }
            Ok(()) if self.verify(offset, out).is_some() => return Ok(()),
            Ok(()) => "does not match its checksum".to_owned(),
        };
        let reason = format!("the page at byte {offset} {fault}");
        self.damage.record(&reason);
        Err(io::Error::new(io::ErrorKind::InvalidData, reason))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.written.lock().truncate(len);
        self.damage.unless_failed(|| self.file.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.written.lock().sync();
        self.damage.unless_failed(|| self.file.sync_data())
    }

    /// redb writes and reads whole pages.
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let (end, hash) = (offset + data.len() as u64, hash_of_page(data));
        if self.written.lock().has(offset, end, hash) {
            return Ok(());
        }
        let result = self.damage.unless_failed(|| self.file.write(offset, data));
        (self.written.lock()).note(offset, end, result.is_ok().then_some(hash));
        result?;
        let (checksum, kind) = (hash as u32, Kind::Written);
        *self.index.lock().slot(offset) = Some(Expected { checksum, kind });
        Ok(())
    }
}

/// A page of a B-tree with `count` keys.
///
/// ```text
/// leaf     4 bytes, the ends of the keys, the ends of the values, the keys, the values
/// branch   8 bytes, the checksums of the children, their page numbers, the ends of the keys, the keys
/// ```
///
/// The end offsets are omitted for keys or values of fixed width.
struct Node<'a> {
    page: &'a [u8],
    count: usize,
    widths: Widths,
}

impl Node<'_> {
    /// The length of the part that the checksum covers.
    fn used_bytes(&self) -> Option<usize> {
        let last = self.count.checked_sub(1)?;
        match *self.page.first()? {
            LEAF => self.value_end(last),
            BRANCH => {
                let after_children = 8 + 24 * (self.count + 1);
                match self.widths.key {
                    Some(width) => Some(after_children + usize::from(width) * self.count),
                    None => self.end_at(after_children + 4 * last),
                }
            }
            _ => None,
        }
    }

    fn end_at(&self, at: usize) -> Option<usize> {
        Some(u32_at(self.page, at)? as usize)
    }

    /// The size of a leaf's list of end offsets.
    fn ends_bytes(&self, width: Option<u8>) -> usize {
        width.map_or(4 * self.count, |_| 0)
    }

    fn values_start(&self) -> Option<usize> {
        match self.widths.key {
            Some(width) => {
                Some(4 + self.ends_bytes(self.widths.value) + usize::from(width) * self.count)
            }
            None => self.end_at(4 * self.count),
        }
    }

    fn value_end(&self, number: usize) -> Option<usize> {
        match self.widths.value {
            Some(width) => Some(self.values_start()? + usize::from(width) * (number + 1)),
            None => self.end_at(4 + self.ends_bytes(self.widths.key) + 4 * number),
        }
    }

    fn children(&self, kind: Kind) -> Option<Vec<Link>> {
        let numbers = 8 + 16 * (self.count + 1);
        let child = |child: usize| {
            let number = u64::from_le_bytes(bytes_at(self.page, numbers + 8 * child)?);
            let checksum = u32_at(self.page, 8 + 16 * child)?;
            Some((number, Expected { checksum, kind }))
        };
        (0..=self.count).map(child).collect()
    }

    /// The roots of the tables that a leaf of a catalog defines. A definition has its root at byte 10, and its widths at 43
    /// and 48. The byte before each says whether it is present.
    fn tables(&self) -> Option<Vec<Link>> {
        let (mut roots, mut start) = (Vec::new(), self.values_start()?);
        for number in 0..self.count {
            let end = self.value_end(number)?;
            let definition: [u8; 52] = bytes_at(self.page.get(start..end)?, 0)?;
            let width = |at: usize| (definition[at - 1] != 0).then_some(definition[at]);
            let (key, value) = (width(43), width(48));
            if definition[9] != 0 {
                let kind = Kind::Table(Widths { key, value });
                roots.push(root_at(&definition, 10, kind)?);
            }
            start = end;
        }
        Some(roots)
    }
}

/// A page number, followed by the page's checksum.
fn root_at(bytes: &[u8], at: usize, kind: Kind) -> Option<Link> {
    let number = u64::from_le_bytes(bytes_at(bytes, at)?);
    let checksum = u32_at(bytes, at + 8)?;
    Some((number, Expected { checksum, kind }))
}

/// Depends on all bytes of a page of a known size. A large page is up to half zeros, which are cheaper to compare than to hash.
fn hash_of_page(mut page: &[u8]) -> u128 {
    while let Some(rest) = page.strip_suffix(&[0; 512]) {
        page = rest;
    }
    XxHash3_128::oneshot(page)
}

fn checksum(bytes: &[u8]) -> u32 {
    XxHash3_128::oneshot(bytes) as u32
}

fn bytes_at<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes_at(bytes, at).map(u32::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use redb::backends::InMemoryBackend;

    use super::*;

    #[test]
    fn damage_to_any_byte_of_a_written_page_is_detected_even_in_its_trailing_zeros() {
        let mut page = [0; 2 * PAGE_BYTES as usize];
        page[..4_200].fill(7);
        for at in (0..page.len()).step_by(97).chain([page.len() - 1]) {
            let file = Verified::new(InMemoryBackend::new(), Arc::new(Damage::new(None))).unwrap();
            file.set_len(3 * PAGE_BYTES).unwrap();
            file.write(PAGE_BYTES, &page).unwrap();
            let mut read = page;
            file.read(PAGE_BYTES, &mut read).unwrap();
            let damaged = [page[at] ^ 7];
            file.file.write(PAGE_BYTES + at as u64, &damaged).unwrap();
            assert!(file.read(PAGE_BYTES, &mut read).is_err(), "byte {at}");
        }
    }
}
