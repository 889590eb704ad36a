//! Writes snapshot files, a chunk at a time, while more entries are applied.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use rkv_storage::{SnapshotFeed, SnapshotFile, StorageError};
use rkv_wire::{SnapshotMeta, Wire};
use tokio::sync::oneshot::error::TryRecvError;

use super::output::{Output, Stepped};
use super::part::PartWriter;
use super::plan::Purpose;
use super::space::Reserved;
use crate::catalog::{Kind, Label};
use crate::dispatch::Machines;
use crate::error::{MachineError, expect_log_version, on_thread, with_module_stack};
use crate::meta::Header;

/// The maximum number of attempts to write a snapshot. An attempt fails if another snapshot replaces the states
/// meanwhile.
const ATTEMPTS: usize = 5;

/// The pause after each chunk, as a multiple of the time that the chunk took. Commands need the same lock and the same disk.
const LONG_PAUSE: u32 = 9;

/// The pause, as the same multiple, for a snapshot that has to finish soon.
const SHORT_PAUSE: u32 = 1;

/// Caps the time of a chunk when the pause is computed. A slower chunk was waiting for something else.
const LONGEST_CHUNK: Duration = Duration::from_millis(100);

/// The progress of a snapshot.
#[derive(Debug)]
pub enum Progress {
    /// More is to be written.
    Pending,
    /// The snapshot is complete.
    Done(SnapshotFile),
    /// The snapshot has to start over, because another snapshot replaced a state or the snapshots were pinned
    /// meanwhile.
    Outdated,
}

/// A snapshot that is being written.
#[derive(Debug)]
pub struct SnapshotJob {
    machines: Machines,
    purpose: Purpose,
    reserved: Option<Reserved>,
    output: Output,
    /// Set if the file is sent while it is written.
    feed: Option<SnapshotFeed>,
    pub(super) unwritten: VecDeque<PartWriter>,
    written: Vec<PartWriter>,
    is_outdated: bool,
}

impl Machines {
    /// Begins a snapshot by freezing all machines after the same entry. Each machine first applies its queued entries
    /// up to there.
    ///
    /// # Errors
    /// If a machine has stopped, snapshots are pinned, the disk has no room for a copy, or this build is too old for
    /// the log version.
    pub async fn begin_snapshot(&self, purpose: Purpose) -> Result<SnapshotJob, MachineError> {
        let reserved = Reserved::of(self, &purpose)?;
        let is_kept = matches!(purpose, Purpose::Keep);
        let freezing = self.freeze(is_kept).await?;
        expect_log_version(freezing.cluster.log_version)?;
        let (mut unwritten, mut is_outdated) = (VecDeque::new(), false);
        for (machine, mut answer) in freezing.machines {
            let frozen = loop {
                let has_worked = machine.work().await;
                match answer.try_recv() {
                    Err(TryRecvError::Empty) if has_worked => {}
                    frozen => break frozen.ok(),
                }
            };
            match frozen {
                Some(frozen) => unwritten.push_back(PartWriter::new(machine, frozen, &purpose)?),
                None => is_outdated = true,
            }
        }
        self.expect_running()?;
        let output = Output {
            cluster: freezing.cluster,
            refers_to_maps: is_kept,
            ..Output::default()
        };
        Ok(SnapshotJob {
            machines: self.clone(),
            purpose,
            reserved,
            output,
            feed: None,
            unwritten,
            written: Vec::new(),
            is_outdated,
        })
    }

    /// Writes a snapshot on another thread.
    ///
    /// # Errors
    /// If the disk fails. Also if a stored machine has no state that a copy could contain.
    pub async fn write_snapshot(&self, purpose: Purpose) -> Result<SnapshotFile, MachineError> {
        let written = self.write_snapshot_and(purpose, |_| ()).await;
        written.map(|(file, ())| file)
    }

    /// Writes a snapshot for another node, which the readers of `feed` send meanwhile.
    ///
    /// # Errors
    /// As [`Self::write_snapshot`], or if the readers are gone.
    pub async fn write_for_peer(&self, feed: &SnapshotFeed) -> Result<SnapshotFile, MachineError> {
        let share = |job: &mut SnapshotJob| job.feed = Some(feed.clone());
        let written = self.write_snapshot_and(Purpose::Transfer, share).await;
        written.map(|(file, ())| file)
    }

    /// As [`Self::write_snapshot`]. Calls `prepare` before each attempt, and also returns its last result.
    pub(super) async fn write_snapshot_and<T>(
        &self,
        purpose: Purpose,
        prepare: impl Fn(&mut SnapshotJob) -> T,
    ) -> Result<(SnapshotFile, T), MachineError> {
        for _ in 0..ATTEMPTS {
            let mut job = self.begin_snapshot(purpose.clone()).await?;
            let prepared = prepare(&mut job);
            if let Some(file) = on_thread(|| job.run()).await? {
                return Ok((file, prepared));
            }
        }
        Err(MachineError::Fault(format!(
            "the state was replaced {ATTEMPTS} times during a snapshot"
        )))
    }
}

impl SnapshotJob {
    /// Writes the next chunk. Blocks on the disk and on modules.
    ///
    /// # Errors
    /// As [`Machines::write_snapshot`]. The job cannot go on then.
    pub fn step(&mut self) -> Result<Progress, MachineError> {
        if !self.machines.main().is_alive() {
            return Err(MachineError::Ended);
        }
        if self.is_outdated {
            return Ok(Progress::Outdated);
        }
        self.output.busy = Duration::ZERO;
        if self.output.writer.is_none() {
            self.begin_file()?;
            for part in &self.unwritten {
                self.is_outdated |= matches!(part.begin(&mut self.output)?, Stepped::Outdated);
            }
        }
        let Some(part) = self.unwritten.front_mut() else {
            return self.finish();
        };
        if let Some(reserved) = &mut self.reserved {
            reserved.written(&self.machines, self.output.writer()?.content_bytes())?;
        }
        match with_module_stack(|| part.step(&mut self.output))? {
            Stepped::Pending => {}
            Stepped::Done => self.written.extend(self.unwritten.pop_front()),
            Stepped::Outdated => self.is_outdated = true,
        }
        Ok(Progress::Pending)
    }

    /// Writes the whole snapshot, with pauses for commands. `None` if the snapshot became outdated.
    pub(super) fn run(mut self) -> Result<Option<SnapshotFile>, MachineError> {
        loop {
            let (started, applied) = (Instant::now(), self.machines.dispatched());
            match self.step()? {
                Progress::Pending => {}
                Progress::Done(file) => return Ok(Some(file)),
                Progress::Outdated => return Ok(None),
            }
            if self.machines.dispatched() != applied {
                let cycle = self.output.busy.min(LONGEST_CHUNK) * (1 + self.pause_factor()?);
                std::thread::sleep(cycle.saturating_sub(started.elapsed()));
            }
        }
    }

    /// Pauses are short if the log grows faster than the snapshot, because long pauses would let it grow without bound.
    /// They are also short for a copy, for which a client or a peer is waiting. A peer gets a map without pauses:
    /// reading a map blocks no command, and the log cannot be purged until the peer has the snapshot.
    fn pause_factor(&mut self) -> Result<u32, MachineError> {
        let index = self.output.cluster.applied.map(|id| id.index);
        let grown = self.machines.catalog().stores.log.bytes_after(index)?;
        let has_time = grown < self.output.writer()?.content_bytes();
        let copies_map = self.unwritten.front().is_some_and(PartWriter::copies_map);
        Ok(match self.purpose {
            Purpose::Keep if has_time => LONG_PAUSE,
            Purpose::Transfer if copies_map => 0,
            _ => SHORT_PAUSE,
        })
    }

    /// Creates the file, and writes the cluster state and the modules.
    fn begin_file(&mut self) -> Result<(), MachineError> {
        let (stores, output) = (&self.machines.catalog().stores, &mut self.output);
        let uploads = std::mem::take(&mut output.cluster.uploads);
        let cluster = output.cluster.clone();
        let meta = SnapshotMeta {
            last_log_id: cluster.applied,
            last_membership: cluster.membership.clone(),
        };
        let modules = cluster.modules.clone();
        let header = Header::of(cluster).to_wire();
        let writer = output.writer.insert(match self.purpose {
            Purpose::Keep => stores.snapshots.begin(meta, header)?,
            Purpose::Copy(_) | Purpose::Transfer => {
                stores.snapshots.begin_temporary(meta, header)?
            }
        });
        if let Some(feed) = self.feed.take() {
            writer.share(feed, self.machines.copy_bytes())?;
        }
        if let Purpose::Copy(Some(provenance)) = &self.purpose {
            Label::from(Kind::Provenance).write(writer, &provenance.to_wire())?;
        }
        for module in modules.keys() {
            output.add_module(&stores.registry, *module)?;
        }
        for (module, bytes) in uploads.iter().filter(|(_, bytes)| !bytes.is_empty()) {
            Label::from(Kind::Upload(*module)).write(output.writer()?, bytes)?;
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<Progress, MachineError> {
        if self.written.iter().any(PartWriter::is_outdated) {
            return Ok(Progress::Outdated);
        }
        let is_kept = matches!(self.purpose, Purpose::Keep);
        let covered = self.output.cluster.applied.filter(|_| is_kept);
        let admitted = covered.map(|id| self.machines.pin().admit(id.index));
        if matches!(admitted, Some(None)) {
            return Ok(Progress::Outdated);
        }
        let writer = self.output.writer.take().ok_or(MachineError::Ended)?;
        let file = match writer.finish() {
            // A repair has replaced a state after its last chunk was read.
            Err(StorageError::Superseded) => return Ok(Progress::Outdated),
            finished => finished?,
        };
        drop(admitted);
        let Some(covered) = covered else {
            return Ok(Progress::Done(file));
        };
        let catalog = self.machines.catalog();
        let contents = catalog.contents(file.clone())?;
        for part in self.written.drain(..) {
            part.stored_in(&contents);
        }
        catalog.retain_maps();
        let registry = &catalog.stores.registry;
        if let Err(error) = registry.retain(&self.output.modules, covered.index) {
            tracing::warn!(%error, "cannot delete a module that was removed");
        }
        Ok(Progress::Done(file))
    }
}
