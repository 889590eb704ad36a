//! Runs a history on the same kind of state as a node has, which recovers from traps.

use bytes::Bytes;

use super::Subject;
use super::answer::{Answer, AnswerKind};
use super::finding::Finding;
use super::history::Entry;
use crate::stop::expect_waiter;
use rkv_state::{Failed, Memory, Opening, Refusal, Rules, Saved, State, StateError};
use rkv_types::{Description, TrapKind};
use rkv_wasm::{Fault, Instance, Snapshot};

/// Limit on the number of chunks of a snapshot. Larger snapshots have larger chunks.
const MAX_CHUNKS: usize = 100_000;

/// Entries in one call after a restart.
const REPLAY_RUN: usize = 256;

/// Limit on the size of a snapshot chunk. The same as on a node.
pub(super) const MAX_CHUNK_BYTES: usize = 1 << 20;

/// Limit on the size of a snapshot, which is held in memory.
const MAX_SNAPSHOT_BYTES: usize = 256 << 20;

/// Limit on the fuel of one run, in multiples of the fuel for the last attempt of one entry. Allows some minutes.
const MAX_FUEL_OF_ENTRIES: u64 = 20;

/// A state machine that applies a history.
///
/// Compares the result of each entry with earlier ones: with the baseline run, and with this run if
/// the entry is applied again after a restore.
#[derive(Debug)]
pub(super) struct Replica<'a> {
    subject: &'a Subject,
    entries: &'a [&'a Entry],
    /// Expected results of the first entries.
    answers: Vec<Answer>,
    state: Memory,
    applied: usize,
    /// The snapshot that a restart begins with, and the number of entries in it.
    saved: Option<(Bytes, usize)>,
    /// Fuel that was used before the last restart.
    burnt: u64,
    /// Number of instances before the last restart.
    generation: u64,
}

impl<'a> Replica<'a> {
    /// A state machine that has applied nothing. `answers` has the expected results of the first
    /// entries.
    pub(super) fn start(
        subject: &'a Subject,
        entries: &'a [&'a Entry],
        answers: Vec<Answer>,
    ) -> Result<Self, Finding> {
        let state = Memory::open(subject.setup.clone(), None, Opening::Resumption);
        Ok(Self {
            state: state.map_err(|error| finding("starting an instance", 0, 0, error))?,
            subject,
            entries,
            answers,
            applied: 0,
            saved: None,
            burnt: 0,
            generation: 0,
        })
    }

    pub(super) fn applied(&self) -> usize {
        self.applied
    }

    pub(super) fn is_done(&self) -> bool {
        self.applied == self.entries.len()
    }

    /// The results of all entries so far, followed by the expected results of later entries.
    pub(super) fn answers(&self) -> &[Answer] {
        &self.answers
    }

    /// Changes whenever the instance is replaced, which invalidates its open snapshots.
    pub(super) fn generation(&self) -> u64 {
        self.generation + self.state.usage().rebuilds
    }

    pub(super) fn into_state(self) -> Memory {
        self.state
    }

    pub(super) fn into_answers(self) -> Vec<Answer> {
        self.answers
    }

    pub(super) fn fuel_burnt(&self) -> u64 {
        self.burnt + self.state.usage().fuel_burnt
    }

    /// Applies the next `count` entries in one batch. If an entry traps, only that entry fails.
    pub(super) fn advance(&mut self, count: usize) -> Result<(), Finding> {
        let end = self.entries.len().min(self.applied + count);
        while self.applied < end {
            self.check_fuel()?;
            let run = self.entries[self.applied..end].iter();
            let run: Vec<_> = run.map(|entry| entry.to_apply()).collect();
            let outcomes = self.state.apply(&run, Rules::NEWEST);
            for outcome in outcomes.map_err(|error| self.finding("applying entries", error))? {
                self.record(self.applied, Answer::of(&outcome))?;
                self.applied += 1;
            }
        }
        Ok(())
    }

    /// Does what a restart does: restores the saved snapshot, and applies the entries after it again.
    pub(super) fn rebuild(&mut self) -> Result<(), Finding> {
        let upto = self.applied;
        let saved = self.saved.clone();
        self.reopen(saved.as_ref().map(|(bytes, _)| (bytes.clone(), usize::MAX)))?;
        self.applied = saved.map_or(0, |(_, applied)| applied);
        while self.applied < upto {
            // Skip the entries that trapped, as a node does: it has recorded them.
            let has_trapped = |answer: &Answer| matches!(answer.kind, AnswerKind::Trapped(_));
            let rest = &self.answers[self.applied..upto];
            match rest.iter().position(has_trapped).unwrap_or(rest.len()) {
                0 => self.applied += 1,
                sound => self.advance(sound.min(REPLAY_RUN))?,
            }
        }
        Ok(())
    }

    /// Replaces the state with that of `snapshot` (its bytes and a chunk size), or with an empty
    /// state.
    fn reopen(&mut self, snapshot: Option<(Bytes, usize)>) -> Result<(), Finding> {
        self.check_fuel()?;
        let size = snapshot.as_ref().map_or(0, |(bytes, _)| bytes.len());
        let saved = snapshot.map(|(bytes, chunk_bytes)| {
            let chunk_bytes = chunk_bytes.clamp(1, MAX_CHUNK_BYTES).max(size / MAX_CHUNKS);
            let description = self.subject.setup.module.description().clone();
            Saved::new(description, size as u64, move || {
                let (bytes, starts) = (bytes.clone(), (0..size).step_by(chunk_bytes));
                Box::new(starts.map(move |at| Ok(bytes.slice(at..size.min(at + chunk_bytes)))))
            })
        });
        let state = Memory::open(self.subject.setup.clone(), saved, Opening::Resumption);
        let state =
            state.map_err(|error| finding("restoring a snapshot", self.applied, size, error))?;
        (self.burnt, self.generation) = (self.fuel_burnt(), self.generation() + 1);
        self.state = state;
        Ok(())
    }

    /// Calls the instance for something that must not fail.
    fn call<T>(
        &mut self,
        doing: &'static str,
        call: impl FnOnce(&mut Instance) -> Result<T, Fault>,
    ) -> Result<T, Finding> {
        self.check_fuel()?;
        let called = self.state.with_instance(call);
        let called = called.and_then(|called| called.map_err(StateError::Node));
        called.map_err(|error| self.finding(doing, error))
    }

    fn record(&mut self, at: usize, answer: Answer) -> Result<(), Finding> {
        match self.answers.get(at) {
            None => self.answers.push(answer),
            Some(before) if *before == answer => {}
            // A tick in the place of a refused command.
            Some(before)
                if before.kind == AnswerKind::Refused && self.entries[at].command.is_empty() => {}
            Some(before) => {
                let command = &self.entries[at].command;
                return Err(Finding::outcome(self.number(at), command, before, &answer));
            }
        }
        Ok(())
    }

    pub(super) fn open_snapshot(&mut self) -> Result<Snapshot, Finding> {
        self.call("opening a snapshot", Instance::open_snapshot)
    }

    pub(super) fn read_snapshot(
        &mut self,
        snapshot: &Snapshot,
        chunk_bytes: usize,
    ) -> Result<Vec<u8>, Finding> {
        let max_bytes = u32::try_from(chunk_bytes).unwrap_or(u32::MAX);
        self.call("reading a snapshot", |instance| {
            instance.read_snapshot(snapshot, max_bytes)
        })
    }

    /// Reads the rest of an open snapshot.
    pub(super) fn read_to_end(
        &mut self,
        snapshot: Snapshot,
        chunk_bytes: usize,
        bytes: &mut Vec<u8>,
    ) -> Result<(), Finding> {
        loop {
            // Very small chunks would take too long for a large state.
            let chunk = chunk_bytes.max(bytes.len() / MAX_CHUNKS);
            match self.read_snapshot(&snapshot, chunk)? {
                chunk if chunk.is_empty() => break,
                chunk => bytes.extend(chunk),
            }
            if bytes.len() > MAX_SNAPSHOT_BYTES {
                return Err(Finding::SnapshotTooLarge {
                    limit: MAX_SNAPSHOT_BYTES,
                });
            }
        }
        if !self.read_snapshot(&snapshot, chunk_bytes)?.is_empty() {
            return Err(Finding::SnapshotGoesOn);
        }
        self.call("closing a snapshot", |instance| {
            instance.close_snapshot(snapshot)
        })
    }

    /// A snapshot of the current state.
    pub(super) fn snapshot(&mut self, chunk_bytes: usize) -> Result<Vec<u8>, Finding> {
        let snapshot = self.open_snapshot()?;
        let mut bytes = Vec::new();
        self.read_to_end(snapshot, chunk_bytes, &mut bytes)?;
        Ok(bytes)
    }

    /// Saves a snapshot of the state after `applied` entries for rebuilds.
    pub(super) fn save(&mut self, bytes: Vec<u8>, applied: usize) {
        self.saved = Some((bytes.into(), applied));
    }

    /// Restores a snapshot.
    pub(super) fn restore(&mut self, bytes: &[u8], chunk_bytes: usize) -> Result<(), Finding> {
        self.reopen(Some((Bytes::copy_from_slice(bytes), chunk_bytes)))
    }

    pub(super) fn describe(&mut self) -> Result<Description, Finding> {
        self.call("describing itself", Instance::describe)
    }

    /// Restores a snapshot of the state after all entries.
    pub(super) fn jump_to_end(&mut self, bytes: Vec<u8>) -> Result<(), Finding> {
        self.applied = self.entries.len();
        self.save(bytes, self.applied);
        self.rebuild()
    }

    /// Answers queries in one batch. If a query traps, only that query fails. `None` if there was
    /// not enough memory for it, which depends on the heap.
    pub(super) fn query(&mut self, queries: &[&[u8]]) -> Result<Vec<Option<Answer>>, Finding> {
        self.check_fuel()?;
        let last = self
            .applied
            .checked_sub(1)
            .and_then(|last| self.entries.get(last));
        let now = last.map(|last| last.context).unwrap_or_default();
        let answers = self.state.query(now, None, queries);
        let answers = answers.map_err(|error| self.finding("answering queries", error))?;
        let answer = |response| match response {
            Err(Failed::Trapped(TrapKind::OutOfMemory)) => None,
            response => Some(Answer::of_query(response)),
        };
        Ok(answers.into_iter().map(answer).collect())
    }

    fn check_fuel(&self) -> Result<(), Finding> {
        expect_waiter().map_err(|error| self.finding("the check", error))?;
        let fuel = (self.subject.fuel).max(self.subject.setup.limits.fuel_per_entry);
        let limit = rkv_state::fuel_with_slack(fuel).saturating_mul(MAX_FUEL_OF_ENTRIES);
        if self.fuel_burnt() > limit {
            return Err(Finding::TooSlow { limit });
        }
        Ok(())
    }

    /// The number of an entry in messages, from 1.
    fn number(&self, at: usize) -> u64 {
        self.entries[at].context.index
    }

    fn finding(&self, doing: &'static str, error: StateError) -> Finding {
        let size = self.saved.as_ref().map_or(0, |(bytes, _)| bytes.len());
        finding(doing, self.applied, size, error)
    }
}

/// Converts an error that occurred after `applied` entries, with a snapshot of `size` bytes.
fn finding(doing: &'static str, applied: usize, size: usize, error: StateError) -> Finding {
    let fault = match error {
        StateError::Unreadable(Refusal::Failure(failure)) => {
            return Finding::Restore { size, failure };
        }
        StateError::Unreadable(Refusal::Fault(fault)) | StateError::Node(fault) => fault,
        StateError::Unwritable(kind) => Fault::Trap(kind),
        StateError::Changed(_) => return Finding::of_call(doing)(error),
        error => Fault::Node(error.to_string()),
    };
    Finding::Fault {
        doing,
        applied,
        fault,
    }
}
