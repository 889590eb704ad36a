//! The flush points of a stored machine: log positions at which its map and its metadata are frozen together, to be
//! written to the map's file.
//!
//! The map's file may be newer than the node's snapshots. After a restart, the machine resumes from the file and skips
//! the entries that the file already reflects.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Instant;

use bytes::Bytes;
use prost::Message;
use rkv_map::{EncodeMeta, FlushPoint, Map, MapFile, Undo};
use rkv_state::{Recording, State};
use rkv_types::{LogIndex, failpoint};
use rkv_wire::{LogId, Proposal, Wire, WireError, put, take};

use super::intervals::{Commands, Interval, Intervals};
use super::{Machine, saved_calls};
use crate::cluster::MachineEntry;
use crate::error::MachineError;
use crate::meta::{KeptState, MachineMeta};

/// The recent flush points of a stored machine.
#[derive(Debug, Clone)]
pub(crate) struct FlushPoints {
    /// The machine metadata at the last flush point.
    pub(crate) last: MachineMeta,
    /// The index of the last flush point that is written to the file. `last` is newer if the machine has been idle
    /// since.
    pub(crate) in_file: LogIndex,
    /// The commands since the last flush point.
    pub(crate) commands: Commands,
    pub(crate) earlier: Intervals,
    /// Identifies the map, and does not keep it.
    file: Weak<MapFile>,
}

impl FlushPoints {
    /// Begins at a flush point of `map`, which is written at the index `in_file`.
    pub(super) fn at(last: MachineMeta, in_file: LogIndex, map: &Map) -> Self {
        Self {
            last,
            in_file,
            commands: Commands::default(),
            earlier: Intervals::default(),
            file: map.file().map(Arc::downgrade).unwrap_or_default(),
        }
    }
}

/// Machine metadata as it is stored in a map's file.
#[derive(Clone, PartialEq, Message)]
struct FlushedMeta {
    #[prost(bytes = "bytes", tag = "1")]
    applied: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    stored_meta: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    calls: Bytes,
}

/// Encodes machine metadata for a map's file, with the calls that lead to the map.
pub(crate) fn meta_for_map(meta: &MachineMeta, recording: Recording) -> Vec<u8> {
    let applied = meta.applied.map(|id| id.to_wire());
    let stored_meta = FlushedMeta {
        applied: applied.unwrap_or_default().into(),
        stored_meta: meta.to_wire().into(),
        calls: saved_calls::save(recording),
    };
    let mut bytes = Vec::new();
    put(&stored_meta, &mut bytes);
    bytes
}

/// Decodes the machine metadata that is stored in a map's file.
pub fn meta_of_map(bytes: Vec<u8>) -> Result<MachineMeta, MachineError> {
    Ok(read_head(bytes)?.0)
}

/// Decodes the machine metadata and finds the [saved calls](saved_calls) that are stored in a map's file.
pub(super) fn read_head(bytes: Vec<u8>) -> Result<(MachineMeta, Bytes), MachineError> {
    let read = || {
        let FlushedMeta {
            applied,
            stored_meta,
            calls,
        } = take(bytes.into())?;
        let meta = MachineMeta {
            applied: Some(LogId::read(applied)?),
            ..MachineMeta::read(stored_meta)?
        };
        Ok((meta, calls))
    };
    read().map_err(|error: WireError| MachineError::Damaged(format!("the head of a map: {error}")))
}

impl Machine {
    /// Adds a flush point, if the machine has a map. [`MachineMeta::applied`] must already be the last applied entry.
    pub(super) fn add_flush_point(&mut self) -> Result<(), MachineError> {
        let Some(stored) = self.state.as_mut().and_then(|state| state.stored()) else {
            self.flush_points = None;
            return Ok(());
        };
        let (meta, log) = (self.meta.clone(), self.context.catalog.stores.log.clone());
        let recording = stored.recording().cloned().unwrap_or_default();
        let stored_meta: EncodeMeta = Box::new(move || {
            // Make the log durable first. Otherwise a restart could find the map ahead of the log, and of the access
            // rights in the log.
            if !failpoint::is_armed("flush-overtakes-log") {
                // On the machine's thread, tokio could otherwise yield to the scheduler that this call blocks.
                let flushed = tokio::task::unconstrained(log.flush_committed());
                futures::executor::block_on(flushed).map_err(io::Error::from)?;
            }
            failpoint::crash_at("map-flush");
            Ok(meta_for_map(&meta, recording))
        });
        let undo = stored.add_flush_point(Some(stored_meta))?;
        let next = FlushPoints::at(
            self.meta.clone(),
            self.meta.applied.map_or(0, |id| id.index),
            stored.map(),
        );
        self.end_interval(next, undo);
        Ok(())
    }

    /// Continues with `next`, and gives it the earlier intervals if `undo` leads back to them.
    fn end_interval(&mut self, mut next: FlushPoints, undo: Option<Undo>) {
        // Drops the failures that are too old.
        self.failures.groups();
        let ended = self
            .flush_points
            .take()
            .filter(|ended| ended.file.ptr_eq(&next.file));
        if let Some((ended, undo)) = ended.zip(undo) {
            let states = ended.in_file..next.in_file;
            let is_needed = undo.bytes() > 0
                || ended.last.client_commands() < next.last.client_commands()
                || ended.last.active_since() != next.last.active_since()
                || self.failures.has_state_in(&states);
            next.earlier = ended.earlier;
            if is_needed {
                next.earlier.0.push_back(Interval {
                    meta: ended.last,
                    states,
                    commands: Some(Arc::new(ended.commands)),
                    undos: vec![Arc::new(undo)],
                    ended: Instant::now(),
                });
            }
            next.earlier
                .trim(|states| self.failures.has_state_in(states));
        }
        self.flush_points = Some(next);
    }

    /// Adds a flush point after an entry that requires one. A checkpoint skips the flush of an idle machine: the map
    /// and the instance are unchanged since the last flush point, and snapshots store the newer metadata.
    pub(super) fn add_flush_point_after(
        &mut self,
        entry: &MachineEntry,
    ) -> Result<(), MachineError> {
        let may_skip = matches!(entry.proposal, Some(Proposal::Checkpoint(_)))
            && entry.rules().skips_idle_flushes;
        match &mut self.flush_points {
            Some(flush_points) if may_skip && flush_points.last.commands == self.meta.commands => {
                flush_points.last = self.meta.clone();
                flush_points.earlier.expire();
                Ok(())
            }
            _ => self.add_flush_point_or_halt(),
        }
    }

    /// Adds a flush point after entries that already count as applied. Returns only fatal errors: any other error halts
    /// the machine.
    pub(super) fn add_flush_point_or_halt(&mut self) -> Result<(), MachineError> {
        let added = self.add_flush_point();
        self.halt_on_error(added).map(drop)
    }

    /// The map's last flush point, and the machine metadata at that and at earlier flush points.
    pub(crate) fn last_flush_point(&self) -> Option<(FlushPoint, &FlushPoints)> {
        Some((self.map()?.last_flush_point()?, self.flush_points.as_ref()?))
    }

    /// Copies two changes from the map's stats into the metadata: a paused clock, and dropped rollback states.
    pub(super) fn follow_map(&mut self) {
        let map = self.state.as_deref().and_then(State::map);
        let Some(stats) = map.map(Map::stats) else {
            return;
        };
        self.meta.paused_ms = stats.paused_ms;
        let has_state = |since| stats.rollbacks.iter().any(|state| state.since == since);
        let stays = |kept: &KeptState| !kept.is_in_map() || has_state(kept.until);
        if !self.meta.kept().all(stays) {
            let mut shelf = self.meta.shelf();
            shelf.retain(stays);
            self.meta.set_shelf(shelf);
        }
    }
}
