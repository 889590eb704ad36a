//! Finds two rows of a file with the same key or unique value. The values are kept as hashes in temporary files, of which
//! only one is in memory at a time.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufWriter, Read, Seek, Write};

const FILES: usize = 128;

/// A record is two hashes, the number of the line, and the position of the label.
type Record = [[u8; 8]; 4];

#[derive(Default)]
pub(super) struct Claims {
    hashers: [RandomState; 2],
    files: HashMap<usize, BufWriter<File>>,
    /// The names of the keys and unique indexes for messages, such as `key of bookings`.
    labels: Vec<String>,
}

/// Two lines that claim the same value.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Duplicate {
    pub(super) line: u64,
    pub(super) earlier_line: u64,
    pub(super) label: String,
}

impl Claims {
    /// `claim` is the name of an index, a space, and a value.
    pub(super) fn add(&mut self, line: u64, table: &str, claim: &str) -> io::Result<()> {
        let label = format!("{} of {table}", claim.split(' ').next().unwrap_or_default());
        let known = self.labels.iter().position(|known| *known == label);
        let position = known.unwrap_or(self.labels.len());
        self.labels.extend(known.is_none().then_some(label));
        let [first, second] = self
            .hashers
            .each_ref()
            .map(|hasher| hasher.hash_one((table, claim)));
        let record: Record = [first, second, line, position as u64].map(u64::to_le_bytes);
        let file = match self.files.entry(first as usize % FILES) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(BufWriter::new(tempfile::tempfile()?)),
        };
        file.write_all(record.as_flattened())
    }

    /// The duplicate that comes first in the file.
    pub(super) fn first_duplicate(&mut self) -> io::Result<Option<Duplicate>> {
        let mut duplicates = Vec::new();
        for file in self.files.values_mut() {
            let (mut bytes, mut lines) = (Vec::new(), HashMap::new());
            // Seeking flushes the writer, and reading leaves the file at its end for further records.
            file.rewind()?;
            file.get_mut().read_to_end(&mut bytes)?;
            let records: &[Record] = bytes.as_chunks().0.as_chunks().0;
            duplicates.extend(records.iter().find_map(|record| {
                let [first, second, line, position] = record.map(u64::from_le_bytes);
                let earlier_line = lines.insert((first, second), line)?;
                let label = self.labels[position as usize].clone();
                Some(Duplicate {
                    line,
                    earlier_line,
                    label,
                })
            }));
        }
        Ok(duplicates.into_iter().min())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_duplicate_key_within_a_table_is_found_with_both_line_numbers() {
        let of = |lines: u64| {
            let mut claims = Claims::default();
            for line in 0..lines {
                claims
                    .add(
                        line,
                        ["a", "b"][line as usize % 2],
                        &format!("key [{}]", line / 2 % 1_000),
                    )
                    .unwrap();
            }
            claims
                .first_duplicate()
                .unwrap()
                .map(|duplicate| (duplicate.earlier_line, duplicate.line, duplicate.label))
        };
        assert_eq!(of(2_000), None);
        assert_eq!(of(3_000), Some((0, 2_000, "key of a".to_owned())));
    }
}
