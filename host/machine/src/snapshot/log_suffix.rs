//! The part of a state machine that is behind its file: an earlier state, and the steps since then as a tail.

use std::collections::BTreeSet;

use rkv_state::{Piece, frozen_map};
use rkv_types::{LogIndex, ModuleId, TrapKind};
use rkv_wire::{Proposal, Reply, Wire, versions};

use super::compat::base_of_replay;
use super::part::Stepped;
use super::plan::LastGoodMap;
use super::write::Output;
use crate::apply::{Place, head_of_map};
use crate::catalog::{Contents, Kind, Label, Script, TailWriter};
use crate::error::FsmError;
use crate::meta::FsmState;

/// Writes such a part.
pub(super) struct Behind<'a> {
    pub(super) place: &'a Place,
    /// The entries that no node must apply, because they end its process.
    pub(super) deadly: &'a BTreeSet<LogIndex>,
}

fn end_of(output: &Output) -> LogIndex {
    output.cluster.applied.map_or(0, |id| id.index + 1)
}

impl Behind<'_> {
    fn label(&self, kind: Kind) -> Label {
        let machine = Some(self.place.since);
        Label { machine, kind }
    }

    /// Copies the part of the newest snapshot, and adds the steps since. `reason` is why the machine has failed.
    pub(super) fn write_last_good(
        &self,
        output: &mut Output,
        maps: LastGoodMap,
        reason: String,
    ) -> Result<Stepped, FsmError> {
        let (place, since) = (self.place, self.place.since);
        let newest = place.shelf.newest()?;
        let base = base_of_replay(place, newest.as_ref(), end_of(output))?.or(newest);
        let part = base.as_ref().map(|base| base.part(since)).transpose()?;
        let (mut fsm, map) = part.map(|part| (part.fsm, part.map)).unwrap_or_default();
        let mut kinds = vec![Kind::Previous, Kind::State, Kind::Map];
        let mut pairs = None;
        match (map, maps) {
            (None, _) | (_, LastGoodMap::Ref) => {}
            (Some(_), LastGoodMap::Unusable) => return Err(FsmError::Quarantined(reason)),
            (Some(name), LastGoodMap::Pairs) => {
                let (view, head) = place.shelf.stores.maps.read(name.id)?;
                let head = name.current_head(head_of_map(head)?, &fsm)?;
                kinds.retain(|kind| *kind == Kind::Previous && head.previous == fsm.previous);
                (fsm, pairs) = (head, Some(frozen_map(view)));
            }
        }
        let writer = output.writer()?;
        self.label(Kind::Head).write(writer, &fsm.to_wire())?;
        for kind in kinds {
            let section = base.as_ref().and_then(|base| base.section(since, kind));
            for piece in section.into_iter().flatten() {
                self.label(kind).write(writer, &piece?)?;
            }
        }
        while let Some(Piece::Chunk(chunk)) = pairs.as_mut().map(|it| it.read()).transpose()? {
            self.label(Kind::State).write(writer, &chunk)?;
        }
        self.write_tail_from(output, base, &fsm)
    }

    /// Adds the steps after the head `fsm`, which is not behind the newest snapshot.
    pub(super) fn write_tail(
        &self,
        output: &mut Output,
        fsm: &FsmState,
    ) -> Result<Stepped, FsmError> {
        self.write_tail_from(output, self.place.shelf.newest()?, fsm)
    }

    fn write_tail_from(
        &self,
        output: &mut Output,
        base: Option<Contents>,
        fsm: &FsmState,
    ) -> Result<Stepped, FsmError> {
        let (shelf, since, end) = (&self.place.shelf, self.place.since, end_of(output));
        let newest = shelf.stores.snapshots.indexes().pop();
        if newest.max(fsm.applied.map(|id| id.index)) >= Some(end) {
            return Ok(Stepped::Outdated);
        }
        let writer = output.writer()?;
        let at = fsm.applied.map(|id| id.to_wire()).unwrap_or_default();
        self.label(Kind::Behind).write(writer, &at)?;

        let mut modules: BTreeSet<ModuleId> = fsm.active.iter().map(|it| it.module).collect();
        let mut script = Script::open(shelf, since, base.as_ref(), end)?.after(fsm.applied);
        let mut tail = TailWriter::new(writer, since);
        while let Some(steps) = script.next()? {
            for mut step in steps {
                if step.log_version > versions::newest_log() {
                    let needed = step.log_version;
                    return Err(FsmError::OldBuild { needed });
                }
                if self.deadly.contains(&step.index()) {
                    step.verdict.get_or_insert(Reply::Trapped(TrapKind::Crash));
                }
                if let (Some(Proposal::Activate(it)), None) = (&step.proposal, &step.verdict) {
                    modules.insert(it.module);
                }
                tail.add(&step)?;
            }
        }
        tail.finish()?;
        let registry = &shelf.stores.registry;
        for module in modules {
            // The loss of that file may be why the machine has no state.
            if let Some(base) = base.as_ref().filter(|_| !registry.has(module)) {
                base.store_modules(registry)?;
            }
            if !registry.has(module) {
                return Err(FsmError::NoModule { module });
            }
            output.add_module(registry, module)?;
        }
        Ok(Stepped::Done)
    }
}
