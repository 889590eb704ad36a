//! One module applies commands again, beside the live state machine.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::time::{Duration, Instant};

use rkv_types::{Limits, LogIndex, TrapKind};
use rkv_wasm::{Event, Fault, Instance, Module};
use rkv_wire::Reply;

use super::script::{Script, Source};
use super::start::Start;
use super::stop::{Deadline, MAX_TRAPS, Stop};
use crate::modules::{Command, Copied, apply_commands, copy_state, reply_of};
use crate::recover::{REPLAY_BATCH, Recover, Replay};
use crate::state::{ApplyError, KnownReplies};

/// What a command led to.
pub(super) struct Outcome {
    pub(super) index: LogIndex,
    pub(super) reply: Reply,
    pub(super) events: Vec<Event>,
}

/// A module with a copy of an earlier state. Its traps are recorded nowhere else.
pub(super) struct Rehearsal<'a> {
    pub(super) instance: Instance,
    pub(super) replies: KnownReplies,
    /// Time in which it applied commands.
    pub(super) took: Duration,
    source: &'a Source,
    start: &'a Start,
    module: Module,
    limits: &'a Limits,
    /// The commands that it does not get.
    traps: BTreeMap<LogIndex, TrapKind>,
    /// Commands that a rebuild can only apply after it has compacted the memory.
    tight: BTreeSet<LogIndex>,
    /// Traps during this replay.
    trapped: usize,
    applied: Option<LogIndex>,
    deadline: Deadline,
}

impl<'a> Rehearsal<'a> {
    /// Restores the state of `start` into `module`. Commands in `traps` count as trapped.
    pub(super) fn new(
        (source, start): (&'a Source, &'a Start),
        (module, limits): (Module, &'a Limits),
        traps: BTreeMap<LogIndex, TrapKind>,
        deadline: Deadline,
    ) -> Result<Self, Stop> {
        Ok(Self {
            instance: start.restore(&module, limits)?,
            replies: start.replies.clone(),
            took: Duration::ZERO,
            source,
            start,
            module,
            limits,
            traps,
            tight: BTreeSet::new(),
            trapped: 0,
            applied: None,
            deadline,
        })
    }

    /// Applies the next commands, at most `most`, and adds what they led to. That may be nothing only at the end. After an
    /// error, those before it are there.
    pub(super) fn step(
        &mut self,
        script: &mut Script<'_>,
        most: usize,
        outcomes: &mut Vec<Outcome>,
    ) -> Result<(), Stop> {
        let Some(run) = script.next_run(most.min(REPLAY_BATCH))? else {
            return Ok(());
        };
        let started = Instant::now();
        let applied = self.apply_each(&run, outcomes);
        self.took += started.elapsed();
        applied
    }

    fn apply_each(&mut self, run: &[Command], outcomes: &mut Vec<Outcome>) -> Result<(), Stop> {
        match self.try_apply(run) {
            Ok(applied) => outcomes.extend(applied),
            Err(ApplyError::Node(stop)) => return Err(stop),
            Err(ApplyError::Fault(Fault::Trap(_) | Fault::Memory)) if run.len() > 1 => {
                self.rebuild()?;
                for command in run {
                    outcomes.extend(self.apply_or_recover(slice::from_ref(command))?);
                }
            }
            Err(ApplyError::Fault(fault)) => outcomes.extend(self.recover(run, fault)?),
        }
        Ok(())
    }

    /// The reply to an earlier command with the same idempotency key.
    fn known_reply(&self, command: &Command) -> Option<Reply> {
        let key = command.idempotency_key.as_deref()?;
        let steady_ms = command.context.time.steady_ms;
        self.replies.find(key, &command.bytes, steady_ms)
    }
}

impl Recover for Rehearsal<'_> {
    type Entry = Command;
    type Index = LogIndex;
    type Applied = Vec<Outcome>;
    type Error = Stop;

    fn index(command: &Command) -> LogIndex {
        command.context.index
    }

    fn try_apply(&mut self, run: &[Command]) -> Result<Vec<Outcome>, ApplyError<Stop>> {
        self.deadline.check().map_err(ApplyError::Node)?;
        // A command with a key is a run of its own.
        let known = run.first().and_then(|command| self.known_reply(command));
        let is_sound = |command: &&Command| !self.traps.contains_key(&command.context.index);
        let sound: Vec<&Command> = match known {
            Some(_) => Vec::new(),
            None => run.iter().filter(is_sound).collect(),
        };
        let applied = match sound.is_empty() {
            true => Vec::new(),
            false => {
                apply_commands(&mut self.instance, sound.into_iter()).map_err(ApplyError::Fault)?
            }
        };
        let mut applied = applied.into_iter();
        let mut outcomes = Vec::with_capacity(run.len());
        for command in run {
            let index = command.context.index;
            let (reply, events) = match (&known, self.traps.get(&index)) {
                (Some(known), _) => (known.clone(), Vec::new()),
                (None, Some(kind)) => (Reply::Trapped(*kind), Vec::new()),
                // The instance returns one outcome for each command, or a fault.
                (None, None) => match applied.next() {
                    Some(outcome) => (reply_of(outcome.response), outcome.events),
                    None => break,
                },
            };
            if let (Some(key), None) = (&command.idempotency_key, &known) {
                let at = (index, command.context.time.steady_ms);
                self.replies.add(key, &command.bytes, at, &reply);
            }
            outcomes.push(Outcome {
                index,
                reply,
                events,
            });
        }
        self.applied = run.last().map(Self::index).or(self.applied);
        Ok(outcomes)
    }

    fn join(applied: &mut Vec<Outcome>, next: Vec<Outcome>) {
        applied.extend(next);
    }

    fn last_applied(&self) -> Option<LogIndex> {
        self.applied
    }

    fn try_rebuild(&mut self, upto: LogIndex, batch: usize) -> Result<Replay<LogIndex>, Stop> {
        self.restart()?;
        let place = self.start.place.clone();
        let mut script = Script::open(self.source, place, upto + 1, self.deadline);
        while let Some(run) = script.next_run(batch)? {
            let first = run.first().map_or(upto, Self::index);
            if self.tight.contains(&first) {
                self.compact()?;
            }
            match self.try_apply(&run) {
                Ok(_) => {}
                Err(ApplyError::Fault(Fault::Trap(kind))) => {
                    return Ok(Replay::Trapped(first, kind));
                }
                // Single commands need less memory, and least in a compacted one.
                Err(ApplyError::Fault(Fault::Memory))
                    if run.len() > 1 || self.tight.insert(first) =>
                {
                    return Ok(Replay::OutOfMemory);
                }
                Err(ApplyError::Fault(Fault::Memory)) => {
                    return Ok(Replay::Trapped(first, TrapKind::OutOfMemory));
                }
                Err(ApplyError::Fault(fault)) => return Err(self.unrecoverable(fault)),
                Err(ApplyError::Node(stop)) => return Err(stop),
            }
        }
        Ok(Replay::Done)
    }

    fn restart(&mut self) -> Result<(), Stop> {
        self.instance = self.start.restore(&self.module, self.limits)?;
        self.replies = self.start.replies.clone();
        Ok(())
    }

    fn compact(&mut self) -> Result<(), Stop> {
        let instance = self.module.instantiate(self.limits);
        let mut instance = instance.map_err(|fault| Stop::Refused(fault.to_string()))?;
        match copy_state(&mut self.instance, &mut instance, self.module.description())? {
            Copied::Done(_) => {
                self.instance = instance;
                Ok(())
            }
            Copied::Refused(failure) => Err(Stop::Refused(failure.message)),
            Copied::Unreadable(kind) => Err(Stop::Unreadable(kind)),
        }
    }

    fn record_trap(&mut self, index: LogIndex, kind: TrapKind) -> Result<(), Stop> {
        self.trapped += 1;
        if self.trapped > MAX_TRAPS {
            return Err(Stop::TooManyTraps);
        }
        self.traps.insert(index, kind);
        Ok(())
    }

    fn unrecoverable(&self, fault: Fault) -> Stop {
        Stop::Refused(fault.to_string())
    }
}
