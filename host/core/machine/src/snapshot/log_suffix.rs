//! The part of a machine that lags behind the snapshot: an earlier state, and a log suffix with the entries
//! since then.

use std::collections::BTreeSet;

use rkv_state::{Piece, frozen_map};
use rkv_types::{LogIndex, ModuleId, TrapKind};
use rkv_wire::{Proposal, Reply, StateSource, Wire};

use super::output::{Output, Stepped};
use super::plan::LastGoodMap;
use crate::apply::{MachineContext, meta_of_map};
use crate::catalog::{Contents, EntryReader, Kind, LogSuffixWriter};
use crate::error::{MachineError, expect_log_version};
use crate::meta::MachineMeta;

/// Writes the part of a machine that lags.
pub(super) struct LaggingPart<'a> {
    pub(super) context: &'a MachineContext,
    /// The entries that no node may apply, because they crash the process.
    pub(super) crashing: &'a BTreeSet<LogIndex>,
}

fn end_of(output: &Output) -> LogIndex {
    output.cluster.applied.map_or(0, |id| id.index + 1)
}

impl LaggingPart<'_> {
    /// Copies the machine's part from the newest snapshot, and adds the entries since then. `reason` is why the
    /// machine has failed.
    pub(super) fn write_last_good(
        &self,
        output: &mut Output,
        maps: LastGoodMap,
        reason: String,
    ) -> Result<Stepped, MachineError> {
        let (context, since) = (self.context, self.context.since);
        let newest = context.catalog.newest()?;
        let base = base_of_replay(context, newest.as_ref(), end_of(output))?.or(newest);
        let part = base.as_ref().map(|base| base.part(since)).transpose()?;
        let (mut meta, map) = part.map(|part| (part.meta, part.map)).unwrap_or_default();
        let maps_of_node = &context.catalog.stores.maps;
        let kept = base
            .as_ref()
            .map(|base| base.kept_data(since, &meta, maps_of_node));
        let kept = kept.transpose()?.unwrap_or_default();
        let mut kinds = vec![Kind::State, Kind::Map];
        let mut pairs = None;
        match (map, maps) {
            (None, _) | (_, LastGoodMap::Ref) => {}
            (Some(_), LastGoodMap::Unusable) => return Err(MachineError::Quarantined(reason)),
            (Some(name), LastGoodMap::Pairs) => {
                let (view, stored_meta) = maps_of_node.read(name.id)?;
                let stored_meta = name.current_meta(meta_of_map(stored_meta)?, &meta)?;
                kinds.clear();
                (meta, pairs) = (stored_meta, Some(frozen_map(view)));
            }
        }
        output.write_meta(since, &meta, &kept)?;
        for kind in kinds {
            let section = base.as_ref().and_then(|base| base.section(since, kind));
            for piece in section.into_iter().flatten() {
                output.write(since, kind, &piece?)?;
            }
        }
        while let Some(pairs) = &mut pairs
            && let Piece::Chunk(chunk) = pairs.read()?
        {
            output.write(since, Kind::State, &chunk)?;
        }
        self.write_log_suffix_from(output, base, &meta)
    }

    /// Adds the entries after `meta.applied`. `meta` must not be older than the machine's part of the newest
    /// snapshot.
    pub(super) fn write_log_suffix(
        &self,
        output: &mut Output,
        meta: &MachineMeta,
    ) -> Result<Stepped, MachineError> {
        self.write_log_suffix_from(output, self.context.catalog.newest()?, meta)
    }

    fn write_log_suffix_from(
        &self,
        output: &mut Output,
        base: Option<Contents>,
        meta: &MachineMeta,
    ) -> Result<Stepped, MachineError> {
        let (catalog, since, end) = (&self.context.catalog, self.context.since, end_of(output));
        let newest = catalog.stores.snapshots.indexes().pop();
        if newest.max(meta.applied.map(|id| id.index)) >= Some(end) {
            return Ok(Stepped::Outdated);
        }
        let at = meta.applied.map(|id| id.to_wire()).unwrap_or_default();
        output.write(since, Kind::SuffixStart, &at)?;

        let mut modules: BTreeSet<ModuleId> =
            meta.active.iter().map(|active| active.module).collect();
        let mut reader = EntryReader::open(catalog, since, base.as_ref(), end)?.after(meta.applied);
        let mut log_suffix = LogSuffixWriter::new(output.writer()?, since);
        while let Some(entries) = reader.next()? {
            for mut entry in entries {
                expect_log_version(entry.log_version)?;
                if self.crashing.contains(&entry.index()) {
                    entry
                        .cluster_reply
                        .get_or_insert(Reply::Trapped(TrapKind::Crash));
                }
                modules.extend(entry.activated_module());
                log_suffix.add(&entry)?;
            }
        }
        log_suffix.finish()?;
        let registry = &catalog.stores.registry;
        for module in modules {
            // The machine may have halted because the module's file was lost. Restore the file from the
            // snapshot.
            if let Some(base) = base.as_ref().filter(|_| !registry.has(module)) {
                base.store_modules(registry)?;
            }
            if !registry.has(module) {
                return Err(MachineError::NoModule { module });
            }
            output.add_module(registry, module)?;
        }
        Ok(Stepped::Done)
    }
}

/// Finds the first activation with `from=snapshot` after `newest`, and returns its base snapshot if the node has
/// it. The machine's part must start from that base.
fn base_of_replay(
    context: &MachineContext,
    newest: Option<&Contents>,
    end: LogIndex,
) -> Result<Option<Contents>, MachineError> {
    let mut reader = EntryReader::open(&context.catalog, context.since, newest, end)?;
    while let Some(entries) = reader.next()? {
        for entry in entries {
            if let Some(Proposal::Activate(activation)) = entry.proposal
                && let StateSource::Snapshot(base) = activation.state
            {
                return Ok(context.catalog.with_part_at(context.since, base)?);
            }
        }
    }
    Ok(None)
}
