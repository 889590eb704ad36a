//! Random operations on a log, while the power fails, the process is killed, or the disk fails or
//! is full. A seed determines each run.
//!
//! Operations reach the disk in order, and each is atomic. So the log on disk must be as it was
//! after one of them, and not before the last acknowledged one.

use std::fmt::Display;
use std::pin::Pin;
use std::task::Poll;

use fastrand::Rng;
use openraft::LogIdOptionExt;

use super::*;
use crate::testing::{Fault, seeds};
use crate::{Database, Identity, Origin, TrapLedger};
use rkv_types::{ClusterId, LogIndex, TrapKind};

const ROUNDS: usize = 8;
const NODE: u64 = 3;

#[test]
#[ignore = "needs much time"]
fn acknowledged_operations_survive_crashes_and_disk_failures() {
    for seed in seeds(300) {
        if let Err(violation) = Trial::new(seed, TestBackend::holding).run() {
            panic!("{violation}\nto repeat: RKV_CRASH_SEED={seed}");
        }
    }
}

/// Proves that the test above can fail.
#[test]
fn the_crash_test_detects_a_disk_that_ignores_syncs() {
    let caught = |seed: &u64| Trial::new(*seed, TestBackend::lying).run().is_err();
    let caught = (0..20).filter(caught).count();
    assert!(caught >= 15, "{caught} of 20");
}

/// The content of the log.
#[derive(Clone, Debug, Default, PartialEq)]
struct State {
    vote: Option<Vote>,
    /// The last entry that was removed by a purge.
    discarded: Option<LogId>,
    entries: Vec<Entry>,
}

impl State {
    fn last(&self) -> Option<LogId> {
        let last = self.entries.last().map(|entry| entry.log_id);
        last.or(self.discarded)
    }

    fn discard(&mut self, upto: LogId) {
        self.discarded = Some(upto);
        self.entries.retain(|entry| entry.log_id.index > upto.index);
    }
}

type Answer = Pin<Box<dyn Future<Output = Result<(), io::Error>>>>;

/// An operation in progress.
struct Started {
    /// The index in [`Trial::states`] that is durable if the operation succeeds.
    proves: Option<usize>,
    answer: Answer,
    /// Whether the operation has not completed yet.
    waits: bool,
}

impl Started {
    fn done(proves: Option<usize>, answer: Result<(), io::Error>) -> Self {
        Self {
            proves,
            answer: Box::pin(async { answer }),
            waits: false,
        }
    }
}

/// The run of one seed: a log, and what its disk must contain.
struct Trial {
    rng: Rng,
    /// The disk of the log.
    backend: TestBackend,
    /// The disk of the database.
    database: TestBackend,
    /// Creates a disk after a power failure.
    disk: fn(Vec<u8>) -> TestBackend,
    /// The log when it was opened, and after each operation since.
    states: Vec<State>,
    /// The index in `states` after the last acknowledged operation.
    acknowledged: usize,
    /// The last purge, and the floor that limits it.
    purged: Option<LogId>,
    floor: PurgeFloor,
    /// The lower and upper bound for the committed id on disk.
    committed: (Option<LogId>, Option<LogId>),
    identity: Option<Identity>,
    /// Trapped entries: those whose record was acknowledged, and all that were attempted.
    traps: (Vec<LogIndex>, Vec<LogIndex>),
    term: u64,
    /// Makes every entry unique.
    serial: u64,
}

impl Trial {
    fn new(seed: u64, disk: fn(Vec<u8>) -> TestBackend) -> Self {
        Self {
            rng: Rng::with_seed(seed),
            backend: disk(new_file([7; 16], 16 << 10)),
            database: disk(new_database()),
            disk,
            states: vec![State::default()],
            acknowledged: 0,
            purged: None,
            floor: PurgeFloor::Unlimited,
            committed: (None, None),
            identity: None,
            traps: (Vec::new(), Vec::new()),
            term: 1,
            serial: 0,
        }
    }

    fn run(mut self) -> Result<(), String> {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.build().unwrap();
        for round in 0..ROUNDS {
            let lived = runtime.block_on(self.live());
            lived.map_err(|violation| format!("round {round}: {violation}"))?;
        }
        runtime.block_on(self.open()).map(drop)
    }

    /// Opens the log, runs operations, and crashes.
    async fn live(&mut self) -> Result<(), String> {
        if self.rng.u8(..4) == 0 {
            self.arm(30);
        }
        let mut opened = self.open().await?;
        // Sometimes crash at once: what the log reports after opening must be durable, even if the
        // last process had not synced it.
        if let Some((database, log)) = &mut opened
            && self.rng.u8(..8) > 0
        {
            self.arm(150);
            self.work(database, log).await?;
            if self.rng.u8(..8) == 0 && log.close().is_ok() {
                self.acknowledged = self.states.len() - 1;
                opened = None;
            }
        }
        let power = self.fired() == Some(Fault::Power) || self.rng.bool();
        for backend in [&mut self.backend, &mut self.database] {
            *backend = backend.kill();
            if power {
                *backend = (self.disk)(backend.power_failure(&mut self.rng));
            }
        }
        // Dropped after the crash, so that it writes nothing more.
        drop(opened);
        Ok(())
    }

    fn arm(&mut self, within: usize) {
        let fault = [Fault::Power, Fault::Once, Fault::Full][self.rng.usize(..3)];
        // The log does more operations than the database.
        let backend = match self.rng.u8(..4) {
            0 => &self.database,
            _ => &self.backend,
        };
        backend.arm(self.rng.usize(..within), fault);
    }

    fn fired(&self) -> Option<Fault> {
        self.backend.fired().or(self.database.fired())
    }

    /// An operation may only fail if the disk has failed.
    fn excused(&self, error: &dyn Display) -> Result<(), String> {
        match self.fired() {
            Some(_) => Ok(()),
            None => Err(format!("failed although the disk works: {error}")),
        }
    }

    /// Opens the log, compares it with the expected states, and continues from there. Returns
    /// `None` if the disk failed.
    async fn open(&mut self) -> Result<Option<(Database, LogStore)>, String> {
        let opened = Database::with_backend(self.database.clone()).and_then(|database| {
            let file = LogFile::with_storage(self.backend.clone());
            let log = LogStore::open(file, LogLimits::DEFAULT)?;
            let identity = database.identity()?;
            Ok((database, log, identity))
        });
        let (database, mut log, identity) = match opened {
            Ok(opened) => opened,
            Err(error) => return self.excused(&error).map(|()| None),
        };
        let entries = log.try_get_log_entries(..).await;
        let entries = entries.map_err(|error| error.to_string())?;
        let (discarded, last) = purged_and_last(&mut log).await;
        let found = State {
            vote: log.read_vote().await.unwrap(),
            discarded,
            entries,
        };
        let expected = &self.states[self.acknowledged..];
        if !expected.contains(&found) || found.last() != last {
            return Err(format!(
                "found {found:?} up to {last:?}\nexpected one of {expected:?}"
            ));
        }
        let committed = log.read_committed().await.unwrap();
        let (least, most) = self.committed;
        if committed < least || committed > most || committed > last {
            return Err(format!(
                "committed is {committed:?}: within {least:?} and {most:?}? within {found:?}?"
            ));
        }
        let whose = |identity: &Identity| (identity.node_id, identity.instance);
        if let Some(known) = &self.identity
            && (identity.as_ref().map(whose) != Some(whose(known))
                || known.cluster.is_some() && identity.as_ref() != Some(known))
        {
            return Err(format!("found {identity:?}, expected {known:?}"));
        }
        self.committed = (committed, committed);
        self.purged = discarded;
        self.floor = PurgeFloor::Unlimited;
        self.states = vec![found];
        self.acknowledged = 0;
        Ok(Some((database, log)))
    }

    async fn work(&mut self, database: &Database, log: &LogStore) -> Result<(), String> {
        let mut traps = match self.start(database) {
            Ok(traps) => traps,
            Err(error) => return self.excused(&error),
        };
        let found = traps.first_traps().into_keys().collect::<Vec<_>>();
        let (least, most) = &self.traps;
        if !least.iter().all(|trap| found.contains(trap))
            || !found.iter().all(|trap| most.contains(trap))
        {
            return Err(format!("traps {found:?}, expected {least:?} of {most:?}"));
        }
        self.traps = (found.clone(), found);
        for _ in 0..self.rng.usize(1..10) {
            if self.rng.u8(..8) == 0 {
                self.serial += 1;
                self.traps.1.push(self.serial);
                match traps.add(0, self.serial, TrapKind::Table, None) {
                    Ok(()) => self.traps.0.push(self.serial),
                    Err(error) => self.excused(&error)?,
                }
            }
            if !self.burst(log).await? {
                break;
            }
        }
        Ok(())
    }

    fn start(&mut self, database: &Database) -> Result<TrapLedger, StorageError> {
        if database.identity_of(NODE)?.is_none() {
            self.identity = Some(database.create_identity(NODE, Origin::Join)?);
        }
        self.identity = Some(database.adopt_cluster(ClusterId([7; 16]))?);
        TrapLedger::open(database.clone())
    }

    /// Runs several operations at once. The disk hangs until all are queued, so that they share a
    /// commit and a seed always gives the same run. Returns whether all succeeded.
    async fn burst(&mut self, log: &LogStore) -> Result<bool, String> {
        self.backend.hang();
        let kind = self.rng.u8(8..10);
        let mut started = vec![self.operation(log, kind).await];
        if started[0].waits {
            self.backend.await_hanging();
        }
        for _ in 0..self.rng.usize(..6) {
            let kind = self.rng.u8(..10);
            started.push(self.operation(log, kind).await);
        }
        self.backend.resume();
        let mut failure: Option<io::Error> = None;
        for Started { proves, answer, .. } in started {
            match (answer.await, &failure) {
                (Ok(()), None) => self.acknowledged = proves.unwrap_or(self.acknowledged),
                (Err(error), None) => {
                    self.excused(&error)?;
                    failure = Some(error);
                }
                // Operations that are not awaited may have returned before the failure.
                (Ok(()), Some(error)) if proves.is_some() => {
                    return Err(format!("an operation succeeded after another: {error}"));
                }
                (Ok(()) | Err(_), Some(_)) => {}
            }
        }
        if failure.is_some() && log.clone().save_vote(&vote(self.term)).await.is_ok() {
            return Err("a vote was saved after a failure".to_owned());
        }
        Ok(failure.is_none())
    }

    async fn operation(&mut self, log: &LogStore, kind: u8) -> Started {
        let before = self.states.last().cloned().unwrap_or_default();
        let mut state = before.clone();
        let mut log = log.clone();
        let mut answer: Answer = match kind {
            0 => {
                let least = self.purged.max(self.committed.1).next_index();
                let from = self.rng.u64(least..=state.last().next_index());
                state.entries.retain(|entry| entry.log_id.index < from);
                let after = state.last();
                self.term += 1;
                Box::pin(async move { log.truncate_after(after).await })
            }
            1 => {
                let newer = self.any_of(&state, self.committed.1, state.last());
                let committed = newer.or(self.committed.1);
                self.committed.1 = committed;
                Box::pin(async move { log.save_committed(committed).await })
            }
            2 => {
                let upto = self.any_of(&state, self.purged, self.committed.1);
                let Some(mut upto) = upto else {
                    return Started::done(None, Ok(()));
                };
                // Sometimes purge beyond the end, as for a snapshot of the leader.
                if self.rng.u8(..4) == 0 {
                    self.term += 1;
                    upto = id(self.term, state.last().next_index() + 3);
                    state.discard(upto);
                }
                self.purged = Some(upto);
                self.lower(&mut state);
                Box::pin(async move { log.purge(upto).await })
            }
            3 => {
                let upto = self.any_of(&state, state.discarded, self.committed.1);
                self.floor = match (self.rng.u8(..3), upto) {
                    (0, Some(upto)) => PurgeFloor::Upto(upto),
                    (1, _) => PurgeFloor::Nothing,
                    _ => PurgeFloor::Unlimited,
                };
                self.lower(&mut state);
                let floor = self.floor;
                Box::pin(async move { Ok(log.set_purge_floor(floor)?) })
            }
            4 | 8 => {
                self.term += 1;
                let vote = vote(self.term);
                state.vote = Some(vote);
                Box::pin(async move { log.save_vote(&vote).await })
            }
            _ => {
                let new = self.new_entries(state.last().next_index());
                state.entries.extend(new.iter().cloned());
                Box::pin(async move {
                    let (flushed, done) = TypeConfig::oneshot();
                    log.append(new, IOFlushed::signal(flushed)).await?;
                    done.await.map_err(io::Error::other)?
                })
            }
        };
        let proves = (state != before && ![1, 2, 3].contains(&kind)).then_some(self.states.len());
        self.states.push(state);
        match futures::poll!(&mut answer) {
            Poll::Ready(answer) => Started::done(proves, answer),
            Poll::Pending => Started {
                proves,
                answer,
                waits: true,
            },
        }
    }

    /// A random entry after `after`, up to `upto`.
    fn any_of(
        &mut self,
        state: &State,
        after: Option<LogId>,
        upto: Option<LogId>,
    ) -> Option<LogId> {
        let ids = state.entries.iter().map(|entry| Some(entry.log_id));
        let ids: Vec<_> = ids.filter(|id| *id > after && *id <= upto).collect();
        self.rng.choice(ids).flatten()
    }

    /// Applies the purge floor.
    fn lower(&self, state: &mut State) {
        let upto = match self.floor {
            PurgeFloor::Unlimited => self.purged,
            PurgeFloor::Nothing => None,
            PurgeFloor::Upto(floor) => self.purged.min(Some(floor)),
        };
        if let Some(upto) = upto.filter(|upto| Some(*upto) > state.discarded) {
            state.discard(upto);
        }
    }

    /// Random entries: some are larger than a page, and some are many.
    fn new_entries(&mut self, first: LogIndex) -> Vec<Entry> {
        let count = [1, 2, 5, 30][self.rng.usize(..4)];
        let mut new = Vec::new();
        for index in first..first + count {
            self.serial += 1;
            let length = [10, 300, 9_000][self.rng.usize(..3)];
            let bytes = vec![self.rng.u8(..); length];
            new.push(command(id(self.term, index), self.serial, bytes));
        }
        new
    }
}

/// The content of a new database.
fn new_database() -> Vec<u8> {
    let backend = TestBackend::default();
    drop(Database::with_backend(backend.clone()).unwrap());
    backend.power_failure(&mut Rng::new())
}
