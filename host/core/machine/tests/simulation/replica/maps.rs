//! Flushes of a replica's maps, and damage to their files.

use std::io;

use anyhow::Context;
use fastrand::Rng;
use rkv_map::Folder;

use super::Replica;
use crate::model::Name;
use crate::node::{Purpose, Transfer};
use crate::world::{Record, at};
use crate::{Checked, checks};

impl Replica {
    pub(crate) fn flush(&mut self, record: &mut Record<'_>) -> Checked {
        self.step("flush", "", record, |process, _| {
            process.node.flush();
            Ok(())
        })
    }

    /// Ends the process during a flush, or right after it.
    pub(crate) fn crash_in_flush(&mut self, rng: &mut Rng, record: &mut Record<'_>) -> Checked {
        self.settle(record)?;
        let operations = rng.usize(..48);
        self.disk.fail_maps_after(operations);
        let details = format!("after {operations} operations");
        self.step("torn flush", details, record, |process, _| {
            process.node.flush();
            Ok(())
        })?;
        self.crash(rng, record)
    }

    /// Restarts with damage to a map that the snapshots refer to, and follows the log. A repair must come next.
    pub(crate) fn lose_map(&mut self, rng: &mut Rng, record: &mut Record<'_>) -> Checked {
        let Some(name) = rng.choice(self.node().named_maps()?) else {
            return Ok(());
        };
        self.kill(record)?;
        let folder = self.disk.maps();
        let how = damage(&*folder, &name, rng)?;
        let details = format!("node {}: {how}", self.id);
        record.history.add("lost map", details);
        self.start(record)?;
        self.process().is_damaged = true;
        self.hand_over(record.end(), record.end(), record)?;
        // The other machines still get their snapshots.
        if rng.bool() {
            self.write_now(Purpose::Kept, record)?;
        }
        Ok(())
    }

    /// Repairs the machine `doubted`. After damage, repairs all machines, because the damage to a map may not
    /// have been detected yet.
    pub(crate) fn repair(
        &mut self,
        doubted: Name,
        transfer: &Transfer,
        record: &mut Record<'_>,
    ) -> Checked {
        self.hand_over(record.end(), record.end(), record)?;
        let details = format!("{doubted} from #{}", transfer.index());
        self.step("repair", details, record, |process, record| {
            process.node.settle()?;
            process.check_replies(record)?;
            for (&name, machine) in &record.states[at(process.handed - 1)].machines {
                if name != doubted && !process.is_damaged {
                    continue;
                }
                let repaired = process.node.repair(name, transfer);
                if !machine.is_quarantined {
                    repaired.with_context(|| format!("{name} is not repaired"))?;
                }
            }
            (process.checked, process.is_damaged) = (None, false);
            Ok(())
        })?;
        self.settle(record)
    }

    /// Catches up with one entry in each batch.
    pub(crate) fn crawl(&mut self, record: &mut Record<'_>) -> Checked {
        for next in self.process().handed + 1..=record.end() {
            self.hand_over(next, next, record)?;
            self.settle(record)?;
        }
        Ok(())
    }

    /// Writes a snapshot, and checks that only the map files that the snapshots refer to remain.
    pub(crate) fn check_files(&mut self, record: &mut Record<'_>) -> Checked {
        self.write_now(Purpose::Kept, record)?;
        // Finish the background work first, because a file that is being shrunk has a temporary copy.
        while self.node().flush() {}
        let files = self.disk.maps().list()?;
        self.step("count files", files.len(), record, |process, _| {
            checks::no_unused_maps(&process.node, files)
        })
    }
}

/// Damages a file at random, and returns a description of the damage.
fn damage(folder: &dyn Folder, name: &str, rng: &mut Rng) -> io::Result<&'static str> {
    let file = folder.open(name)?;
    let size = file.len()?;
    match rng.u32(..8) {
        0 => folder.remove(name).map(|()| "deleted"),
        1 => file.set_len(0).map(|()| "emptied"),
        2 => file.set_len(size / 2).map(|()| "cut short"),
        3 => file.write(0, &[0x55; 8_192]).map(|()| "overwritten"),
        part => {
            // Every call reads the tally, but the rows are only read when the map is copied.
            let (text, how) = match part {
                4 => (b"tally", "wrong in its tally"),
                _ => (b"vvvvv", "wrong in its rows"),
            };
            let mut bytes = vec![0; at(size)];
            file.read(0, &mut bytes)?;
            for piece in bytes.split_mut(|byte| *byte == 0) {
                if let Some(at) = piece.windows(text.len()).position(|pair| pair == text) {
                    piece[at] ^= 1;
                }
            }
            file.write(0, &bytes).map(|()| how)
        }
    }
}
