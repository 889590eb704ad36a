//! The run that all scenarios are compared with: one entry at a time, without restarts.

use super::Subject;
use super::answer::{Answer, AnswerKind};
use super::finding::Finding;
use super::history::Entry;
use super::replica::{MAX_CHUNK_BYTES, Replica};
use rkv_types::TrapKind;

/// The history ends after this many traps, because each causes a rebuild in every scenario. An
/// entry that uses all memory counts as several, because it is tried several times.
const MAX_TRAPS: usize = 32;
const TRAPS_OF_MEMORY: usize = 8;

/// The history ends after the run has used this many times the fuel that the subject plans with.
const FUEL_OF_ENTRIES: u64 = 2;

/// The results of a history that was applied one entry at a time.
#[derive(Debug)]
pub struct Baseline<'a> {
    pub(super) subject: &'a Subject,
    pub(super) entries: Vec<&'a Entry>,
    /// The result of each entry.
    pub answers: Vec<Answer>,
    /// Snapshot of the final state.
    pub snapshot: Vec<u8>,
    /// Fuel that all calls used.
    pub fuel_burnt: u64,
    /// Why the last entries were omitted, if any were.
    pub cut: Option<Cut>,
}

/// Why entries were omitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cut {
    /// Too many entries trapped.
    Traps,
    /// The entries used too much fuel.
    Fuel,
}

impl<'a> Baseline<'a> {
    /// Applies `entries`, and stops early if the scenarios would take too long.
    ///
    /// Must be called on a thread with a guest stack, like all other methods.
    ///
    /// # Errors
    /// If the module fails in a way that no command may cause.
    pub fn run(subject: &'a Subject, entries: &'a [Entry]) -> Result<Self, Finding> {
        let mut entries: Vec<&Entry> = entries.iter().collect();
        let mut replica = Replica::start(subject, &entries, Vec::new())?;
        let mut cut = None;
        let mut traps = 0;
        while cut.is_none() && !replica.is_done() {
            replica.advance(1)?;
            let answer = replica.answers().last().map(|answer| answer.kind);
            let entry = entries[replica.applied() - 1];
            if let (Some(AnswerKind::Trapped(kind)), []) = (answer, &entry.command[..]) {
                let entry = entry.context.index;
                return Err(Finding::Timer { entry, kind });
            }
            traps += match answer {
                Some(AnswerKind::Trapped(TrapKind::OutOfMemory)) => TRAPS_OF_MEMORY,
                Some(AnswerKind::Trapped(_)) => 1,
                Some(AnswerKind::Accepted | AnswerKind::Refused) | None => 0,
            };
            if traps >= MAX_TRAPS {
                cut = Some(Cut::Traps);
            } else if replica.fuel_burnt() > subject.fuel.saturating_mul(FUEL_OF_ENTRIES) {
                cut = Some(Cut::Fuel);
            }
        }
        let fuel_burnt = replica.fuel_burnt();
        let snapshot = replica.snapshot(MAX_CHUNK_BYTES)?;
        let applied = replica.applied();
        let answers = replica.into_answers();
        cut = cut.filter(|_| applied < entries.len());
        entries.truncate(applied);
        Ok(Self {
            subject,
            entries,
            answers,
            snapshot,
            fuel_burnt,
            cut,
        })
    }

    /// The first entry that trapped.
    pub fn first_trap(&self) -> Option<(&Entry, TrapKind)> {
        let answered = self.entries.iter().copied().zip(&self.answers);
        let mut trapped = answered.filter_map(|(entry, answer)| match answer.kind {
            AnswerKind::Trapped(kind) => Some((entry, kind)),
            AnswerKind::Accepted | AnswerKind::Refused => None,
        });
        trapped.next()
    }
}
