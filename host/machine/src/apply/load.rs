//! Replaces the state of a machine by that of a snapshot and the steps after it.

use rkv_state::{Opening, Saved, StateError, Stored};
use rkv_storage::{ANY_MODULE, PurgeFloor, SnapshotFile};
use rkv_types::{LogIndex, TrapKind};
use rkv_wire::{LogId, versions};

use super::{Cuts, Machine, head_of_map};
use crate::catalog::{Contents, MapName, Part, Script};
use crate::error::FsmError;

impl Machine {
    /// Takes the state after the entry `upto` from `base`, or from the beginning of the log.
    pub(crate) fn load(
        &mut self,
        base: Option<&Contents>,
        upto: Option<LogId>,
    ) -> Result<(), FsmError> {
        let since = self.place.since;
        let end = upto.map_or(0, |id| id.index + 1);
        let mut script = Script::open(&self.place.shelf, since, base, end)?;
        let part = base.map_or_else(|| Ok(Part::default()), |base| base.part(since))?;
        // First, so that there are not two heaps.
        (self.state, self.halt, self.cuts, self.resumed_at) = (None, None, None, None);
        (self.fsm, self.previous) = (part.fsm, part.previous);
        self.loads += 1;
        // Nor two maps on the disk.
        self.place.shelf.retain_maps();
        if let Some(base) = base {
            match self.resume(base, script.log_version(), part.state, part.map) {
                Ok(()) => {}
                Err(error) if error.is_fatal() => return Err(error),
                Err(error) => self.halt(error),
            }
        }
        if let Some(applied) = self.fsm.applied {
            self.crashes.done(applied.index + 1);
        }
        while let Some(steps) = script.next()? {
            self.apply(&steps)?;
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
    ) -> Result<(), FsmError> {
        if log_version > versions::newest_log() {
            let needed = log_version;
            return Err(FsmError::OldBuild { needed });
        }
        if let Some(name) = map {
            return self.resume_map(name);
        }
        let Some(active) = &self.fsm.active else {
            return Ok(());
        };
        let setup = self.place.lasting(self.place.setup_of(active)?);
        match rkv_state::open(setup, saved, Opening::Resumption) {
            Err(StateError::Unreadable(refusal)) => Err(FsmError::Restore {
                module: active.module,
                path: base.file.path().display().to_string(),
                reason: refusal.failure().message,
            }),
            opened => {
                self.state = Some(opened?);
                self.cut()
            }
        }
    }

    /// Continues from the file that a snapshot names, which may have a later cut.
    fn resume_map(&mut self, name: MapName) -> Result<(), FsmError> {
        let (map, head) = self.place.shelf.stores.maps.resume(name.id)?;
        let head = head_of_map(head)?;
        let in_file = head.applied.map_or(0, |id| id.index);
        let mut fsm = name.current_head(head, &self.fsm)?;
        let active = fsm.active.as_ref();
        let active = active.ok_or_else(|| FsmError::Damaged("a map has no module".to_owned()))?;
        let setup = self.place.lasting(self.place.setup_of(active)?);
        // A whole state is kept only by the activation that makes a map, so the snapshot has it.
        self.previous.take_if(|_| fsm.previous != self.fsm.previous);
        self.resumed_at = Some(in_file);
        self.cuts = Some(Cuts {
            last: fsm.clone(),
            in_file,
            earlier: Default::default(),
        });
        fsm.applied = fsm.applied.max(self.fsm.applied);
        self.fsm = fsm;
        self.state = Some(Box::new(Stored::resume(setup, map)));
        Ok(())
    }

    /// Builds the state again without an earlier entry, which has crashed every node.
    pub(super) fn leave_out(&mut self, index: LogIndex) -> Result<(), FsmError> {
        let shelf = self.place.shelf.clone();
        let is_covered = shelf.parts_of(self.place.since).last() >= Some(&index);
        if is_covered || self.is_left_out(index) {
            return Ok(());
        }
        tracing::warn!(index, "skipping an entry that crashed every node");
        self.record_trap(ANY_MODULE, index, TrapKind::Crash)?;
        self.load(shelf.newest()?.as_ref(), self.fsm.applied)
    }

    /// Replaces this node's snapshots by one of a peer, and builds the state from that.
    pub(crate) fn repair(&mut self, file: &SnapshotFile) -> Result<(), FsmError> {
        let shelf = self.place.shelf.clone();
        let stores = &shelf.stores;
        let (covered, applied) = (file.meta().last_log_id, self.fsm.applied);
        let unusable = |reason: &str| Err(FsmError::Fault(reason.to_owned()));
        if covered > applied {
            return unusable("the peer's snapshot is ahead of this node's log");
        }
        // The log must not be purged up to this node's own snapshots any more. The next snapshot sets the floor again.
        stores.log.set_purge_floor(PurgeFloor::Nothing)?;
        let next = covered.map_or(0, |id| id.index + 1);
        if covered < applied && stores.log.read_blocking(next, next + 1)?.is_empty() {
            return unusable("this node's log no longer has the entries after the peer's snapshot");
        }
        let base = shelf.contents(stores.snapshots.replace_by(file, applied)?)?;
        base.store_modules(&stores.registry)?;
        self.leader_digests.clear();
        if let Err(error) = self.load(Some(&base), applied) {
            // The state is that of an earlier entry.
            self.halt(FsmError::Fault(error.to_string()));
            self.advance(applied);
        }
        match self.halted() {
            None => Ok(()),
            Some(halt) => Err(FsmError::Quarantined(halt.reason.clone())),
        }
    }
}
