//! Faults of a replica's disk: it fills up, has a flipped bit, or is replaced with a copy.

use anyhow::bail;
use fastrand::Rng;
use rkv_storage::TestDisk;
use rkv_types::LogIndex;

use super::{Process, Replica};
use crate::Checked;
use crate::node::{Actions, JobStep, Mismatch, Purpose, Transfer};
use crate::world::{Record, at};

/// The disk as it was at an earlier time.
pub(super) struct EarlierDisk {
    disk: TestDisk,
    /// [`Replica::committed`] at that time.
    committed: LogIndex,
    /// The end of the cluster's log at that time.
    end: LogIndex,
}

impl Replica {
    /// Carries out the decision of the policy, except for a checkpoint.
    pub(crate) fn follow_policy(
        &mut self,
        is_leader: bool,
        record: &mut Record<'_>,
    ) -> Checked<Actions> {
        // A real node runs the policy only after it has applied its committed log. It also writes backups and snapshots
        // concurrently, so a backup must not block the policy here.
        self.hand_over(self.committed, self.committed, record)?;
        self.finish_job(record)?;
        let actions = self.node().decide(is_leader)?;
        let details = format!("node {}: {actions:?}", self.id);
        record.history.add("policy", details);
        if actions.purge.is_some() {
            self.node().purge()?;
        }
        if actions.snapshot {
            record.history.count("due snapshot");
            self.begin_job(Purpose::Kept, record)?;
        }
        Ok(actions)
    }

    /// When disk space is short, backups and snapshots for peers are refused before they begin. The node's own
    /// snapshots continue, since they free the log.
    pub(crate) fn refuse_copies(&mut self, record: &mut Record<'_>) -> Checked {
        self.finish_job(record)?;
        self.disk.report_free(Some(1 << 20));
        self.step("short disk", "", record, |process, _| {
            for purpose in [Purpose::Backup, Purpose::Peer] {
                match process.node.begin_snapshot(purpose).step() {
                    JobStep::Failed(reason) if reason.contains("MiB are available") => {}
                    _ => bail!("a copy ({purpose:?}) has begun on a short disk"),
                }
            }
            Ok(())
        })?;
        // With less than a quarter of the reserve, a large flush would wait for room.
        self.disk.report_free(Some(2 << 20));
        self.write_now(Purpose::Kept, record)?;
        self.disk.report_free(None);
        Ok(())
    }

    /// The disk fills up during a flush or a snapshot. The node stops, and starts again when there is room.
    pub(crate) fn fill_disk(&mut self, rng: &mut Rng, record: &mut Record<'_>) -> Checked {
        self.hand_over(self.committed, self.committed, record)?;
        self.finish_job(record)?;
        self.settle(record)?;
        let operations = rng.usize(..24);
        self.disk.fill_after(operations);
        let details = format!("after {operations} operations");
        self.step("full disk", details, record, |process, _| {
            process.node.flush();
            if process.handed > process.node.covered().map_or(0, |index| index + 1) {
                // The snapshot may succeed or fail. The following restart checks what is left on the disk.
                drop(process.node.begin_snapshot(Purpose::Kept).finish());
            }
            Ok(())
        })?;
        self.kill(record)?;
        self.start(record)
    }

    /// The disk fills up while a snapshot of the leader is stored or its maps are filled, and the log is not purged.
    pub(crate) fn install_on_full_disk(
        &mut self,
        transfer: &Transfer,
        rng: &mut Rng,
        record: &mut Record<'_>,
    ) -> Checked {
        self.settle(record)?;
        if transfer.index() < self.process().logged {
            return Ok(());
        }
        let operations = rng.usize(..16);
        self.disk.fill_after(operations);
        let details = format!("of #{} after {operations} operations", transfer.index());
        self.step("full install", details, record, |process, _| {
            process.writing = None;
            let installed = process.node.install(transfer);
            drop(installed.and_then(|()| process.node.settle()));
            process.node.flush();
            Ok(())
        })?;
        self.crash(rng, record)?;
        self.start(record)
    }

    /// Restarts with one flipped bit in a map, and follows the log. A repair must come next.
    pub(crate) fn flip_bit(&mut self, rng: &mut Rng, record: &mut Record<'_>) -> Checked {
        let Some(name) = rng.choice(self.node().named_maps()?) else {
            return Ok(());
        };
        self.kill(record)?;
        let file = self.disk.maps().open(&name)?;
        let mut bytes = vec![0; at(file.len()?)];
        file.read(0, &mut bytes)?;
        // Pick a byte that matters: most of a file is unused, and most used bytes are the padding of rows.
        let is_telling = |at: &usize| ![0, b'v', 0xff].contains(&bytes[*at]);
        let places: Vec<usize> = (0..bytes.len()).filter(is_telling).collect();
        let (place, bit) = (rng.u64(..), rng.u8(..8));
        let place = places[at(place) % places.len()];
        let flipped = [bytes[place] ^ 1 << bit];
        file.write(place as u64, &flipped)?;
        let details = format!("node {}", self.id);
        record.history.add("flipped bit", details);
        self.start(record)?;
        self.process().is_damaged = true;
        self.hand_over(record.end(), record.end(), record)
    }

    /// Follows the log while the system gives modules no more memory. A machine may halt, but must not answer
    /// differently from the other nodes. A repair must come next.
    #[cfg(feature = "failpoints")]
    pub(crate) fn run_without_memory(&mut self, record: &mut Record<'_>) -> Checked {
        self.finish_job(record)?;
        self.process().is_damaged = true;
        self.hand_over(record.end(), record.end(), record)?;
        self.step("small memory", "", record, |process, record| {
            let node = &mut process.node;
            rkv_types::failpoint::while_armed("no-system-memory", || node.settle())?;
            for name in node.names() {
                let quarantine = node.status(&name)?.quarantine.unwrap_or_default();
                if quarantine.contains("no memory left") {
                    record.history.count("halt for memory");
                }
            }
            Ok(())
        })
    }

    /// The end of the cluster's log when the disk was last copied.
    pub(crate) fn copied_at(&self) -> Option<LogIndex> {
        self.earlier.as_ref().map(|earlier| earlier.end)
    }

    /// Takes an atomic snapshot of the volume.
    pub(crate) fn copy_disk(&mut self, rng: &mut Rng, record: &mut Record<'_>) -> Checked {
        self.kill(record)?;
        self.earlier = Some(EarlierDisk {
            disk: self.disk.copy(rng.u64(..)),
            committed: self.committed,
            end: record.end(),
        });
        record.history.add("copy disk", format!("node {}", self.id));
        self.start(record)
    }

    /// Reverts the disk to the earlier copy. The machines must simply catch up. Whether the node may still vote is
    /// Raft's concern.
    pub(crate) fn set_back(&mut self, record: &mut Record<'_>) -> Checked {
        self.kill(record)?;
        let earlier = self.earlier.take().expect("the disk was copied");
        (self.disk, self.committed) = (earlier.disk, earlier.committed);
        record.history.add("set back", format!("node {}", self.id));
        self.start(record)
    }

    /// Starts from a copy that was made file by file: the log is from the earlier copy, and all other files are
    /// current. The node must either refuse to start, or be correct from then on.
    pub(crate) fn start_from_mixed_copy(
        &mut self,
        rng: &mut Rng,
        record: &mut Record<'_>,
    ) -> Checked {
        self.catch_up(rng, record)?;
        self.flush(record)?;
        self.kill(record)?;
        let earlier = self.earlier.take().expect("the disk was copied");
        let mut mixed = self.disk.copy(rng.u64(..)).with_log_of(earlier.disk);
        // The purge also stores the committed marker, which the start may have raised.
        let started = Process::start(&mixed, self.id, record);
        let kind = match started.and_then(|mut process| process.node.purge()) {
            Ok(()) => {
                mixed.kill();
                (self.disk, self.committed) = (mixed, earlier.committed);
                "mixed copy"
            }
            Err(reason) if reason.is::<Mismatch>() => "refused copy",
            Err(reason) => bail!("node {} fails on a mixed copy: {reason:#}", self.id),
        };
        record.history.add(kind, format!("node {}", self.id));
        self.start(record)
    }
}
