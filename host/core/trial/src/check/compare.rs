//! Runs a history in the scenarios that occur on nodes, and compares each with the baseline run.

use std::fmt;
use std::slice;

use fastrand::Rng;

use super::answer::{Answer, AnswerKind};
use super::baseline::Baseline;
use super::finding::{Finding, same_bytes};
use super::history::{Entry, queries_for};
use super::replica::{MAX_CHUNK_BYTES, Replica};

/// Limit on the size of batches in each round of a scenario.
const MAX_BATCH: [usize; 3] = [8, 64, 512];

/// Number of restarts or open snapshots in one round.
const EVENTS: usize = 10;

/// Sizes of snapshot chunks, in bytes.
const CHUNK_BYTES: [usize; 6] = [1, 7, 100, 4 << 10, 64 << 10, MAX_CHUNK_BYTES];

/// Number of queries, of queries in a batch, and of traps after which no more queries are made.
const QUERIES: usize = 200;
const QUERY_BATCH: usize = 20;
const MAX_QUERY_TRAPS: usize = 3;

/// A way in which a node may run a history, or another property that a module must have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    /// The description never changes.
    Description,
    /// Entries are applied in batches.
    Batches,
    /// The state is restored from snapshots.
    Restarts,
    /// Snapshots are read while entries are applied.
    OpenSnapshots,
    /// Entries that trapped are omitted, and refused commands are replaced by ticks.
    WithoutRefused,
    /// Snapshots are read and restored in chunks of different sizes.
    Chunks,
    /// Queries change nothing.
    Queries,
}

impl Scenario {
    /// All scenarios, the simplest first.
    pub const ALL: [Self; 7] = [
        Self::Description,
        Self::Batches,
        Self::Restarts,
        Self::OpenSnapshots,
        Self::WithoutRefused,
        Self::Chunks,
        Self::Queries,
    ];
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Description => "describes itself the same each time",
            Self::Batches => "applied in batches cut at random",
            Self::Restarts => "restarted from snapshots at random places",
            Self::OpenSnapshots => "snapshots read while entries are applied",
            Self::WithoutRefused => "without the entries that were refused or trapped",
            Self::Chunks => "restored from its snapshot in chunks of 1 byte to 1 MiB",
            Self::Queries => "queries change nothing, and a restored state answers alike",
        })
    }
}

impl Baseline<'_> {
    /// Runs a scenario and compares the results with this run.
    ///
    /// # Errors
    /// The first difference.
    pub fn compare(&self, scenario: Scenario, seed: u64) -> Result<(), Finding> {
        let mut rng = Rng::with_seed(seed.wrapping_add(scenario as u64));
        match scenario {
            Scenario::Description => self.description(),
            Scenario::Batches => self.rounds(&mut rng, Self::batches),
            Scenario::Restarts => self.rounds(&mut rng, Self::restarts),
            Scenario::OpenSnapshots => self.rounds(&mut rng, Self::open_snapshots),
            Scenario::WithoutRefused => self.without_refused(&mut rng),
            Scenario::Chunks => self.chunks(),
            Scenario::Queries => self.queries(&mut rng),
        }
    }

    fn start(&self) -> Result<Replica<'_>, Finding> {
        Replica::start(self.subject, &self.entries, self.answers.clone())
    }

    /// Applies all entries one at a time, so that the scenario does not depend on batches.
    fn apply_all(&self, replica: &mut Replica<'_>) -> Result<(), Finding> {
        self.entries.iter().try_for_each(|_| replica.advance(1))
    }

    /// A replica that was restored from the final snapshot.
    pub(super) fn restored(&self) -> Result<Replica<'_>, Finding> {
        let mut replica = self.start()?;
        replica.jump_to_end(self.snapshot.clone())?;
        Ok(replica)
    }

    fn finish(&self, mut replica: Replica<'_>) -> Result<(), Finding> {
        let found = replica.snapshot(MAX_CHUNK_BYTES)?;
        same_bytes("the snapshot at the end", &self.snapshot, &found)
    }

    fn description(&self) -> Result<(), Finding> {
        let mut replica = self.start()?;
        let check = |replica: &mut Replica<'_>, when| {
            if replica.describe()? == *self.subject.setup.module.description() {
                Ok(())
            } else {
                Err(Finding::Description { when })
            }
        };
        check(&mut replica, "on a second instance")?;
        check(&mut replica, "when it is asked again")?;
        self.apply_all(&mut replica)?;
        check(&mut replica, "after it has applied entries")
    }

    fn rounds(
        &self,
        rng: &mut Rng,
        round: impl Fn(&Self, Replica<'_>, usize, &mut Rng) -> Result<(), Finding>,
    ) -> Result<(), Finding> {
        MAX_BATCH
            .into_iter()
            .try_for_each(|max_batch| round(self, self.start()?, max_batch, rng))
    }

    fn batches(
        &self,
        mut replica: Replica<'_>,
        max_batch: usize,
        rng: &mut Rng,
    ) -> Result<(), Finding> {
        while !replica.is_done() {
            replica.advance(1 + rng.usize(..max_batch))?;
        }
        self.finish(replica)
    }

    /// Random positions in the history, in order.
    fn places(&self, rng: &mut Rng) -> Vec<usize> {
        let place = |_| rng.usize(..self.entries.len() + 1);
        let mut places: Vec<usize> = (0..EVENTS).map(place).collect();
        places.sort_unstable();
        places
    }

    fn restarts(
        &self,
        mut replica: Replica<'_>,
        max_batch: usize,
        rng: &mut Rng,
    ) -> Result<(), Finding> {
        for place in self.places(rng) {
            advance_to(&mut replica, place, max_batch, rng)?;
            // Otherwise the replica uses its previous snapshot and the entries after that.
            if rng.usize(..3) > 0 {
                let bytes = replica.snapshot(chunk_bytes(rng))?;
                replica.save(bytes.clone(), replica.applied());
                replica.rebuild()?;
                let again = replica.snapshot(chunk_bytes(rng))?;
                same_bytes("the snapshot of a restored state", &bytes, &again)?;
            } else {
                replica.rebuild()?;
            }
        }
        self.batches(replica, max_batch, rng)
    }

    fn open_snapshots(
        &self,
        mut replica: Replica<'_>,
        max_batch: usize,
        rng: &mut Rng,
    ) -> Result<(), Finding> {
        for place in self.places(rng) {
            advance_to(&mut replica, place, max_batch, rng)?;
            let frozen_at = replica.applied();
            let expected = replica.snapshot(chunk_bytes(rng))?;
            let (snapshot, generation) = (replica.open_snapshot()?, replica.generation());
            let chunk_bytes = chunk_bytes(rng);
            let mut bytes = Vec::new();
            for _ in 0..=rng.usize(..3) {
                replica.advance(1 + rng.usize(..max_batch))?;
                if replica.generation() != generation {
                    break;
                }
                if rng.usize(..2) == 0 {
                    bytes.extend(replica.read_snapshot(&snapshot, chunk_bytes)?);
                }
            }
            // After a trap the instance and its open snapshot are gone.
            if replica.generation() == generation {
                replica.read_to_end(snapshot, chunk_bytes, &mut bytes)?;
                let what = "a snapshot that was read while entries were applied";
                same_bytes(what, &expected, &bytes)?;
                replica.save(bytes, frozen_at);
                replica.rebuild()?;
            }
        }
        self.batches(replica, max_batch, rng)
    }

    /// A refused command changes nothing, but timers that are due at its time still fire. So it is
    /// replaced by a tick.
    fn without_refused(&self, rng: &mut Rng) -> Result<(), Finding> {
        let answered = self.entries.iter().copied().zip(&self.answers);
        let (entries, answers): (Vec<Entry>, Vec<Answer>) = answered
            .filter(|(_, answer)| !matches!(answer.kind, AnswerKind::Trapped(_)))
            .map(|(entry, answer)| {
                let mut entry = entry.clone();
                if answer.kind == AnswerKind::Refused {
                    entry.command.clear();
                }
                (entry, answer.clone())
            })
            .unzip();
        let entries: Vec<&Entry> = entries.iter().collect();
        let replica = Replica::start(self.subject, &entries, answers)?;
        self.batches(replica, MAX_BATCH[0], rng)
    }

    fn chunks(&self) -> Result<(), Finding> {
        for chunk_bytes in CHUNK_BYTES {
            let mut replica = Replica::start(self.subject, &[], Vec::new())?;
            replica.restore(&self.snapshot, chunk_bytes)?;
            let again = replica.snapshot(chunk_bytes)?;
            same_bytes("the snapshot of a restored state", &self.snapshot, &again)?;
        }
        Ok(())
    }

    fn queries(&self, rng: &mut Rng) -> Result<(), Finding> {
        let queries = queries_for(
            self.subject.setup.module.description(),
            &self.entries,
            QUERIES,
            rng,
        );
        let queries: Vec<&[u8]> = queries.iter().map(Vec::as_slice).collect();
        let mut applied = self.start()?;
        self.apply_all(&mut applied)?;
        let mut restored = self.restored()?;
        let mut traps = 0;
        for batch in queries.chunks(QUERY_BATCH) {
            let mut before = Vec::with_capacity(batch.len());
            for query in batch {
                if traps < MAX_QUERY_TRAPS {
                    let answers = applied.query(slice::from_ref(query))?;
                    traps += answers.iter().filter(|answer| has_trapped(answer)).count();
                    before.extend(answers);
                }
            }
            let asked = &batch[..before.len()];
            let after = restored.query(asked)?;
            for (query, answers) in asked.iter().zip(before.iter().zip(&after)) {
                if let (Some(before), Some(after)) = answers
                    && before != after
                {
                    return Err(Finding::query(query, before, after));
                }
            }
        }
        for mut replica in [applied, restored] {
            let found = replica.snapshot(MAX_CHUNK_BYTES)?;
            same_bytes("the snapshot after queries", &self.snapshot, &found)?;
        }
        Ok(())
    }
}

fn advance_to(
    replica: &mut Replica<'_>,
    place: usize,
    max_batch: usize,
    rng: &mut Rng,
) -> Result<(), Finding> {
    while let Some(missing @ 1..) = place.checked_sub(replica.applied()) {
        replica.advance(missing.min(1 + rng.usize(..max_batch)))?;
    }
    Ok(())
}

fn has_trapped(answer: &Option<Answer>) -> bool {
    let kind = answer.as_ref().map(|answer| answer.kind);
    !matches!(kind, Some(AnswerKind::Accepted | AnswerKind::Refused))
}

fn chunk_bytes(rng: &mut Rng) -> usize {
    rng.choice(&CHUNK_BYTES).copied().unwrap_or(MAX_CHUNK_BYTES)
}
