//! Reads the segments that `rkv` sends. Each is the byte 1; the earliest and the latest time of its entries and its length, as 8
//! bytes each, little-endian; and its page. The byte 0 ends a pass over the log, so a download that fails gives no result.

use std::io::{self, Read};
use std::ops::RangeInclusive;

use rkv_types::LogIndex;
use rkv_wire::{Entry, read_page, time_of};

use crate::recovery::RecoveryError;

/// An entry with its time, in ms since 1970.
pub(super) type Timed = (Entry, u64);

/// Yields each entry after a given one once, in pages.
pub(super) struct LogInput {
    last: LogIndex,
    /// The size of the segments so far.
    pub(super) bytes: u64,
}

impl LogInput {
    /// Begins a pass over standard input.
    pub(super) fn after(last: LogIndex) -> Self {
        Self { last, bytes: 0 }
    }

    /// The new entries of the next segment.
    pub(super) fn next(&mut self) -> Result<Option<Vec<Timed>>, RecoveryError> {
        if read()? == [0] {
            return Ok(None);
        }
        let number = || read().map(u64::from_le_bytes);
        let (times, length) = (number()?..=number()?, number()?);
        let mut page = Vec::new();
        self.bytes += io::stdin().take(length).read_to_end(&mut page)? as u64;
        let entries = read_page(page.into()).map_err(|error| self.broken(&error.to_string()))?;
        let mut entries = with_times(entries, &times);
        entries.retain(|(entry, _)| entry.log_id.index > self.last);
        for (entry, _) in &entries {
            if entry.log_id.index != self.last + 1 {
                return Err(self.broken("an entry is missing"));
            }
            self.last += 1;
        }
        Ok(Some(entries))
    }

    fn broken(&self, reason: &str) -> RecoveryError {
        let last = self.last;
        RecoveryError::Past(format!(
            "the archive's log cannot be read after entry {last}: {reason}. Use the newest rkvd, or choose index:{last}"
        ))
    }
}

fn read<const BYTES: usize>() -> io::Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    io::stdin().read_exact(&mut bytes).map(|()| bytes)
}

/// An entry without a time, such as the removal of a machine, gets the earliest time at which it is known to have existed. An
/// earlier time would put a mistake into the moments before it. So does an entry whose time is outside of `times`, and so is wrong.
fn with_times(entries: Vec<Entry>, times: &RangeInclusive<u64>) -> Vec<Timed> {
    let mut later_ms = *times.end();
    let timed = entries.into_iter().rev().map(|entry| {
        later_ms = time_of(&entry)
            .filter(|ms| times.contains(ms))
            .unwrap_or(later_ms);
        (entry, later_ms)
    });
    let mut timed: Vec<Timed> = timed.collect();
    timed.reverse();
    timed
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;
    use rkv_wire::{Command, LogId, Proposal};

    use super::*;

    #[test]
    fn an_entry_with_a_missing_or_implausible_time_gets_the_next_valid_time() {
        let entry = |wall_ms: Option<u64>| {
            let command = wall_ms.map(|wall_ms| {
                Proposal::Command(Command {
                    wall_ms,
                    ..Command::default()
                })
            });
            Entry::new_normal(
                LogId::new_term_index(1, 1),
                command.unwrap_or(Proposal::DropPrevious).into(),
            )
        };
        let timed = with_times(
            [Some(10), Some(7_200), Some(30), None].map(entry).into(),
            &(0..=50),
        );
        assert_eq!(
            timed
                .iter()
                .map(|(_, time_ms)| *time_ms)
                .collect::<Vec<_>>(),
            [10, 30, 30, 50]
        );
    }
}
