//! A state machine as it was after one entry, for a snapshot or a dry run.

use std::collections::BTreeSet;

use crate::catalog::KeptData;
use rkv_map::FlushPoint;
use rkv_state::{Frozen, Setup};
use rkv_types::{LogIndex, TrapKind};

use super::{Answered, Machine};
use crate::error::MachineError;
use crate::meta::MachineMeta;

/// A state machine as it was after one entry.
#[derive(Debug)]
pub(crate) struct FrozenMachine {
    /// The frozen state, or the reason why this node has none.
    pub(crate) fresh: Result<Fresh, MachineError>,
    /// [`Machine::loads`] at that time.
    pub(crate) loads: u64,
    /// The entries that no node may apply, because they crash the process.
    pub(crate) crashing: BTreeSet<LogIndex>,
    /// The answers that a snapshot of this state must preserve.
    pub(crate) answered: Answered,
}

/// The metadata and state of a frozen machine that is not halted.
#[derive(Debug)]
pub(crate) struct Fresh {
    pub(crate) meta: MachineMeta,
    /// `None` without a module.
    pub(crate) state: Option<(Setup, Box<dyn Frozen>)>,
    pub(crate) kept: KeptData,
    /// For a stored machine: the last flush point, the metadata at that point, and
    /// [`FlushPoints::in_file`](super::FlushPoints::in_file).
    pub(crate) flush_point: Option<(FlushPoint, MachineMeta, LogIndex)>,
}

impl Machine {
    /// As [`Self::freeze`], with the answers to the recent queries.
    pub(crate) fn freeze_for_snapshot(&mut self) -> Result<FrozenMachine, MachineError> {
        let answered = self.answer_recent_queries();
        let answered = self.halt_on_error(answered)?.unwrap_or_default();
        Ok(FrozenMachine {
            answered,
            ..self.freeze()?
        })
    }

    /// Freezes the present state. An error means that the node has to stop.
    pub(crate) fn freeze(&mut self) -> Result<FrozenMachine, MachineError> {
        let fresh = self.fresh();
        let fresh = self.halt_on_error(fresh)?;
        let fresh = fresh.filter(|_| self.halt.is_none()).ok_or_else(|| {
            let reason = self.halted().map(|quarantine| quarantine.reason.clone());
            MachineError::Quarantined(reason.unwrap_or_default())
        });
        let fresh = fresh.and_then(|fresh| self.expect_confirmed().map(|()| fresh));
        let traps = self.traps.first_traps().into_iter();
        let crashing = traps.filter(|(_, kind)| *kind == TrapKind::Crash);
        Ok(FrozenMachine {
            fresh,
            loads: self.loads,
            crashing: crashing.map(|(index, _)| index).collect(),
            answered: Answered::default(),
        })
    }

    fn fresh(&mut self) -> Result<Fresh, MachineError> {
        let state = match (&mut self.state, &self.meta.active) {
            (Some(state), Some(active)) => Some((self.context.setup_of(active)?, state.freeze()?)),
            _ => None,
        };
        Ok(Fresh {
            meta: self.meta.clone(),
            state,
            kept: self.kept.clone(),
            flush_point: self.last_flush_point().map(|(flush_point, flush_points)| {
                (flush_point, flush_points.last.clone(), flush_points.in_file)
            }),
        })
    }
}
