//! The list of a machine's live queries, with the keys that each has read, and the order in which stale ones run again.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use rkv_types::LogIndex;
use tokio::sync::watch;

use super::{BEHIND, LiveError, LiveTotals, MAX_WAIT, Outcome, Payer, Run, Source};
use crate::apply::Machine;
use crate::events::{KeyRange, RangeMap};

/// If matching the written keys takes longer, all queries count as stale.
const MAX_MATCHING: Duration = Duration::from_millis(20);

/// A stale query lets cheaper ones go first, for this many nanoseconds per unit of its fuel.
const NANOS_PER_FUEL: u64 = 100;

#[derive(Debug)]
struct Query {
    source: Source,
    /// `None` once different callers have shared the query.
    payer: Payer,
    subscribers: usize,
    outcomes: watch::Sender<Outcome>,
    /// The ranges of the last run, with their ids in [`Queries::readers`].
    reads: Vec<(u64, KeyRange)>,
    fuel: u64,
    stale_since: Option<Instant>,
    /// Until when the next run was last deferred.
    due_at: Option<Instant>,
}

impl Query {
    /// The place in [`Queries::stale`].
    fn rank(&self) -> Option<Instant> {
        Some(self.stale_since? + Duration::from_nanos(self.fuel * NANOS_PER_FUEL))
    }
}

#[derive(Debug, Default)]
pub(super) struct Queries {
    last_id: u64,
    ids: HashMap<Source, u64>,
    all: HashMap<u64, Query>,
    /// The ids of the queries, by the keys that they have read.
    readers: RangeMap<u64>,
    /// The ranks and ids of the queries that must run again.
    stale: BTreeSet<(Instant, u64)>,
    /// The stale queries whose payers are out of fuel, by [`Query::due_at`].
    deferred: BTreeSet<(Instant, u64)>,
    /// The activation for which the results were computed.
    active_since: LogIndex,
    /// When a rerun has last been found to be late.
    pub(super) late_at: Option<Instant>,
    pub(super) time: Duration,
}

impl Queries {
    pub(super) fn totals(&self) -> LiveTotals {
        LiveTotals {
            queries: self.all.len(),
            time: self.time,
        }
    }

    /// Marks the queries as stale that have read a key which was written since the last call.
    pub(super) fn match_writes(&mut self, machine: &mut Machine) {
        let (now, since) = (Instant::now(), machine.meta.active_since());
        let is_same_module = std::mem::replace(&mut self.active_since, since) == since;
        // A state that was loaded from a snapshot has no record yet, and a halted machine has no state.
        let written = machine.stored().and_then(|stored| stored.written().take());
        let mut mark = |id: u64, query: &mut Query| {
            if query.stale_since.is_none() {
                query.stale_since = Some(now);
                self.stale.extend(query.rank().map(|rank| (rank, id)));
            }
        };
        let is_matched = written.filter(|_| is_same_module).is_some_and(|keys| {
            keys.iter().all(|key| {
                for &id in self.readers.get(key) {
                    if let Some(query) = self.all.get_mut(&id) {
                        mark(id, query);
                    }
                }
                now.elapsed() < MAX_MATCHING
            })
        });
        if !is_matched {
            self.all.iter_mut().for_each(|(id, query)| mark(*id, query));
        }
    }

    pub(super) fn due_at(&self) -> Option<Instant> {
        self.deferred.first().map(|(due_at, _)| *due_at)
    }

    /// Takes the query that runs next. Defers a query for as long as `wait` says for its payer and its message. Ends the queries
    /// that have waited too long.
    pub(super) fn next_stale(
        &mut self,
        wait: impl Fn(&str, &[u8]) -> Duration,
    ) -> Option<(u64, Source, Payer)> {
        let now = Instant::now();
        while let Some(&(due_at, id)) = self.deferred.first()
            && due_at <= now
        {
            self.deferred.pop_first();
            let rank = self.all.get(&id).and_then(Query::rank);
            self.stale.extend(rank.map(|rank| (rank, id)));
        }
        loop {
            let (_, id) = self.stale.pop_first()?;
            let query = self.all.get_mut(&id)?;
            let since = query.stale_since?;
            let pause = match (&query.payer, &query.source) {
                (Some(payer), Source::Query { message, .. }) => wait(payer, message),
                _ => Duration::ZERO,
            };
            if pause.is_zero() && now - query.due_at.unwrap_or(since) >= BEHIND {
                self.late_at = Some(now);
            }
            match (pause.is_zero(), now + pause < since + MAX_WAIT) {
                (true, true) => return Some((id, query.source.clone(), query.payer.clone())),
                (true, false) => self.end(id, LiveError::Behind),
                (false, true) => {
                    self.deferred
                        .insert((*query.due_at.insert(now + pause), id));
                }
                (false, false) => self.end(id, LiveError::Unpaid(pause)),
            }
        }
    }

    /// Adds a subscriber, given a run that has just ended.
    pub(super) fn subscribe(
        &mut self,
        source: Source,
        payer: Payer,
        run: Run,
    ) -> Result<(u64, watch::Receiver<Outcome>), LiveError> {
        let first = run.outcome.clone()?;
        let id = *self.ids.entry(source.clone()).or_insert_with(|| {
            self.last_id += 1;
            self.last_id
        });
        let query = self.all.entry(id).or_insert_with(|| Query {
            source,
            payer: payer.clone(),
            subscribers: 0,
            outcomes: watch::Sender::new(Ok(first)),
            reads: Vec::new(),
            fuel: 0,
            stale_since: None,
            due_at: None,
        });
        query.payer.take_if(|former| payer.as_ref() != Some(former));
        query.subscribers += 1;
        let outcomes = query.outcomes.subscribe();
        self.finish(id, run);
        Ok((id, outcomes))
    }

    /// Publishes the outcome of a run, and registers its keys.
    pub(super) fn finish(&mut self, id: u64, run: Run) {
        let result = match run.outcome {
            Ok(result) => result,
            Err(error) => return self.end(id, error),
        };
        self.unqueue(id);
        // The last subscriber may have left during the run.
        let Some(query) = self.all.get_mut(&id) else {
            return;
        };
        (query.fuel, query.stale_since, query.due_at) = (run.fuel, None, None);
        if !query.reads.iter().map(|(_, range)| range).eq(&run.reads) {
            for (place, range) in query.reads.drain(..) {
                self.readers.remove(place, &range);
            }
            let register = |range: KeyRange| (self.readers.insert(range.clone(), id), range);
            query.reads.extend(run.reads.into_iter().map(register));
        }
        query.outcomes.send_if_modified(|last| {
            let differs = !last.as_ref().is_ok_and(|last| last.answer == result.answer);
            // An equal result still gets the newer index, for the next subscriber.
            *last = Ok(result);
            differs
        });
    }

    pub(super) fn unsubscribe(&mut self, id: u64) {
        let Some(query) = self.all.get_mut(&id) else {
            return;
        };
        query.subscribers -= 1;
        if query.subscribers == 0 {
            self.remove(id);
        }
    }

    fn end(&mut self, id: u64, error: LiveError) {
        if let Some(query) = self.remove(id) {
            query.outcomes.send_modify(|last| *last = Err(error));
        }
    }

    fn unqueue(&mut self, id: u64) {
        let Some(query) = self.all.get(&id) else {
            return;
        };
        if let Some(rank) = query.rank() {
            self.stale.remove(&(rank, id));
        }
        if let Some(due_at) = query.due_at {
            self.deferred.remove(&(due_at, id));
        }
    }

    fn remove(&mut self, id: u64) -> Option<Query> {
        self.unqueue(id);
        let query = self.all.remove(&id)?;
        self.ids.remove(&query.source);
        for (place, range) in &query.reads {
            self.readers.remove(*place, range);
        }
        Some(query)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::LiveResult;

    fn subscribe(
        queries: &mut Queries,
        payer: Option<&str>,
        name: &'static str,
        fuel: u64,
    ) -> (u64, watch::Receiver<Outcome>) {
        let outcome = Ok(LiveResult {
            index: 1,
            answer: Ok(name.into()),
        });
        let run = Run {
            outcome,
            reads: vec![KeyRange::key(name)],
            fuel,
        };
        let (caller, message) = (None, name.into());
        let (source, payer) = (Source::Query { caller, message }, payer.map(Into::into));
        queries.subscribe(source, payer, run).unwrap()
    }

    fn make_stale(queries: &mut Queries, id: u64, since: Instant) {
        let query = queries.all.get_mut(&id).unwrap();
        query.stale_since = Some(since);
        queries.stale.insert((query.rank().unwrap(), id));
    }

    #[test]
    fn equal_queries_share_one_entry_that_is_removed_with_the_last_subscriber() {
        let mut queries = Queries::default();
        let [first, second] = [(); 2].map(|()| subscribe(&mut queries, None, "a", 0).0);
        assert_eq!((first, queries.totals().queries), (second, 1));
        make_stale(&mut queries, first, Instant::now());
        queries.unsubscribe(first);
        assert_eq!(queries.totals().queries, 1);
        queries.unsubscribe(second);
        assert!(queries.all.is_empty() && queries.ids.is_empty());
        assert!(queries.readers.is_empty() && queries.stale.is_empty());
    }

    #[test]
    fn cheap_live_queries_are_rerun_first_and_one_that_waited_too_long_fails() {
        let (mut queries, now) = (Queries::default(), Instant::now());
        let (costly, _) = subscribe(&mut queries, None, "costly", 100_000_000);
        let (cheap, _) = subscribe(&mut queries, None, "cheap", 1_000);
        let (late, outcomes) = subscribe(&mut queries, None, "late", 1_000);
        for (id, waited) in [
            (costly, Duration::from_secs(1)),
            (cheap, Duration::ZERO),
            (late, MAX_WAIT),
        ] {
            make_stale(&mut queries, id, now - waited);
        }
        let order: Vec<u64> = std::iter::from_fn(|| queries.next_stale(|_, _| MAX_WAIT))
            .map(|(id, ..)| id)
            .collect();
        assert_eq!(order, [cheap, costly]);
        assert!(matches!(*outcomes.borrow(), Err(LiveError::Behind)) && queries.late_at.is_some());
    }

    #[test]
    fn a_user_out_of_fuel_does_not_delay_live_queries_shared_with_other_users() {
        let (mut queries, since) = (Queries::default(), Instant::now() - BEHIND);
        let (own, _) = subscribe(&mut queries, Some("ann"), "own", 0);
        let (costly, outcomes) = subscribe(&mut queries, Some("ann"), "costly", 0);
        let [shared, _] =
            ["ann", "bob"].map(|user| subscribe(&mut queries, Some(user), "all", 0).0);
        for (id, since) in [(own, since), (costly, since), (shared, Instant::now())] {
            make_stale(&mut queries, id, since);
        }
        let wait = |_: &str, message: &[u8]| match message {
            b"costly" => MAX_WAIT,
            _ => Duration::from_millis(1),
        };
        assert_eq!(queries.next_stale(wait).map(|(id, ..)| id), Some(shared));
        assert!(matches!(*outcomes.borrow(), Err(LiveError::Unpaid(_))));
        std::thread::sleep(queries.due_at().unwrap() - Instant::now());
        let next = queries.next_stale(|_, _| Duration::ZERO);
        assert_eq!(
            (next.map(|(id, ..)| id), queries.late_at),
            (Some(own), None)
        );
    }
}
