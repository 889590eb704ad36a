//! The cuts of a stored machine: where its map and its head are frozen together, for the file of the map.
//!
//! The file may be ahead of the node's snapshots. After a start the machine continues from the file, and skips the steps
//! that this has.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use rkv_map::{EncodeMeta, FlushPoint, Undo};
use rkv_types::{LogIndex, failpoint};
use rkv_wire::{LogId, Proposal, Wire, WireError, put, take};

use super::Machine;
use crate::cluster::MachineEntry;
use crate::compat;
use crate::error::MachineError;
use crate::meta::MachineMeta;

/// What is kept for dry runs, of the writes before the last cut.
const MAX_EARLIER_BYTES: usize = 32 << 20;
const MAX_EARLIER_FLUSH_POINTS: usize = 32;

/// The last cuts of a stored machine.
#[derive(Debug, Clone)]
pub(crate) struct FlushPoints {
    /// The head at the last one.
    pub(crate) last: MachineMeta,
    /// The entry of the last cut that goes to the file. The head of an idle machine is ahead of that cut.
    pub(crate) in_file: LogIndex,
    /// Earlier ones of the active module, the latest last: the head, and what takes the map back there from the next.
    pub(crate) earlier: VecDeque<(MachineMeta, Arc<Undo>, usize)>,
}

/// A head as the file of a map has it.
#[derive(Clone, PartialEq, Message)]
struct FlushedMeta {
    #[prost(bytes = "bytes", tag = "1")]
    applied: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    stored_meta: Bytes,
}

fn encode(meta: &MachineMeta) -> Vec<u8> {
    let stored_meta = FlushedMeta {
        applied: meta
            .applied
            .map(|id| id.to_wire())
            .unwrap_or_default()
            .into(),
        stored_meta: meta.to_wire().into(),
    };
    let mut bytes = Vec::new();
    put(&stored_meta, &mut bytes);
    bytes
}

/// The head that the file of a map has.
pub fn meta_of_map(bytes: Vec<u8>) -> Result<MachineMeta, MachineError> {
    let read = || {
        let FlushedMeta {
            applied,
            stored_meta,
        } = take(bytes.into())?;
        Ok(MachineMeta {
            applied: Some(LogId::read(applied)?),
            ..MachineMeta::read(stored_meta)?
        })
    };
    read().map_err(|error: WireError| MachineError::Damaged(format!("the head of a map: {error}")))
}

impl Machine {
    /// Cuts the map, if the machine has one. [`MachineMeta::applied`] must be the last step.
    pub(super) fn add_flush_point(&mut self) -> Result<(), MachineError> {
        let Some(stored) = self.state.as_mut().and_then(|state| state.stored()) else {
            self.flush_points = None;
            return Ok(());
        };
        let (meta, log) = (self.meta.clone(), self.context.catalog.stores.log.clone());
        let stored_meta: EncodeMeta = Box::new(move || {
            // Otherwise a restart could find the map ahead of its log, and of the rights that belong to it.
            if !failpoint::is_armed("flush-overtakes-log") {
                futures::executor::block_on(log.flush_committed()).map_err(io::Error::from)?;
            }
            failpoint::crash_at("map-flush");
            Ok(encode(&meta))
        });
        let undo = stored.add_flush_point(Some(stored_meta))?;
        let mut earlier = VecDeque::new();
        let same_module = |flush_points: &FlushPoints| {
            flush_points.last.active_since() == self.meta.active_since()
        };
        if let Some((flush_points, undo)) = self.flush_points.take().filter(same_module).zip(undo) {
            earlier = flush_points.earlier;
            if flush_points.last.commands < self.meta.commands {
                let bytes = undo.bytes();
                earlier.push_back((flush_points.last, Arc::new(undo), bytes));
            }
        }
        while earlier.len() > MAX_EARLIER_FLUSH_POINTS
            || earlier.iter().map(|(.., bytes)| bytes).sum::<usize>() > MAX_EARLIER_BYTES
        {
            earlier.pop_front();
        }
        self.flush_points = Some(FlushPoints {
            last: self.meta.clone(),
            in_file: self.meta.applied.map_or(0, |id| id.index),
            earlier,
        });
        Ok(())
    }

    /// Cuts after a step that asks for it. A checkpoint leaves the file of an idle machine alone: the map and the instance
    /// are as they were at the last cut, and snapshots have the newer head.
    pub(super) fn add_flush_point_after(
        &mut self,
        entry: &MachineEntry,
    ) -> Result<(), MachineError> {
        let may_skip = matches!(entry.proposal, Some(Proposal::Checkpoint(_)))
            && compat::skips_idle_flushes(entry.log_version);
        match &mut self.flush_points {
            Some(flush_points) if may_skip && flush_points.last.commands == self.meta.commands => {
                flush_points.last = self.meta.clone();
                Ok(())
            }
            _ => self.add_flush_point_or_halt(),
        }
    }

    /// Cuts the map after steps that count, which only an error that stops the node may follow.
    pub(super) fn add_flush_point_or_halt(&mut self) -> Result<(), MachineError> {
        match self.add_flush_point() {
            Err(error) if !error.is_fatal() => self.halt(error),
            flush_point => flush_point?,
        }
        Ok(())
    }

    /// The last cut of the map, and the heads there and before.
    pub(crate) fn last_flush_point(&self) -> Option<(FlushPoint, &FlushPoints)> {
        Some((self.map()?.last_flush_point()?, self.flush_points.as_ref()?))
    }

    /// Takes into the head what commands have changed beside the pairs of the map.
    pub(super) fn follow_map(&mut self) {
        let Some(stats) = self.map().map(|map| *map.stats()) else {
            return;
        };
        self.meta.paused_ms = stats.paused_ms;
        let is_gone = |kept: &mut Arc<crate::Previous>| kept.is_in_map && stats.rollback.is_none();
        self.meta.previous.take_if(is_gone);
    }
}
