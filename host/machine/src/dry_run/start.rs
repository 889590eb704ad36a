//! The starting point of a replay: an earlier state of the active module, and the matching position in the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use rkv_map::{Map, View};
use rkv_state::{Recording, Saved};
use rkv_types::{LogIndex, TrapKind};
use rkv_wasm::Context;
use rkv_wire::{Proposal, StateSource};

use super::rehearsal::Rehearsal;
use super::stop::{Deadline, Stop};
use crate::apply::{FlushPoints, Machine, MachineContext};
use crate::catalog::{Contents, EntryReader, Part};
use crate::meta::{ActiveModule, MachineMeta};

/// The data that a replay needs from the live state machine, captured at one moment.
pub(super) struct Source {
    pub(super) context: MachineContext,
    pub(super) active: Arc<ActiveModule>,
    /// The commands that have trapped, with the kind of each trap.
    pub(super) traps: BTreeMap<LogIndex, TrapKind>,
    meta: MachineMeta,
    previous: Option<Saved>,
    /// For a stored machine: the map at its last flush point, and the recent flush points.
    flush_point: Option<(View, FlushPoints)>,
    /// For a service: its map, and the calls that have led to the map.
    pub(super) recorded: Option<(View, Recording)>,
}

impl Source {
    /// `None` without a module.
    pub(super) fn of(machine: &mut Machine) -> Option<Self> {
        let recording = machine.stored().and_then(|it| it.recording().cloned());
        Some(Self {
            recorded: recording.and_then(|it| Some((machine.map()?.view(), it))),
            context: machine.context.clone(),
            active: machine.meta.active.clone()?,
            traps: machine.traps.first_traps(),
            meta: machine.meta.clone(),
            previous: machine.previous().cloned(),
            flush_point: machine
                .last_flush_point()
                .map(|(flush_point, flush_points)| (flush_point.view, flush_points.clone())),
        })
    }

    /// The context at the present state.
    pub(super) fn now(&self) -> Context {
        self.meta.now()
    }
}

/// A state that both modules start from.
#[derive(Clone)]
pub(super) struct Start {
    pub(super) reader: EntryReader,
    pub(super) meta: MachineMeta,
    /// `None` for an empty state.
    pub(super) state: Option<Saved>,
}

impl Start {
    /// Finds a state with `wanted` commands after it, or with fewer if this node has no state that is old enough.
    pub(super) fn find(source: &Source, wanted: u64) -> Result<Self, Stop> {
        let deadline = Deadline::start();
        let before = source.meta.client_commands().saturating_sub(wanted);
        if let Some((view, flush_points)) = &source.flush_point {
            return Self::at_flush_point(source, view, flush_points, before)?
                .forward(source, before, deadline);
        }
        // Collect snapshots, newest first, until one is old enough. The last resort is the beginning of the log.
        let mut bases = Vec::new();
        for contents in source.context.catalog.all().map(Some).chain([None]) {
            let contents = contents.transpose()?;
            let part = contents.as_ref().map(|it| it.part(source.context.since));
            let part = part.transpose()?.unwrap_or_default();
            let is_old_enough = part.meta.client_commands() <= before;
            bases.push((contents, part));
            if is_old_enough {
                break;
            }
        }
        let mut reason = Stop::NoState(source.active.since);
        // Try the oldest first. A newer snapshot may still work if the log was purged, or if the module was replaced
        // after the older one.
        for (contents, part) in bases.into_iter().rev() {
            match Self::at(source, contents.as_ref(), part, deadline) {
                Ok(start) => return start.forward(source, before, deadline),
                Err(stop) => reason = stop,
            }
        }
        Err(reason)
    }

    /// Snapshots have no earlier state of a map. So this reverts the map one flush point at a time, until at most
    /// `before` commands precede it.
    fn at_flush_point(
        source: &Source,
        view: &View,
        flush_points: &FlushPoints,
        before: u64,
    ) -> Result<Self, Stop> {
        let (context, mut map) = (&source.context, Map::from(view.clone()));
        let end = source.meta.applied.map_or(0, |id| id.index + 1);
        let reader_after = |meta: &MachineMeta| {
            let base = context.catalog.base_for(context.since, meta.applied)?;
            let reader = base
                .map(|base| EntryReader::open(&context.catalog, context.since, base.as_ref(), end));
            Ok::<_, Stop>(reader.transpose()?.map(|reader| reader.after(meta.applied)))
        };
        let mut meta = &flush_points.last;
        let mut reader = reader_after(meta)?.ok_or(Stop::NoState(source.active.since))?;
        for (earlier, undo, _) in flush_points.earlier.iter().rev() {
            let Some(longer) = reader_after(earlier)?.filter(|_| meta.client_commands() > before)
            else {
                break;
            };
            map.take_back(undo);
            (meta, reader) = (earlier, longer);
        }
        Ok(Self {
            reader,
            meta: meta.clone(),
            state: Some(Saved::of_map(map.view(), context.setup_of(&source.active)?)),
        })
    }

    fn at(
        source: &Source,
        contents: Option<&Contents>,
        part: Part,
        deadline: Deadline,
    ) -> Result<Self, Stop> {
        let (context, since) = (&source.context, source.active.since);
        let end = source.meta.applied.map_or(0, |id| id.index + 1);
        let mut start = Self {
            reader: EntryReader::open(&context.catalog, context.since, contents, end)?,
            meta: part.meta,
            state: part.state,
        };
        while let Some(mut entries) = start.reader.next()? {
            deadline.check()?;
            if start.meta.active_since() == since {
                start.reader.give_back(entries);
                return Ok(start);
            }
            let later = entries.split_off(entries.partition_point(|entry| entry.index() <= since));
            let is_past = !later.is_empty();
            start.reader.give_back(later);
            for entry in entries {
                match &entry.proposal {
                    Some(Proposal::Command(command)) => {
                        start.meta.time.advance(command.time());
                        start.meta.count(&entry);
                    }
                    Some(Proposal::Activate(activation)) if entry.index() == since => {
                        start.meta.note_time_of(activation);
                        return start.after_activation(source, activation.state);
                    }
                    _ => {}
                }
            }
            if is_past {
                break;
            }
        }
        match start.meta.active_since() == since {
            true => Ok(start),
            false => Err(Stop::NoState(since)),
        }
    }

    /// Continues from the state that the active module got at its activation.
    fn after_activation(mut self, source: &Source, state: StateSource) -> Result<Self, Stop> {
        let (live, since) = (&source.meta, source.active.since);
        let is_kept = live.previous.as_ref().is_some_and(|it| it.until == since);
        self.state = match state {
            StateSource::Reset => None,
            StateSource::Migrate if is_kept && source.previous.is_some() => source.previous.clone(),
            // The first module had no state to migrate.
            StateSource::Migrate if live.history.is_empty() => None,
            _ => return Err(Stop::NoState(since)),
        };
        self.meta.replies = live.replies.clone();
        self.meta.replies.truncate(since);
        (self.meta.set_back_at, self.meta.paused_ms) = (live.set_back_at, None);
        Ok(self)
    }

    /// Applies commands until `before` commands precede the position. Stops early once half of the time is used up.
    fn forward(self, source: &Source, before: u64, deadline: Deadline) -> Result<Self, Stop> {
        if self.meta.client_commands() >= before {
            return Ok(self);
        }
        let setup = source.context.setup_of(&source.active)?;
        let mut old = Rehearsal::new(&self, setup, source.traps.clone(), deadline)?;
        while old.commands() < before && !deadline.is_half_over() {
            let left = usize::try_from(before - old.commands()).unwrap_or(usize::MAX);
            if old.step(left)?.is_none() {
                break;
            }
        }
        old.into_start()
    }
}
