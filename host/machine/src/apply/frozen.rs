//! A state machine as it was after one entry, for a snapshot or a dry run.

use std::collections::BTreeSet;

use rkv_map::Cut;
use rkv_state::{Frozen, Saved, Setup};
use rkv_types::{LogIndex, TrapKind};

use super::Machine;
use crate::error::FsmError;
use crate::meta::FsmState;

/// A state machine as it was after one entry.
#[derive(Debug)]
pub(crate) struct FrozenMachine {
    /// An error is why this node has no state.
    pub(crate) fresh: Result<Fresh, FsmError>,
    /// [`Machine::loads`] at that time.
    pub(crate) loads: u64,
    /// The entries that no node must apply, because they end its process.
    pub(crate) deadly: BTreeSet<LogIndex>,
}

/// Its state.
#[derive(Debug)]
pub(crate) struct Fresh {
    pub(crate) fsm: FsmState,
    /// `None` without a module.
    pub(crate) state: Option<(Setup, Box<dyn Frozen>)>,
    pub(crate) previous: Option<Saved>,
    /// The last cut of a stored machine, with the head there and [`Cuts::in_file`](super::Cuts::in_file).
    pub(crate) cut: Option<(Cut, FsmState, LogIndex)>,
}

impl Machine {
    /// Freezes the present state. An error means that the node has to stop.
    pub(crate) fn freeze(&mut self) -> Result<FrozenMachine, FsmError> {
        let fresh = match self.fresh() {
            Ok(fresh) => Some(fresh),
            Err(error) if error.is_fatal() => return Err(error),
            Err(error) => {
                self.halt(error);
                None
            }
        };
        let fresh = fresh.filter(|_| self.halt.is_none()).ok_or_else(|| {
            let reason = self.halted().map(|quarantine| quarantine.reason.clone());
            FsmError::Quarantined(reason.unwrap_or_default())
        });
        let traps = self.traps.first_traps().into_iter();
        let deadly = traps.filter(|(_, kind)| *kind == TrapKind::Crash);
        Ok(FrozenMachine {
            fresh,
            loads: self.loads,
            deadly: deadly.map(|(index, _)| index).collect(),
        })
    }

    fn fresh(&mut self) -> Result<Fresh, FsmError> {
        let state = match (&mut self.state, &self.fsm.active) {
            (Some(state), Some(active)) => Some((self.place.setup_of(active)?, state.freeze()?)),
            _ => None,
        };
        Ok(Fresh {
            fsm: self.fsm.clone(),
            state,
            previous: self.previous.clone(),
            cut: self
                .last_cut()
                .map(|(cut, cuts)| (cut, cuts.last.clone(), cuts.in_file)),
        })
    }
}
