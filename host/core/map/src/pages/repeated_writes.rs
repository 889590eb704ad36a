//! Finds the writes of pages that the file already has.
//!
//! redb's write buffer takes half of its cache. A larger commit evicts its first pages, reads them again for their checksums,
//! and then writes them a second time, unchanged. That would double the bytes that a flush of large values writes.

use std::collections::BTreeMap;

/// About 6 MiB of memory. Further pages of a commit are written twice.
const MAX_PAGES: usize = 1 << 17;

/// The pages that were written since the last commit.
#[derive(Debug, Default)]
pub(super) struct Written {
    /// The end and the hash of each page, by its offset. Pages do not overlap.
    pages: BTreeMap<u64, (u64, u128)>,
    /// Whether the file's header was written, so that the next sync ends a commit.
    has_header: bool,
}

impl Written {
    /// Whether the file has bytes with this hash from `start` to `end`.
    pub(super) fn has(&self, start: u64, end: u64, hash: u128) -> bool {
        self.pages.get(&start) == Some(&(end, hash))
    }

    /// Notes a write. `hash` is `None` if the write has failed.
    pub(super) fn note(&mut self, start: u64, end: u64, hash: Option<u128>) {
        self.has_header |= start == 0;
        // redb reuses freed space for pages of other sizes.
        while let Some((&other, &(other_end, _))) = self.pages.range(..end).next_back()
            && other_end > start
        {
            self.pages.remove(&other);
        }
        if let Some(hash) = hash.filter(|_| self.pages.len() < MAX_PAGES) {
            self.pages.insert(start, (end, hash));
        }
    }

    /// Forgets all pages at the end of a commit. redb also syncs within a commit, whenever the file grows.
    pub(super) fn sync(&mut self) {
        if self.has_header {
            *self = Self::default();
        }
    }

    /// Forgets the pages that reach beyond `length`.
    pub(super) fn truncate(&mut self, length: u64) {
        self.note(length, u64::MAX, None);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use super::*;
    use crate::testing::faulty_file;
    use crate::tree::Tree;

    #[test]
    fn a_commit_that_exceeds_the_cache_writes_its_values_once() {
        let ((file, faults), value) = (faulty_file(), vec![7; (256 << 10) - 100]);
        let tree = Tree::create(file, None).unwrap();
        faults.written.store(0, Ordering::Relaxed);
        tree.commit(|writer| {
            (0..40).try_for_each(|key| writer.write_all([(&[key][..], Some(&value[..]))]))
        })
        .unwrap();
        let written = faults.written.load(Ordering::Relaxed);
        assert!(written < 50 * value.len(), "{written}");
        let reader = tree.read().unwrap();
        assert!((0..40).all(|key| reader.get(&[key]).unwrap().as_deref() == Some(&value[..])));
    }

    #[test]
    fn duplicate_write_detection_forgets_a_page_after_an_overwrite_truncation_or_sync() {
        let mut written = Written::default();
        for start in [0, 4, 8, 12, 16] {
            written.note(start, start + 4, Some(7));
        }
        assert!(!written.has(0, 4, 8) && !written.has(0, 8, 7));
        written.note(6, 12, None);
        written.truncate(19);
        let known = [0, 4, 8, 12, 16].map(|start| written.has(start, start + 4, 7));
        assert_eq!(known, [true, false, false, true, false]);
        written.sync();
        assert!(!written.has(12, 16, 7));
    }
}
