//! One module applies commands again, beside the live state machine.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use rkv_state::{Command, Opening, Outcome, Rules, Saved, Setup, State, StateError};
use rkv_types::{LogIndex, TrapKind};
use rkv_wire::{Proposal, Reply};

use super::start::Start;
use super::stop::{Deadline, MAX_TRAPS, Stop};
use crate::apply::REPLAY_RUN;
use crate::cluster::MachineEntry;
use crate::compat::rules_of;
use crate::meta::{Executor, Handled};

/// A module with a copy of an earlier state. Its traps are recorded nowhere.
pub(super) struct Rehearsal {
    /// Where it is.
    at: Start,
    player: Player,
    /// The commands that it does not get.
    traps: BTreeMap<LogIndex, TrapKind>,
    /// Traps during this replay.
    trapped: usize,
    deadline: Deadline,
    /// Time in which it applied commands.
    pub(super) took: Duration,
}

struct Player {
    state: Box<dyn State>,
    /// The commands whose place a tick takes.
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
        // A map is the module's own only after `adopt`, which may be the first that it sees of this state.
        let opening = match setup.module.description().stored && active != Some(setup.module.id()) {
            true => Opening::Activation(rules_of(start.reader.log_version()), start.meta.now()),
            false => Opening::Resumption,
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

    /// Lets ticks take the place of these commands: what is due by their time happens all the same.
    pub(super) fn without(mut self, commands: BTreeSet<LogIndex>) -> Self {
        self.player.ticks = commands;
        self
    }

    /// Commands before its present place, as [`MachineMeta::commands`](crate::MachineMeta::commands) counts them.
    pub(super) fn commands(&self) -> u64 {
        self.at.meta.commands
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

    /// Its present state.
    pub(super) fn save(&mut self) -> Result<Saved, Stop> {
        Ok(self.player.state.save(Rules::Headroom)?)
    }

    /// Its present place and state, for others to begin with.
    pub(super) fn into_start(mut self) -> Result<Start, Stop> {
        let saved = self.save()?;
        if let Some(kind) = saved.trap() {
            return Err(Stop::Unreadable(kind));
        }
        self.at.state = Some(saved);
        Ok(self.at)
    }
}
