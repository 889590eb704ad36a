//! Reads the buckets of a file. Trusts nothing in it: each page is read at most once, and time and memory are bounded by the
//! size of the file.

use std::collections::BTreeMap;

use super::{
    BRANCH, BUCKET_BYTES, ELEMENT_BYTES, HEAD_BYTES, IS_BUCKET, LEAF, Meta, Source, u16_at, u32_at,
    u64_at,
};
use crate::error::{Error, Result, shown};

/// The largest page, with its overflow. bbolt does not split a page of four pairs, and etcd advises at most 10 MiB for one.
const MAX_NODE_BYTES: u64 = 128 << 20;

/// A branch has at least two children, so no real tree is deeper.
const MAX_DEPTH: usize = 40;

/// etcd has ten buckets.
const MAX_BUCKETS: usize = 64;

/// The root of a bucket.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Bucket {
    Page(u64),
    /// A page inside the bucket's value: its offset in the file, and its length.
    Inline(u64, usize),
}

/// A pair of a bucket.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pair<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
    /// The offset of the value in the file.
    pub(crate) offset: u64,
    is_bucket: bool,
}

type Visit<'a> = &'a mut dyn FnMut(Pair<'_>) -> Result<()>;

/// One pass over a file, which may read each bucket once.
#[derive(Debug)]
pub(crate) struct Walk<'a> {
    source: &'a dyn Source,
    meta: Meta,
    /// One bit for each page that was read.
    seen: Vec<u64>,
    /// The previous key of the current bucket.
    previous: Option<Vec<u8>>,
}

impl<'a> Walk<'a> {
    pub(crate) fn new(source: &'a dyn Source, meta: Meta) -> Self {
        Self {
            source,
            meta,
            seen: vec![0; meta.pages.div_ceil(64) as usize],
            previous: None,
        }
    }

    /// The buckets of the file, by name.
    pub(crate) fn buckets(&mut self) -> Result<BTreeMap<Vec<u8>, Bucket>> {
        let mut buckets = BTreeMap::new();
        self.tree(Bucket::Page(self.meta.root), &mut |pair| {
            if !pair.is_bucket || pair.value.len() < BUCKET_BYTES {
                let name = shown(pair.key);
                return Err(Error::damaged(format!("{name} is not a bucket")));
            }
            if buckets.len() == MAX_BUCKETS {
                let reason = format!("it has more than {MAX_BUCKETS} buckets");
                return Err(Error::Foreign(reason));
            }
            let inline = pair.offset + BUCKET_BYTES as u64;
            let bucket = match u64_at(pair.value, 0) {
                0 => Bucket::Inline(inline, pair.value.len() - BUCKET_BYTES),
                root => Bucket::Page(root),
            };
            buckets.insert(pair.key.to_vec(), bucket);
            Ok(())
        })?;
        Ok(buckets)
    }

    /// Calls `visit` with the pairs of a bucket, in ascending order.
    pub(crate) fn pairs(
        &mut self,
        bucket: Bucket,
        mut visit: impl FnMut(Pair<'_>) -> Result<()>,
    ) -> Result<()> {
        self.tree(bucket, &mut |pair| {
            if pair.is_bucket {
                return Err(Error::Foreign("it has nested buckets".to_owned()));
            }
            visit(pair)
        })
    }

    fn tree(&mut self, root: Bucket, visit: Visit<'_>) -> Result<()> {
        self.previous = None;
        self.node(root, 0, visit)
    }

    fn node(&mut self, node: Bucket, depth: usize, visit: Visit<'_>) -> Result<()> {
        let (offset, page) = match node {
            Bucket::Page(id) => self.page(id)?,
            Bucket::Inline(offset, length) => (offset, self.source.bytes(offset, length)?),
        };
        let damaged = |reason: &str| Error::damaged(format!("the page at byte {offset} {reason}"));
        let head = page.get(..HEAD_BYTES);
        let head = head.ok_or_else(|| damaged("is too short"))?;
        let (kind, count) = (u16_at(head, 8), usize::from(u16_at(head, 10)));
        // The end of the last key or value. They must not overlap, or a small page could stand for a lot of data.
        let mut end = HEAD_BYTES + count * ELEMENT_BYTES;
        if !matches!(kind, LEAF | BRANCH) || end > page.len() || depth > MAX_DEPTH {
            return Err(damaged("is not part of a tree"));
        }
        if count == 0 && (kind == BRANCH || depth > 0) {
            return Err(damaged("is empty"));
        }
        let elements = (HEAD_BYTES..end).step_by(ELEMENT_BYTES);
        if kind == BRANCH {
            let children: Vec<u64> = elements.map(|at| u64_at(&page, at + 8)).collect();
            drop(page);
            let mut children = children.into_iter();
            return children.try_for_each(|id| self.node(Bucket::Page(id), depth + 1, visit));
        }
        for at in elements {
            let [key_offset, key_bytes, value_bytes] =
                [4, 8, 12].map(|field| u32_at(&page, at + field) as usize);
            let key_start = at + key_offset;
            let value_start = key_start + key_bytes;
            if key_start < end || value_start + value_bytes > page.len() {
                return Err(damaged("has a pair outside its bounds"));
            }
            end = value_start + value_bytes;
            let key = &page[key_start..value_start];
            if self.previous.as_deref() >= Some(key) {
                return Err(damaged("has keys out of order"));
            }
            key.clone_into(self.previous.get_or_insert_default());
            visit(Pair {
                key,
                value: &page[value_start..end],
                offset: offset + value_start as u64,
                is_bucket: u32_at(&page, at) & IS_BUCKET != 0,
            })?;
        }
        Ok(())
    }

    /// Reads a page with its overflow. Also returns its offset in the file.
    fn page(&mut self, id: u64) -> Result<(u64, Vec<u8>)> {
        let damaged = |reason: &str| Error::damaged(format!("page {id} {reason}"));
        if !(2..self.meta.pages).contains(&id) {
            return Err(damaged("does not exist"));
        }
        let page_bytes = u64::from(self.meta.page_bytes);
        let offset = id * page_bytes;
        let head = self.source.bytes(offset, HEAD_BYTES)?;
        let pages = 1 + u64::from(u32_at(&head, 12));
        if u64_at(&head, 0) != id || pages > self.meta.pages - id {
            return Err(damaged("has a wrong header"));
        }
        if pages * page_bytes > MAX_NODE_BYTES {
            return Err(damaged(&format!("has over {} MiB", MAX_NODE_BYTES >> 20)));
        }
        for page in id..id + pages {
            let (word, bit) = (&mut self.seen[(page / 64) as usize], 1 << (page % 64));
            if *word & bit != 0 {
                return Err(damaged("is used twice"));
            }
            *word |= bit;
        }
        let page = self.source.bytes(offset, (pages * page_bytes) as usize)?;
        Ok((offset, page))
    }
}
