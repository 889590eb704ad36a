//! The cuts of a stored machine: where its map and its head are frozen together, for the file of the map.
//!
//! The file may be ahead of the node's snapshots. After a start the machine continues from the file, and skips the steps
//! that this has.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use rkv_map::{Cut, Head, Undo};
use rkv_types::{LogIndex, failpoint};
use rkv_wire::{LogId, Proposal, Wire, WireError, put, take};

use super::Machine;
use crate::cluster::Step;
use crate::compat;
use crate::error::FsmError;
use crate::meta::FsmState;

/// What is kept for dry runs, of the writes before the last cut.
const MAX_EARLIER_BYTES: usize = 32 << 20;
const MAX_EARLIER_CUTS: usize = 32;

/// The last cuts of a stored machine.
#[derive(Debug, Clone)]
pub(crate) struct Cuts {
    /// The head at the last one.
    pub(crate) last: FsmState,
    /// The entry of the last cut that goes to the file. The head of an idle machine is ahead of that cut.
    pub(crate) in_file: LogIndex,
    /// Earlier ones of the active module, the latest last: the head, and what takes the map back there from the next.
    pub(crate) earlier: VecDeque<(FsmState, Arc<Undo>, usize)>,
}

/// A head as the file of a map has it.
#[derive(Clone, PartialEq, Message)]
struct FlushedHead {
    #[prost(bytes = "bytes", tag = "1")]
    applied: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    head: Bytes,
}

fn encode(fsm: &FsmState) -> Vec<u8> {
    let head = FlushedHead {
        applied: fsm
            .applied
            .map(|id| id.to_wire())
            .unwrap_or_default()
            .into(),
        head: fsm.to_wire().into(),
    };
    let mut bytes = Vec::new();
    put(&head, &mut bytes);
    bytes
}

/// The head that the file of a map has.
pub fn head_of_map(bytes: Vec<u8>) -> Result<FsmState, FsmError> {
    let read = || {
        let FlushedHead { applied, head } = take(bytes.into())?;
        Ok(FsmState {
            applied: Some(LogId::read(applied)?),
            ..FsmState::read(head)?
        })
    };
    read().map_err(|error: WireError| FsmError::Damaged(format!("the head of a map: {error}")))
}

impl Machine {
    /// Cuts the map, if the machine has one. [`FsmState::applied`] must be the last step.
    pub(super) fn cut(&mut self) -> Result<(), FsmError> {
        let Some(stored) = self.state.as_mut().and_then(|state| state.stored()) else {
            self.cuts = None;
            return Ok(());
        };
        let (fsm, log) = (self.fsm.clone(), self.place.shelf.stores.log.clone());
        let head: Head = Box::new(move || {
            // Otherwise a restart could find the map ahead of its log, and of the rights that belong to it.
            if !failpoint::is_armed("flush-overtakes-log") {
                futures::executor::block_on(log.flush_committed()).map_err(io::Error::from)?;
            }
            failpoint::crash_at("map-flush");
            Ok(encode(&fsm))
        });
        let undo = stored.cut(Some(head))?;
        let mut earlier = VecDeque::new();
        let same_module = |cuts: &Cuts| cuts.last.active_since() == self.fsm.active_since();
        if let Some((cuts, undo)) = self.cuts.take().filter(same_module).zip(undo) {
            earlier = cuts.earlier;
            if cuts.last.commands < self.fsm.commands {
                let bytes = undo.bytes();
                earlier.push_back((cuts.last, Arc::new(undo), bytes));
            }
        }
        while earlier.len() > MAX_EARLIER_CUTS
            || earlier.iter().map(|(.., bytes)| bytes).sum::<usize>() > MAX_EARLIER_BYTES
        {
            earlier.pop_front();
        }
        self.cuts = Some(Cuts {
            last: self.fsm.clone(),
            in_file: self.fsm.applied.map_or(0, |id| id.index),
            earlier,
        });
        Ok(())
    }

    /// Cuts after a step that asks for it. A checkpoint leaves the file of an idle machine alone: the map and the instance
    /// are as they were at the last cut, and snapshots have the newer head.
    pub(super) fn cut_after(&mut self, step: &Step) -> Result<(), FsmError> {
        let may_skip = matches!(step.proposal, Some(Proposal::Checkpoint(_)))
            && compat::skips_idle_flushes(step.log_version);
        match &mut self.cuts {
            Some(cuts) if may_skip && cuts.last.commands == self.fsm.commands => {
                cuts.last = self.fsm.clone();
                Ok(())
            }
            _ => self.cut_or_halt(),
        }
    }

    /// Cuts the map after steps that count, which only an error that stops the node may follow.
    pub(super) fn cut_or_halt(&mut self) -> Result<(), FsmError> {
        match self.cut() {
            Err(error) if !error.is_fatal() => self.halt(error),
            cut => cut?,
        }
        Ok(())
    }

    /// The last cut of the map, and the heads there and before.
    pub(crate) fn last_cut(&self) -> Option<(Cut, &Cuts)> {
        Some((self.map()?.last_cut()?, self.cuts.as_ref()?))
    }

    /// Takes into the head what commands have changed beside the pairs of the map.
    pub(super) fn follow_map(&mut self) {
        let Some(accounts) = self.map().map(|map| *map.accounts()) else {
            return;
        };
        self.fsm.held_ms = accounts.held_ms;
        let is_gone = |kept: &mut Arc<crate::Previous>| kept.is_in_map && accounts.former.is_none();
        self.fsm.previous.take_if(is_gone);
    }
}
