//! Checks linearizability with the search of Wing and Gong, and Lowe's cache of visited
//! configurations.
//!
//! A configuration is the set of operations that have taken effect, and the resulting state. The
//! next operation can be any that started before the first return of the remaining ones. Operations
//! of unknown outcome can remain at the end.

use std::collections::{HashMap, HashSet};
use std::fmt;

use super::register::{Call, Event, Timestamp, Value};

/// Limits the time and memory of a check. A history of thousands of operations needs about as many
/// configurations as it has operations.
const MAX_CONFIGURATIONS: usize = 2_000_000;

/// Operations that a report shows before and after the first one that does not fit.
const SHOWN: usize = 12;

/// Why a history is not linearizable, or why the search was aborted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Contradiction {
    /// The state at the point that the search could not pass.
    state: Option<Value>,
    /// Operations around that point, and whether each had taken effect.
    around: Vec<(Event, bool)>,
    /// Whether the search reached its limit.
    undecided: bool,
}

/// Checks the operations on one key. `history` can be in any order, and the key has no value at
/// first.
pub(crate) fn check(history: &[Event]) -> Result<(), Contradiction> {
    Search::new(history).run()
}

/// For each value that an operation has seen, the latest time at which it can have been written.
fn first_seen(history: &[Event]) -> HashMap<Value, Timestamp> {
    let mut first_seen: HashMap<Value, Timestamp> = HashMap::new();
    loop {
        let mut is_complete = true;
        for event in history {
            // A swap of unknown outcome has seen its expected value only if the value that it wrote
            // was seen.
            let written = event.call.written();
            let deadline = event
                .returned
                .or_else(|| first_seen.get(&written?).copied());
            let (Some(value), Some(deadline)) = (event.call.seen(), deadline) else {
                continue;
            };
            let first = first_seen.entry(value).or_insert(Timestamp::MAX);
            if deadline < *first {
                *first = deadline;
                is_complete = false;
            }
        }
        if is_complete {
            return first_seen;
        }
    }
}

/// A configuration, as the key of the cache. All operations before `first` have taken effect,
/// `first` has not, and of the later ones those in `ahead` have.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Configuration {
    first: usize,
    ahead: Vec<usize>,
    unknown_deletes: usize,
    unknown_puts: usize,
    state: Option<Value>,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Certain(usize),
    UnknownDelete,
    UnknownPut,
}

/// A point to which the search can return.
struct Frame {
    /// The number of certain operations that had taken effect.
    done: usize,
    state: Option<Value>,
    unknown_deletes: usize,
    unknown_puts: usize,
    untried: Vec<Step>,
}

struct Search {
    /// Operations that have taken effect for certain, by start.
    certain: Vec<Event>,
    /// Start of each delete of unknown outcome, earliest first. They are interchangeable, so the
    /// search uses the earliest.
    unknown_deletes: Vec<Timestamp>,
    unknown_puts: Vec<(Timestamp, Value)>,
    taken: Vec<bool>,
    /// The certain operations that have taken effect, in order.
    order: Vec<usize>,
    /// All certain operations before this one have taken effect.
    first: usize,
    visited: HashSet<Configuration>,
}

impl Search {
    fn new(history: &[Event]) -> Self {
        let first_seen = first_seen(history);
        let existence_was_seen = history.iter().any(|event| event.call == Call::Exists(true));
        let (mut certain, mut unknown_deletes, mut unknown_puts) = (vec![], vec![], vec![]);
        for &event in history {
            let seen = event.call.written();
            let seen = seen.and_then(|value| first_seen.get(&value).copied());
            match event.call {
                _ if event.returned.is_some() => certain.push(event),
                Call::Get(_) | Call::Exists(_) => {}
                Call::Delete => unknown_deletes.push(event.invoked),
                Call::Put(_) | Call::Swap { .. } if seen.is_some() => certain.push(Event {
                    returned: seen,
                    ..event
                }),
                // A write whose value nobody saw can only explain why the key existed. A swap that
                // expected a value cannot: the key existed before it.
                Call::Put(value)
                | Call::Swap {
                    expected: None,
                    value,
                } if existence_was_seen => unknown_puts.push((event.invoked, value)),
                Call::Put(_) | Call::Swap { .. } => {}
            }
        }
        certain.sort_by_key(|event| event.invoked);
        unknown_deletes.sort_unstable();
        unknown_puts.sort_unstable();
        Self {
            taken: vec![false; certain.len()],
            order: Vec::with_capacity(certain.len()),
            first: 0,
            certain,
            unknown_deletes,
            unknown_puts,
            visited: HashSet::new(),
        }
    }

    fn run(mut self) -> Result<(), Contradiction> {
        let mut frames: Vec<Frame> = Vec::new();
        let (mut state, mut unknown_deletes, mut unknown_puts) = (None, 0, 0);
        let mut furthest = (0, None, self.taken.clone());
        loop {
            self.take_reads(state);
            if self.order.len() == self.certain.len() {
                return Ok(());
            }
            if self.order.len() > furthest.0 {
                furthest = (self.order.len(), state, self.taken.clone());
            }
            let configuration = self.configuration(state, unknown_deletes, unknown_puts);
            if self.visited.len() >= MAX_CONFIGURATIONS {
                return Err(self.contradiction(&furthest, true));
            }
            let untried = if self.visited.insert(configuration) {
                self.steps(state, unknown_deletes, unknown_puts)
            } else {
                Vec::new()
            };
            frames.push(Frame {
                done: self.order.len(),
                state,
                unknown_deletes,
                unknown_puts,
                untried,
            });
            // Return to the last choice with an untried step.
            let step = loop {
                let Some(frame) = frames.last_mut() else {
                    return Err(self.contradiction(&furthest, false));
                };
                let Some(step) = frame.untried.pop() else {
                    frames.pop();
                    continue;
                };
                (state, unknown_deletes, unknown_puts) =
                    (frame.state, frame.unknown_deletes, frame.unknown_puts);
                let done = frame.done;
                self.back_to(done);
                break step;
            };
            match step {
                Step::Certain(index) => {
                    state = self.certain[index].call.step(state).unwrap_or(state);
                    self.take(index);
                }
                Step::UnknownDelete => {
                    state = None;
                    unknown_deletes += 1;
                }
                Step::UnknownPut => {
                    state = Some(self.unknown_puts[unknown_puts].1);
                    unknown_puts += 1;
                }
            }
        }
    }

    /// Applies every read that can be next and matches the state. That is never wrong: a read does
    /// not change the state.
    fn take_reads(&mut self, state: Option<Value>) {
        loop {
            let (candidates, _) = self.candidates();
            let agrees = |&index: &usize| {
                let call = self.certain[index].call;
                call.is_read() && call.step(state).is_some()
            };
            let reads: Vec<_> = candidates.into_iter().filter(agrees).collect();
            if reads.is_empty() {
                return;
            }
            for index in reads {
                self.take(index);
            }
        }
    }

    /// The certain operations that can be next, and the latest start of such an operation.
    fn candidates(&self) -> (Vec<usize>, Timestamp) {
        let mut candidates = Vec::new();
        let mut first_return = Timestamp::MAX;
        for (index, event) in self.certain.iter().enumerate().skip(self.first) {
            if event.invoked > first_return {
                break;
            }
            if !self.taken[index] {
                first_return = first_return.min(event.deadline());
                candidates.push(index);
            }
        }
        candidates.retain(|&index| self.certain[index].invoked <= first_return);
        (candidates, first_return)
    }

    /// The possible next steps, the most promising last.
    fn steps(
        &self,
        state: Option<Value>,
        unknown_deletes: usize,
        unknown_puts: usize,
    ) -> Vec<Step> {
        let (mut candidates, first_return) = self.candidates();
        candidates.retain(|&index| self.certain[index].call.step(state).is_some());
        candidates.sort_by_key(|&index| std::cmp::Reverse(self.certain[index].deadline()));
        let mut steps = Vec::new();
        // A delete is useless if there is no value. A write is only needed to explain that a value
        // exists.
        let delete = self.unknown_deletes.get(unknown_deletes);
        if state.is_some() && delete.is_some_and(|&invoked| invoked <= first_return) {
            steps.push(Step::UnknownDelete);
        }
        let put = self.unknown_puts.get(unknown_puts);
        if state.is_none() && put.is_some_and(|&(invoked, _)| invoked <= first_return) {
            steps.push(Step::UnknownPut);
        }
        steps.extend(candidates.into_iter().map(Step::Certain));
        steps
    }

    fn configuration(
        &self,
        state: Option<Value>,
        unknown_deletes: usize,
        unknown_puts: usize,
    ) -> Configuration {
        let later = self.order.len() - self.first;
        let taken = self.taken.iter().enumerate().skip(self.first);
        let ahead = taken.filter_map(|(index, &taken)| taken.then_some(index));
        Configuration {
            first: self.first,
            ahead: ahead.take(later).collect(),
            unknown_deletes,
            unknown_puts,
            state,
        }
    }

    fn take(&mut self, index: usize) {
        self.taken[index] = true;
        self.order.push(index);
        while self.taken.get(self.first) == Some(&true) {
            self.first += 1;
        }
    }

    fn back_to(&mut self, done: usize) {
        for index in self.order.drain(done..) {
            self.taken[index] = false;
            self.first = self.first.min(index);
        }
    }

    fn contradiction(
        &self,
        furthest: &(usize, Option<Value>, Vec<bool>),
        undecided: bool,
    ) -> Contradiction {
        let (_, state, taken) = furthest;
        let stuck = taken.iter().position(|taken| !taken).unwrap_or(0);
        let around = stuck.saturating_sub(SHOWN)..(stuck + SHOWN).min(self.certain.len());
        Contradiction {
            state: *state,
            around: around
                .map(|index| (self.certain[index], taken[index]))
                .collect(),
            undecided,
        }
    }
}

impl fmt::Display for Contradiction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let why = if self.undecided {
            "could not be checked within the bound"
        } else {
            "is not linearizable"
        };
        writeln!(
            f,
            "the history {why}. Found no valid order beyond the state {:?}. Operations \
             around it (* = had taken effect; times in ms):",
            self.state
        )?;
        let ms = |moment: Timestamp| moment / 1_000_000;
        for (event, taken) in &self.around {
            let mark = if *taken { '*' } else { ' ' };
            let (invoked, returned) = (ms(event.invoked), ms(event.deadline()));
            writeln!(f, "  {mark} {invoked:>8} - {returned:>8}  {:?}", event.call)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
