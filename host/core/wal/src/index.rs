//! An index in memory: which frame holds which entries.

use std::collections::VecDeque;

use super::frame::Record;

/// A frame that holds entries of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FrameEntries {
    /// File offset of the frame.
    pub(super) offset: u64,
    /// Size of the frame in bytes.
    pub(super) size: u64,
    /// The first entry that is neither truncated nor purged.
    pub(super) first: u64,
    /// The last such entry.
    pub(super) last: u64,
}

/// The frames that hold entries, in the order of the entries.
#[derive(Debug, Default)]
pub(super) struct Index(VecDeque<FrameEntries>);

impl Index {
    /// Adds a frame, record by record.
    pub(super) fn add<'r>(
        &mut self,
        offset: u64,
        size: u64,
        records: impl Iterator<Item = &'r Record<'r>>,
    ) {
        let mut added: Option<FrameEntries> = None;
        for record in records {
            match record {
                Record::Entry { index, .. } => {
                    let frame = added.get_or_insert(FrameEntries {
                        offset,
                        size,
                        first: *index,
                        last: *index,
                    });
                    frame.last = *index;
                }
                Record::Truncation { from } => {
                    added = added.and_then(|frame| frame.truncated(*from));
                    self.truncate(*from);
                }
                Record::Purged(upto) => {
                    added = added.and_then(|frame| frame.purged(upto.index));
                    self.purge(upto.index);
                }
                Record::Vote(_) | Record::Committed(_) => {}
            }
        }
        self.0.extend(added);
    }

    fn truncate(&mut self, from: u64) {
        while let Some(frame) = self.0.pop_back() {
            if let Some(frame) = frame.truncated(from) {
                self.0.push_back(frame);
                break;
            }
        }
    }

    fn purge(&mut self, upto: u64) {
        while let Some(frame) = self.0.pop_front() {
            if let Some(frame) = frame.purged(upto) {
                self.0.push_front(frame);
                break;
            }
        }
    }

    /// The index of the first entry.
    pub(super) fn first(&self) -> Option<u64> {
        self.0.front().map(|frame| frame.first)
    }

    /// The frame of the last entry.
    pub(super) fn last(&self) -> Option<FrameEntries> {
        self.0.back().copied()
    }

    /// The frames that hold entries at or after `index`.
    pub(super) fn from(&self, index: u64) -> impl Iterator<Item = &FrameEntries> {
        let at = self.0.partition_point(|frame| frame.last < index);
        self.0.range(at..)
    }
}

impl FrameEntries {
    fn truncated(self, from: u64) -> Option<Self> {
        let last = self.last.min(from.checked_sub(1)?);
        (self.first <= last).then_some(Self { last, ..self })
    }

    fn purged(self, upto: u64) -> Option<Self> {
        let first = self.first.max(upto.checked_add(1)?);
        (first <= self.last).then_some(Self { first, ..self })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogId;

    fn entries(range: std::ops::Range<u64>) -> Vec<Record<'static>> {
        let entry = |index| Record::Entry { index, bytes: b"" };
        range.map(entry).collect()
    }

    fn indexed(frames: &[Vec<Record<'_>>]) -> Vec<(u64, u64, u64)> {
        let mut index = Index::default();
        for (number, records) in (0..).zip(frames) {
            index.add(number, 1, records.iter());
        }
        let frames_left = index.from(0);
        frames_left
            .map(|frame| (frame.offset, frame.first, frame.last))
            .collect()
    }

    #[test]
    fn a_truncation_record_removes_the_truncated_entries_from_the_wal_index() {
        let mut second = vec![Record::Truncation { from: 3 }];
        second.extend(entries(3..6));
        assert_eq!(indexed(&[entries(0..5), second]), [(0, 0, 2), (1, 3, 5)]);
        let all = vec![Record::Truncation { from: 0 }];
        assert_eq!(indexed(&[entries(0..5), entries(5..6), all]), []);
    }

    #[test]
    fn the_wal_index_handles_a_truncation_of_entries_written_in_the_same_frame() {
        let mut frame = entries(5..9);
        frame.push(Record::Truncation { from: 7 });
        frame.extend(entries(7..10));
        assert_eq!(indexed(&[entries(0..5), frame]), [(0, 0, 4), (1, 5, 9)]);
    }

    #[test]
    fn a_purge_removes_frames_and_parts_of_frames() {
        let purge = |upto| {
            vec![Record::Purged(LogId {
                term: 1,
                index: upto,
            })]
        };
        let frames = [entries(0..5), entries(5..6), entries(6..9), purge(6)];
        assert_eq!(indexed(&frames), [(2, 7, 8)]);
        let ahead = [entries(0..5), purge(20), entries(21..22)];
        assert_eq!(indexed(&ahead), [(2, 21, 21)]);
    }

    #[test]
    fn frames_are_found_by_entry() {
        let mut index = Index::default();
        index.add(0, 1, entries(2..5).iter());
        index.add(1, 1, entries(5..9).iter());
        let found = |entry| {
            index
                .from(entry)
                .map(|frame| frame.offset)
                .collect::<Vec<_>>()
        };
        assert_eq!(found(0), [0, 1]);
        assert_eq!(found(5), [1]);
        assert!(found(9).is_empty());
        assert_eq!(
            (index.first(), index.last().map(|frame| frame.last)),
            (Some(2), Some(8))
        );
    }
}
