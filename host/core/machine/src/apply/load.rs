//! Replaces the state of a machine with the state from a snapshot and the entries after it.

use rkv_state::{Opening, Saved, StateError, Stored};
use rkv_storage::{ANY_MODULE, PurgeFloor, SnapshotFile};
use rkv_types::{LogIndex, TrapKind};
use rkv_wire::LogId;

use super::flush_points::read_head;
use super::{FlushPoints, Machine, saved_calls};
use crate::catalog::{Contents, EntryReader, KeptData, MapName, Part, unpack};
use crate::error::{MachineError, expect_log_version};

impl Machine {
    /// Rebuilds the state up to and including the entry `upto`. Starts from the snapshot `base`, or else from the
    /// beginning of the log.
    pub(crate) fn load(
        &mut self,
        base: Option<&Contents>,
        upto: Option<LogId>,
    ) -> Result<(), MachineError> {
        let since = self.context.since;
        let end = upto.map_or(0, |id| id.index + 1);
        let mut reader = EntryReader::open(&self.context.catalog, since, base, end)?;
        let part = base.map_or_else(|| Ok(Part::default()), |base| base.part(since))?;
        // Drop the old state first, so that two states are never in memory at once.
        (self.state, self.halt, self.flush_points, self.resumed_at) = (None, None, None, None);
        (self.meta, self.kept) = (part.meta, KeptData::new());
        self.loads += 1;
        // Likewise, delete the old map before a new one takes disk space.
        self.context.catalog.retain_maps();
        if let Some(base) = base {
            let resumed = self.resume(base, reader.log_version(), part.state, part.map);
            let resumed = resumed.and_then(|()| self.follow_rules());
            self.halt_on_error(resumed)?;
        }
        if let Some(applied) = self.meta.applied {
            self.crashes.done(applied.index + 1);
        }
        while let Some(entries) = reader.next()? {
            self.apply(&entries)?;
        }
        self.advance(upto);
        Ok(())
    }

    fn resume(
        &mut self,
        base: &Contents,
        log_version: u32,
        saved: Option<Saved>,
        map: Option<MapName>,
    ) -> Result<(), MachineError> {
        expect_log_version(log_version)?;
        let maps = &self.context.catalog.stores.maps;
        self.kept = base.kept_data(self.context.since, &self.meta, maps)?;
        unpack(&mut self.kept, &self.meta, maps)?;
        if let Some(name) = map {
            return self.resume_map(name);
        }
        let Some(active) = &self.meta.active else {
            return Ok(());
        };
        let setup = self.context.lasting(self.context.setup_of(active)?);
        match rkv_state::open(setup, saved, Opening::Resumption) {
            Err(StateError::Unreadable(refusal)) => Err(MachineError::Restore {
                module: active.module,
                path: base.file.path().display().to_string(),
                reason: refusal.failure().message,
            }),
            opened => {
                self.state = Some(opened?);
                self.add_flush_point()
            }
        }
    }

    /// Resumes from the map that a snapshot refers to. The map's file may be at a later flush point than the snapshot.
    fn resume_map(&mut self, name: MapName) -> Result<(), MachineError> {
        let (map, stored_meta) = self.context.catalog.stores.maps.resume(name.id)?;
        let (stored_meta, calls) = read_head(stored_meta)?;
        let in_file = stored_meta.applied.map_or(0, |id| id.index);
        let mut meta = name.current_meta(stored_meta, &self.meta)?;
        let active = meta.active.as_ref();
        let active =
            active.ok_or_else(|| MachineError::Damaged("a map has no module".to_owned()))?;
        let setup = self.context.lasting(self.context.setup_of(active)?);
        // Only the activation that created the map can have put kept states outside of it, so the snapshot has them all.
        self.kept.retain(|id, _| meta.needs_data(*id));
        self.resumed_at = Some(in_file);
        self.flush_points = Some(FlushPoints::at(meta.clone(), in_file, &map));
        meta.applied = meta.applied.max(self.meta.applied);
        self.meta = meta;
        let recording = saved_calls::restore(calls);
        self.state = Some(Box::new(Stored::resume(setup, map, recording)));
        Ok(())
    }

    /// Rebuilds the state without the earlier entry at `index`, which has crashed every node.
    pub(super) fn leave_out(&mut self, index: LogIndex) -> Result<(), MachineError> {
        let catalog = self.context.catalog.clone();
        let is_covered = catalog.parts_of(self.context.since).last() >= Some(&index);
        if is_covered || self.is_left_out(index) {
            return Ok(());
        }
        tracing::warn!(index, "skipping an entry that crashed every node");
        self.record_trap(ANY_MODULE, index, TrapKind::Crash)?;
        self.load(catalog.newest()?.as_ref(), self.meta.applied)
    }

    /// Replaces this node's snapshots with a peer's snapshot, and rebuilds the state from it.
    pub(crate) fn repair(&mut self, file: &SnapshotFile) -> Result<(), MachineError> {
        let catalog = self.context.catalog.clone();
        let stores = &catalog.stores;
        let (covered, applied) = (file.meta().last_log_id, self.meta.applied);
        let unusable = |reason: &str| Err(MachineError::Fault(reason.to_owned()));
        if covered > applied {
            return unusable("the peer's snapshot is ahead of this node's log");
        }
        // This node's own snapshots are about to be deleted, so they no longer justify purging the log. The next
        // snapshot sets the purge floor again.
        stores.log.set_purge_floor(PurgeFloor::Nothing)?;
        let next = covered.map_or(0, |id| id.index + 1);
        if covered < applied && stores.log.read_blocking(next, next + 1)?.is_empty() {
            return unusable("this node's log no longer has the entries after the peer's snapshot");
        }
        let base = catalog.contents(stores.snapshots.replace_by(file, applied)?)?;
        base.store_modules(&stores.registry)?;
        self.leader_digests.clear();
        if self.halted().is_none() {
            // The other nodes have found this node's digest to be wrong.
            self.crashes.forget_digest();
        }
        if let Err(error) = self.load(Some(&base), applied) {
            // The load stopped at an earlier entry, so the state must not be used.
            self.halt(MachineError::Fault(error.to_string()));
            self.advance(applied);
        }
        match self.halted() {
            None => Ok(()),
            Some(halt) => Err(MachineError::Quarantined(halt.reason.clone())),
        }
    }
}
