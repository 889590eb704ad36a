//! The snapshot: the count and the time to panic as eight bytes each, little-endian, and one byte for each fault.

use rkv_fsm::{Failure, Restore, Snapshot};

use crate::faulty::{Faulty, REFUSED, failure};

/// Error code for invalid snapshots.
pub const BAD_SNAPSHOT: u32 = 3;

const NUMBER_BYTES: usize = 8;
const SNAPSHOT_BYTES: usize = 2 * NUMBER_BYTES + 4;

/// A snapshot that the host reads.
#[derive(Debug)]
pub struct Saving {
    unread: Vec<u8>,
    broken: bool,
    chunks: u32,
}

impl Saving {
    pub(crate) fn of(machine: &Faulty) -> Self {
        let mut unread = machine.count.to_le_bytes().to_vec();
        unread.extend(machine.panics_at.to_le_bytes());
        unread.extend(
            [
                machine.snapshot_broken,
                machine.restore_refused,
                machine.restore_traps,
                machine.wakes_always,
            ]
            .map(u8::from),
        );
        Self {
            unread,
            broken: machine.snapshot_broken,
            chunks: 0,
        }
    }
}

impl Snapshot for Saving {
    fn read(&mut self, max_bytes: usize) -> Vec<u8> {
        self.chunks += 1;
        assert!(
            !self.broken || self.chunks < 2,
            "the snapshot is broken as asked"
        );
        self.unread
            .drain(..max_bytes.min(self.unread.len()))
            .collect()
    }
}

/// A snapshot that the host restores.
#[derive(Debug, Default)]
pub struct Saved(Vec<u8>);

impl Restore for Saved {
    type Machine = Faulty;

    fn write(&mut self, chunk: &[u8]) -> Result<(), Failure> {
        self.0.extend_from_slice(chunk);
        if self.0.len() > SNAPSHOT_BYTES {
            return Err(failure(BAD_SNAPSHOT, "the snapshot is too long"));
        }
        Ok(())
    }

    fn finish(self) -> Result<Faulty, Failure> {
        let short = || failure(BAD_SNAPSHOT, "the snapshot is too short");
        let (count, rest) = self
            .0
            .split_first_chunk::<NUMBER_BYTES>()
            .ok_or_else(short)?;
        let (panics_at, faults) = rest.split_first_chunk::<NUMBER_BYTES>().ok_or_else(short)?;
        let &[
            snapshot_broken,
            restore_refused,
            restore_traps,
            wakes_always,
        ] = faults
        else {
            return Err(short());
        };
        assert!(restore_traps == 0, "the restore traps as asked");
        if restore_refused != 0 {
            return Err(failure(REFUSED, "the restore is refused as asked"));
        }
        Ok(Faulty {
            count: u64::from_le_bytes(*count),
            snapshot_broken: snapshot_broken != 0,
            wakes_always: wakes_always != 0,
            panics_at: u64::from_le_bytes(*panics_at),
            ..Faulty::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use rkv_fsm::{StateMachine, testing};

    use super::*;

    fn apply(machine: &mut Faulty, command: &str) {
        testing::apply(machine, testing::context(1), command)
            .response
            .expect("applies");
    }

    #[test]
    fn the_counter_survives_a_snapshot_and_restore() {
        let mut machine = Faulty::default();
        apply(&mut machine, "add");
        let restored: Faulty =
            testing::restore(&testing::snapshot(&machine, 3), 2).expect("restores");
        assert_eq!(
            restored.query(&testing::context(2), b"get".to_vec()),
            Ok(b"1".to_vec())
        );
    }

    #[test]
    fn a_timer_set_by_the_wake_always_command_survives_a_snapshot_and_restore() {
        let mut machine = Faulty::default();
        assert_eq!(machine.next_wake(), None);
        apply(&mut machine, "wake-always");
        apply(&mut machine, "add");
        assert_eq!(machine.next_wake(), Some(0));
        let restored: Faulty =
            testing::restore(&testing::snapshot(&machine, 3), 2).expect("restores");
        assert_eq!(restored.next_wake(), Some(0));
    }

    #[test]
    fn a_restore_fails_after_the_break_restore_command() {
        let mut machine = Faulty::default();
        apply(&mut machine, "break-restore");
        let refused = testing::restore::<Faulty>(&testing::snapshot(&machine, 100), 100);
        assert_eq!(refused.expect_err("refused").code, REFUSED);
    }

    #[test]
    #[should_panic(expected = "broken as asked")]
    fn a_snapshot_panics_after_the_break_snapshot_command() {
        let mut machine = Faulty::default();
        apply(&mut machine, "break-snapshot");
        let _ = testing::snapshot(&machine, 4);
    }
}
