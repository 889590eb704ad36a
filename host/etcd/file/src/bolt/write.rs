//! Writes a file from sorted pairs. Each tree is built from its leaves upwards, so only one node of each level is in memory.

use std::io::{self, Seek, SeekFrom, Write};

use super::{BRANCH, ELEMENT_BYTES, HEAD_BYTES, IS_BUCKET, LEAF, Meta, head};

/// A node is written once it fills this many pages. With one page, values of half a page would waste half of the file.
const NODE_PAGES: usize = 4;

#[derive(Debug)]
pub(crate) struct Writer<W> {
    out: W,
    page_bytes: usize,
    /// The id of the next page.
    next: u64,
    /// The unwritten elements of the current tree. The leaves come first.
    levels: Vec<Level>,
    /// The finished buckets, as elements of the file's root.
    buckets: Vec<Element>,
}

#[derive(Debug, Default)]
struct Level {
    elements: Vec<Element>,
    bytes: usize,
}

#[derive(Debug)]
struct Element {
    key: Vec<u8>,
    content: Content,
}

#[derive(Debug)]
enum Content {
    /// A value with its flags.
    Value(u32, Vec<u8>),
    Child(u64),
}

impl Element {
    fn value(&self) -> &[u8] {
        match &self.content {
            Content::Value(_, value) => value,
            Content::Child(_) => &[],
        }
    }

    fn bytes(&self) -> usize {
        ELEMENT_BYTES + self.key.len() + self.value().len()
    }
}

impl<W: Write + Seek> Writer<W> {
    /// Starts a database in the empty file `out`.
    pub(crate) fn new(mut out: W, page_bytes: usize) -> io::Result<Self> {
        out.write_all(&vec![0; 2 * page_bytes])?;
        Ok(Self {
            out,
            page_bytes,
            next: 2,
            levels: Vec::new(),
            buckets: Vec::new(),
        })
    }

    /// Adds a pair to the current bucket. Keys must ascend.
    pub(crate) fn push(&mut self, key: &[u8], value: Vec<u8>) -> io::Result<()> {
        let (key, content) = (key.to_vec(), Content::Value(0, value));
        self.push_to(0, Element { key, content })
    }

    /// Makes a bucket of the pairs since the previous bucket.
    pub(crate) fn end_bucket(&mut self, name: &[u8]) -> io::Result<()> {
        let value = [self.end_tree()?, 0].map(u64::to_le_bytes).concat();
        let (key, content) = (name.to_vec(), Content::Value(IS_BUCKET, value));
        self.buckets.push(Element { key, content });
        Ok(())
    }

    /// Completes the database, and returns the file, positioned at its end.
    pub(crate) fn finish(mut self, transaction: u64) -> io::Result<W> {
        let mut buckets = std::mem::take(&mut self.buckets);
        buckets.sort_by(|left, right| left.key.cmp(&right.key));
        let meta = Meta {
            root: self.write_node(LEAF, &buckets)?,
            page_bytes: self.page_bytes as u32,
            pages: self.next,
            transaction,
        };
        self.out.rewind()?;
        self.out.write_all(&meta.encode(0))?;
        self.out.write_all(&meta.encode(1))?;
        self.out.seek(SeekFrom::End(0))?;
        Ok(self.out)
    }

    /// Every node but a root gets at least two elements: bbolt panics when it deletes below a branch with one child. So a
    /// full node keeps its last element for the next node, which then has that element and the new one.
    fn push_to(&mut self, depth: usize, element: Element) -> io::Result<()> {
        if self.levels.len() == depth {
            self.levels.push(Level::default());
        }
        let level = &mut self.levels[depth];
        if level.elements.len() > 2 && level.bytes > NODE_PAGES * self.page_bytes {
            let kept = level.elements.split_off(level.elements.len() - 1);
            level.bytes = kept[0].bytes();
            let full = std::mem::replace(&mut level.elements, kept);
            self.push_node(depth, full)?;
        }
        let level = &mut self.levels[depth];
        level.bytes += element.bytes();
        level.elements.push(element);
        Ok(())
    }

    /// Writes a node, and adds it to its parent.
    fn push_node(&mut self, depth: usize, mut elements: Vec<Element>) -> io::Result<()> {
        let content = Content::Child(self.write_node(kind_at(depth), &elements)?);
        let key = elements.swap_remove(0).key;
        self.push_to(depth + 1, Element { key, content })
    }

    /// Writes the remaining nodes of the current tree, and returns its root.
    fn end_tree(&mut self) -> io::Result<u64> {
        let mut depth = 0;
        while depth + 1 < self.levels.len() {
            let rest = std::mem::take(&mut self.levels[depth]);
            self.push_node(depth, rest.elements)?;
            depth += 1;
        }
        let root = std::mem::take(&mut self.levels).pop().unwrap_or_default();
        self.write_node(kind_at(depth), &root.elements)
    }

    fn write_node(&mut self, kind: u16, elements: &[Element]) -> io::Result<u64> {
        let bytes = HEAD_BYTES + elements.iter().map(Element::bytes).sum::<usize>();
        let (id, pages) = (self.next, bytes.div_ceil(self.page_bytes));
        let mut page = head(id, kind, elements.len() as u16, pages as u32 - 1);
        let mut data_start = HEAD_BYTES + elements.len() * ELEMENT_BYTES;
        for element in elements {
            let (key, value) = (element.key.len(), element.value().len());
            let place = [data_start - page.len(), key].map(|offset| (offset as u32).to_le_bytes());
            match element.content {
                Content::Value(flags, _) => {
                    page.extend(flags.to_le_bytes());
                    page.extend(place.as_flattened());
                    page.extend((value as u32).to_le_bytes());
                }
                Content::Child(child) => {
                    page.extend(place.as_flattened());
                    page.extend(child.to_le_bytes());
                }
            }
            data_start += key + value;
        }
        for element in elements {
            page.extend_from_slice(&element.key);
            page.extend_from_slice(element.value());
        }
        page.resize(pages * self.page_bytes, 0);
        self.out.write_all(&page)?;
        self.next += pages as u64;
        Ok(id)
    }
}

fn kind_at(depth: usize) -> u16 {
    if depth == 0 { LEAF } else { BRANCH }
}
