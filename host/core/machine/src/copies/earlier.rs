//! The starting point of a replay: an earlier state of the active module, and the matching position in the log.

use std::collections::BTreeMap;
use std::time::Instant;

use rkv_map::{Map, View};
use rkv_state::{Command, Outcome, Rules, Saved, StateError};
use rkv_storage::StorageError;
use rkv_types::{LogIndex, ModuleId, TrapKind};
use rkv_wasm::Context;
use rkv_wire::{Proposal, StateSource};

use super::MachineCopy;
use crate::apply::{FlushPoints, REPLAY_RUN};
use crate::catalog::{Contents, EntryReader, Part};
use crate::cluster::MachineEntry;
use crate::error::MachineError;
use crate::meta::{Handled, MachineMeta};

/// An earlier state of the active module, and the log after it.
#[derive(Debug, Clone)]
pub struct Earlier {
    reader: EntryReader,
    meta: MachineMeta,
    /// `None` for an empty state. [`Self::step`] does not change it.
    pub state: Option<Saved>,
}

/// Why no earlier state was found.
#[derive(Debug)]
pub enum NoEarlier {
    /// This node has no state of the module that was activated at this index.
    NoState(LogIndex),
    /// The search has reached its deadline.
    Late,
    /// The snapshots or the log cannot be read.
    Node(MachineError),
}

impl From<MachineError> for NoEarlier {
    fn from(error: MachineError) -> Self {
        Self::Node(error)
    }
}

impl From<StorageError> for NoEarlier {
    fn from(error: StorageError) -> Self {
        Self::Node(error.into())
    }
}

impl MachineCopy {
    /// Finds the newest state that at most `before` commands precede, or else the oldest one.
    ///
    /// # Errors
    /// If there is no earlier state at all.
    pub fn earlier(&self, before: u64, deadline: Instant) -> Result<Earlier, NoEarlier> {
        if let Some((view, flush_points)) = &self.flush_point {
            return Earlier::at_flush_point(self, view, flush_points, before);
        }
        // Collect snapshots, newest first, until one is old enough. The last resort is the beginning of the log.
        let mut bases = Vec::new();
        for contents in self.context.catalog.all().map(Some).chain([None]) {
            let contents = contents.transpose()?;
            let part = contents.as_ref().map(|file| file.part(self.context.since));
            let part = part.transpose()?.unwrap_or_default();
            let is_old_enough = part.meta.client_commands() <= before;
            bases.push((contents, part));
            if is_old_enough {
                break;
            }
        }
        let mut reason = NoEarlier::NoState(self.active.since);
        // Try the oldest first. A newer snapshot may still work if the log was purged, or if the module was replaced
        // after the older one.
        for (contents, part) in bases.into_iter().rev() {
            match Earlier::at(self, contents.as_ref(), part, deadline) {
                Ok(earlier) => return Ok(earlier),
                Err(error) => reason = error,
            }
        }
        Err(reason)
    }
}

impl Earlier {
    /// The number of commands before the position, without ticks.
    pub fn commands(&self) -> u64 {
        self.meta.client_commands()
    }

    /// The module that the metadata at the position names as active.
    pub fn module(&self) -> Option<ModuleId> {
        self.meta.active.as_ref().map(|active| active.module)
    }

    /// The rules and the context at the position.
    pub fn position(&self) -> (Rules, Context) {
        (Rules::of(self.reader.log_version()), self.meta.now())
    }

    /// Handles at most `most` of the next commands as the machine would, with `execute` in the place of its module. The commands
    /// in `traps` count as trapped. `None` at the end of the log.
    ///
    /// # Errors
    /// If the log cannot be read, or `execute` fails.
    pub fn step(
        &mut self,
        most: usize,
        traps: &BTreeMap<LogIndex, TrapKind>,
        execute: impl FnMut(&[Command], Rules) -> Result<Vec<Outcome>, StateError>,
    ) -> Result<Option<Vec<Handled>>, MachineError> {
        let Some(mut entries) = self.reader.next()? else {
            return Ok(None);
        };
        let mut handled = Vec::new();
        match &entries[0].proposal {
            Some(Proposal::Command(_)) => {
                let left_out =
                    |entry: &MachineEntry| entry.settled_reply(traps.get(&entry.index()).copied());
                let run = &entries[..most.min(REPLAY_RUN).min(entries.len())];
                handled = (self.meta).admit(run, run[0].rules(), Some(execute), left_out)?;
            }
            Some(Proposal::PauseClock { steady_ms }) => self.meta.paused_ms = Some(*steady_ms),
            _ => {}
        }
        entries.drain(..handled.len().max(1));
        self.reader.give_back(entries);
        Ok(Some(handled))
    }

    /// Snapshots have no earlier state of a map. So this reverts the map one flush point at a time, until at most
    /// `before` commands precede it.
    fn at_flush_point(
        copy: &MachineCopy,
        view: &View,
        flush_points: &FlushPoints,
        before: u64,
    ) -> Result<Self, NoEarlier> {
        let (context, mut map) = (&copy.context, Map::from(view.clone()));
        let end = copy.meta.applied.map_or(0, |id| id.index + 1);
        let reader_after = |meta: &MachineMeta| {
            let base = context.catalog.base_for(context.since, meta.applied)?;
            let reader = base
                .map(|base| EntryReader::open(&context.catalog, context.since, base.as_ref(), end));
            Ok::<_, NoEarlier>(reader.transpose()?.map(|reader| reader.after(meta.applied)))
        };
        let mut meta = &flush_points.last;
        let mut reader = reader_after(meta)?.ok_or(NoEarlier::NoState(copy.active.since))?;
        let intervals = flush_points.earlier.0.iter().rev();
        for interval in
            intervals.take_while(|interval| interval.meta.active_since() == copy.active.since)
        {
            let Some(longer) =
                reader_after(&interval.meta)?.filter(|_| meta.client_commands() > before)
            else {
                break;
            };
            interval
                .undos
                .iter()
                .rev()
                .for_each(|undo| map.take_back(undo));
            (meta, reader) = (&interval.meta, longer);
        }
        Ok(Self {
            reader,
            meta: meta.clone(),
            state: Some(Saved::of_map(map.view(), copy.setup.clone())),
        })
    }

    fn at(
        copy: &MachineCopy,
        contents: Option<&Contents>,
        part: Part,
        deadline: Instant,
    ) -> Result<Self, NoEarlier> {
        let (context, since) = (&copy.context, copy.active.since);
        let end = copy.meta.applied.map_or(0, |id| id.index + 1);
        let mut start = Self {
            reader: EntryReader::open(&context.catalog, context.since, contents, end)?,
            meta: part.meta,
            state: part.state,
        };
        while let Some(mut entries) = start.reader.next()? {
            if Instant::now() >= deadline {
                return Err(NoEarlier::Late);
            }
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
                        return start.after_activation(copy, activation.state);
                    }
                    _ => {}
                }
            }
            if is_past {
                break;
            }
        }
        let is_found = start.meta.active_since() == since;
        is_found.then_some(start).ok_or(NoEarlier::NoState(since))
    }

    /// Continues from the state that the active module got at its activation.
    fn after_activation(
        mut self,
        copy: &MachineCopy,
        state: StateSource,
    ) -> Result<Self, NoEarlier> {
        let (live, since) = (&copy.meta, copy.active.since);
        let is_kept = live.previous.as_ref().map(|kept| kept.until) == Some(since);
        self.state = match state {
            StateSource::Reset => None,
            StateSource::Migrate if is_kept && copy.previous.is_some() => copy.previous.clone(),
            // The first module had no state to migrate.
            StateSource::Migrate if live.history.is_empty() => None,
            _ => return Err(NoEarlier::NoState(since)),
        };
        self.meta.replies = live.replies.clone();
        self.meta.replies.truncate(since);
        (self.meta.set_back_at, self.meta.paused_ms) = (live.set_back_at, None);
        Ok(self)
    }
}
