//! Replays commands with one module, separately from the live state machine.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use rkv_state::{Command, Opening, Outcome, Rules, Saved, Setup, State, StateError};
use rkv_types::{LogIndex, TrapKind};
use rkv_wire::{Proposal, Reply};

use super::start::Start;
use super::stop::{Deadline, MAX_TRAPS, Stop};
use crate::apply::REPLAY_RUN;
use crate::cluster::MachineEntry;
use crate::meta::{Executor, Handled};

/// A module that runs on a copy of an earlier state. Its traps are not recorded.
pub(super) struct Rehearsal {
    /// The current position in the log, and the metadata at that position.
    at: Start,
    player: Player,
    /// The commands that count as trapped, and are not passed to the module.
    traps: BTreeMap<LogIndex, TrapKind>,
    /// The number of traps during this replay.
    trapped: usize,
    deadline: Deadline,
    /// The time spent applying commands.
    pub(super) took: Duration,
}

struct Player {
    state: Box<dyn State>,
    /// The commands that are replaced with ticks.
    ticks: BTreeSet<LogIndex>,
}

impl Executor for Player {
    fn execute(&mut self, run: &[Command], rules: Rules) -> Result<Vec<Outcome>, StateError> {
        let mut run = run.to_vec();
        for command in &mut run {
            if self.ticks.contains(&command.context.index) {
                command.bytes.clear();
            }
        }
        self.state.apply(&run, rules)
    }
}

impl Rehearsal {
    /// Gives a module the state of `start`. Commands in `traps` count as trapped.
    pub(super) fn new(
        start: &Start,
        setup: Setup,
        traps: BTreeMap<LogIndex, TrapKind>,
        deadline: Deadline,
    ) -> Result<Self, Stop> {
        let active = start.meta.active.as_ref().map(|active| active.module);
        // A stored machine that is not the active module has not seen this map, so it must `adopt` the map first.
        let opening = if setup.module.description().stored && active != Some(setup.module.id()) {
            Opening::Activation(Rules::of(start.reader.log_version()), start.meta.now())
        } else {
            Opening::Resumption
        };
        Ok(Self {
            at: start.clone(),
            player: Player {
                state: rkv_state::open(setup, start.state.clone(), opening)?,
                ticks: BTreeSet::new(),
            },
            traps,
            trapped: 0,
            deadline,
            took: Duration::ZERO,
        })
    }

    /// Replaces these commands with ticks, so that work that is due at their time still runs.
    pub(super) fn without(mut self, commands: BTreeSet<LogIndex>) -> Self {
        self.player.ticks = commands;
        self
    }

    /// The number of commands before the current position, without ticks.
    pub(super) fn commands(&self) -> u64 {
        self.at.meta.client_commands()
    }

    /// Handles the next commands, at most `most`. `None` at the end.
    pub(super) fn step(&mut self, most: usize) -> Result<Option<Vec<Handled>>, Stop> {
        self.deadline.check()?;
        let Start { reader, meta, .. } = &mut self.at;
        let Some(mut entries) = reader.next()? else {
            return Ok(None);
        };
        let mut handled = Vec::new();
        match &entries[0].proposal {
            Some(Proposal::Command(_)) => {
                let left_out = |entry: &MachineEntry| {
                    let trap = || self.traps.get(&entry.index()).copied().map(Reply::Trapped);
                    entry.cluster_reply.clone().or_else(trap)
                };
                let (started, run) = (
                    Instant::now(),
                    &entries[..most.min(REPLAY_RUN).min(entries.len())],
                );
                handled = meta.admit(run, run[0].rules(), Some(&mut self.player), left_out)?;
                self.took += started.elapsed();
            }
            Some(Proposal::PauseClock { steady_ms }) => meta.paused_ms = Some(*steady_ms),
            _ => {}
        }
        entries.drain(..handled.len().max(1));
        reader.give_back(entries);
        let has_trapped = |it: &&Handled| it.was_executed && matches!(it.reply, Reply::Trapped(_));
        self.trapped += handled.iter().filter(has_trapped).count();
        if self.trapped > MAX_TRAPS {
            return Err(Stop::TooManyTraps);
        }
        handled.retain(|it| !matches!(it.reply, Reply::RightsChanged | Reply::TooManyKeys));
        Ok(Some(handled))
    }

    /// Saves the current state.
    pub(super) fn save(&mut self) -> Result<Saved, Stop> {
        Ok(self.player.state.save(Rules::NEWEST)?)
    }

    /// Turns the current position and state into the starting point for other rehearsals.
    pub(super) fn into_start(mut self) -> Result<Start, Stop> {
        let saved = self.save()?;
        if let Some(kind) = saved.trap() {
            return Err(Stop::Unreadable(kind));
        }
        self.at.state = Some(saved);
        Ok(self.at)
    }
}
